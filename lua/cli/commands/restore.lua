-- restore.lua - the `restore` command.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local fs = require "core.fs"
local json = require "core.json"
local log = require "core.log"
local proc = require "core.proc"
local task = require "core.task"
local backup = require "cluster.backups"
local boot = require "cluster.boot"
local facts = require "sdk.facts.clusters"
local look = require "cluster.observe.observe"
local minor = require "etcd.version".minor
local marker = require "cluster.marker"
local commands = require "backup.restore_commands"
local states = require "etcd.storage.state"

local backups = {}

local DONE, FAILED, USAGE, REFUSED = 0, 1, 2, 4

local PATIENCE = 3600 -- seconds that etcdutl gets
local SHOWN = 5 -- backups that a message names
local LAG = 60 -- seconds by which the member that a backup is taken of may be behind another one

local function ended(status, fmt, ...)
	log.error(fmt:format(...))
	return status
end

-- (waits) A look at everybody; a leader that may be being elected is waited for.
local function look_around(run)
	local f = look.look(run)
	while f.electing and look.left(run) > 0 do
		task.sleep(0.5)
		f = look.look(run)
	end
	return f
end

local NO_PLACE <const> = "%s: the key backup is missing, which says where backups are: "
	.. "backup = { to = directory { path = \"/mnt/backups\" } }"

-- Which backup --------------------------------------------------------------------------------------

local function names(list)
	local words = {}
	for i = #list, math.max(1, #list - SHOWN + 1), -1 do words[#words + 1] = list[i].name end
	return table.concat(words, ", ")
end

-- The clusters that this machine remembers to have been in, by their ids in hex; nil where it remembers none.
local function known(f)
	local ids = {}
	for _, id in ipairs(f.journal.clusters) do ids[etcd.hex(id)] = true end
	return next(ids) and ids or nil
end

