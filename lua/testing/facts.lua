-- facts.lua - whole facts from a few words: what a look at such a world sees.  Pure.
--
--	build.facts { me = "d", machines = { a = "live", b = "live", c = "dead", d = "live" }, members = { "a", "b", "c" } }
--
-- What is not said is as it would be: an etcd runs where a member's machine lives, and works where the majority of the
-- voters runs; every other machine that lives waits with an empty disk; who is dead is so for an hour.  What follows
-- from that is concluded by facts/conclude.lua, as in a run.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local conclude = require "facts.conclude"
local etcd = require "core.etcd"
local facts = require "facts.clusters"
local gate = require "core.gate"
local identity = require "facts.identity"
local inventory = require "sdk.inventory"
local journal = require "facts.journal"
local model = require "testing.model.etcd"
local policies = require "config.load"
local rollcall = require "facts.rollcall"
local schema = require "config.schema"
local guarded = require "script.guarded"
local tables = require "util.tables"

local build = {}

local NOW = 1796119200 -- 2026-12-01 10:00 UTC, so that a test says the same on every day
local APPLIED = 10 -- entries that every etcd has applied
local LONG = 3600 -- seconds for which a machine is dead, or a learner has not started, where the test does not say

-- Words -------------------------------------------------------------------------------------------

-- A word, or a table of fields in which the word would stand as `key`.
local function word(known, key)
	return function(value)
		if type(value) == "table" then return end
		local wanted, _, got = known(value)
		if wanted then return wanted .. ", or a table of fields", nil, got end
		return nil, { [key] = value }
	end
end

-- A table of such values keyed by node name.
local function by_name(known, key)
	local one = word(known, key)
	return function(value)
		if type(value) ~= "table" then return "a table keyed by node name" end
		local made = {}
		for name, said in pairs(value) do
			local wanted, used, got = one(said)
			if wanted then return wanted, nil, ("%s = %s"):format(tostring(name), got or check.shown(said)) end
			made[name] = used or said
		end
		return nil, made
	end
end

local function members(value)
	if type(value) ~= "table" then return "a list of node names" end
	local made = {}
	for i, said in ipairs(value) do
		made[i] = type(said) == "table" and said or { name = said }
		if type(made[i].name) ~= "string" then return "a list of names, or of tables with a `name` field" end
	end
	return nil, made
end

local STATE = check.one_of("booting", "live", "leaving", "dead", "unknown", "gone")
local VERDICT = check.one_of("quorum", "learner", "no-quorum", "founding", "waiting", "refused", "unknown")
local DISK = check.one_of("empty", "member", "damaged", "unknown", "hidden")

local function named(value)
	if type(value) ~= "table" then return check.text(value) end
	if check.text(value.name) then return "a node name, or a table of fields with `name`" end
end

local function table_or(known)
	return function(value)
		if type(value) ~= "table" then return known(value) end
	end
end

local WORDS = {
	me = { named, needed = true }, machines = { by_name(STATE, "state"), needed = true },
	members = { members, default = {} }, answers = { by_name(VERDICT, "verdict"), default = {} },
	disk = { word(DISK, "state"), default = { state = "empty" } },
	now = { check.whole(0, 1 << 40, "a Unix time (see testing.at)"), default = NOW },
	desired = check.whole(0, 1000), list = { check.table, default = {} }, etcd = { check.table, default = {} },
	finish = { check.boolean, default = false }, found = schema.tables[""].found,
	previous = check.one_of("member", "seen", "backup", "unknown"),
	restore = table_or(check.one_of("selected", "ready", "damaged")),
	data_dir = check.table, inventory = check.table, inventory_why = check.text, probes = check.table,
	clock = check.number, promoter = check.boolean,
}

-- Facts that nothing else follows from are given as they are.
local AS_GIVEN = {
	paused = check.boolean, journal = check.table, history = check.table, turn = check.whole(1, 1 << 40),
	marker = check.table, marker_tag = check.text, marker_unknown = check.text, marker_configured = check.boolean,
	marker_named = check.boolean,
	electing = check.boolean, refused_since = check.number, roll_call = check.table,
	backups = check.table, rebootstrap = check.boolean, resize = check.boolean, supervised = check.boolean,
	keeps = check.boolean, quick = check.boolean, ancestry = check.table, superseded_by = check.text,
	forks = check.texts, began = check.table, quorum_at = check.number, quorum_lost = check.number, fork = check.table,
	order = check.table, twin = check.text, maintenance = check.text, partial_list = check.table,
	unproven = check.table, unrecognizable = check.table,
	repair = check.table, approvals = check.table, unfinished_restore = check.table, damaged = check.table,
	recovery = check.table, pause_unknown = check.text, pending_restart = check.texts,
}
for name, known in pairs(AS_GIVEN) do WORDS[name] = known end

