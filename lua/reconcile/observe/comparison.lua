-- comparison.lua - compares the voters' revisions and hashes, and sets `outvoted` or `disputed` in their probes.
--
-- A difference stands until the same kind of comparison shows the two members to agree. The state directory keeps it,
-- since hashes are expensive, and a member that is down cannot be compared again.
--
-- Only witnesses outvote a member; see witnesses.lua. With keep.verify or keep.repair, it takes equal hashes to become
-- one. Otherwise equal revisions suffice.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local http = require "core.http"
local json = require "core.json"
local certificates = require "etcd.certificates"
local clusters = require "facts.clusters"
local conclude = require "facts.conclude"
local consistency = require "facts.consistency"
local private = require "util.private"
local lazy = require "util.lazy"
local database = lazy "etcd.storage.database"
local gateway = lazy "etcd.gateway"
local tables = require "util.tables"
local tasks = require "util.task"
local witnesses = require "reconcile.observe.witnesses"

local comparison = {}

-- By pair: `behind`, the member with the lower revision; `undecided`, if the last samples showed nothing; `agreed`, if
-- they have agreed, and not differed since. `hashed` is set once the run has hashed.
local state_of = private(function() return { behind = {}, undecided = {}, agreed = {} } end)

local STATE_KEY = "hash_differences"
local REVISION_ROUNDS, SAMPLES_PER_ROUND, HASH_ROUNDS, HASH_ATTEMPTS = 4, 3, 5, 5
local STATUS_TIMEOUT, HASH_TIMEOUT = 1, 120 -- seconds
local CATCH_UP = 0.2 -- seconds between two hashes, in which the last member applies the writes that it held back

local function voter_probes(f)
	local list = {}
	for _, member in ipairs(f.cluster and clusters.voters(f.cluster) or {}) do
		local probe = clusters.answered(member, f.probes, "quorum")
		if probe and probe.cluster_id == f.cluster.id and probe.revision and probe.applied then table.insert(list, probe) end
	end
	return list
end

local function each_pair(probes, visit)
	for i = 1, #probes do
		for j = i + 1, #probes do visit(i, j, consistency.pair(probes[i].member_id, probes[j].member_id)) end
	end
end

local function integer(value)
	return (type(value) == "string" or type(value) == "number") and math.tointeger(tonumber(value)) or nil
end

-- Returns the body of a response that has a revision, and that revision.
local function decode(response)
	local body = response and response.status == 200 and json.decode(response.body)
	local revision = type(body) == "table" and type(body.header) == "table" and integer(body.header.revision)
	if revision then return body, revision end
end

local function compares_hashes(run)
	return run.policy.keep.verify or run.policy.keep.repair
end

local function recorded_hashes(run)
	local recorded = (compares_hashes(run) or state_of(run).hashed) and run.state:recall(STATE_KEY)
	return type(recorded) == "table" and recorded or {}
end

local function of_members(differences, cluster)
	local kept = {}
	for _, a in ipairs(cluster.members) do
		for _, b in ipairs(cluster.members) do
			local pair = consistency.pair(a.id, b.id)
			kept[pair] = differences[pair]
		end
	end
	return next(kept) and kept or nil
end

---Returns the voters that are not on record as witnesses; none if there is no record.
---@param run Run
---@param cluster Cluster
---@return Id[]
function comparison.newcomers(run, cluster)
	local list, standings = {}, witnesses.recorded(run.state, cluster)
	if not standings then return list end
	for _, voter in ipairs(clusters.voters(cluster)) do
		if standings[voter.id] ~= "witness" then table.insert(list, voter.id) end
	end
	return list
end

local function all_differences(run)
	local differences = recorded_hashes(run)
	for pair in pairs(state_of(run).behind) do differences[pair] = true end
	return differences
end

-- Returns the members whose revision is lower than another's.
local function members_behind(run, cluster)
	local ids = {}
	for _, id in pairs(of_members(state_of(run).behind, cluster) or {}) do ids[id] = true end
	return ids
end

-- Returns those too whose hashes differ, if the writes were too fast to show which of them is behind.
local function doubted_members(run, f)
	local ids, probes, differences = members_behind(run, f.cluster), voter_probes(f), recorded_hashes(run)
	each_pair(probes, function(i, j, pair)
		if differences[pair] and state_of(run).undecided[pair] and not state_of(run).behind[pair] then
			ids[probes[i].member_id], ids[probes[j].member_id] = true, true
		end
	end)
	return ids
