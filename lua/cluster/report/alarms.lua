-- alarms.lua - the alarms that etcd raises and keeps until somebody clears them: what each of them
-- says, and etcd's own procedure.  Pure.
-- SPDX-License-Identifier: MIT
local facts = require "sdk.facts.clusters"
local plans = require "sdk.plan"

local alarms = {}

local MEANS = {
	CORRUPT = "its data differs from what the other members hold, and etcd takes no writes",
	NOSPACE = "its database has reached its quota, and etcd takes no writes that would add to it",
}
local CLEAR = "clear the alarm with etcdctl alarm disarm"
local COMPARE = "etcdctl endpoint hashkv --cluster compares the members' data"

-- The member that an alarm is about -> words, Member?
local function about(cluster, alarm)
	if not alarm.member_id then return "no member in particular" end
	local member = facts.find(cluster.members, alarm.member_id)
	if member then return plans.who(member), member end
	return ("member %s, which is no longer listed"):format(plans.hex(alarm.member_id))
end

-- "alarm CORRUPT of e3 (7772e1): its data differs ..."
---@param cluster Cluster
---@param alarm Alarm
---@return string
function alarms.line(cluster, alarm)
	return ("alarm %s of %s: %s"):format(alarm.alarm, about(cluster, alarm),
		MEANS[alarm.alarm] or "etcd's manual says what it means")
end

---@param clusters Cluster[]
---@return string[] one sentence for each alarm
function alarms.told(clusters)
	local list = {}
	for _, cluster in ipairs(clusters) do
		for _, alarm in ipairs(cluster.alarms) do
			table.insert(list, ("cluster %s has the %s; diagnose says what to do"):format(plans.hex(cluster.id),
				alarms.line(cluster, alarm)))
		end
	end
	return list
end

local REMEDY = {}

function REMEDY.NOSPACE()
	return ("compact it (etcdctl compact REVISION) and defragment each member (etcdctl defrag --cluster), or give etcd a "
		.. "larger --quota-backend-bytes; then %s"):format(CLEAR)
end

-- Where nobody else has the data there is nobody to learn it from.
function REMEDY.CORRUPT(cluster, member)
	if not member then return ("%s; when they agree, %s"):format(COMPARE, CLEAR) end
	if #facts.voters(cluster) < 3 then
		return ("%s; restore a snapshot from before the damage, for too few other voters hold the data; then %s"):format(
			COMPARE, CLEAR)
	end
	return ("%s; stop etcd on the machine whose data differs, move its member directory away by hand (never delete it), "
		.. "and start etcd-bootstrap run there: the machine gives its slot up and joins again, and the alarm does not "
		.. "hinder it; then %s"):format(COMPARE, CLEAR)
end

-- What a person can do about them, alarm by alarm.
---@param clusters Cluster[]
---@return string[]
function alarms.advice(clusters)
	local list = {}
	for _, cluster in ipairs(clusters) do
		for _, alarm in ipairs(cluster.alarms) do
			local _, member = about(cluster, alarm)
			local remedy = REMEDY[alarm.alarm]
			table.insert(list, ("%s: %s"):format(alarms.line(cluster, alarm),
				remedy and remedy(cluster, member) or "when its cause is gone, " .. CLEAR))
		end
	end
	return list
end

return alarms
