-- probes.lua - asking etcd: whom, how, and what an answer is worth.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local net = require "core.net"
local probing = require "standing.probing"
local task = require "core.task"
local facts = require "facts.clusters"
local identity = require "facts.identity"
local private = require "util.private"
local tables = require "util.tables"
local later = require "util.lazy"
local database = later "etcd.storage.database"
local login = later "etcd.login"

local probes = {}

local silent_of = private() -- by peer URL

local KNOWN_SILENT = 10 -- seconds during which those who did not answer in time get less of it
local MOMENT = 5 -- seconds for which an etcd need not say again what a change of the members does not alter
local DOUBT = 1 -- seconds within which etcd applies what it is about to apply

-- Who did not answer in time a moment ago, by peer URL: they get less of it now, so that one machine that is gone does
-- not hold up every look, and after a while their full time once more.
local function known_silent(run)
	local silent = silent_of(run)
	for url, one in pairs(silent) do
		if task.now() - one.at > KNOWN_SILENT then silent[url] = nil end
	end
	return silent
end

-- Notes who did not answer in time.  Who is silent again is told as before: the words name the time that it had first.
local function note_silence(run, probe)
	local silent, before = silent_of(run), silent_of(run)[probe.peer_url]
	if probe.verdict ~= "unknown" or probe.code ~= "timeout" then
		silent[probe.peer_url] = nil
	elseif before then
		probe.why = before.why
	else
		silent[probe.peer_url] = { at = task.now(), why = probe.why, name = probe.name, client_url = probe.client_url }
	end
end

-- An etcd that had quorum before the step is asked again for its health, and then for its list.  Where the step has
-- added this machine, it is asked for its list alone: that is read after a health that was true, as `quorum` wants it,
-- and what follows is this machine's start, which is no change of the members.
local function ask_again(run, target)
	local memory = run.memory
	if not memory.stepped or run.thorough or memory.insufficient or not memory.probes then return target end
	local before = facts.probe_at(memory, target.peer_url)
	if not before or before.verdict ~= "quorum" or task.now() - before.at >= MOMENT then return target end
	target.before, target.brief, target.client_url = before, true, before.client_url
	target.healthy = memory.stepped:find "^add" ~= nil
	return target
end

-- The members that this machine remembers.  One that was made from another's image has the other's memory, which must
-- not lead an empty disk into the other's cluster.
local function remembered(run, f)
	local known, before = run.state:recall "members", run.state:recall "me"
	local another = f.data_dir.state ~= "member" and before and f.me.id and before.id ~= f.me.id
		and before.address ~= f.me.address
	return known and not another and known.addresses or {}
end

-- Everyone whom this disk's founding names.  Of a cluster that was used since, they may be long gone, and an address
-- that nobody has takes its time to say nothing: the remembered members are newer.
local function founders(run, f)
	local data, known = f.data_dir, run.state:recall "members"
	if data.state == "member" and not data.unused and known and known.cluster_id == data.cluster_id then return {} end
	return data.founders or data.claim and data.claim.list or {}
end

-- Whom to ask: the listed machines that are not dead, the members known from before, and everyone whom this disk's
-- founding names.  Each address is asked once; this machine's own only with ask_myself.
function probes.targets(run, f, ask_myself)
	local list, taken, silent = { except = not ask_myself and f.me.peer_urls or nil }, {}, known_silent(run)
	local mine = identity.own_client(run.policy, f)
	for _, url in ipairs(f.me.peer_urls) do taken[url] = not ask_myself or nil end
	local function add(key, name, peer_url, client_url)
		if not peer_url or taken[peer_url] or not net.url(peer_url) then return end
		taken[peer_url] = true
		table.insert(list, ask_again(run, {
			key = key or peer_url, name = name, peer_url = peer_url, client_url = client_url,
			hurried = silent[peer_url] ~= nil,
		}))
	end
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		if instance.id == f.me.id and instance.state ~= "dead" then
			add(instance.id, instance.etcd_name, f.me.peer_urls[1], mine) -- etcd may run at another address than is listed
		elseif instance.state ~= "dead" then
			add(instance.id, instance.etcd_name, instance.peer_url, instance.client_url)
		end
	end
	add(f.me.id, f.me.name, f.me.peer_urls[1], mine)
	for _, member in ipairs(remembered(run, f)) do
		add(nil, member.name, member.peer_url, member.client_url)
	end
	for _, founder in ipairs(founders(run, f)) do
		add(nil, founder.name, founder.peer_urls[1])
	end
	for url, one in pairs(silent) do add(nil, one.name, url, one.client_url) end
	return list