-- Facts that are normally derived. A given one replaces the result.
local DERIVED = {
	clusters = check.table, cluster = check.table, founding = check.table, successor = check.table,
	previous_cluster = check.table, restore_command = check.text,
}
for name, known in pairs(DERIVED) do WORDS[name] = known end

-- Machines ----------------------------------------------------------------------------------------

-- The provider's list, those that are gone still among them.  Who has no address gets the next of 10.0.0.0/24.
local function machines_of(w, policy)
	local t = { self = w.me, instances = {}, complete = true, gone = "dead", source = "testing" }
	for key, value in pairs(w.list) do t[key] = value end
	for i, name in ipairs(tables.sorted(w.machines)) do
		local made = guarded.copy(w.machines[name])
		made.id, made.name = made.id or name, made.name or name
		if not made.addresses then made.address = made.address or "10.0.0." .. 10 + i end
		if made.state == "gone" then made.state = "dead" end
		t.instances[i] = made
	end
	local list, why = inventory.make(t)
	if list then
		local fine, wrong = identity.derive(policy, list)
		list, why = fine and list, wrong
	end
	if not list then error("testing.facts: " .. why, 3) end
	return list
end

-- The list as it is seen: settled, and without those that are gone.
local function seen_list(w, list)
	for i = #list.instances, 1, -1 do
		local said = w.machines[list.instances[i].name]
		if said and said.state == "gone" then table.remove(list.instances, i) end
	end
	list.desired = w.desired or list.desired or inventory.count(list.instances)
	list.resolved = {}
	list.read, list.same_since = w.clock, w.clock - list.lag
	return list
end

-- Members -----------------------------------------------------------------------------------------

-- The cluster of these members, with the ids that it has where they founded it -> {id, members, by_url} | nil
local function cluster_of(w, policy, places)
	if not w.members[1] then return nil end
	local founders, said_of = { complete = true, instances = {} }, {}
	for i, said in ipairs(w.members) do
		local place = places[said.name]
		if not place then
			error(("testing.facts: the node %q is in `members`, but not in `machines`; add it there"):format(said.name), 3)
		end
		founders.instances[i] = { state = "live", etcd_name = place.etcd_name, peer_url = place.peer_url }
		said_of[place.etcd_name] = said
	end
	local founding = conclude.founding(founders, { name = founders.instances[1].etcd_name, token = policy.etcd.token })
	local _, ids = etcd.identify(founding.list, founding.token)
	local cluster = { id = founding.cluster_id, members = {}, by_url = {} }
	for i, founder in ipairs(founding.list) do
		local said = said_of[founder.name]
		local started = said.started ~= false
		local member = {
			id = ids[i], name = started and founder.name or "", peer_urls = founder.peer_urls, learner = said.learner == true,
			client_urls = { started and places[said.name].client_url or nil }, started = started,
		}
		cluster.members[i], cluster.by_url[founder.peer_urls[1]] = member, member
	end
	table.sort(cluster.members, model.by_id)
	return cluster
end

-- Answers -----------------------------------------------------------------------------------------

-- Whether an etcd runs on this machine: the test says so, or nothing speaks against it.
local function runs(w, instance, member)
	local said = w.answers[instance.name]
	if said and said.verdict then return said.verdict == "quorum" end
	return member.started and instance.id ~= w.me and (instance.state == "live" or instance.state == "leaving")
end

local function works(w, list, cluster)
	local voters, running = 0, 0
	for _, instance in ipairs(cluster and list.instances or {}) do
		local member = cluster.by_url[instance.peer_url]
		if member and not member.learner then
			voters, running = voters + 1, running + (runs(w, instance, member) and 1 or 0)
			if runs(w, instance, member) then cluster.leader = cluster.leader or member.id end
		end
	end
	if cluster then cluster.told = running > 0 end
	return voters > 0 and running >= facts.majority(voters)
end

-- What an instance answers where the test does not say.
local function verdict_of(w, cluster, instance, member)
	if instance.state ~= "live" and instance.state ~= "leaving" then return "unknown" end
	if instance.id == w.me then return "refused" end
	if not member or not member.started then return "waiting" end
	if not cluster.works then return "no-quorum" end
	return member.learner and "learner" or "quorum"