end

local function witnesses_in(cluster, standings)
	return tables.filter(clusters.voters(cluster), function(voter) return standings[voter.id] == "witness" end)
end

-- Returns whether this is the run of a supervisor that compares its member with every voter.
local function may_begin_record(run, f)
	local probes = run.launch and voter_probes(f) or {}
	return #probes == #clusters.voters(f.cluster) and tables.find(probes, "member_id", f.data_dir.member_id) ~= nil
end

-- Returns the verdicts, and updates the record of the witnesses.
local function judge(run, f)
	local memory, voters, differences = state_of(run), clusters.voters(f.cluster), all_differences(run)
	local recorded = witnesses.recorded(run.state, f.cluster)
	local standings = recorded or witnesses.presumed(run.state, f, doubted_members(run, f))
	for pair in pairs(differences) do memory.agreed[pair] = nil end
	witnesses.admit(standings, voters, memory.agreed)
	local verdicts = consistency.verdicts(voters, differences, witnesses_in(f.cluster, standings))
	for id, verdict in pairs(verdicts) do
		if verdict == "outvoted" then standings[id] = "outvoted" end
	end
	if recorded or may_begin_record(run, f) and not next(memory.undecided) then
		local doubted = not run.launch and witnesses.doubts(run.state, f.cluster) or nil
		for id in pairs(doubted and doubted_members(run, f) or {}) do doubted[id] = true end
		witnesses.record(run.state, f.cluster, standings, of_members(memory.behind, f.cluster), doubted)
	end
	return verdicts
end

-- Returns whether a verdict has changed, which the facts about the cluster depend on.
local function mark(run, f)
	local verdicts, behind, changed = judge(run, f), members_behind(run, f.cluster), false
	for _, probe in pairs(f.probes) do
		local verdict = probe.cluster_id == f.cluster.id and verdicts[probe.member_id]
		local outvoted, disputed = verdict == "outvoted" or nil, verdict == "disputed" or nil
		changed = changed or probe.outvoted ~= outvoted or probe.disputed ~= disputed
		probe.outvoted, probe.disputed, probe.behind = outvoted, disputed, disputed and behind[probe.member_id]
	end
	return changed
end

-- Revisions ---------------------------------------------------------------------------------------

-- The usual case, which costs no request: the same revision, or only writes between the two probes.
local function look_alike(a, b)
	return a.revision == b.revision or a.applied - a.revision == b.applied - b.revision
end

local function add_samples(via, series)
	local probe = series.probe
	for _ = 1, series.applied and SAMPLES_PER_ROUND or 0 do
		local status, revision = decode((gateway.request(via, probe.client_url,
			{ url = probe.client_url .. probe.api .. "/maintenance/status", body = "{}", timeout = STATUS_TIMEOUT })))
		local low, high = series.applied, status and status.header.member_id == probe.member_id and integer(status.raftIndex)
		series.applied = status and high and integer(status.raftAppliedIndex)
		if not series.applied then break end
		table.insert(series, { revision = revision, low = low, high = high })
	end
	return true
end

-- Probes that look alike prove nothing. So pairs are also sampled if the witnesses depend on the result.
local function pairs_to_sample(run, f, probes)
	local memory, standings, open = state_of(run), witnesses.recorded(run.state, f.cluster), {}
	local first, differences = not standings and may_begin_record(run, f), recorded_hashes(run)
	each_pair(probes, function(i, j, pair)
		local a, b = probes[i], probes[j]
		local needed = first or not standings and differences[pair]
		if standings and not compares_hashes(run) and not memory.agreed[pair] then
			needed = standings[a.member_id] ~= "witness" or standings[b.member_id] ~= "witness"
		end
		open[pair] = (needed or memory.behind[pair] or not look_alike(a, b)) and true or nil
	end)
	return open
end

-- A stopped member that was behind is not kept from its repair if the others are a majority of witnesses.
local function saved_differences(run, f)
	local saved, own = witnesses.differences(run.state, f.cluster), f.data_dir.member_id
	if not next(saved) or f.me.running then return saved end
	if not run.overrides.survivors and comparison.may_be_copied(run, f) then return saved end
	local kept = {}
	for pair, id in pairs(saved) do kept[pair] = id ~= own and id or nil end
	return kept
end

