-- alarms.lua - the alarms that etcd raises and keeps until somebody clears them: what each of them
-- says, and etcd's own procedure.  Pure.
-- SPDX-License-Identifier: MIT
local etcdctl = require "etcd.etcdctl"
local facts = require "facts.clusters"
local members = require "report.members"
local plans = require "sdk.plan"
local step_list = require "util.step_list"
local tables = require "util.tables"

local alarms = {}

local MEANS = {
	CORRUPT = "the member's data differs from the other members', so etcd rejects writes",
	NOSPACE = "the member's database exceeded the space quota, so etcd accepts only reads and deletes",
}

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

-- Returns the client URLs of the voters that respond, in an order that does not change between passes.
local function voter_urls(f, cluster)
	local urls = {}
	for _, status in ipairs(members.of(f, cluster)) do
		local url = not status.member.learner and facts.is_etcd(status.probe) and status.probe.client_url
		if url then urls[url] = true end
	end
	return tables.sorted(urls)
end

-- Returns one client URL that has quorum, if possible this node's.
local function endpoint(f, cluster)
	local voters, own = voter_urls(f, cluster), (f.me.client_urls or {})[1]
	local working = tables.filter(voters, function(url) return tables.contains(cluster.endpoints, url) end)
	return { tables.contains(working, own) and own or working[1] or voters[1] or own }
end

---Returns the advice for a database that is full, or nearly so.
---@param access EtcdctlAccess
---@param urls string[]
---@return string
function alarms.free_space(access, urls)
	return ("compact the history, which discards the keys' old versions, with `%s`, or raise --quota-backend-bytes; then "
		.. "run etcd-bootstrap defrag"):format(etcdctl.compaction(access, urls))
end

---Returns etcd's procedure for an alarm. With fewer than three voters, no majority shows which data is right.
---@param f Facts
---@param cluster Cluster
---@param alarm Alarm
---@param access EtcdctlAccess
---@return Advice
function alarms.remedy(f, cluster, alarm, access)
	local urls = endpoint(f, cluster)
	if alarm.alarm == "NOSPACE" then return alarms.free_space(access, urls) .. ", which also clears the alarm" end
	local clear = ("clear the alarm with `%s`"):format(etcdctl.command(access, urls, "alarm", "disarm"))
	if alarm.alarm ~= "CORRUPT" then return "find the cause in etcd's log and fix it, then " .. clear end
	local compare = ("compare the members with `%s`")
		:format(etcdctl.command(access, voter_urls(f, cluster), "endpoint", "hashkv"))
	local repair = #facts.voters(cluster) < 3
		and { compare, "If the hashes differ, restore a snapshot from before the corruption" }
		or compare .. ". On a node whose hash differs, run `etcd-bootstrap repair`"
	return step_list.of(repair, "If it remains once the hashes match, " .. clear)
end

return alarms
