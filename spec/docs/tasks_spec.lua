-- The guides to the main tasks are short, and have whole files that work. The group `lifecycle` runs the units
-- and jobs, and the group `systemd` the runbooks.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"

local function words(path)
	return select(2, assert(fs.read(path)):gsub("%S+", ""))
end

-- Asserts that the README links to the first page and that one to the second, and that the three are short together.
local function assert_short_path(directory, first, second)
	assert.matches("(" .. directory .. first, fs.read "README.md", 1, true)
	if second then assert.matches("(" .. second, fs.read(directory .. first), 1, true) end
	local total = words "README.md" + words(directory .. first) + (second and words(directory .. second) or 0)
	assert(total <= 3000, ("the path to %s has %d words"):format(second or first, total))
end

describe("the README leads in at most 3,000 words to", function()
	it("a replaced tool", function() assert_short_path("docs/guides/", "migration.md", "install.md") end)
	it("an eviction policy", function() assert_short_path("docs/guides/", "eviction-policy.md", "testing.md") end)
	it("a limit of one eviction an hour", function() assert_short_path("docs/guides/", "eviction-policy.md") end)
	it("a provider with a token and pages", function() assert_short_path("docs/guides/", "writing-a-provider.md") end)
	it("a provider for an AWS API", function()
		assert_short_path("docs/guides/", "writing-a-provider.md", "../../examples/cloud-map.lua")
	end)
	it("a template", function() assert_short_path("docs/guides/", "templates.md", "systemd-and-upstart.md") end)

	it("the remedy of each symptom", function()
		local rows = 0
		for page in assert(fs.read "docs/runbooks/README.md"):gmatch "%(([%l-]+%.md)%) |" do
			assert_short_path("docs/runbooks/", "README.md", page)
			rows = rows + 1
		end
		assert.is_true(rows >= 10)
	end)
end)

describe("the guide to etcd's clients", function()
	it("has at most 900 words", function()
		local total = words "docs/guides/clients.md"
		assert(total <= 900, ("it has %d words"):format(total))
	end)
end)

-- Saves the files of a guide in a new directory. Returns that, and the commands of the guide's whole example.
local function save_files(guide)
	local here, page = scratch.new(), assert(fs.read(("docs/guides/%s.md"):format(guide)))
	for name, source in page:gmatch "```lua\n%-%- (%S+)(.-)```" do here:write(name, source) end
	return here, page:match "\n## The whole example\n.-```sh\n(.-)```"
end

local function assert_passes(here, commands, specs)
	commands = commands:gsub("etcd%-bootstrap", '"$0"')
	local result = assert(proc.run { "env", "-C", here.dir, "sh", "-ec", commands, scripts.binary, timeout = 120 })
	assert.equal(0, result.status, result.stdout .. result.stderr)
	assert.matches((specs or 2) .. " success[es]* / 0 failures / 0 errors.*%.lua: ok", result.stdout)
end

-- spec/integration/examples/scripts_spec.lua runs it on several nodes of a real cluster.
describe("the limit of one eviction an hour", function()
	it("passes the guide's spec, which fails if the policy writes a wrong time", function()
		local here = save_files "eviction-policy"
		finally(function() here:remove() end)
		assert_passes(here, "etcd-bootstrap test hourly_spec.lua; etcd-bootstrap check hourly.lua", 1)
		here:write("hourly.lua", (assert(fs.read(here:path "hourly.lua")):gsub("at = facts%.now", "at = facts.now - 60")))
		assert.matches("0 successes / 1 failure / 0 errors", scripts.run_in(here.dir, "test", "hourly_spec.lua").stdout)
	end)

	it("passes check --strict, and delays an eviction in a simulated cluster", function()
		local here = save_files "eviction-policy"
		finally(function() here:remove() end)
		here:write("hourly_spec.lua", [=[
			local NOW = testing.at "2026-12-01T10:00Z"
			local LAST = require "sdk.crypto".base64(json.encode { member = "1", at = NOW })

			local function voters_after(duration, txn)
				local responses, nodes = {}, {}
				for i, name in ipairs { "a", "b", "c" } do
					nodes[i] = { name = name, address = "192.0.2." .. i }
					local kv = ("POST http://%s:2379/v3/kv/"):format(nodes[i].address)
					responses[kv .. "range"] = json.encode { kvs = { { value = LAST, mod_revision = "2" } } }
					responses[kv .. "txn"] = txn
				end
				testing.http(responses)
				local cluster = testing.cluster { policy = testing.load "hourly.lua", now = NOW, nodes = nodes }
				cluster:run "1m"
				cluster:terminate "c"
				cluster:run(duration)
				return #cluster:voters()
			end

			it("waits an hour from the end of the last approval", function()
				assert.equal(3, voters_after("66m", '{"succeeded":true}'))
				assert.equal(2, voters_after("75m", '{"succeeded":true}'))
			end)

			it("evicts the second of two dead members 70 minutes after the first", function()
				local responses, nodes, stored = {}, {}, nil
				for i, name in ipairs { "a", "b", "c", "d", "e" } do
					nodes[i] = { name = name, address = "192.0.2." .. i }
					local kv = ("POST http://%s:2379/v3/kv/"):format(nodes[i].address)
					responses[kv .. "range"] = function() return json.encode { kvs = { stored } } end
					responses[kv .. "txn"] = function(request)
						stored = json.decode(request.body).success[1].request_put
						return '{"succeeded":true}'
					end
				end
				testing.http(responses)
				local cluster = testing.cluster { policy = testing.load "hourly.lua", now = NOW, nodes = nodes }
				cluster:run "1m"
				cluster:terminate "d"
				cluster:terminate "e"
				cluster:run "69m"
				assert.equal(4, #cluster:voters())
				cluster:run "6m"
				assert.same({ "a", "b", "c" }, cluster:voters())
			end)

			it("evicts nothing that it could not record", function()
				assert.equal(3, voters_after("75m", "{}"))
				assert.equal(3, voters_after("75m", { status = 400 }))
			end)]=])
		assert_passes(here, "etcd-bootstrap test hourly_spec.lua; etcd-bootstrap check --strict hourly.lua", 3)
	end)
end)

describe("the whole example", function()
	for guide, specs in pairs { ["eviction-policy"] = 3, ["writing-a-provider"] = 2, templates = 2 } do
		it("passes its own commands in the guide " .. guide, function()
			local here, commands = save_files(guide)
			finally(function() here:remove() end)
			assert_passes(here, commands, specs)
		end)
	end

	it("of a provider also passes with the guide's function in place of provider.json", function()
		local here, commands = save_files "writing-a-provider"
		finally(function() here:remove() end)
		assert_passes(here, "mv cmdb.lua policy.lua\n" .. commands)
	end)

	it("of a systemd unit is the file that the packages ship", function()
		assert.matches(assert(fs.read "examples/etcd.service"), fs.read "docs/guides/systemd-and-upstart.md", 1, true)
	end)
end)