local function compare_revisions(run, f)
	local memory, probes, series = state_of(run), voter_probes(f), {}
	for pair, id in pairs(saved_differences(run, f)) do memory.behind[pair] = id end
	local open = pairs_to_sample(run, f, probes)
	for i, probe in ipairs(probes) do series[i] = { probe = probe, applied = probe.applied } end
	for _ = 1, REVISION_ROUNDS do
		if not next(open) then break end
		local via = gateway.via(run, f.cluster)
		assert(tasks.map(series, function(one) return add_samples(via, one) end))
		each_pair(probes, function(i, j, pair)
			local relation = consistency.revisions(series[i], series[j])
			if not relation then return end
			local lower = probes[consistency.is_behind(series[i], series[j]) and i or j]
			memory.behind[pair], open[pair] = relation == "differ" and lower.member_id or nil, nil
			if relation == "agree" and not compares_hashes(run) then memory.agreed[pair] = true end
		end)
	end
	memory.undecided = open
end

---(waits) Compares the revisions, and marks the probes by the result and by the last comparison of hashes.
---@param run Run
---@param f Facts  from `conclude.preview`; `conclude.facts` must run afterwards, because it reads `probe.outvoted`
function comparison.revisions(run, f)
	if not f.cluster then return end
	compare_revisions(run, f)
	mark(run, f)
end

-- Hashes ------------------------------------------------------------------------------------------

-- Revision 0 is the member's current one. The peer port has served this since etcd 3.4.4, and needs no login; the JSON
-- gateway of many later releases has no route to HashKV. Returns the sample, or false and why: etcd's refusal,
-- or the error's code.
local function hash_of(run, probe, revision)
	local response, _, code = http.request {
		url = probe.peer_url .. "/members/hashkv", method = "GET", body = json.encode { revision = revision },
		headers = { ["x-etcd-cluster-id"] = etcd.hex(probe.cluster_id) }, timeout = HASH_TIMEOUT,
		tls = certificates.for_peers(run.policy.etcd.tls),
	}
	local body, current = decode(response)
	if not body then return false, response and response.body or code end
	local hashed, compacted = revision > 0 and revision or current, integer(body.compact_revision) or 0
	return {
		position = ("%d/%d"):format(hashed, compacted), hash = integer(body.hash) or 0, version = probe.version,
		revision = hashed, compacted = compacted,
	}
end

-- Retries if the member has not hashed: it is restarting, or has not reached the revision (an outvoted one never may).
local function hash_when_applied(run, probe, revision)
	for attempt = 1, HASH_ATTEMPTS do
		local sample, refusal = hash_of(run, probe, revision)
		-- external text: etcd
		local transient = refusal == "refused" or not probe.outvoted and (refusal or ""):find "future revision"
		if not transient or attempt == HASH_ATTEMPTS then return sample, refusal end
		tasks.sleep(CATCH_UP * attempt)
	end
end

-- A member applies no writes while it hashes, so this asks one at a time. The first to respond sets the revision.
-- Returns the samples, and whether a compaction or a write came between two of them.
local function hash_in_turn(run, probes)
	local hashes, first, overtaken = {}, nil, false
	for i, probe in ipairs(probes) do
		if i > 1 then tasks.sleep(CATCH_UP) end
		-- For the revision of the last compaction, etcd refuses or returns a stored hash without reading its data.
		local revision = first and first.revision > first.compacted and first.revision or 0
		local sample, refusal = hash_when_applied(run, probe, revision)
		hashes[i], first = sample, first or sample
		-- external text: etcd
		local moved = sample and first and sample.position ~= first.position or (refusal or ""):find "compacted"
		overtaken = overtaken or moved and not probe.outvoted or false
	end
	return hashes, overtaken
end

-- The member that is furthest behind goes first, so that the others have reached its revision.
local function in_hashing_order(probes)
	table.sort(probes, function(a, b)
		if a.outvoted ~= b.outvoted then return not a.outvoted end
		if a.revision ~= b.revision then return a.revision < b.revision end
		return a.member_id < b.member_id
	end)
	return probes
end

-- A difference counts once it has been seen twice. Returns whether a pair lacked comparable hashes, and whether a
-- difference still needs confirming.
local function weigh_hashes(probes, hashes, suspected, differences)
	local missed, unconfirmed = false, false
	each_pair(probes, function(i, j, pair)
		local x, y = hashes[i], hashes[j]
		local relation = consistency.hashes(x, y)
		if relation then
			differences[pair] = relation == "differ" and (suspected[pair] or differences[pair]) or nil
			suspected[pair] = relation == "differ" or nil
		end
		unconfirmed = unconfirmed or suspected[pair] and not differences[pair] or false
		missed = missed or not (x and y and x.position == y.position or probes[i].outvoted or probes[j].outvoted)
	end)
	return missed, unconfirmed
