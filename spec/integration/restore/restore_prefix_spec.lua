-- `restore --prefix` on etcd 3.4 to 3.7. SEED selects other random histories, and RUNS their number.
-- SPDX-License-Identifier: MIT
local archived = require "spec.integration.archived"
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local fs = require "core.fs"
local history = require "spec.integration.history"
local json = require "core.json"
local key_copy = require "restore.key_copy"
local live_keys = require "etcd.storage.live_keys"
local session = require "tools.chaos.archive.session"
local world = require "spec.integration.world"

local base64, random = crypto.base64, math.random

local OWN = "/a/own/"
local PARTS = { "/a/", "/a", "/b/", "\0", "\255", "x", "'\n", OWN }
local REQUEST_LIMIT = 32768

-- Starts a cluster of one member, and returns functions that use it.
local function start(w, version, environment)
	history.configure(w)
	w.policy.exec = ('{ %q, "--logger=zap", "--unsafe-no-fsync" }'):format(assert(cluster.binary(version)))
	for name, value in pairs(environment) do w:machine("a").env[name] = tostring(value) end
	w:founded "a"
	local etcd = {}

	function etcd.call(path, body)
		return assert(cluster.call(w:client "a", "/v3/" .. path, body, nil, 60))
	end

	function etcd.put(key, value, lease)
		return etcd.call("kv/put", { key = base64(key), value = base64(value), lease = lease })
	end

	function etcd.delete(key, range_end)
		return etcd.call("kv/deleterange", { key = base64(key), range_end = range_end and base64(range_end) })
	end

	-- Returns etcd's KeyValue of each key.
	function etcd.contents(revision)
		local all = {}
		for _, pair in ipairs(etcd.call("kv/range", { key = "AA==", range_end = "AA==", revision = revision }).kvs or {}) do
			all[crypto.unbase64(pair.key)] = pair
		end
		return all
	end

	function etcd.snapshot()
		local path = w.root .. "/snapshot.db"
		world.succeed("etcdctl", "--dial-timeout=1m", "--endpoints=" .. w:client "a", "snapshot", "save", path)
		return path
	end

	return etcd
end

