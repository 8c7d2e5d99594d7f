-- Specs that a user of 0.5.0 or 0.6.0 could have written. ETCD_BOOTSTRAP= runs them on another binary.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"

local PRELUDE = [[
local API, NOW = "https://api.example", testing.at "2026-12-01T10:00Z"
local A, B = { name = "a", ip = "10.0.0.11" }, { name = "b", ip = "10.0.0.12" }

local function serve(by_path)
	local responses = {}
	for path, page in pairs(by_path) do
		responses["GET " .. API .. path] = { body = json.encode(page[1]), headers = { Link = page.link } }
	end
	testing.http(responses)
end

local function assert_lists_both(definition)
	definition.endpoint, definition.path, definition.self = API, "/hosts", "a"
	definition.machine = { id = "name", private_v4 = "ip" }
	local found = assert(provider.json(definition) { missing = {} })
	assert.same({ 2, true }, { #found.instances, found.complete })
end

local function facts(c)
	return testing.facts {
		me = "d", members = { "a", "b", "c" }, machines = { a = "live", b = "live", c = c, d = "live" },
	}
end
]]

local SPECS = {
	["list an API whose Link header names no next page"] = [[
		serve { ["/hosts"] = { { A, B }, link = '</help?rel=next>; rel="help", </hosts>; rel="last"' } }
		assert_lists_both {}]],
	["page by a JSON field named link"] = [[
		serve { ["/hosts"] = { { hosts = { A }, link = API .. "/more" } }, ["/more"] = { { hosts = { B } } } }
		assert_lists_both { items = "hosts", next = "link" }]],
	["read the Link header in `items`"] = [[
		serve {
			["/hosts"] = { { hosts = { A } }, link = "<" .. API .. '/more>; rel="next"' },
			["/more"] = { { hosts = { B } } },
		}
		assert_lists_both { next = "more", items = function(body, _, headers)
			body.more = (headers.link or ""):match "<(.-)>"
			return body.hosts
		end }]],
	["compare the `addresses` of a server on two networks"] = [[
		testing.env { HCLOUD_TOKEN = "test-token" }
		serve { ["/v1/servers?label_selector=role%3Detcd&per_page=50"] = { { servers = {
			{ id = 1, name = "a", status = "running", private_net = { { ip = A.ip }, { ip = "10.1.0.11" } } },
		} } } }
		local found = assert(hetzner.labels { role = "etcd", self = "a", endpoint = API } { missing = {} })
		assert.same({ private_v4 = A.ip }, found.instances[1].addresses)]],
	["end a grace period by advancing `now`"] = [[
		local f = facts { state = "dead", since = NOW }
		assert.equal("wait", steady.decide(f).action)
		f.now = NOW + 700
		assert.equal("remove", steady.decide(f).action)]],
	["start a grace period by editing the journal"] = [[
		local f = facts "gone"
		assert.equal("remove", steady.decide(f).action)
		f.journal.dead_since[next(f.journal.dead_since)].at = NOW - 5
		assert.equal("wait", steady.decide(f).action)]],
}

describe("a user's spec", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	for name, body in pairs(SPECS) do
		it("can " .. name, function()
			here:write("user_spec.lua", ("%s\nit(%q, function()\n%s\nend)\n"):format(PRELUDE, name, body))
			local result = assert(proc.run { "env", "-C", here.dir, scripts.binary, "test", timeout = 60 })
			assert.equal(0, result.status, result.stdout .. result.stderr)
		end)
	end
end)
