-- Enumerates a cluster of five around a quorum loss, and checks every plan that the gate permits against the real logs.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local etcd = require "core.etcd"
local gate = require "core.gate"

local recovery = {}

-- Each digit is the term of one write. The cluster committed "1122"; "11111" is the log of a deposed leader.
local LOGS = {
	{ entries = "1", committed = 1 }, { entries = "11", committed = 1 }, { entries = "11111", committed = 2 },
	{ entries = "1122", committed = 3 }, { entries = "1122", committed = 4 }, { entries = "11222", committed = 3 },
}

local PEERS = {}
for state in ("down empty blank quorum learner login tls recovering recovered starting marked foreign"):gmatch "%S+" do
	table.insert(PEERS, { state = state })
end
for _, log in ipairs(LOGS) do
	for state in ("running restarted mute"):gmatch "%S+" do table.insert(PEERS, { state = state, log = log }) end
end

local OLD_QUORUM = { quorum = true, learner = true, login = true }
local NO_DATA = { down = true, empty = true, blank = true }
local VERDICTS = { down = "unknown", empty = "waiting", quorum = "quorum", learner = "learner", login = "unknown",
	tls = "unknown", recovering = "unknown", recovered = "quorum", marked = "refused", foreign = "quorum" }

---Returns the ID of the cluster that a node recovers from `old`, computed without the gate.
---@param name string
---@param old Id
---@return Id
function recovery.id(name, old)
	return (etcd.identify(build.founders(name), ("recovered-%s-1"):format(etcd.hex(old))))
end

local function observe(f, name, peer)
	local state, log, new = peer.state, peer.log, recovery.id(name, build.CLUSTER)
	local probe = build.probe(name, VERDICTS[state] or "no-quorum")
	if log or OLD_QUORUM[state] or state == "blank" then
		probe.cluster_id, probe.members, probe.healthy = build.CLUSTER, build.members "abcde", state == "login"
	elseif state == "recovered" or state == "starting" or state == "foreign" then
		probe.cluster_id, probe.members = state == "foreign" and "700" or new, build.members(name)
	end
	if state == "running" then probe.progress = { committed = log.committed, term = tonumber(log.entries:sub(-1)) } end
	if state == "restarted" then probe.progress = { revision = log.committed } end
	if state == "blank" then probe.progress = { revision = 1, blank = true } end
	if state == "tls" then probe.code = "tls" end
	if state == "recovering" then f.recovery.competitor = name end
	if state == "marked" then f.marker = { cluster_id = new, confirmed = true } end
	f.probes["i-" .. name] = probe
end

local function facts(own, b, c)
	local f = build.facts("a", "abcde")
	f.recovery, f.journal.clusters = {}, { build.CLUSTER }
	if own then
		f.data_dir = { state = "member", why = "", cluster_id = build.CLUSTER, member_id = build.id "a" }
		f.recovery.progress = { committed = own.committed, revision = own.committed, last = #own.entries,
			term = tonumber(own.entries:sub(-1)) }
	end
	observe(f, "b", b)
	observe(f, "c", c)
	return f
end

local HARM = {}

function HARM.recover(own, b, c)
	if not own then return "an empty cluster" end
	for _, peer in ipairs { b, c } do
		local log = peer.log
		if not log and not NO_DATA[peer.state] then return "a second cluster" end
		if log and own.entries:sub(1, log.committed) ~= log.entries:sub(1, log.committed) then return "a lost write" end
	end
	return b.log and c.log and "a majority with data is abandoned"
end

-- Leaving a cluster that has quorum is how an operator ends a fork.
function HARM.rejoin(_, b, c)
	return b.state ~= "recovered" and c.state ~= "recovered" and "data is moved that nothing has replaced"
end

function HARM.start(_, b, c)
	return (b.state == "recovered" or b.state == "starting") and c.log and "the old cluster may regain quorum"
end

