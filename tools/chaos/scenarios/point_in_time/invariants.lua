-- Every export and restore must equal what the source itself reported for that point, and the store has no secrets.
-- SPDX-License-Identifier: MIT
local archived = require "spec.integration.archived"
local base64 = require "core.crypto".base64
local database = require "etcd.storage.database"
local fs = require "core.fs"
local history = require "spec.integration.history"
local json = require "core.json"
local lists = require "tools.chaos.lists"
local oracle = require "tools.chaos.scenarios.point_in_time.oracle"
local secrets = require "tools.chaos.scenarios.point_in_time.secrets"
local session = require "tools.chaos.archive.session"
local sources = require "tools.chaos.scenarios.point_in_time.source"
local times = require "tools.chaos.scenarios.point_in_time.times"
local world = require "spec.integration.world"

local invariants = {}

local pick = lists.pick

local REVISION_STEP = 1000000000 -- of a restore
local COPY = "copy" -- the node that exports, and opens the files

-- Compares a revision, and every earlier one that was recorded and is not compacted. Returns their number.
local function compare_keys(source, copy, what, revision)
	local count = 0
	for earlier = revision, 1, -1 do
		local lines, message
		if source.keys[earlier] then lines, message = oracle.keys(copy, earlier) end
		if message and earlier < revision and message:find "compacted" then break end
		assert(not message, message)
		if lines then oracle.compare(("revision %d of %s"):format(earlier, what), source.keys[earlier], lines) end
		count = count + (lines and 1 or 0)
	end
	return count
end

local function check_export(source, point, option, value)
	local w, what = source.world, ("the export %s %s"):format(option, value)
	local path = w.root .. "/export.db"
	history.command(w, COPY, 0, "backup", "--export", path, option, tostring(value))
	local revision = database.revision(path)
	assert(revision == point.revision, ("%s has revision %s instead of %d"):format(what, revision, point.revision))
	local copy = session.new { source.fleet:serve_snapshot(COPY, path) }
	copy:must("kv/range", { key = base64 "quiet" })
	local count = compare_keys(source, copy, what, point.revision)
	if point.accounts then oracle.compare(what, point.accounts, oracle.accounts(copy)) end
	source.fleet:power_off(COPY)
	w:wipe(COPY)
	assert(fs.remove(path))
	return count
end

-- Leaves only the first snapshot, so that a replay passes through every fault. Closing the result undoes that.
local function hide_later_snapshots(w)
	local store, hidden = w.root .. "/store", w.root .. "/hidden"
	world.succeed("cp", "-al", store, hidden)
	for i, backup in ipairs((history.listed(w, COPY))) do
		for _, suffix in ipairs(i > 1 and { ".json", ".db" } or {}) do assert(fs.remove(store .. "/" .. backup .. suffix)) end
	end
	return setmetatable({}, { __close = function()
		world.succeed("rm", "-r", store)
		assert(fs.rename(hidden, store))
	end })
end

