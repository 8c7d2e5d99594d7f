-- Following the WAL of real etcd 3.4 to 3.7, and the requests in it.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local fs = require "core.fs"
local http = require "core.http"
local json = require "core.json"
local raft_requests = require "etcd.raft_requests"
local task = require "core.task"
local wal = require "core.wal"
local wal_tail = require "etcd.storage.wal_tail"
local world = require "spec.integration.world"

local base64 = crypto.base64

local function start(w, version, name, names)
	local peers = {}
	for i, peer in ipairs(names) do peers[i] = peer .. "=" .. w:peer(peer) end
	w:process(name, { assert(cluster.binary(version)), "--logger=zap", "--name", name, "--data-dir", w:machine(name).data,
		"--initial-cluster", table.concat(peers, ","), "--initial-advertise-peer-urls", w:peer(name),
		"--listen-peer-urls", w:peer(name), "--listen-client-urls", w:client(name), "--advertise-client-urls",
		w:client(name), "--heartbeat-interval=50", "--election-timeout=500", "--snapshot-count=50", "--bcrypt-cost=4" })
end

local function wal_dir(w, name)
	return w:machine(name).data .. "/member/wal"
end

local function drain(tail, visit)
	repeat
		for _, entry in ipairs(assert(tail:read(1 << 20))) do visit(entry) end
	until not tail.more
end

