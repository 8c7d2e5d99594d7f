-- Requests that a client cannot easily make a real etcd log; spec/integration/etcd/wal_tail_spec.lua has the others.
-- SPDX-License-Identifier: MIT
local message = require "spec.support.wal_log".message
local raft_requests = require "etcd.raft_requests"

local HEADER = message(100, message(1, 7, 2, "alice", 3, 5))

local function put(key) return message(2, message(1, key, 2, "secret")) end
local function changes(data) return raft_requests.describe(data).changes end

describe("etcd.raft_requests", function()
	for name, data in pairs {
		["empty data"] = "",
		["a header alone"] = HEADER,
		["a bare v2 request"] = message(1, 7, 2, "PUT", 3, "/0/version", 4, "3.4.0", 5, 0),
		["a wrapped v2 request"] = message(2, message(2, "PUT")),
		["a range"] = message(3, message(1, "k")) .. HEADER,
		["a login with an unknown field before it"] = HEADER .. message(101, "x", 1012, message(3, "token")),
		["an alarm GET"] = message(10, "") .. HEADER,
		["an alarm GET with an explicit action"] = message(10, message(1, 0, 3, 1)),
		["a version change"] = HEADER .. message(1300, "x"),
		["a downgrade test"] = HEADER .. message(9900, "x"),
		["a truncated put"] = message(4, message(1, "key")):sub(1, -2),
		["a put with a truncated header"] = message(4, message(1, "key")) .. HEADER:sub(1, -2),
		["a put with the wrong wire type"] = message(4, 1),
		["zeros"] = "\0\0",
	} do
		it("has no kind and no changes for " .. name, function()
			assert.is_nil(raft_requests.kind(data))
			assert.same({ changes = {} }, raft_requests.describe(data))
		end)
	end

	it("keeps a request that it does not know, without showing its content", function()
		for _, field in ipairs { 12, 1108, 1299 } do
			local data = message(field, "secret") .. HEADER
			assert.equal("unknown", raft_requests.kind(data))
			assert.same({ user = "alice", changes = { { operation = "unknown", detail = "request field " .. field } } },
				raft_requests.describe(data))
		end
	end)

	it("ignores unknown fields beside a known request", function()
		assert.equal("put", raft_requests.kind(message(4, "", 101, "x", 2000, "y")))
	end)

	it("lists each lease of a checkpoint", function()
		local data = message(11, message(1, message(1, 255, 2, 9), 1, message(1, 1 << 62)))
		assert.equal("lease_checkpoint", raft_requests.kind(data))
		assert.same({ { operation = "lease-checkpoint", detail = "00000000000000ff" },
			{ operation = "lease-checkpoint", detail = "4000000000000000" } }, changes(data))
	end)

	it("omits the failure branch of a transaction without comparisons", function()
		assert.same({ { operation = "put", key = "a" } }, changes(message(6, message(2, put "a", 3, put "b"))))
	end)

	it("reports a transaction that is nested too deeply", function()
		local txn = message(2, put "deep")
		for _ = 1, 1000 do txn = message(2, message(4, txn)) end
		assert.same({ { operation = "txn", detail = "nested too deeply to list" }, { operation = "put", key = "a" } },
			changes(message(6, txn .. message(2, put "a"))))
	end)
end)
