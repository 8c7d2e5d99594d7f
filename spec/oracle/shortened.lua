-- Enumerates the two survivors of a cluster of three, of which either may have lost the end of its WAL.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local gate = require "core.gate"

local shortened = {}

local LAST = 4 -- the highest Raft index

local function facts(logged, applied, peer)
	local f, probe = build.facts("a", "abc"), build.probe("b", "no-quorum")
	probe.cluster_id, probe.members, probe.progress = build.CLUSTER, build.members "abc", { committed = peer, term = 1 }
	f.probes["i-b"], f.journal.clusters = probe, { build.CLUSTER }
	f.data_dir = { state = "member", why = "", cluster_id = build.CLUSTER, member_id = build.id "a", applied = applied,
		incomplete = logged < applied and "a segment is missing" or nil }
	f.recovery = { progress = { committed = applied, revision = applied, last = logged, term = 1 } }
	return f
end

local function harm(logged, applied, peer)
	local f = facts(logged, applied, peer)
	local starts, recovers = gate.check(f, { action = "start" }), gate.check(f, { action = "recover" })
	if starts and math.max(logged, peer) < applied then return "a leader lacks an acknowledged write" end
	if recovers and applied < peer then return "a recovery loses a write" end
	if logged == applied then return not starts and "intact data does not start" or recovers and "a quorum is abandoned" end
	return not recovers and applied >= peer and "the best data is refused"
end

-- The peer is the one that cannot start. This node's WAL goes on with entries that a later leader has replaced.
local function harm_to_peer(applied, peer)
	local f = facts(LAST, applied, peer)
	f.recovery.ceiling = LAST
	f.probes["i-b"] = build.probe("b", "refused",
		{ incomplete = { cluster_id = build.CLUSTER }, progress = { committed = peer, revision = peer } })
	if gate.check(f, { action = "recover" }) then return applied < peer and "a recovery loses a write" end
	return applied >= peer and "the best data is refused"
end

---Returns the harms that the gate permits or causes.
---@return table<string, true>
function shortened.search()
	local harms = {}
	for applied = 1, LAST do
		for logged = 1, applied do
			for peer = 1, LAST do
				local found = harm(logged, applied, peer) or harm_to_peer(applied, peer)
				if found then harms[found] = true end
			end
		end
	end
	return harms
end

return shortened