-- Returns an object that records "INDEX TERM CHECKSUM" of each entry, and the keys that were put.
local function follow(w, name, after)
	local follower = { tail = wal_tail.open(wal_dir(w, name), after), entries = {}, keys = {} }
	function follower.poll()
		drain(follower.tail, function(entry)
			assert.equal(after + #follower.entries + 1, entry.index)
			table.insert(follower.entries, ("%d %d %x"):format(entry.index, entry.term, wal.sum(entry.data or "")))
			if raft_requests.kind(entry.data) == "put" then
				follower.keys[raft_requests.describe(entry.data).changes[1].key] = true
			end
		end)
	end
	return setmetatable(follower, { __close = function() follower.tail:close() end })
end

local function follows_a_cluster(w, version)
	local names, acknowledged, count = { "a", "b", "c" }, {}, 0
	for _, name in ipairs(names) do start(w, version, name, names) end
	w:converge "a b c"
	local a <close> = follow(w, "a", 0)
	local b <close> = follow(w, "b", 0)
	local c <close> = follow(w, "c", 0)
	local followers = { a, b, c }

	-- Polls every WAL while a write is in progress. A large delete fills the WAL, and not the database.
	local function write(via, padding)
		count = count + 1
		local key, done = "key" .. count, false
		local writer = task.spawn(function()
			if padding then cluster.call(w:client(via), "/v3/kv/deleterange", { key = padding }) end
			acknowledged[key], done = w:put(via, key, "value") or nil, true
		end)
		world.wait(function()
			for _, follower in ipairs(followers) do follower.poll() end
			return done
		end, 30, "a write ends", 0.002)
		writer:join()
		return acknowledged[key]
	end

	local leader, padding = w:leader "a b c", ("A"):rep(1800000)
	world.wait(function()
		write(leader, padding)
		return table.concat(fs.list(wal_dir(w, leader)), " "):find "0000000000000001%-%x+%.wal"
	end, 60, "the leader begins a second segment", 0)
	local killer = task.spawn(function() w:kill(leader) end)
	write(leader, padding)
	killer:join()
	local survivor = w:leader "a b c"
	world.wait(function() return write(survivor) end, 30, "the new leader accepts a write")
	start(w, version, leader, names)
	w:converge "a b c"
	world.wait(function() return write(leader) end, 30, "the restarted member accepts a write")

	-- An idle member does not write its last commit index. Listing the alarms makes it.
	local last = tonumber(assert(cluster.status(w:client(leader))).raftIndex)
	world.wait(function()
		cluster.call(w:client(survivor), "/v3/maintenance/alarm", { action = "GET" })
		for _, follower in ipairs(followers) do follower.poll() end
		return math.min(#a.entries, #b.entries, #c.entries) >= last
	end, 30, "every WAL commits the last write")
	for _, follower in ipairs(followers) do
		assert.equal(table.concat(a.entries, "\n", 1, last), table.concat(follower.entries, "\n", 1, last))
	end
	for key in pairs(acknowledged) do assert.is_true(a.keys[key], key) end
	local stored = assert(cluster.call(w:client(leader), "/v3/kv/range", { key = "AA==", range_end = "AA==" }))
	local keys = {}
	for _, pair in ipairs(stored.kvs) do keys[crypto.unbase64(pair.key)] = true end
	assert.same(keys, a.keys)

	local late <close> = follow(w, leader, last - 2)
	late.poll()
	assert.same({ a.entries[last - 1], last - 2 }, { late.entries[1], late.tail.previous.index })
end

local function put(key) return { request_put = { key = base64(key), value = base64 "secret" } } end

local function one(operation, detail) return { { operation = operation, detail = detail } } end

-- Each row has a path, a body, and the kind and changes of its entry. A row without a kind must leave nothing to archive.
local function requests(member)
	local compare = { { key = base64 "k", target = "VERSION", version = 1 } }
	local alarm = ("NOSPACE on member %s"):format(etcd.hex(member):gsub("^0+", ""))
	return {
		{ "kv/put", put "k".request_put, "put", { { operation = "put", key = "k" } } },
		{ "kv/range", { key = base64 "k" } },
		{ "kv/deleterange", { key = base64 "k" }, "delete", { { operation = "delete", key = "k" } } },
		{ "kv/deleterange", { key = base64 "a/", range_end = base64 "a0" }, "delete",
			{ { operation = "delete", key = "a/", range_end = "a0" } } },
		{ "kv/txn", { compare = compare, success = { put "s", { request_range = { key = base64 "k" } } },
			failure = { { request_txn = { success = { { request_delete_range = { key = base64 "f" } } } } } } }, "txn",
			{ { operation = "put", key = "s", conditional = true }, { operation = "delete", key = "f", conditional = true } } },
		{ "kv/txn", { success = { put "u", { request_txn = { compare = compare, failure = { put "n" } } }, put "v" } }, "txn",
			{ { operation = "put", key = "u" }, { operation = "put", key = "n", conditional = true },
				{ operation = "put", key = "v" } } },
		{ "kv/compaction", { revision = 3 }, "compaction", one("compact", "3") },
		{ "lease/grant", { TTL = 600, ID = 0xabc }, "lease_grant", one("lease-grant", "0000000000000abc") },
		{ "lease/revoke", { ID = 0xabc }, "lease_revoke", one("lease-revoke", "0000000000000abc") },
		{ "maintenance/alarm", { action = "GET" } },
		{ "maintenance/alarm", { action = "ACTIVATE", memberID = member, alarm = "NOSPACE" }, "alarm",
			one("alarm-activate", alarm) },
		{ "maintenance/alarm", { action = "DEACTIVATE", memberID = member, alarm = "NOSPACE" }, "alarm",
			one("alarm-disarm", alarm) },
		{ "auth/user/add", { name = "root", password = "secret" }, "password", one("user-add", "root") },
		{ "auth/user/add", { name = "bob", password = "secret" }, "password", one("user-add", "bob") },
		{ "auth/user/changepw", { name = "bob", password = "secret2" }, "password", one("user-passwd", "bob") },
		{ "auth/role/add", { name = "root" }, "auth", one("role-add", "root") },
		{ "auth/role/add", { name = "app" }, "auth", one("role-add", "app") },
		{ "auth/role/grant", { name = "app", perm = { key = base64 "k" } }, "auth", one("role-grant", "app") },
		{ "auth/user/grant", { user = "bob", role = "app" }, "auth", one("user-grant", "bob, role app") },
		{ "auth/user/get", { name = "bob" } },
		{ "auth/user/list", {} },
		{ "auth/role/get", { role = "app" } },
		{ "auth/role/list", {} },
		{ "auth/user/revoke", { name = "bob", role = "app" }, "auth", one("user-revoke", "bob, role app") },
		{ "auth/role/revoke", { role = "app", key = base64 "k" }, "auth", one("role-revoke", "app") },
		{ "auth/role/delete", { role = "app" }, "auth", one("role-delete", "app") },
		{ "auth/user/delete", { name = "bob" }, "auth", one("user-delete", "bob") },
		{ "auth/user/grant", { user = "root", role = "root" }, "auth", one("user-grant", "root, role root") },
		{ "auth/enable", {}, "auth", one "auth-enable" },
		{ "auth/authenticate", { name = "root", password = "secret" } },
		{ "kv/put", put "k".request_put, "put", { { operation = "put", key = "k" } }, user = "root" },
		{ "auth/disable", {}, "auth", one "auth-disable", user = "root" },
	}
end

local function describes_requests(w, version)
	start(w, version, "a", { "a" })
	w:must_work "a" -- on etcd 3.4, this logs a v2 request
	local rows, expected, token = requests(assert(cluster.status(w:client "a")).header.member_id), {}, nil
	if version ~= "3.4" then table.insert(rows, 1, { "auth/status", {} }) end
	for _, row in ipairs(rows) do
		local response = assert(http.request { url = w:client "a" .. "/v3/" .. row[1], method = "POST", timeout = 60,
			body = json.encode(row[2]), headers = { Authorization = token } })
		assert.equal(200, response.status, row[1] .. ": " .. response.body)
		token = token or json.decode(response.body).token
		if row[3] then table.insert(expected, { kind = row[3], changes = row[4], user = row.user }) end
	end
	w:stop "a"

	local tail <close> = wal_tail.open(wal_dir(w, "a"), 0)
	local found, logins = {}, 0
	drain(tail, function(entry)
		local description = raft_requests.describe(entry.data)
		description.kind = raft_requests.kind(entry.data)
		if description.kind then table.insert(found, description) end
		if (entry.data or ""):find(token:match "^%a+", 1, true) then
			logins = logins + 1
			assert.same({ changes = {} }, description)
		end
	end)
	assert.same(expected, found)
	assert.equal(1, logins)
end

for _, version in ipairs { "3.4", "3.5", "3.6", "3.7" } do
	describe("the WAL of etcd " .. version, function()
		world.it("gives every member's reader the same entries through a new segment and a leader kill", function(w)
			follows_a_cluster(w, version)
		end)

		world.it("has a kind and a description for each change, and none for a login or a read", function(w)
			describes_requests(w, version)
		end)
	end)
end
