-- Run it with: etcd-bootstrap test examples/known-members_spec.lua
local path = os.tmpname()
local policy = testing.load("known-members.lua", { set = { hosts = path } })

it("the healthy members are in the hosts file, beside what is there", function()
	assert(fs.write(path, "127.0.0.1 localhost\n"))
	policy.register(testing.facts {
		me = "a", machines = { a = { state = "live", address = "192.0.2.1" }, b = { state = "live", address = "192.0.2.2" } },
		members = { "a", "b" }, disk = "member", answers = { a = "quorum", b = "quorum" },
	})
	local text = assert(fs.read(path))
	os.remove(path)
	assert.truthy(text:find("127.0.0.1 localhost", 1, true))
	for _, address in ipairs { "192.0.2.1", "192.0.2.2" } do
		assert.truthy(text:find(address .. "[ \t]+etcd.internal"), text)
	end
end)

-- It has the default membership rules.
it("heals after random faults", function()
	assert.is_nil(testing.simulate(policy, { runs = 5 }).failure)
end)