end

-- What an etcd tells besides.
local function told(probe, cluster, member)
	local verdict = probe.verdict
	probe.cluster_id, probe.members, probe.version = cluster.id, guarded.copy(cluster.members), model.VERSION
	probe.member_id = member and member.id
	if verdict == "founding" then return end
	probe.cluster_version = model.CLUSTER_VERSION
	if verdict == "no-quorum" then
		probe.serving = true
		probe.why = ("client port %s: etcd is not healthy"):format(probe.client_url)
	else
		probe.api, probe.applied, probe.leader = "/v3", APPLIED, cluster.leader
	end
end

-- Everybody who is asked: the machines that are not dead, and the members that others tell of.
local function probes_of(w, list, cluster, founding)
	local probes = {}
	for _, instance in ipairs(list.instances) do
		local member = cluster and cluster.by_url[instance.peer_url]
		local learnt = instance.state == "dead"
		if not learnt or member and cluster.told then
			local said = w.answers[instance.name] or {}
			local probe = {
				key = learnt and instance.peer_url or instance.id, name = instance.etcd_name, peer_url = instance.peer_url,
				client_url = instance.client_url, why = "", sent = w.clock, at = w.clock, learnt = learnt or nil,
				verdict = said.verdict or verdict_of(w, cluster, instance, member),
			}
			if facts.is_etcd(probe) and cluster then told(probe, cluster, member) end
			if probe.verdict == "unknown" then probe.why, probe.code = "request timed out", "timeout" end
			if probe.verdict == "waiting" then
				local same = founding and not (cluster and cluster.works) and founding.cluster_id or nil
				probe.answer = { name = probe.name, data = "empty", cluster_id = same, ready = false, counts = {} }
			end
			for key, value in pairs(said) do probe[key] = value end
			local gone = w.machines[instance.name].state == "gone"
			probes[gone and instance.peer_url or instance.id] = probe
		end
	end
	return probes
end

-- This machine ------------------------------------------------------------------------------------

local function disk_of(w, cluster, me)
	local disk = { why = "", unused = false, locked = false, read = w.clock, path = "/var/lib/etcd" }
	local member = cluster and cluster.by_url[me.peer_urls[1]]
	if w.disk.state == "member" and cluster then
		disk.cluster_id, disk.member_id, disk.applied = cluster.id, member and member.id, APPLIED
		disk.founders = {}
		for i, one in ipairs(cluster.members) do
			disk.founders[i] = { id = one.id, name = one.name, peer_urls = one.peer_urls }
		end
	elseif w.disk.state == "hidden" then
		disk.path = nil
	end
	for key, value in pairs(w.disk) do disk[key] = value end
	return disk
end

-- What the roll call has heard from those who wait; one who sees a cluster that works would found none.
local function heard(f, founding, cluster)
	local rc = rollcall.new()
	if f.data_dir.state ~= "empty" then return rc end
	rollcall.about(rc, founding and founding.cluster_id, f.data_dir.claim)
	for _, probe in pairs(f.probes) do
		if probe.verdict == "waiting" then rollcall.store(rc, probe.answer, f.clock, f.me) end
	end
	if cluster and cluster.works then rollcall.about(rc, nil, f.data_dir.claim) end
	return rc
end

-- What this machine remembers of earlier runs and of this look.
local function journal_of(w, f)
	if w.journal then return w.journal end
	local kept = journal.new()
	if f.data_dir.state == "member" then kept.clusters[1] = f.data_dir.cluster_id end
	journal.note_dead(kept, f.cluster, f.inventory, f.now - LONG)
	journal.note_pending(kept, f.cluster, f.now - LONG)
	journal.note_seen(kept, f)
	return kept
end

-- Adds the evidence of a previous cluster that the option `previous` asks for.
local function add_evidence(kind, f)
	local id, store = "11259375", "/mnt/backups"
	if kind == "member" then
		table.insert(f.journal.clusters, id)
	elseif kind == "seen" then
		f.journal.seen = id
	elseif kind == "unknown" then
		f.backups = { store = store, unknown = ("cannot list %s: timed out"):format(store) }
	elseif kind == "backup" then
		local name = ("%s-%020d-%s"):format(etcd.hex(id), APPLIED, os.date("!%Y%m%dT%H%M%SZ", f.now - LONG))
		f.backups = { store = store, count = 1, ambiguous = false,
			newest = { name = name, cluster_id = etcd.hex(id), revision = APPLIED, at = f.now - LONG, whole = true } }
	end
	local state = f.data_dir.state
	f.previous_cluster = not f.cluster and (state == "empty" or state == "hidden") and gate.previous_cluster(f) or nil
	f.restore_command = f.previous_cluster and "etcd-bootstrap restore POLICY latest"