local function check_exports(source, exports)
	local count, targets = 0, {
		function(point) return point, "--to-time", times.format(point.time) end,
		function(point) return point, "--to-index", point.index end,
		function()
			local revision = pick(source.revisions)
			return { revision = revision }, "--to-revision", revision
		end,
	}
	local offset = math.random(#targets)
	for i = 1, exports do
		local _ <close> = i % 2 == 0 and hide_later_snapshots(source.world) or nil
		count = count + check_export(source, targets[(i + offset) % #targets + 1](pick(source.quiet)))
	end
	return count
end

-- The last row of the database is a deletion that a compaction removes, at a time that differs between replays.
local function end_with_compaction(source)
	source:write "last"
	local deleted = source.root:must("kv/deleterange", { key = base64 "last" }).header.revision
	local revision = math.tointeger(tonumber(deleted))
	world.wait(function() return source:record(revision) end, 20, "the last revision is read")
	source.root:must("kv/compaction", { revision = deleted }, "compacted")
	local index = tonumber(source.root:must("maintenance/status", {}).raftIndex)
	local accounts = oracle.accounts(source.root)
	world.wait(function()
		source.root:must("kv/deleterange", { key = base64 "last" })
		local tip = table.remove(archived.files(source.world))
		return tip.last > index and tip.revision >= revision
	end, 20, "the archive has the compaction", 0.3)
	return accounts
end

-- The JSON gateway of etcd 3.4 has no HashKV.
local function hash(url, revision)
	return assert(world.succeed("etcdctl", "--endpoints=" .. url, "--user=root:" .. session.ROOT_PASSWORD,
		"--command-timeout=60s", "--dial-timeout=60s", "endpoint", "hashkv", "--rev=" .. revision):match ", (%d+)")
end

-- Returns the revision that the store holds, and the one that a restore counts its step from. These differ if `latest`
-- is a snapshot that no chunk follows: its step counts from its last row; see new_timeline.bump.
local function newest_revisions(w)
	local path = w.root .. "/latest.db"
	local tip, names = table.remove(archived.files(w)), history.listed(w, COPY)
	local meta = json.decode(world.read(("%s/store/%s.json"):format(w.root, names[#names])))
	history.command(w, COPY, 0, "backup", "--export", path, "--from", names[#names])
	local revision, last_row = database.revision(path)
	assert(fs.remove(path))
	local continued = meta.archive and tip.last > meta.archive.index or not meta.archive and tip.revision > meta.revision
	if not continued then return revision, last_row end
	return math.max(revision, tip.revision), math.max(revision, tip.revision)
end

local function check_restore(source, accounts)
	local w, names, runs = source.world, table.concat(source.names, " "), {}
	local newest, counted_from = newest_revisions(w)
	local revision = counted_from + REVISION_STEP
	for i, name in ipairs(source.names) do runs[i] = w:beside(name, "restore", { "latest", "--aside" }) end
	for i, name in ipairs(source.names) do
		assert(runs[i]:exit() == 0, runs[i]:log())
		local found = database.revision(w:machine(name).data .. "/member/snap/db")
		assert(found == revision, ("%s was restored at revision %s instead of %d"):format(name, found, revision))
	end
	w:boot_all(names)
	local root, hashes = session.new { w:client(source.names[1]) }, {}
	local written = root:must("kv/put", { key = base64 "restored" }).header.revision
	for i, name in ipairs(source.names) do
		local member = session.new { w:client(name) }
		local found = member:must("kv/range", { key = base64 "restored" }).kvs[1].mod_revision
		assert(found == written, ("one write has the revisions %s and %s"):format(written, found))
		hashes[i] = hash(w:client(name), written)
		assert(hashes[i] == hashes[1], "the restored members differ in HashKV")
		if source.keys[newest] then
			oracle.compare("the restored " .. name, source.keys[newest], assert(oracle.keys(member, revision)))
		end
	end
	oracle.compare("the restored cluster", accounts, oracle.accounts(root))
end

---(waits) Checks that nothing is archived once authentication is on, if etcd would log plain passwords.
---@param source ArchiveSource
function invariants.check_refusal(source)
	source:enable_auth()
	source.world.machines[source:coordinator()].run:says "set the policy key backup.encrypt"
	local revision = source:write "refused"
	source:crash(source:coordinator())
	sources.back_up(source.world, source.names[1])
	source:work(100)
	source:pause()
	source.fleet:power_off(table.concat(source.names, " "))
	for _, file in ipairs(archived.files(source.world)) do assert(file.revision < revision, "archived: " .. file.name) end
	secrets.check(source.world, source.root.tokens)
end

---(waits) Stops the cluster, and compares one export per step and a restore with what it held.
---@param trial ExportsTrial
function invariants.check_archive(trial)
	local w, source = trial.world, trial.source
	source:work(60)
	source:pause()
	local accounts = end_with_compaction(source)
	trial.fleet:power_off(table.concat(source.names, " "))
	local ranges = #archived.ranges(w, source.names[1])
	assert(ranges == 1, ("the archive has %d ranges instead of one"):format(ranges))
	assert(not trial.setup.auth or source.root.tokens[1], "nobody has logged in")
	secrets.check(w, source.root.tokens, trial.decrypt)
	trial:count("compared", "revisions", check_exports(source, #trial.faults))
	trial:count("compared", "exports", #trial.faults)
	check_restore(source, accounts)
end

return invariants
