-- The keeper's seat: one machine has it, and only that one writes down what it is about to do.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fresh = require "spec.support.fresh"
local json = require "core.json"
local task = require "core.task"

-- As much of etcd's keys and leases as a seat needs.  `down` is what it answers while it is not to be reached.
local function etcd()
	local self, revision = { keys = {}, ttl = {} }, 100
	local answers = {}
	answers["/kv/range"] = function(o) return { kvs = { self.keys[o.key] } } end
	answers["/lease/grant"] = function(o)
		revision = revision + 1
		self.ttl[revision] = o.TTL
		return { ID = revision, TTL = tostring(self.grants or o.TTL) }
	end
	answers["/lease/keepalive"] = function(o) return { result = { TTL = self.ttl[o.ID] and tostring(self.ttl[o.ID]) or nil } } end
	answers["/lease/revoke"] = function(o)
		self.ttl[o.ID] = nil
		for key, one in pairs(self.keys) do
			if one.lease == o.ID then self.keys[key] = nil end
		end
		return {}
	end
	answers["/kv/txn"] = function(o)
		local only, there = o.compare[1], self.keys[o.compare[1].key]
		if (there and there.create_revision or 0) ~= only.create_revision then return { succeeded = false } end
		revision = revision + 1
		for _, change in ipairs(o.success) do
			local put, gone = change.request_put, change.request_delete_range
			if gone then self.keys[gone.key] = nil end
			if put then
				local was = self.keys[put.key]
				self.keys[put.key] = { value = put.value, lease = put.lease, create_revision = was and was.create_revision or revision }
			end
		end
		return { succeeded = true, header = { revision = revision } }
	end
	function self.call(_, path, o)
		if self.down then return nil, "no answer", "timeout" end
		return answers[path](o)
	end
	return self
end

local function election_on(server)
	local lease = fresh("etcd.lease", { ["etcd.gateway"] = server })
	return fresh("etcd.election", { ["etcd.gateway"] = server, ["etcd.lease"] = lease })
end

describe("the coordinator key", function()
	it("may have unknown fields, but a newer format is refused by name and left alone", function()
		local server = etcd()
		local lease = election_on(server)
		local seat = lease.new { lease = 30, prefix = "/p/" }
		seat.name = "a"
		server.keys[seat.key] = { value = crypto.base64 '{"name":"a","extra":1}', lease = 1 }
		assert.same({ true, "a" }, { lease.look(seat, {}) })
		server.keys[seat.key].value = crypto.base64 '{"name":"a","format":2}'
		assert.matches("/p/keeper has format 2", (select(2, lease.look(seat, {}))))
		lease.resign(seat, {})
		assert.truthy(server.keys[seat.key])
	end)

	it("says what the coordinator has lost, and whether a replacement must make backups", function()
		local server = etcd()
		local election, keep = election_on(server), { lease = 30, prefix = "/p/" }
		local own, other = election.new(keep), election.new(keep)
		assert(election.take(own, {}))
		for _, case in ipairs { { "list", true, true }, { "list", false, false }, { "store", true, false }, { nil, true, false } } do
			assert(election.invite(own, {}, case[1], case[2]))
			assert(election.look(other, {}))
			assert.same({ case[1], case[3] }, { other.lost, other.backs_up })
		end
		server.down = true
		assert.is_true(election.invite(own, {}, nil, true)) -- nothing has changed, so nothing is written
		assert.same({}, { (election.invite(own, {}, "list", true)), own.lost })
	end)

	it("ignores a backup that is dated in the future", function()
		local seat = { backup = { taken = 10 } }
		require "etcd.election".learn(seat, { taken = os.time() + 7200 })
		assert.equal(10, seat.backup.taken)
	end)

	it("replaces the known backup only by a newer one, unless that is dated in the future", function()
		for known, expected in pairs { [10] = 20, [30] = 30, [os.time() + 7200] = 20 } do
			local seat = { backup = { taken = known } }
			require "etcd.election".learn(seat, { taken = 20 })
			assert.equal(expected, seat.backup.taken)
		end
	end)
end)

