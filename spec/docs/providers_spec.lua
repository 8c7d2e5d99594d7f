-- The provider pages: every example loads, and every provider is in the table of what was tested.
-- SPDX-License-Identifier: MIT
local clouds = require "spec.providers.clouds"
local fields = require "spec.support.fields"
local fs = require "core.fs"
local inventory = require "sdk.inventory"
local policies = require "config.load"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"

-- Returns the policies in a page: whole blocks, one per line of other blocks, and inline constructor calls.
local function examples(text)
	local list = {}
	for block in text:gmatch "```lua\n(.-)```" do
		if block:find "^return" then
			table.insert(list, block)
		else
			for line in block:gmatch "[^\n]+" do
				table.insert(list, ("return { exec = { 'etcd' }, %s %s\n}"):format(line:find "^discover" and "" or "discover = static { '10.0.0.1' },", line))
			end
		end
	end
	for call in text:gmatch "`([%l.]+ [{\"][^}`][^`]*)`" do table.insert(list, "return { discover = " .. call .. " }") end
	return list
end

describe("the provider documentation", function()
	for page, least in pairs {
		["guides/providers"] = 7, ["guides/vsphere"] = 2, ["reference/providers"] = 13, ["guides/kubernetes"] = 2,
	} do
		it("has examples that load: " .. page, function()
			local dir, sources = scratch.new(), examples(assert(fs.read("docs/" .. page .. ".md")))
			finally(function() dir:remove() end)
			assert.is_true(#sources >= least, #sources)
			for _, source in ipairs(sources) do
				local policy, message = policies.load(dir:write("policy.lua", source))
				assert(policy, source .. "\n" .. tostring(message))
			end
		end)
	end

	local reference = assert(fs.read "docs/guides/providers.md")

	it("says what each provider was tested against", function()
		for name in pairs(clouds) do assert.matches("`" .. name .. "`", reference:match "Tested against.-\n\n", 1, true) end
	end)

	local guide = assert(fs.read "docs/guides/writing-a-provider.md")

	local function assert_passes_on_guide(spec)
		local dir = scratch.new()
		finally(function() dir:remove() end)
		for name, source in guide:gmatch "```lua\n%-%- (%S+)(.-)```" do dir:write(name, source) end
		dir:write("guide_spec.lua", spec)
		dir:write("token", "example-token")
		assert.matches("1 success / 0 failures / 0 errors", scripts.run_in(dir.dir, "test", "guide_spec.lua").stdout, 1, true)
	end

	it("describes every key of provider.json", function()
		local pages = guide .. fs.read "docs/reference/script-interfaces.md":match "\n## Further keys.-\n## "
			.. fs.read "docs/reference/providers.md":match "\n## Common options.-\n## "
		for key in pairs(fields.declared "provider.json") do assert.matches("\n|[^|]*`" .. key .. "`", pages) end
	end)

	for _, name in ipairs { "cmdb.lua", "policy.lua" } do
		it("shows a custom provider that evicts a deleted host, but not a stopped one: " .. name, function()
			assert_passes_on_guide(([=[
				local policy = testing.load(%q, { set = { self = "d", token_file = "token" } })

				local function decide(status_of_c)
					local hosts = {
						{ name = "a", ip = "10.0.0.11", status = "running" },
						{ name = "b", ip = "10.0.0.12", status = "running" },
						{ name = "d", ip = "10.0.0.14", status = "running" },
						status_of_c and { name = "c", ip = "10.0.0.13", status = status_of_c },
					}
					testing.http { ["GET https://cmdb.example.com/etcd"] = json.encode { hosts = hosts } }
					local missing = { { name = "c", peer_urls = { "http://10.0.0.13:2380" } } }
					local found = assert(policy.discover { missing = missing })
					local machines = { c = "gone" }
					for _, instance in ipairs(found.instances) do machines[instance.name] = instance.state end
					local facts = testing.facts {
						me = found.self, members = { "a", "b", "c" }, machines = machines, desired = policy.size,
						list = { complete = found.complete, gone = assert(found.gone), forgotten = found.forgotten },
					}
					return policy.decide(facts), facts
				end

				it("evicts", function()
					local plan, facts = decide(nil)
					assert.equal("remove", plan.action)
					assert.equal("c", require "sdk.facts".find(facts.cluster.members, plan.member).name)
					assert(testing.judge(facts, plan))
					assert.not_equal("remove", decide "stopped".action)
				end)]=]):format(name))
		end)
	end

	it("shows an HMAC signature that OpenSSL's command confirms", function()
		assert_passes_on_guide [=[
			it("signs", function()
				local cloud = testing.http { ["GET https://cmdb.example.com/etcd"] = "[]" }
				assert.equal(200, dofile "signed_get.lua"("/etcd", "example-key").status)
				local headers = cloud.calls[1].headers
				local openssl <close> = io.popen(("printf '/etcd\n%s' | openssl sha256 -r -hmac example-key"):format(headers["X-Time"]))
				assert.equal(openssl:read(64), headers["X-Signature"])
			end)]=]
	end)

	it("shows a valid inventory", function()
		local interfaces = assert(fs.read "docs/reference/script-interfaces.md")
		assert.equal("a", assert(inventory.decode(interfaces:match "```json\n(.-)```", {})).self)
	end)
end)
