-- rollcall.lua - the roll call before a founding: what this machine answers, what it remembers of the others'
-- answers, and which steps they allow.  See docs/reference/safety.md.  Pure: reconcile/observe/ asks the
-- questions and serves the answers.
--
-- The memory lasts for one run only, on purpose: after a crash everybody is asked again.
-- SPDX-License-Identifier: MIT
local alive = require "facts.liveness"
local facts = require "facts.clusters"
local tables = require "util.tables"

local rollcall = {}

function rollcall.new()
	return { heard = {}, running = {} }
end

-- Memory --------------------------------------------------------------------------------------

-- The founding list is now the one with this cluster id (nil while it is unknown). Answers about another list are
-- forgotten.  That a machine was seen running is not forgotten, and neither are proofs as long as this machine
-- withdraws.
function rollcall.about(rc, cluster_id, claim)
	rc.unknown = cluster_id == nil
	if not cluster_id then return end
	if rc.cluster_id ~= cluster_id then
		rc.cluster_id = cluster_id
		for _, entry in pairs(rc.heard) do entry.empty, entry.last = nil, nil end
	end
	if not claim or claim.kind ~= "founding" or claim.cluster_id == cluster_id then
		rc.withdrawn = nil
		for _, entry in pairs(rc.heard) do entry.proof, entry.proof_sent = nil, nil end
	end
end

-- Whether the claim on this disk is for another founding list than the present one, so that this machine withdraws
-- it.
function rollcall.withdraws(rc, claim)
	return claim ~= nil and claim.kind == "founding" and rc.cluster_id ~= nil
		and claim.cluster_id ~= rc.cluster_id
end

-- A machine answered the question that was sent at `sent`.
function rollcall.store(rc, answer, sent, me)
	local entry = rc.heard[answer.name] or {}
	rc.heard[answer.name] = entry
	entry.last = answer
	rc.running[answer.name] = nil
	local without_me = not tables.contains(answer.counts, me.name)
	if without_me and answer.cluster_id ~= nil and answer.cluster_id == rc.cluster_id then
		entry.empty = entry.empty or answer
	end
	if rc.withdrawn and sent > rc.withdrawn and without_me then
		entry.proof, entry.proof_sent = answer, sent
	end
end

-- An etcd of the claim's cluster was seen on the machine of this name.
function rollcall.saw_running(rc, name)
	rc.running[name] = true
end

-- Answering -----------------------------------------------------------------------------------

local function holds_ready(rc, entry)
	local last = entry.last
	return last ~= nil and last.ready and rc.cluster_id ~= nil
		and last.cluster_id == rc.cluster_id and last.claim == rc.cluster_id
end

-- What GET /bootstrap answers -> Answer.  `asking` is a set of names with a question on its way.
function rollcall.answer(rc, me, claim, asking)
	local counted = tables.copy(rc.running)
	for name, entry in pairs(rc.heard) do
		if holds_ready(rc, entry) then counted[name] = true end
	end
	for name in pairs(asking) do counted[name] = true end
	local promised = claim and claim.kind == "founding" and claim.cluster_id or nil
	return {
		name = me.name,
		data = "empty",
		cluster_id = not rc.unknown and rc.cluster_id or nil,
		claim = claim and claim.cluster_id or nil,
		ready = promised ~= nil and promised == rc.cluster_id and not rc.unknown,
		counts = tables.sorted(counted),
	}
end

-- Deciding ------------------------------------------------------------------------------------
-- Each returns true, or false and for whom it waits: {instance, why}[].

local function silence(f, founder)
	local probe = facts.probe_at(f, founder.peer_urls[1])
	if not probe then return "not probed yet" end
	if probe.incomplete then return probe.why end
	if probe.verdict == "refused" then return "connection refused; etcd-bootstrap must be running on that node" end
	if probe.verdict == "waiting" then return "the peer has not yet confirmed that it sees the same instances" end
	if facts.is_etcd(probe) then return "the peer already runs etcd; to see its cluster, run etcd-bootstrap status" end
	return probe.why
end

local function each(f, list, judge)
	local waiting = {}
	for _, founder in ipairs(list) do
		local why = founder.name ~= f.me.name and judge(f.roll_call.heard[founder.name] or {}, founder)
		if why then table.insert(waiting, { instance = founder.name, why = why }) end
	end
	return waiting[1] == nil, waiting
end

-- Whether this disk may be claimed: every other machine of the list said in this run, and about this list, that its
-- disk is empty and that it does not count on this machine.
function rollcall.all_empty(f)
	return each(f, f.founding.list, function(entry, founder)
		if entry.empty then return nil end
		if not entry.last then return silence(f, founder) end
		if entry.last.cluster_id == nil then return "the peer has not finished discovery yet" end
		if entry.last.cluster_id ~= f.founding.cluster_id then
			return f.restore and "the peer has a different newest backup, instance list or etcd.token; if this persists, "
				.. "compare the nodes' policy files"
				or "the peer has a different instance list or etcd.token; if this persists, compare the nodes' policy files"
		end
		return "the peer has not given a conclusive answer yet; asking again"
	end)
end

-- Whether etcd may start as `new`: the last answer of every other machine was that it is ready for this list.
function rollcall.all_ready(f)
	return each(f, f.founding.list, function(entry, founder)
		if holds_ready(f.roll_call, entry) then return nil end
		if not entry.last then return silence(f, founder) end
		return "the peer is not ready yet; if this persists, check its etcd-bootstrap log"
	end)
end

-- Whether another founder still answers that does not count on this machine yet: it has not heard that it is ready, and
-- would wait for its etcd if nothing answered here any more.  `early`: it may count on this machine merely because it
-- has asked, and was answered before this machine was ready.
function rollcall.unheard(f, early)
	if f.clusters[1] then return false end
	return not each(f, f.founding.list, function(entry, founder)
		local probe = facts.probe_at(f, founder.peer_urls[1])
		local answers = probe and probe.verdict == "waiting" and entry.last
		return answers and (early or not tables.contains(entry.last.counts, f.me.name))
			and "the peer has not yet seen that this node is ready to bootstrap" or nil
	end)
end

-- Whether the claim for an earlier list may be replaced: every other machine of that list is dead, or answered a
-- question that was sent after this machine withdrew, that its disk is empty and that it does not count on this
-- machine.
function rollcall.may_change(f)
	return each(f, f.data_dir.claim.list, function(entry, founder)
		local asked = f.roll_call.heard[alive.asked_as(founder, f.inventory, f.cluster)] or entry
		if asked.proof and f.roll_call.withdrawn then return nil end
		local member = { name = founder.name, peer_urls = founder.peer_urls }
		if alive.dead(member, f.inventory, f.cluster) then return nil end
		return "the peer has not yet confirmed that it dropped the previous instance list"
	end)
end

---Returns since when every other node refuses connections or has begun this bootstrap, for found = "refused".
---@param known table  lasts for the run
---@param f Facts
---@param now number  the clock
---@return number?
function rollcall.refused_since(known, f, now)
	local all = f.founding ~= nil and facts.settled(f.inventory)
	for _, founder in ipairs(all and f.founding.list or {}) do
		local probe = facts.probe_at(f, founder.peer_urls[1])
		local silent = probe and not probe.incomplete and (probe.verdict == "refused" or facts.has_begun(f, probe))
		if founder.name ~= f.me.name and not silent then all = false end
	end
	local same = f.founding and known.refused_list == f.founding.cluster_id
	known.refused_list = f.founding and f.founding.cluster_id
	known.refused_since = all and (same and known.refused_since or now) or nil
	return known.refused_since
end

return rollcall