describe("a seat", function()
	local server, lease, a, b

	before_each(function()
		server = etcd()
		lease = election_on(server)
		a, b = lease.new { lease = 10, prefix = "/p/" }, lease.new { lease = 10, prefix = "/p/" }
		a.name, b.name = "a", "b"
	end)

	local function value(seat) return json.decode(crypto.unbase64(server.keys[seat].value)) end

	it("is one machine's at a time, and the next one's when that gives it up", function()
		assert.same({ true }, { lease.look(b) })
		assert.is_true(lease.take(a))
		assert.is_false(lease.take(b))
		assert.same({ true, false }, { lease.held(a), lease.held(b) })
		assert.same({ true, "a" }, { lease.look(b) })
		lease.leave(a)
		assert.is_false(lease.held(a))
		assert.same({ true }, { lease.look(b) })
		assert.is_true(lease.take(b))
		assert.equal(1, #require "util.tables".sorted(server.ttl), "the lease of a try in vain is given back")
	end)

	it("counts as lost before etcd lets another have it", function()
		lease.take(a)
		assert.is_true(a.till > task.now() + 7.5 and a.till <= task.now() + 8)
		a.till = task.now()
		assert.is_false(lease.held(a))
		assert.is_true(lease.renew(a))
		assert.is_true(lease.held(a))
	end)

	it("lasts as long as etcd grants, not as long as was asked", function()
		server.grants = 5
		lease.take(a)
		assert.is_true(a.till > task.now() + 3.5 and a.till <= task.now() + 4)
	end)

	it("is held as long as before while etcd is silent, and not after etcd has forgotten it", function()
		lease.take(a)
		server.down = true
		assert.same({ nil, "no answer", "timeout" }, { lease.renew(a) })
		assert.is_true(lease.held(a))
		server.down, server.ttl = false, {}
		assert.is_false(lease.renew(a))
		assert.same({ false }, { lease.held(a), a.id })
	end)

	it("lets its keeper alone write down a change, and everybody read it", function()
		assert.is_false(lease.begun(a))
		assert.is_false(lease.intend(a, nil, { action = "remove", member = "7" }), "without the seat")
		lease.take(a)
		assert.is_true(lease.intend(a, nil, { action = "remove", member = "7" }))
		assert.same({ action = "remove", member = "7", by = "a" }, lease.begun(b))
		server.call(nil, "/lease/revoke", { ID = a.id }) -- its time is over, and it does not know
		lease.take(b)
		assert.is_false(lease.intend(a, nil, nil))
		assert.is_false(lease.held(a))
		assert.equal("7", lease.begun(b).member)
		assert.is_true(lease.intend(b, nil, nil))
		assert.is_false(lease.begun(b))
	end)

	it("that a machine had when its supervisor was killed is given up by that machine alone", function()
		lease.take(a)
		lease.resign(b)
		assert.same({ true, "a" }, { lease.look(b) })
		local anew = lease.new { lease = 10, prefix = "/p/" }
		anew.name = "a"
		for _ = 1, 2 do lease.resign(anew) end
		assert.same({ true }, { lease.look(b) })
	end)

	it("tells everybody of the last backup, and the next keeper goes on telling", function()
		lease.take(a)
		assert.is_true(lease.tell(a, nil, { taken = 1000, size = 5 }))
		assert.same({ taken = 1000, size = 5 }, a.backup)
		lease.look(b)
		assert.same({ taken = 1000, size = 5 }, b.backup)
		lease.leave(a)
		lease.look(b)
		lease.take(b)
		assert.same({ name = "b", backup = { taken = 1000, size = 5 } }, value(b.key))
	end)

	it("takes nothing that others have written for what it is not", function()
		for _, text in ipairs { "", "7", "[]", '{"name":7,"backup":7}', '{"backup":{"taken":-1}}', '{"backup":{"taken":1e300}}' } do
			server.keys[a.key] = { value = crypto.base64(text), create_revision = 1 }
			assert.same({ true, "unknown" }, { lease.look(a) })
			assert.falsy(a.backup)
		end
	end)
end)
