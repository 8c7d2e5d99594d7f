-- notices.lua - whether this machine is about to end, as the metadata of Google Cloud and of Azure say.
-- SPDX-License-Identifier: MIT
local date = require "util.date"
local exchange = require "sdk.rest.exchange"
local google = require "sdk.rest.google"
local json = require "core.json"
local task = require "core.task"

local notices = {}

local PATIENCE = 10 -- seconds

-- (waits) A machine that moves to another host comes back with its disks: it has no `at`.
---@return Notice|nil, string?, Code?
function notices.google()
	local here, why, code = google.machine(task.now() + PATIENCE)
	if not here then return nil, why, code end
	if here.preempted then return { at = task.time(), why = "Google Cloud preempts it" } end
	if here.moved then return { why = "Google Cloud starts it anew on another host" } end
end

local function azure(path, body)
	local host = os.getenv "AZURE_POD_IDENTITY_AUTHORITY_HOST" or "http://169.254.169.254"
	return exchange.ask {
		what = "azure metadata", url = ("%s/metadata/%s"):format(host, path), headers = { Metadata = "true" }, body = body,
		method = body and "POST", text = body ~= nil, direct = true, timeout = 5, deadline = task.now() + PATIENCE,
	}
end

local EVENTS <const> = "scheduledevents?api-version=2020-07-01"
local ENDS <const> = { Preempt = true, Terminate = true }
local COMES_BACK <const> = { Reboot = true, Redeploy = true, Freeze = true }

-- The list has the events of other machines too.
local function concerns(event, name)
	for _, resource in ipairs(type(event.Resources) == "table" and event.Resources or {}) do
		if resource == name then return true end
	end
	return false
end

-- (waits) An event may begin before its time when it is acknowledged.
---@return Notice|nil, string?, Code?
function notices.azure()
	local answer, why, code = azure(EVENTS)
	if not answer then return nil, why, code end
	local events = type(answer.Events) == "table" and answer.Events or {}
	if not events[1] then return nil end
	local here, mild
	here, why, code = azure "instance/compute?api-version=2021-02-01"
	if not here then return nil, why, code end
	for _, event in ipairs(events) do
		local words = ("Azure has scheduled it (%s)"):format(tostring(event.EventType))
		if concerns(event, here.name) and ENDS[event.EventType] then
			return { at = date.http(tostring(event.NotBefore)) or task.time(), why = words, done = function()
				return azure(EVENTS, { StartRequests = json.list { { EventId = event.EventId } } })
			end }
		elseif concerns(event, here.name) and COMES_BACK[event.EventType] then
			mild = { why = words }
		end
	end
	return mild
end

return notices
