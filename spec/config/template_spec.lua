-- Finding and rendering templates, and quoting.
-- SPDX-License-Identifier: MIT
local modules = require "config.modules"
local scratch = require "spec.support.scratch"
local sealed = require "script.sealed"
local template = require "config.template"

local CONFIG = {
	role = "member", state = "new", name = "a", cluster_id = "255", endpoints = { "http://a:1", "http://b:1" },
	pairs = { { "ETCD_NAME", "a" } }, env = { ETCD_NAME = "a" }, initial_cluster = {},
}
local STANDBY = { role = "standby", endpoints = {}, pairs = {}, env = {}, initial_cluster = {} }

describe("template", function()
	local here

	before_each(function()
		here = scratch.new()
		modules.setup { path = { here.dir } }
	end)
	after_each(function()
		here:remove()
		modules.setup {}
	end)

	it("fills a text file with the configuration", function()
		here:write("x.conf", "n={{ETCD_NAME}} {{ role }} {{cluster_id}} {{endpoints}} {not} }}")
		assert.equal("n=a member ff http://a:1,http://b:1 {not} }}", assert(template.render("x.conf", CONFIG)))
		assert.truthy(template.render(here:path "x.conf", CONFIG))
	end)

	it("puts values in as they are", function()
		local text = template.text("{{ETCD_NAME}}", "x") {
			role = "member", endpoints = {}, env = { ETCD_NAME = "%1 {{role}} %%" } }
		assert.equal("%1 {{role}} %%", text)
	end)

	it("refuses an unknown key and names a near one", function()
		here:write("x.conf", "{{ETCD_NMAE}}")
		local text, why, code = template.render("x.conf", CONFIG)
		assert.is_nil(text)
		assert.equal("usage", code)
		assert.truthy(why:find("{{ETCD_NMAE}} is not set; did you mean ETCD_NAME?", 1, true), why)
	end)

	it("knows before a configuration is there that a text can never be filled, and judges no function", function()
		here:write("x.conf", "{{ETCD_NMAE}}")
		here:write("y.conf", "{{ETCD_NAME}}")
		assert.matches("{{ETCD_NMAE}} is not set", template.unfillable("x.conf", CONFIG.env), 1, true)
		assert.is_nil(template.unfillable("y.conf", function() return CONFIG.env end))
		assert.matches('no template "z.conf"; searched .*/etc/etcd%-bootstrap', template.unfillable("z.conf", CONFIG.env))
		assert.is_nil(template.unfillable("env", error))
		assert.is_nil(template.unfillable(error, error))
	end)

	it("lists the ways of quoting for authors, who get a read-only twin of it", function()
		local names = {}
		for name in pairs(sealed.of(template, "template").quote) do table.insert(names, name) end
		table.sort(names)
		assert.same({ "docker", "sh", "systemd", "systemd_unquoted", "upstart", "yaml" }, names)
	end)

	it("tells the line that has a value quoted which is no text", function()
		for name, quoted in pairs(template.quote) do
			local _, why = pcall(function() return quoted(nil), 1 end)
			assert.matches("^spec/config/template_spec.lua:%d+: template.quote." .. name .. ": expected a string, got nothing$", why)
		end
		assert.error_matches(function() return "" .. template.quote.sh(7) end, "expected a string, got 7$")
	end)

	it("makes nothing of a text for a standby that has no such value", function()
		here:write("x.conf", "{{ETCD_NAME}}")
		assert.equal("", template.render("x.conf", STANDBY))
	end)

	it("finds the user's module before ours, and a text file after both", function()
		here:write("templates/env", "text")
		assert.equal("ETCD_NAME=a\n", template.render("env", CONFIG))
		here:write("templates/env.lua", "return function() return 'mine' end")
		modules.setup { path = { here.dir } }
		assert.equal("mine", template.render("env", CONFIG))
	end)

	local faults = {
		{ "nonsense", "no template \"nonsense\"" }, { "../x", "no template" }, { "enf", "did you mean env%?" },
		{ function() return 7 end, "template %(.*template_spec%.lua:%d+%): expected a string, got 7" },
		{ function() error "oh" end, "oh" }, { function(c) c.env.ETCD_NAME = "z" end, "returned nothing" },
	}
	for i, case in ipairs(faults) do
		it(("says what is wrong with a template (%d)"):format(i), function()
			local text, why, code = template.render(case[1], CONFIG)
			assert.is_nil(text)
			assert.equal("usage", code)
			assert.truthy(why:find(case[2]), why)
			assert.equal("a", CONFIG.env.ETCD_NAME)
		end)
	end

	describe("lines", function()
		local function lines(o, keys, head)
			local env = { ETCD_NAME = "a", ETCD_X = "1", ETCD_INITIAL_CLUSTER_TOKEN = "t-1" }
			for key, value in pairs(o.env or {}) do env[key] = value end
			return template.lines(keys, head) { role = o.role or "member", state = o.state or "existing", env = env }
		end

		it("are those asked for and set, in the order asked for", function()
			assert.equal("# by us\nETCD_X=1\nETCD_NAME=a\n", lines({}, { "ETCD_X", "ETCD_Y", "ETCD_NAME" }, "# by us\n"))
		end)

		it("end in the token where a cluster is founded, or another one would be", function()
			assert.equal("ETCD_NAME=a\nETCD_INITIAL_CLUSTER_TOKEN=t-1\n", lines({ state = "new" }, { "ETCD_NAME" }))
		end)

		it("are none where nothing is set", function()
			assert.equal("", template.lines({ "ETCD_NAME" }, "# by us\n")(STANDBY))
		end)

		it("hold no value that readers would read differently", function()
			local text, why = lines({ env = { ETCD_X = "$HOME" } }, { "ETCD_NAME", "ETCD_X" })
			assert.is_nil(text)
			assert.truthy(why:find("ETCD_X contains the character \"$\"", 1, true), why)
		end)
	end)

	it("quotes a value for its reader", function()
		local config = { role = "member", endpoints = {}, env = { ETCD_X = [[it's "100%"]] } }
		local text = template.text [[{{ETCD_X|sh}} {{ ETCD_X | systemd }} {{ETCD_X|upstart}} {{ETCD_X|yaml}} {{ETCD_X|docker}}]]
		assert.equal([['it'\''s "100%"' "it's \"100%%\"" 'it'"'"'s "100%"' "it's \"100%\"" it's "100%"]], text(config))
		config.env.ETCD_X = "a\nb"
		local made, why = template.text("\n{{ETCD_X|docker}}", "x.conf")(config)
		assert.is_nil(made)
		assert.equal("x.conf:2: ETCD_X: the value has a line break, which docker --env-file cannot read", why)
	end)

	local wrong = {
		{ "a\n{{ETCD_NAME", "x.conf:2: {{ is not closed by }} on the same line; " }, { "{{ETCD_NAME}", ":1: {{ is not closed" },
		{ "{{ETCD_NAME\n}}", ":1: {{ is not closed" }, { "{{}}", ":1: {{}} is not a valid placeholder" }, { "{{a b}}", ":1: {{a b}} is not a valid placeholder" },
		{ "{{ETCD_NAME|}}", "is not a valid placeholder" }, { "{{ETCD_NAME|bash}}", ":1: {{ETCD_NAME|bash}}: unknown quoting bash" },
		{ "{{ETCD_NAME|yml}}", "did you mean yaml?" },
	}
	for _, case in ipairs(wrong) do
		it(("tells file, line and what may be written of %q"):format(case[1]), function()
			here:write("x.conf", case[1])
			local found, why, code = template.find "x.conf"
			assert.is_nil(found)
			assert.equal("usage", code)
			for _, part in ipairs { case[2], "ETCD_INITIAL_CLUSTER, ", "role, state", "docker, sh, systemd, systemd_unquoted, upstart, yaml" } do
				assert.truthy(why:find(part, 1, true), why)
			end
			assert.has_error(function() template.text(case[1]) end)
		end)
	end
end)