end

-- (waits) Probes again with a new token. Members of other clusters do not get it, and keep their answers -> Probe[]
local function ask_logged_in(run, targets, answers)
	local except, foreign = { table.unpack(targets.except or {}) }, {}
	for _, probe in ipairs(answers) do
		if login.is_foreign(run.memory.login, probe) then
			foreign[probe.key] = true
			table.insert(except, probe.peer_url)
		end
	end
	local own = tables.filter(targets, function(target) return not foreign[target.key] end)
	own.except, own.min_timeout = except, targets.min_timeout
	local again = etcd.probe(probing.connection(run, own))
	for i, probe in ipairs(answers) do
		if foreign[probe.key] then table.insert(again, math.min(i, #again + 1), probe) end
	end
	return again
end

-- (waits) Probe, and once more with a login where some etcd wants one -> Probe[]
local function ask(run, targets)
	local session, options = run.memory.login, probing.connection(run, targets)
	if session.withheld then options.authorization = nil end
	local answers, wanting = etcd.probe(options), {}
	for _, one in ipairs(answers) do
		if one.login then table.insert(wanting, one.client_url) end
	end
	local ok, why
	if wanting[1] then ok, why = login.renew(session, wanting) end
	if ok then answers = ask_logged_in(run, targets, answers) end
	for _, one in ipairs(answers) do
		-- Without a user, the probe's own message already names the keys to set.
		if why and one.login and session.user then one.why = why end
	end
	if session.token then login.review(session, answers) end
	return answers
end

local LASTS <const> = { "alarms", "cluster_version", "downgrading", "leader", "version" }

-- Completes a short answer by what the same etcd said before -> whether it is the same one, and has quorum
local function complete(probe, target)
	local before = target.before
	if probe.verdict ~= "quorum" or probe.member_id ~= before.member_id or probe.cluster_id ~= before.cluster_id then
		return false
	end
	for _, key in ipairs(LASTS) do probe[key] = before[key] end
	-- The time of the question for its health: by one from before a change the gate permits no other.
	if target.healthy then probe.sent = before.sent end
	return true
end

-- (waits) As ask.  Where a short answer does not say the same as before, all are asked for everything.
local function ask_shortly(run, f, targets)
	local answers = ask(run, targets)
	for i, target in ipairs(targets) do
		if target.before and not complete(answers[i], target) then
			for _, one in ipairs(targets) do one.brief, one.healthy = nil, nil end
			return ask(run, targets)
		end
	end
	for _, target in ipairs(targets) do f.quick = f.quick or target.healthy or nil end
	return answers
end

-- An address that was remembered or learnt may be that of a listed machine which is dead, and was not asked as such:
-- its answer is noted by the machine's id.
---@param f Facts
function probes.place(f)
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		local url = instance.peer_url
		if url and f.probes[url] and not f.probes[instance.id] then
			f.probes[instance.id], f.probes[url] = f.probes[url], nil
		end
	end
end

---(waits) Repeats these probes without following their member lists.
---@param run Run
---@param list Probe[]
---@return Probe[]
function probes.again(run, list)
	local options = probing.connection(run, {})
	options.learn = false
	if run.memory.login.withheld then options.authorization = nil end
	for i, probe in ipairs(list) do
		options.targets[i] = { key = probe.key, name = probe.name, peer_url = probe.peer_url, client_url = probe.client_url }
	end
	return etcd.probe(options)
end

-- (waits) The answers, where one is of a process that has ended meanwhile: the connection broke off, which looks like a
-- port of another kind.  Who was understood in the look before is asked once more, and refuses connections by now.  An
-- etcd that runs there instead is for the next look: it may be newer than what the others have said of its member.
local function without_farewells(run, answers)
	local ended, at = {}, {}
	for i, probe in ipairs(answers) do
		local broke = probe.verdict == "unknown" and (probe.code == "http" or probe.code == "tls")
		local before = broke and run.memory.probes and facts.probe_at(run.memory, probe.peer_url)
		if before and before.verdict ~= "unknown" then ended[#ended + 1], at[probe.key] = probe, i end
	end
	for _, probe in ipairs(ended[1] and probes.again(run, ended) or {}) do
		if probe.verdict == "refused" then answers[at[probe.key]] = probe end
	end
	return answers
end

-- (waits) Asks all of them and notes what they say in the facts.
function probes.ask(run, f, targets)
	for _, probe in ipairs(without_farewells(run, ask_shortly(run, f, targets))) do
		note_silence(run, probe)
		f.probes[probe.key] = probe
	end
	probes.place(f)
end

-- Returns whether another listed instance runs the local member's ID. Its log is not this disk's, as when each of
-- several etcds has started with the default settings.
local function is_twin(f, probe)
	return probe.member_id == f.data_dir.member_id and probe.key ~= probe.peer_url and probe.key ~= f.me.id
end

-- Returns whether an etcd lists the local member. A cluster that has grown from a twin lists that ID too, but at
-- another address, and beside no member that the local database knows.
local function lists_local_member(run, f, probe)
	local own = facts.find(probe.members or {}, f.data_dir.member_id)
	return own ~= nil and (facts.at_my_address(own, f.me) or tables.any(probe.members, function(member)
		return member ~= own and database.has_member(run.place.database, etcd.hex(member.id))
	end))
end

-- The etcds of this data's cluster that say they work, and have applied less than this disk has -> Probe[]
-- A follower may be behind for a while, and only this machine's own counts then.  The leader is never behind: where it
-- is, the whole cluster has lost entries.
local function behind(run, f, list)
	local data, mine, all, led = f.data_dir, {}, {}, false
	for _, probe in pairs(list) do
		local less = (probe.applied or math.huge) < (data.applied or 0)
		if less and probe.verdict == "quorum" and probe.cluster_id == data.cluster_id and not is_twin(f, probe) then
			all[#all + 1] = probe
			if probe.member_id == data.member_id then mine[1] = probe end
			led = led or probe.member_id == probe.leader and lists_local_member(run, f, probe)
		end
	end
	return led and all or mine
end

-- (waits) Looks through etcds that call themselves healthy and keep nothing.  After a log was cut short beside its
-- database, its entries are counted anew: etcd commits what is written, and passes it over as applied already, so that
-- every write hangs (seen with etcd 3.4 and 3.5).  This machine's database was read before etcd was asked, so it is
-- ahead only in that case, or while many entries are being applied: then etcd has caught up a moment later.
function probes.doubt(run, f)
	local data, suspects = f.data_dir, behind(run, f, f.probes)
	if not suspects[1] then return end
	task.sleep(DOUBT)
	for _, again in ipairs(behind(run, f, probes.again(run, suspects))) do
		local probe = tables.find(suspects, "key", again.key)
		local own = probe.member_id == data.member_id
		probe.verdict, probe.passed_over = "no-quorum", data.applied
		-- Where the log is stays out of it: the same words each time are said once.
		probe.why = ("%s WAL ends before entry %d, which the %s has already applied, so new writes are silently ignored")
			:format(own and "the local" or "that member's", data.applied, own and "database" or "local database")
	end
end

return probes
