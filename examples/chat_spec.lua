-- Run it with: etcd-bootstrap test examples/chat_spec.lua
local policy = testing.load("chat.lua", { set = { hook = "http://chat/hook" } })

describe("chat.lua", function()
	it("tells what was changed, and by what it was refused", function()
		local room = testing.http { ["POST http://chat/hook"] = "" }
		policy.on { kind = "change", action = "remove", reason = "its machine is dead" }
		policy.on { kind = "refusal", action = "add", reason = "there is room", message = "a voter is silent" }
		assert.equal("etcd: remove: its machine is dead", json.decode(room.calls[1].body).text)
		assert.equal("etcd: add: a voter is silent", json.decode(room.calls[2].body).text)
	end)

	it("posts a failed backup with its node", function()
		local room = testing.http { ["POST http://chat/hook"] = "" }
		policy.on { kind = "backup", action = "failed", reason = "the store is full", node = "a" }
		assert.equal("etcd: backup failed on a: the store is full", json.decode(room.calls[1].body).text)
	end)

	it("says nothing of plans", function()
		local room = testing.http {}
		policy.on { kind = "plan", action = "wait", reason = "a machine is silent" }
		assert.same({}, room.calls)
	end)
end)

-- It has the default membership rules.
it("heals after random faults", function()
	assert.is_nil(testing.simulate(policy, { runs = 5 }).failure)
end)
