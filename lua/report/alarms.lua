-- alarms.lua - the alarms that etcd raises and keeps until somebody clears them: what each of them
-- says, and etcd's own procedure.  Pure.
-- SPDX-License-Identifier: MIT
local facts = require "facts.clusters"
local plans = require "sdk.plan"
local step_list = require "util.step_list"
local tables = require "util.tables"

local alarms = {}

---The advice for a database that is full, or nearly so.
alarms.FREE_SPACE = "compact the history, which discards the keys' old versions (`etcdctl compact REVISION`, with the "
	.. "revision that `etcdctl get / -w fields` shows), or raise --quota-backend-bytes; then run etcd-bootstrap defrag"

local MEANS = {
	CORRUPT = "the member's data differs from the other members', so etcd rejects writes",
	NOSPACE = "the member's database exceeded the space quota, so etcd accepts only reads and deletes",
}
local CLEAR = "clear the alarm with `etcdctl alarm disarm`"
local COMPARE = "compare the members with `etcdctl endpoint hashkv --cluster`"

-- The member that an alarm is about -> words
local function about(cluster, alarm)
	if not alarm.member_id then return "an unspecified member" end
	local member = facts.find(cluster.members, alarm.member_id)
	if member then return plans.who(member) end
	return ("removed member %s"):format(plans.hex(alarm.member_id))
end

---Describes an alarm, together with the others of its kind: "alarm CORRUPT on e3 (7772e1): ..."
---@param cluster Cluster
---@param alarm Alarm
---@return string
function alarms.line(cluster, alarm)
	local names = {}
	for _, one in ipairs(cluster.alarms) do names[#names + 1] = one.alarm == alarm.alarm and about(cluster, one) or nil end
	return ("alarm %s on %s: %s"):format(alarm.alarm, table.concat(names, ", "),
		MEANS[alarm.alarm] or "etcd-bootstrap does not know this alarm; see the etcd documentation")
end

---Returns the first alarm of each kind.
---@param cluster Cluster
---@return Alarm[]
function alarms.kinds(cluster)
	return tables.filter(cluster.alarms, function(one) return tables.find(cluster.alarms, "alarm", one.alarm) == one end)
end

---@param clusters Cluster[]
---@return string[] one sentence for each kind of alarm
function alarms.told(clusters)
	local list = {}
	for _, cluster in ipairs(clusters) do
		for _, alarm in ipairs(alarms.kinds(cluster)) do
			table.insert(list, ("cluster %s has %s; run etcd-bootstrap diagnose"):format(plans.hex(cluster.id),
				alarms.line(cluster, alarm)))
		end
	end
	return list
end

---Returns etcd's procedure for an alarm. With fewer than three voters, no majority shows which data is right.
---@param cluster Cluster
---@param alarm Alarm
---@return Advice
function alarms.remedy(cluster, alarm)
	if alarm.alarm == "NOSPACE" then return alarms.FREE_SPACE .. ", which also clears the alarm" end
	if alarm.alarm ~= "CORRUPT" then return "find the cause in etcd's log and fix it, then " .. CLEAR end
	local repair = #facts.voters(cluster) < 3
		and { COMPARE, "If the hashes differ, restore a snapshot from before the corruption" }
		or COMPARE .. ". On a node whose hash differs, run `etcd-bootstrap repair`"
	return step_list.of(repair, "If it remains once the hashes match, " .. CLEAR)
end

return alarms
