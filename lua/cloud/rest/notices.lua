-- notices.lua - whether this machine is about to end, as the metadata of Google Cloud and of Azure say.
-- SPDX-License-Identifier: MIT
local date = require "util.date"
local google = require "cloud.rest.google"
local imds = require "cloud.rest.azure"
local json = require "core.json"
local tables = require "util.tables"
local task = require "core.task"

local notices = {}

local PATIENCE = 10 -- seconds

-- (waits) Neither notice has an `at`: by default the instance is only stopped, and keeps its disks.
---@return Notice|nil, string?, Code?
function notices.google()
	local here, why, code = google.machine(task.now() + PATIENCE)
	if not here then return nil, why, code end
	if here.preempted then return { why = "Compute Engine is preempting this instance" } end
	if here.moved then return { why = "Compute Engine host maintenance will stop this instance" } end
end

local function azure(path, body)
	return imds.metadata(path, task.now() + PATIENCE, body)
end

local EVENTS <const> = "scheduledevents?api-version=2020-07-01"
local ENDS <const> = { Preempt = true, Terminate = true }
local COMES_BACK <const> = { Reboot = true, Redeploy = true, Freeze = true }

-- The list has the events of other machines too.
local function concerns(event, name)
	return type(event.Resources) == "table" and tables.contains(event.Resources, name)
end

-- (waits) An event may begin before its time when it is acknowledged.
---@return Notice|nil, string?, Code?
function notices.azure()
	local answer, why, code = azure(EVENTS)
	if not answer then return nil, why, code end
	local events = type(answer.Events) == "table" and answer.Events or {}
	if not events[1] then return nil end
	local here, mild, earliest
	here, why, code = azure "instance/compute?api-version=2021-02-01"
	if not here then return nil, why, code end
	for _, event in ipairs(events) do
		local words = "Azure scheduled event: " .. tostring(event.EventType)
		local keeps_disk = COMES_BACK[event.EventType]
			or event.EventType == "Preempt" and here.evictionPolicy == "Deallocate"
		local function approve() return azure(EVENTS, { StartRequests = json.list { { EventId = event.EventId } } }) end
		if concerns(event, here.name) and ENDS[event.EventType] and not keeps_disk then
			-- An approval releases every VM of the event, and the others may not have left the cluster yet.
			local notice = { at = date.http(tostring(event.NotBefore)) or task.time(), why = words,
				done = #event.Resources == 1 and approve or nil }
			if not earliest or notice.at < earliest.at then earliest = notice end
		elseif concerns(event, here.name) and keeps_disk and not (mild and mild.approve) then
			-- Without an approval, a user's own restart waits for 15 minutes.
			local requested = event.EventSource == "User" and event.EventStatus == "Scheduled" and #event.Resources == 1
			mild = { why = words, approve = requested and approve or nil }
		end
	end
	return earliest or mild
end

return notices