local function random_key()
	return PARTS[random(#PARTS)] .. PARTS[random(#PARTS)] .. ("k"):rep(random(0, 3))
end

-- `leases` lists the live ones.
local function random_change(etcd, leases)
	local kind = random(40)
	if kind == 1 then
		local key = random_key()
		etcd.delete(key, key .. "\255")
	elseif kind <= 4 then
		etcd.call("kv/txn", { success = json.list { { request_delete_range = { key = base64(random_key()) } } } })
	elseif kind <= 6 then
		table.insert(leases, etcd.call("lease/grant", { TTL = 3600, ID = tostring(random(0) | 1) }).ID)
	elseif kind == 7 and leases[1] then
		etcd.call("lease/revoke", { ID = table.remove(leases, random(#leases)) })
	else
		local size = random(12) == 1 and REQUEST_LIMIT - 200 or random(0, 40)
		etcd.put(random_key(), string.pack("<i8", random(0)):rep(size // 8), leases[random(2 * #leases + 1)])
	end
end

local function check_history(w, etcd)
	local leases, prefix = {}, PARTS[random(5)]
	local function is_wanted(key) return key:sub(1, #prefix) == prefix and key:sub(1, #OWN) ~= OWN end
	for _ = 1, 150 do random_change(etcd, leases) end
	local snapshot, saved = etcd.snapshot(), etcd.contents()
	etcd.delete(random(2) == 1 and "\0" or prefix, "\0")
	for _ = 1, 30 do random_change(etcd, leases) end

	-- A client acts at the worst moment: after a key was found missing, and before it is written.
	local expected, interrupted = etcd.contents(), {}
	local function interfere(keys)
		local choice, key = random(8), keys[random(#keys)].key
		if choice <= 2 then
			etcd.put(key, "a client was first")
			expected[key] = etcd.contents()[key]
		elseif choice == 3 and leases[1] then
			etcd.call("lease/revoke", { ID = table.remove(leases, random(#leases)) })
		elseif choice == 4 then
			error(interrupted)
		end
	end
	local function copy(options)
		options.own_prefix, options.timeout = OWN, 60
		local keys <close> = assert(live_keys.open(snapshot, prefix, w.root, random(20)))
		return assert(key_copy.run({ endpoints = { w:client "a" }, api = "/v3" }, keys.next, options))
	end

	copy { dry_run = true }
	assert.same(expected, etcd.contents())
	local finished, result
	repeat
		finished, result = pcall(copy, { missing = interfere })
		if not finished and result ~= interrupted then error(result, 0) end
	until finished

	local alive, found, counts = {}, etcd.contents(), { created = 0, existing = 0, expired = 0, too_large = 0 }
	for _, lease in ipairs(etcd.call("lease/leases", {}).leases or {}) do alive[lease.ID] = true end
	for key, pair in pairs(expected) do
		if not pair.lease or alive[pair.lease] then assert.same(pair, found[key], "an existing key changed") end
	end
	local revisions = {}
	for key, pair in pairs(found) do
		assert.is_nil(revisions[pair.mod_revision], "two keys share a revision")
		revisions[pair.mod_revision] = key
		if not expected[key] or expected[key].lease and not alive[expected[key].lease] then
			assert.is_true(is_wanted(key) and saved[key] ~= nil, ("%q was created"):format(key))
			assert.same({ saved[key].value, saved[key].lease, "1" }, { pair.value, pair.lease, pair.version })
		end
	end
	for key, pair in pairs(saved) do
		if is_wanted(key) then
			assert.is_true(found[key] ~= nil or pair.lease ~= nil and not alive[pair.lease], ("%q is missing"):format(key))
			local outcome = found[key] and "existing" or "expired"
			counts[outcome] = counts[outcome] + 1
		end
	end
	assert.same(counts, copy {})
	assert.same(found, etcd.contents())
	etcd.call("kv/compaction", { revision = etcd.put("x", "").header.revision })
end

describe("copying keys back", function()
	for version, max_operations in pairs { ["3.4"] = 128, ["3.5"] = 1, ["3.6"] = 3, ["3.7"] = 128 } do
		world.it(("creates exactly the missing keys on etcd %s, despite clients and interruptions"):format(version), function(w)
			local etcd = start(w, version, { ETCD_MAX_TXN_OPS = max_operations, ETCD_MAX_REQUEST_BYTES = REQUEST_LIMIT })
			local first = tonumber(os.getenv "SEED") or tonumber(version:sub(3)) * 1000
			for seed = first, first + (tonumber(os.getenv "RUNS") or 3) - 1 do
				math.randomseed(seed)
				local ok, failure = pcall(check_history, w, etcd)
				world.invariant(assert, ok, ("seed %d: %s"):format(seed, type(failure) == "table" and failure.message or failure))
			end
		end)
	end
end)

describe("restore --prefix", function()
	local function restore(w, status, ...) return history.command(w, "a", status, "restore", ...) end

	world.it("lists, then copies from a backup or a file, and reports what it cannot copy", function(w)
		local etcd = start(w, "3.4", { ETCD_MAX_REQUEST_BYTES = REQUEST_LIMIT })
		local lease, large = etcd.call("lease/grant", { TTL = 3600 }).ID, "/large/" .. ("k"):rep(1000)
		for _, key in ipairs { "/app/\27[2J", "/app/kept", "/app/lost", "/apple", "/etcd-bootstrap/lock", "/large/z" } do
			etcd.put(key, "old")
		end
		etcd.put("/app/leased", "old", lease)
		etcd.put(large, ("v"):rep(REQUEST_LIMIT - 1100))
		local name = history.back_up(w, "a")
		etcd.call("lease/revoke", { ID = lease })
		etcd.delete("/", "0")
		etcd.put("/app/kept", "new")

		local before = etcd.contents()
		assert.matches("^/app/\\x1b%[2J\n/app/lost\n.*locks and leader elections.*would create 2 keys.*1 already exists, 1 skipped.*%-%-yes",
			restore(w, 4, "latest", "--prefix", "/app/"))
		assert.matches("has no keys that begin with /typo", restore(w, 0, name, "--prefix", "/typo", "--yes"))
		assert.matches("etcd%-bootstrap's own keys", restore(w, 2, name, "--prefix", "/etcd-bootstrap/l", "--yes"))
		assert.matches("missing KEY", restore(w, 2, name, "--prefix", "", "--yes"))
		assert.matches("only once", restore(w, 2, name, "--prefix", "/a", "--prefix", "/b", "--yes"))
		assert.matches("%-%-aside", restore(w, 2, name, "--prefix", "/", "--aside", "--yes"))
		history.alarm(w, "a", "ACTIVATE", "NOSPACE")
		assert.matches("NOSPACE.*etcd%-bootstrap defrag", restore(w, 1, name, "--prefix", "/app/", "--yes"))
		history.alarm(w, "a", "DEACTIVATE", "NOSPACE")
		assert.same(before, etcd.contents())

		assert.matches("created 2 keys", restore(w, 0, name, "--prefix", "/app/", "--yes"))
		world.invariant(assert.same, { "old", "new" }, { w:get("a", "/app/lost"), (w:get("a", "/app/kept")) })
		assert.is_nil(w:get("a", "/apple"))
		local output = restore(w, 1, ("%s/store/%s.db"):format(w.root, name), "--prefix", "/", "--yes")
		assert.matches("/large/k+.*%-%-max%-request%-bytes.*created 2 keys.*1 too large", output)
		assert.equal("old", w:get("a", "/large/z"))
		assert.is_nil(w:get("a", "/etcd-bootstrap/lock"))
		assert.is_nil((fs.stat(w:machine("a").data .. ".state/restore-prefix")))

		w:stop "a"
		assert.matches("%-%-cluster", restore(w, 3, name, "--prefix", "/app/", "--yes", "--timeout", "1s"))

		w:list { "b" }
		w:boot("b", { policy = { backup = false, finish = false } })
		w:converge "b"
		assert.matches("never a member.*pass the file", history.command(w, "b", 1, "restore", name, "--prefix", "/", "--yes"))
	end)

	world.it("undoes a delete with the printed command, beside a supervisor and with authentication", function(w)
		w.policy.exec = ('{ %q, "--logger=zap", "--bcrypt-cost=4" }'):format(assert(cluster.binary "3.7"))
		assert(fs.write(w.root .. "/password", session.ROOT_PASSWORD, { mode = "0600" }))
		w.etcd.user, w.etcd.password_file = '"root"', ("%q"):format(w.root .. "/password")
		archived.start(w, "a", 'encrypt = { "base64" }, decrypt = { "base64", "-d" }')
		local client, prefix = session.new { w:client "a" }, "/it's \27\255/"
		client:must("auth/user/add", { name = "root", password = session.ROOT_PASSWORD })
		client:must("auth/role/add", { name = "root" })
		client:must("auth/user/grant", { user = "root", role = "root" })
		client:must("auth/enable", {})
		local root = client:as("root", session.ROOT_PASSWORD)
		local lease, key = root:must("lease/grant", { TTL = 3600 }).ID, base64(prefix .. "k")
		root:must("kv/put", { key = key, value = base64 "v", lease = lease })
		local deleted = root:must("kv/deleterange", { key = base64(prefix), range_end = base64(prefix:sub(1, -2) .. "0") })
		archived.await(w, "a", tonumber(deleted.header.revision))

		local undo = history.command(w, "a", 0, "backup", "--changes"):match ", run: (etcd%-bootstrap [ -~]+)\n$"
		assert.equal(undo, json.decode(history.command(w, "a", 0, "backup", "--changes", "--json"):match "^[^\n]+").undo)
		assert.matches("has no keys.*backup %-%-changes", restore(w, 4, "latest", "--prefix", prefix))
		assert.matches("`etcd%-bootstrap restore [^`]+ %-%-prefix /k %-%-yes`",
			restore(w, 1, "latest", "--prefix", "/k", "--to-revision", "999999", "--yes"))
		local run = w:process("operator", { "sh", "-c", '"$0"' .. undo:match " .*", world.binary })
		assert.equal(0, run:exit(), run:log())
		local pair = root:must("kv/range", { key = key }).kvs[1]
		assert.same({ base64 "v", lease }, { pair.value, pair.lease })
		w:stop "a"
	end)

	world.it("stops before it would raise NOSPACE, and continues once there is room", function(w)
		local etcd = start(w, "3.6", { ETCD_QUOTA_BACKEND_BYTES = 16 << 20 })
		for i = 1, 100 do etcd.put("/app/" .. i, ("v"):rep(100000)) end
		local snapshot = etcd.snapshot()
		local revision = etcd.delete("/app/", "/app0").header.revision
		assert.matches("quota.*Compact", restore(w, 1, snapshot, "--prefix", "/app/", "--yes"))
		assert.is_nil(etcd.call("maintenance/alarm", { action = "GET" }).alarms)
		etcd.put("other", "writes go on")
		etcd.call("kv/compaction", { revision = revision, physical = true })
		etcd.call("maintenance/defragment", {})
		restore(w, 0, snapshot, "--prefix", "/app/", "--yes")
		assert.equal("100", etcd.call("kv/range", { key = base64 "/app/", range_end = base64 "/app0", count_only = true }).count)
	end)
end)
