-- Run it with: etcd-bootstrap test examples/webhook_spec.lua
local policy = testing.load("webhook.lua", { set = { hook = "http://inventory/evict" } })

describe("webhook.lua", function()
	it("evicts a dead member only once the webhook agrees", function()
		local hook = testing.http { ["POST http://inventory/evict"] = { status = 409, body = "change freeze" } }
		local cluster = testing.cluster { policy = policy }
		cluster:run "1m"
		cluster:terminate "c"
		cluster:launch "d"
		cluster:run "5m"
		assert.same({ "a", "b", "c" }, cluster:voters())
		assert.equal("c", json.decode(hook.calls[1].body).name)
		assert.matches("status 409: change freeze", tostring(cluster))

		testing.http { ["POST http://inventory/evict"] = { status = 200 } }
		cluster:run "2m"
		assert.same({ "a", "b", "d" }, cluster:voters())
	end)

	it("denies an eviction while the webhook is down", function()
		testing.http { ["POST http://inventory/evict"] = { cut = 0 } }
		local facts = testing.facts { me = "d", machines = { a = "live", b = "live", c = "dead", d = "live" },
			members = { "a", "b", "c" } }
		local approved, reason = policy.approve(policy.decide(facts), facts)
		assert.is_false(approved)
		assert.matches("http://inventory/evict", reason)
	end)
end)
