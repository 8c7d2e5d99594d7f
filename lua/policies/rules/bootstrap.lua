-- bootstrap.lua - rows 20 and 21 of the decision table: nothing is seen but empty machines.  Pure.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local gate = require "core.gate"
local facts = require "sdk.facts.clusters"
local plan = require "sdk.plan"
local rollcall = require "sdk.facts.rollcall"

local rows = {}

local REFUSING <const> = gate.seconds().refusing -- that all others refuse connections, for found = "refused"

local function unknown_list(f)
	local inventory = f.inventory
	if not inventory then
		return plan.wait("who the machines are is unknown: " .. (f.inventory_why or "the provider said nothing"))
	end
	if not inventory.complete then
		local why = inventory.why and " (" .. inventory.why .. ")" or ""
		return plan.wait("the list of machines is not known to be complete" .. why
			.. ", and a cluster is founded by a complete one only")
	end
	if not f.desired then
		return plan.wait("how many members are wanted is not known: set size in the policy")
	end
end

-- The machines for which `says` gives a reason, as something to wait for -> {instance, why}[] | nil: there is none
local function those(f, says)
	local waiting = {}
	for _, instance in ipairs(f.inventory.instances) do
		local why = says(instance)
		if why then table.insert(waiting, { instance = instance.id, why = why }) end
	end
	return waiting[1] and waiting or nil
end

local function unfounded(f)
	local waiting = those(f, function(instance)
		if instance.state ~= "leaving" and instance.state ~= "unknown" then return end
		return instance.why or "is " .. instance.state .. " for the provider"
	end)
	if waiting then
		return plan.wait("no cluster is founded while a machine is leaving or in a state unknown", { waiting_for = waiting })
	end
	if f.founding then return end
	waiting = those(f, function(instance)
		if not facts.counts_in(instance) or instance.peer_url then return end
		local has = table.concat(check.sorted(instance.addresses or {}), ", ")
		return has == "" and "has no address yet" or "has no address of the kind that etcd.address asks for, but " .. has
	end)
	if waiting then return plan.wait("some machine of the list has no address yet", { waiting_for = waiting }) end
	local me = facts.myself(f.inventory)
	return plan.wait("the provider does not count this machine among those that found a cluster"
		.. (me and ": it is " .. me.state or ""))
end

local function wrong_size(f)
	local count = #f.founding.list
	if count ~= f.desired then
		return plan.wait(("the list has %s, %d %s wanted"):format(plan.count(count, "living machine"), f.desired,
			f.desired == 1 and "is" or "are"))
	end
	if not facts.settled(f.inventory) then
		return plan.wait(("the list of machines has not settled yet: it must stay the same for %g s"):format(f.inventory.lag),
			{ advice = "run etcd-bootstrap run on each machine of the list: it looks again until the list has settled" })
	end
end

local function everybody_refuses(f)
	local since = f.refused_since
	if not since or f.clock - since < REFUSING then
		return plan.wait(("all other machines must refuse connections for %d s"):format(REFUSING),
			{ waiting_for = plan.silent(f) })
	end
end

-- What a founding rests on; `said` is what the machines have said of themselves in the roll call, if they were asked.
local function grounds(f, said)
	local n = #f.founding.list
	if n == 1 then return "the only machine is " .. said end
	if f.found == "refused" then
		return ("for %d s all other machines have refused connections or begun this founding"):format(REFUSING)
	end
	return ("all %d machines are %s"):format(n, said)
end

local function claims(f)
	return plan.of("claim", ("%s: this disk claims its place in cluster %s"):format(grounds(f, "here and empty"),
		plan.hex(f.founding.cluster_id)), { members = f.founding.list })
end

local function founds(f)
	local n = #f.founding.list
	local alone = "one machine is wanted, this one, and it is empty" .. (f.marker_configured and ""
		or ": should its disk be lost later, nothing will tell; a marker would")
	return plan.of("new", n == 1 and alone or grounds(f, "here, empty and ready"),
		{ members = f.founding.list, warn = n == 1 })
end

local function by_refusal(f, claimed)
	local not_yet = everybody_refuses(f)
	if not_yet then return not_yet end
	if not claimed and f.data_dir.state ~= "hidden" then return claims(f) end
	return founds(f)
end

-- What else it may be where a machine refuses connections: a member that this policy looks for at the wrong ports.
local function elsewhere(f)
	for _, probe in pairs(f.probes) do
		if probe.verdict == "refused" then return "; where etcd runs already, it has other ports than this policy" end
	end
	return ""
end

-- What a person can do about a founding that waits.
local function advice(f, p)
	if p.waiting_for and p.waiting_for[1] then
		return ("run etcd-bootstrap run, with the same list of machines, on %s%s"):format(plan.names(p.waiting_for),
			elsewhere(f))
	end
	return f.inventory and "see to the list of machines: the line above says what is missing" or nil
end

-- What a person can do where a machine of the earlier list is listed no more, and nothing proves that it is gone.
local function give_up_claim(f, waiting)
	if f.journal and f.journal.clusters[1] then return nil end
	for _, instance in ipairs(f.inventory.instances) do
		for _, one in ipairs(waiting) do
			if one.instance == instance.etcd_name then return nil end
		end
	end
	return ("if %s will never run again, remove claim.json from the write-ahead log's directory on each machine that "
		.. "says this"):format(plan.names(waiting))
end

local function decide(f)
	local not_yet = unknown_list(f) or unfounded(f) or wrong_size(f)
	if not_yet then return not_yet end
	local claim = f.data_dir.claim
	local claimed = claim ~= nil and claim.kind == "founding" and claim.cluster_id == f.founding.cluster_id
	if f.found == "refused" then return by_refusal(f, claimed) end
	if f.data_dir.state == "hidden" then
		return plan.wait("with data_dir = false no disk can be shown to be empty: a cluster is founded only with "
			.. "found = \"refused\"")
	end
	local ok, waiting
	if not claimed and claim and claim.kind == "founding" then
		ok, waiting = rollcall.may_change(f)
		if not ok then
			local remedy = give_up_claim(f, waiting)
			return plan.wait("this disk has a claim for an earlier list of machines" .. (remedy and "; " .. remedy or ""),
				{ waiting_for = waiting, advice = remedy })
		end
	end
	if not claimed then
		ok, waiting = rollcall.all_empty(f)
		if not ok then return plan.wait("not every machine has said yet that it is empty", { waiting_for = waiting }) end
		return claims(f)
	end
	ok, waiting = rollcall.all_ready(f)
	if not ok then return plan.wait("not every machine is ready yet", { waiting_for = waiting }) end
	return founds(f)
end

function rows.row_20_found(f)
	local p = decide(f)
	local previous = not f.rebootstrap and f.previous_cluster
	if previous and p.action == "new" and f.data_dir.state == "hidden" and f.journal.clusters[1] and not f.clusters[1] then
		return plan.of("start", "this node was a member before and etcd.data_dir is false: starting etcd as an existing "
			.. "member, which fails if it has no data; to bootstrap an empty cluster, rerun with --override previous-cluster",
			{ warn = true })
	elseif previous and p.action == "wait" then
		p.advice = "start any member that still has its data; " .. previous.advice
		p.reason = ("%s; bootstrap is also blocked because %s; %s"):format(p.reason, previous.evidence, p.advice)
	end
	if p.action == "wait" then p.advice = p.advice or advice(f, p) end
	return p
end

return rows