end

-- Adds an automatic restore of the newest backup, at the stage that the option `restore` names.
local function add_restore(stage, f)
	local newest = f.backups and f.backups.newest
	if not newest or f.cluster or f.data_dir.state ~= "empty" then return end
	local backup = { name = newest.name, sha256 = ("0"):rep(64), cluster_id = etcd.decimal(newest.cluster_id),
		revision = newest.revision, taken = newest.at }
	f.restore = { backup = backup, ancestors = {}, peer_urls = {}, probes = {},
		problem = stage == "damaged" and backup.name .. " is damaged" or nil }
	f.founding = conclude.founding(f.inventory, f.me, f.restore)
	local id = f.founding and f.founding.cluster_id
	local claimed = stage == "ready" and id or nil
	if claimed then
		local claim = guarded.copy(f.founding)
		claim.kind, claim.backup = "founding", guarded.copy(backup)
		f.data_dir.claim, f.data_dir.staged = claim, true
	end
	for _, probe in pairs(f.probes) do
		local answer = probe.answer
		if answer then answer.cluster_id, answer.claim, answer.ready = id, claimed, claimed ~= nil end
	end
	f.roll_call = heard(f, f.founding)
	f.restore.blocked = gate.restore_blocked(f)
end

local function overlay(target, fields)
	for key, value in pairs(fields or {}) do target[key] = guarded.copy(value) end
	return target
end

-- The coordinator is a supervised member whose etcd has quorum, unless the test says otherwise.
local function assume_coordinator(w, words)
	w.answers = overlay({ [w.me] = { verdict = "quorum" } }, w.answers)
	if words.disk == nil then w.disk = { state = "member" } end
	if w.supervised == nil then w.supervised = true end
end

---@param words table  see docs/guides/testing.md
---@return Facts
function build.facts(words)
	local w = check.read("testing.facts", words, WORDS)
	local own_fields = type(w.me) == "table" and w.me or nil
	w.me, w.clock = own_fields and own_fields.name or w.me, w.clock or w.now
	if w.keeps then assume_coordinator(w, words) end
	if w.data_dir then w.disk = overlay(overlay({}, w.disk), w.data_dir) end
	if not w.machines[w.me] then
		error(("testing.facts: `me` is %q, but `machines` has no node of that name"):format(w.me), 2)
	end
	local policy = policies.of("testing.facts", { discover = next, etcd = w.etcd, finish = w.finish, found = w.found })
	local list, places = machines_of(w, policy), {}
	for _, instance in ipairs(list.instances) do places[instance.name] = instance end
	local cluster, me = cluster_of(w, policy, places), assert(identity.me(policy, list))
	if cluster then cluster.works = works(w, list, cluster) end
	me.addresses, me.etcd_version = { me.address }, model.VERSION
	for _, address in pairs(places[w.me].addresses) do table.insert(me.addresses, address) end
	local f = {}
	for name in pairs(AS_GIVEN) do f[name] = w[name] end
	f.now, f.clock, f.me = w.now, w.clock, overlay(me, own_fields)
	f.found, f.promoter = policy.found, policy.finish == true
	if w.promoter ~= nil then f.promoter = w.promoter end
	f.data_dir = disk_of(w, cluster, me)
	f.probes = guarded.copy(w.probes) or probes_of(w, list, cluster, conclude.founding(list, me))
	f.inventory = overlay(seen_list(w, list), w.inventory)
	if w.inventory_why then f.inventory, f.inventory_why, f.desired = nil, w.inventory_why, w.desired end
	f.roll_call = w.roll_call or heard(f, conclude.founding(list, me), cluster)
	conclude.facts(f)
	f.journal = journal_of(w, f)
	local stage = type(w.restore) == "string" and w.restore
	add_evidence(w.previous or stage and not w.backups and "backup", f)
	if stage then add_restore(stage, f) else f.restore = w.restore end
	for name in pairs(DERIVED) do f[name] = w[name] or f[name] end
	if f.electing == nil then f.electing = facts.leaderless(f) end
	return f
end

return build