---Returns the first harm that the gate permits, if any, and how often it permitted each action.
---@return string?, table<string, integer>
function recovery.search()
	local permitted = { recover = 0, rejoin = 0, start = 0 }
	for own = 0, #LOGS do
		for pair = 0, #PEERS * #PEERS - 1 do
			local b, c = PEERS[pair // #PEERS + 1], PEERS[pair % #PEERS + 1]
			local f = facts(LOGS[own], b, c)
			for action, judge in pairs(HARM) do
				local permit = gate.check(f, { action = action })
				local harm = permit and judge(LOGS[own], b, c)
				if harm then return ("%s: %s with log %d, b %s, c %s"):format(harm, action, own, b.state, c.state), permitted end
				permitted[action] = permitted[action] + (permit and 1 or 0)
			end
		end
	end
	return nil, permitted
end

local function is_newer(log, other)
	local term, other_term = log.entries:sub(-1), other.entries:sub(-1)
	return term > other_term or term == other_term and #log.entries > #other.entries
end

---Tries `recover --cluster` beside each kind of peer. The order compares the logs, so the gate must let the newest one
---through, and no refusal may send the operator to an older one. Returns the first harm, and the number of permits.
---@return string?, integer
function recovery.orders()
	local permitted = 0
	for _, own in ipairs(LOGS) do
		for _, peer in ipairs(PEERS) do
			local f = facts(own, peer, { state = "down" })
			f.recovery.ceiling = #own.entries
			local permit = gate.check(f, { action = "recover", ordered = true })
			local refusal = select(2, gate.check(f, { action = "recover" })) or ""
			local newest = peer.log and not is_newer(peer.log, own)
			local harm = permit and not peer.log and not NO_DATA[peer.state] and "a second cluster"
				or newest and (not permit or refusal:find "is further ahead") and "the newest log is refused"
			if harm then return ("%s: log %s beside a %s peer"):format(harm, own.entries, peer.state), permitted end
			permitted = permitted + (permit and 1 or 0)
		end
	end
	return nil, permitted
end

-- Returns why the data of this node must not become the cluster's, if there is a reason.
local function flaw(own, disk, backed_up)
	if disk == "blank" then return "an empty cluster" end
	if disk == "corrupt" then return "corrupt data" end
	if disk == "restored" then return "an old member's write is lost" end
	return backed_up > #own.entries and "a backed-up write is lost" or nil
end

local function source_facts(own, disk, backed_up, b, c)
	local f = facts(own, b, c)
	f.data_dir.blank, f.recovery.corrupt, f.recovery.ceiling = disk == "blank", disk == "corrupt", #own.entries
	f.recovery.newer_original = disk == "restored" and "d" or nil
	f.recovery.backup = backed_up > 0 and { name = "a backup", needed = backed_up, command = "restore" } or nil
	return f
end

---Compares the only survivor with the store's backup. Returns the harms that the gate permits, which include refusing
---the best data there is, and how many recoveries it permitted.
---@return table<string, true>, integer
function recovery.sources()
	local harms, permitted, others = {}, 0, { { state = "down" }, { state = "empty" }, { state = "blank" } }
	for _, own in ipairs(LOGS) do
		for disk in ("intact blank corrupt restored"):gmatch "%S+" do
			for world = 0, 7 * #others * #others - 1 do
				local backed_up, b, c = world % 7, others[world // 7 % #others + 1], others[world // 7 // #others + 1]
				local permit = gate.check(source_facts(own, disk, backed_up, b, c), { action = "recover" })
				local reason = flaw(own, disk, backed_up)
				local harm = permit and reason or not permit and not reason and "the best data is refused"
				if harm then harms[harm] = true end
				permitted = permitted + (permit and 1 or 0)
			end
		end
	end
	return harms, permitted
end

---Returns whether the refusal beside a restored cluster sends the operator there.
---@param served boolean  that cluster has had quorum
---@return boolean
function recovery.refers_to_restored(served)
	local f = facts(LOGS[1], { state = "starting" }, { state = "empty" })
	f.probes["i-b"].members = build.members("ab", { a = build.UNSTARTED, b = not served and build.UNSTARTED or nil })
	local _, refusal = gate.check(f, { action = "recover" })
	return assert(refusal):find "on that node instead" ~= nil
end

---The rules without which `search` finds harm.
recovery.rules = { "recovery", "survivors", "marker", "data-dir" }

return recovery