-- The newest backup of each cluster, the oldest of them first.
local function newest(list)
	local last, each = {}, {}
	for _, one in ipairs(list) do last[one.cluster_id] = one end
	for _, one in ipairs(list) do each[#each + 1] = last[one.cluster_id] == one and one or nil end
	return each
end

-- The last backup of what was there before the history that `last` belongs to, where it had more in it.  When all
-- machines are replaced at once, an empty cluster may be founded, and backed up, in the place of the lost one; machines
-- with the same names and addresses even give it the same id.
local function lost_before(list, last)
	local ends, first, lost = {}, nil, nil
	for _, one in ipairs(list) do
		ends[one.cluster_id] = one.at
		if one.cluster_id == last.cluster_id then first = first or one.at end
	end
	for _, one in ipairs(list) do
		local same = one.cluster_id == last.cluster_id
		local over = same and one.at < last.at - LAG or not same and ends[one.cluster_id] < first
		if over and one.revision > last.revision then lost = one end
	end
	return lost
end

-- The newest of the clusters that this machine has been in -> Stored | nil, message: a person has to say which
local function latest(list, mine)
	local each, last = newest(list), nil
	for _, one in ipairs(each) do
		if not mine or mine[one.cluster_id] then last = one end
	end
	if each[2] and not mine then
		return nil, ("there are backups of %d clusters, and this machine has been in none of them: name one; the newest of "
			.. "each are %s"):format(#each, names(each))
	end
	local lost = last and lost_before(list, last)
	if not lost then return last or each[#each] end
	return nil, ("%s is the newest, but of a cluster that was founded after %s was taken, which has more in it: name the "
		.. "one that is meant"):format(last.name, lost.name)
end

-- (waits) The backups that can be restored, the oldest first -> Stored[] | nil, message
local function wholes(store, wanted)
	local list, why = backup.list(store)
	if not list then return nil, why end
	local whole = {}
	for _, one in ipairs(list) do
		if one.whole then whole[#whole + 1] = one end
		if one.name == wanted and not one.whole then
			return nil, ("%s is not whole: its .db or its .json is missing in %s"):format(wanted, store.what)
		end
	end
	return whole
end

-- (waits) -> Stored | nil, message
local function choose(store, wanted, f)
	local whole, why = wholes(store, wanted)
	if not whole then return nil, why end
	local mine = known(f)
	if not whole[1] then return nil, "there is no backup in " .. store.what end
	local chosen
	if wanted == "latest" then
		chosen, why = latest(whole, mine)
		if why then return nil, why end
	end
	for _, one in ipairs(whole) do chosen = chosen or one.name == wanted and one or nil end
	if not chosen then return nil, ("%s has no backup %s; the newest are %s"):format(store.what, wanted, names(whole)) end
	if mine and not mine[chosen.cluster_id] then
		return nil, ("%s is a backup of cluster %s, and this machine has been in others only; if that one is meant all the "
			.. "same, move the state directory away first"):format(chosen.name, chosen.cluster_id)
	end
	return chosen
end

-- (waits) What stands beside a snapshot -> Backup | nil, message
local function describe(store, one)
	local parts, read = {}, store.get(one.name .. ".json")
	while true do
		local part, why = read()
		if why then return nil, why end
		if not part then break end
		parts[#parts + 1] = part
	end
	local made = json.decode(table.concat(parts))
	local fine = type(made) == "table" and made.cluster_id == one.cluster_id and made.revision == one.revision
		and math.type(made.size) == "integer" and type(made.sha256) == "string"
	return fine and made or nil, ("%s.json does not describe %s.db: it is another backup's, or damaged"):format(one.name,
		one.name)
end

-- (waits) Copies a snapshot to this machine -> true | nil, message
local function fetch(store, one, made, file)
	local digest, size, read = crypto.digest(), 0, store.get(one.name .. ".db")
	while true do
		local part, why = read()
		if why then return nil, why end
		if not part then break end
		digest:add(part)
		size = size + #part
		local ok
		ok, why = fs.append(file, part)
		if not ok then return nil, why end
	end
	if size == made.size and crypto.hex(digest:value()) == made.sha256 then return true end
	return nil, ("%s is not the snapshot that was taken: %s; take another backup"):format(one.name,
		size ~= made.size and ("it has %d bytes in the place of %d"):format(size, made.size) or "its SHA-256 is another")
end

-- What is in the way --------------------------------------------------------------------------------

-- Why this machine is not to be restored now -> message | nil
local function in_the_way(f, aside)
	local data = f.data_dir
	if f.me.running or data.locked then return "an etcd runs here: stop it first, on every machine" end
	if f.cluster then
		local old = data.cluster_id and data.cluster_id ~= f.cluster.id
		return ("cluster %s works, so nothing has to be restored: `run` makes this machine a member of it%s; to go back to "
			.. "an older state, stop every etcd first"):format(etcd.hex(f.cluster.id),
			old and (" once %s/member, which is of another one, was moved away by hand"):format(data.path) or "")
	end
	if data.state == "unknown" then return "the data directory cannot be read: " .. data.why end
	if data.state ~= "empty" and not aside then
		return ("%s holds data: look whether it can still be used (diagnose), and give --aside to have it moved to "
			.. "member.aside-TIME"):format(data.path)
	end
	if f.founding then return nil end
	local why = f.inventory_why or f.inventory and f.inventory.why or "their list is not complete, or lacks this machine"
	return "who the machines of the new cluster are is not known: " .. why
end

-- An etcd of another cluster than the one to be made might go on with the old data -> message | nil
local function still_running(f, cluster_id)
	for _, probe in pairs(f.probes) do
		if facts.is_etcd(probe) and probe.cluster_id and probe.cluster_id ~= cluster_id then
			return ("an etcd of cluster %s runs at %s: stop it first, or there will be two clusters"):format(
				etcd.hex(probe.cluster_id), probe.peer_url)
		end
	end
end

-- A machine that was not restored again would bring into the cluster what it has written since the first time, under
-- the numbers of other entries -> message | nil
local function used_before(f, cluster_id, token)
	if not (known(f) or {})[etcd.hex(cluster_id)] then return nil end
	return ("--token %s was used before, for cluster %s, which has run here: think of another word, and use it on each "
		.. "machine"):format(token, etcd.hex(cluster_id))
end

-- (waits) Whether there is an etcdutl that may do it -> true | nil, message
local function tool(version)
	local said = proc.run { "etcdutl", "version", timeout = 20 }
	local have = said and said.stdout:match "etcdutl version: (%d+%.%d+%.%d+)"
	if have and commands.fits(have, version) then return true end
	return nil, ("%s is needed, and %s; it comes with etcd's release, and is needed for the restore alone"):format(
		commands.tool(version), have and "PATH leads to " .. have or "there is none on PATH")
end

-- Why this machine's etcd would not start on such a backup -> message | nil
-- From 3.6 on etcd starts on no data of a newer minor version; 3.5 does on that of 3.6.
local function too_old(own, version)
	local mine, its = minor(own), minor(version)
	if not mine or not its or mine < 6 or mine >= its then return nil end
	return ("the backup is of etcd %s, and this machine has etcd %s, which does not start on it: install etcd 3.%d")
		:format(version, own, its)
end

-- Restoring -----------------------------------------------------------------------------------------

-- What a program has said last.
local function last_line(text)
	return text:match "([^\n]+)\n*$" or "it did not say why"
end

-- (waits) -> true | nil, message
local function restore(run, f, one, made, token)
	local dir = run.place.path
	local file = dir .. "/restoring.db"
	local ok, why = fs.mkdir(dir, { mode = "0700" })
	if ok then ok, why = fs.remove(file) end
	if not ok then return nil, why end
	local _ <close> = setmetatable({}, { __close = function() fs.remove(file) end })
	ok, why = fetch(run.policy.backup.to, one, made, file)
	if not ok then return nil, why end
	local me
	for _, founder in ipairs(f.founding.list) do me = founder.name == f.me.name and founder or me end
	local script = commands.on_machine({
		lost = etcd.decimal(one.cluster_id), founders = f.founding.list, etcd = run.policy.etcd, best = true,
		wal_dir = run.place.wal_dir, mark = os.date("!%Y%m%dT%H%M%SZ", f.now),
	}, me, token, file)
	local ran
	ran, why = proc.run { "sh", "-ec", table.concat(script, "\n"), timeout = PATIENCE }
	if not ran then return nil, why end
	return ran.status == 0 or nil, last_line(ran.stderr)
end

-- The founding's marker names the cluster that is there now, so that it goes on protecting it.
local function mark(policy, f, cluster_id, token)
	if not policy.marker then return end
	local ok, why = marker.replace(policy.marker, {
		cluster_id = cluster_id, token = token, list = f.founding.list, founder = f.me.name, time = f.now, confirmed = true,
	})
	if not ok then log.warn("the marker still names the lost cluster: " .. why) end
end

local function misused(policy, options)
	if not policy.backup then return NO_PLACE:format(policy.path) end
	if not policy.etcd.data_dir then return policy.path .. ": restore needs etcd.data_dir, where etcd's data is" end
	if not options.token then
		return "restore: --token is missing: any word that was not used before, the same on each machine; it makes a new "
			.. "cluster, to which no old disk can come back"
	end
end

-- (waits) What to say to who has named no backup.
local function unnamed(store)
	local list, why = wholes(store)
	local there = list and (list[1] and ("%s has %s"):format(store.what, names(list)) or "there is none in " .. store.what)
	return "restore: name a backup, or latest: restore POLICY latest --token TOKEN; " .. (there or why)
end

-- (waits) The data of this machine, out of a backup.
---@return integer exit status
function backups.restore(policy, options)
	local wrong = misused(policy, options) or not options.backup and unnamed(policy.backup.to)
	if wrong then return ended(USAGE, "%s", wrong) end
	local state <close>, why = states.open(policy.state_dir)
	if not state then return ended(FAILED, "%s", why) end
	local run <close> = boot.begin(policy, options, state, { thorough = true })
	local f = look_around(run)
	wrong = in_the_way(f, options.aside)
	if wrong then return ended(REFUSED, "nothing was restored: %s", wrong) end
	local one, made, ok
	one, why = choose(policy.backup.to, options.backup:gsub("%.%l+$", ""), f)
	if one then made, why = describe(policy.backup.to, one) end
	if made then why = too_old(f.me.etcd_version, made.version) end
	if made and not why then ok, why = tool(made.version) end
	if not ok then return ended(FAILED, "nothing was restored: %s", why) end
	-- Machines that were restored from different backups must never become one cluster.
	local token = ("%s-%s"):format(options.token, made.sha256:sub(1, 8))
	local cluster_id = etcd.identify(f.founding.list, token)
	wrong = used_before(f, cluster_id, options.token) or still_running(f, cluster_id)
	if wrong then return ended(REFUSED, "nothing was restored: %s", wrong) end
	ok, why = restore(run, f, one, made, token)
	if not ok then return ended(FAILED, "%s was not restored: %s", one.name, why) end
	local clusters = run.memory.journal.clusters -- an older backup of the same cluster may be wanted next
	if not (known(f) or {})[one.cluster_id] then table.insert(clusters, etcd.decimal(one.cluster_id)) end
	mark(policy, f, cluster_id, token)
	log.info(("%s was restored: this machine's data is of the new cluster %s, with %d members; restore it on each of "
		.. "them, then start etcd's service everywhere"):format(one.name, etcd.hex(cluster_id), #f.founding.list))
	return DONE
end

return backups.restore