end

-- A hash omits the later revisions, so `judge` discards the agreement of members whose revisions differ.
local function note_agreement(run, f, digests)
	local probes = voter_probes(f)
	each_pair(probes, function(i, j, pair)
		local digest = digests[probes[i].member_id]
		if digest and digest == digests[probes[j].member_id] then state_of(run).agreed[pair] = true end
	end)
end

---(waits) Compares HashKV at one revision, which makes each voter in turn read its whole keyspace. Sets `digest` in the
---probes, marks them, and records the differences.
---@param run Run
---@param f Facts  with a cluster
---@return boolean complete  every voter that responds and is not outvoted was compared
---@return table<Id, string> digests
function comparison.hashes(run, f)
	state_of(run).hashed = true
	local probes, differences, suspected = in_hashing_order(voter_probes(f)), recorded_hashes(run), {}
	local digests, missed, unconfirmed = {}, false, false
	for round = 1, HASH_ROUNDS do
		local hashes, overtaken = hash_in_turn(run, probes)
		for i, probe in ipairs(probes) do
			probe.digest = hashes[i] and ("%s/%d"):format(hashes[i].position, hashes[i].hash) or nil
			digests[probe.member_id] = probe.digest
		end
		missed, unconfirmed = weigh_hashes(probes, hashes, suspected, differences)
		if not overtaken and not unconfirmed or round == HASH_ROUNDS then break end
		tasks.sleep(CATCH_UP)
	end
	run.state:remember(STATE_KEY, of_members(differences, f.cluster))
	note_agreement(run, f, digests)
	if next(differences) then compare_revisions(run, f) end -- shows whether one side lacks writes
	if mark(run, f) then conclude.facts(f) end
	return not missed and not unconfirmed, digests
end

---Accepts another node's finding that the voters agree, in place of a comparison. It never adds or clears a difference,
---and never sets `digest`: the safety gate acts only on hashes that this node has requested.
---@param run Run
---@param f Facts  with a cluster
---@param digests table<Id, string>
---@return boolean accepted  it covers every voter that responds, and this node knows of no difference
function comparison.accept(run, f, digests)
	if comparison.hashes_differ(run, f.cluster) then return false end
	if tables.any(voter_probes(f), function(probe) return not digests[probe.member_id] end) then return false end
	note_agreement(run, f, digests)
	judge(run, f)
	return true
end

---Returns whether the last comparison of hashes found a difference between current members.
---@param run Run
---@param cluster Cluster
---@return boolean
function comparison.hashes_differ(run, cluster)
	return of_members(recorded_hashes(run), cluster) ~= nil
end

-- Adds the members that are behind the database of the stopped local member.
local function doubted_by_disk(run, f, doubted)
	local data = f.data_dir
	local revision = data.applied and database.revision(run.place.database)
	for _, probe in ipairs(revision and voter_probes(f) or {}) do
		if probe.applied >= data.applied and probe.revision < revision then doubted[probe.member_id] = true end
	end
	return doubted
end

---Begins a record if another member lacks writes that the local one has. Once it stops, new writes would hide that.
---@param run Run
---@param f Facts  with a cluster
function comparison.save_doubts(run, f)
	local own, doubted = f.data_dir.member_id, members_behind(run, f.cluster)
	if not f.me.running then doubted_by_disk(run, f, doubted) end
	if not next(doubted) or doubted[own] or witnesses.recorded(run.state, f.cluster) then return end
	for id in pairs(doubted_members(run, f)) do doubted[id] = id ~= own or nil end
	witnesses.record(run.state, f.cluster, witnesses.presumed(run.state, f, doubted), nil, doubted)
	run.state:save()
end

---Returns whether too few of the other voters are witnesses to outvote the local member, whose etcd is stopped.
---@param run Run
---@param f Facts  with a cluster
---@return boolean
function comparison.may_be_copied(run, f)
	local data = f.data_dir
	local standings = witnesses.recorded(run.state, f.cluster)
		or witnesses.presumed(run.state, f, doubted_by_disk(run, f, doubted_members(run, f)))
	local others = tables.filter(witnesses_in(f.cluster, standings), function(one) return one.id ~= data.member_id end)
	return #others < clusters.majority(#clusters.voters(f.cluster))
end

return comparison
