-- `check` judges a template by the text that it renders, whether it is built in, an edited copy or the user's own.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local workdir = require "spec.support.workdir"

describe("check", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local ABSOLUTE, RELATIVE = 'data_dir = "/no/such/data"', 'data_dir = "data"'
	local IMAGE, CONFIG_FILE = ', image = "etcd:v3.5.0"', 'exec = { "etcd", "--config-file=out" }'

	local function check(status, template, etcd, keys)
		here:write("p.lua", ('return { discover = static { "127.0.9.11", self = "127.0.9.11" }, '
			.. "output = { out = %s }, etcd = { %s }, %s }"):format(template, etcd, keys or ""))
		return workdir.run(here.dir, status, "check", "p.lua")
	end

	for template, expected in pairs {
		['"env"'] = { relative = true }, ['"shell"'] = { relative = true }, ['"docker"'] = { relative = true },
		['"flags"'] = { relative = true }, ['"yaml"'] = { relative = true, config_file = true },
		['"json"'] = {}, ['"systemd"'] = {}, ['"systemd-unit"'] = {}, ['"upstart"'] = {},
		['template.lines { "ETCD_DATA_DIR" }'] = { relative = true },
		['template.text "data-dir: /srv/{{ETCD_DATA_DIR}}"'] = { config_file = true },
		[ [[template.text '{"initial-cluster":"{{ETCD_INITIAL_CLUSTER}}"}']] ] = { config_file = true },
	} do
		it(("%s the template %s for --config-file"):format(expected.config_file and "accepts" or "rejects", template),
			function()
				local text = check(expected.config_file and 0 or 2, template, ABSOLUTE, CONFIG_FILE)
				assert.matches(expected.config_file and "p.lua: ok" or "use the yaml template", text)
			end)

		it(("with the template %s, warns about an unused etcd.image, and about a relative data_dir passed to etcd"):format(template), function()
			local text = check(0, template, RELATIVE .. IMAGE)
			assert.matches("etcd.image has no effect", text)
			assert.equal(expected.relative or false, text:find "is a relative path" ~= nil)
		end)
	end

	it("warns of etcd settings that void the safety guarantees, however they are set", function()
		local function warns(extra, exec)
			local text = check(0, '"env"', ("%s, extra = { %s }"):format(ABSOLUTE, extra), exec and "exec = " .. exec)
			return text:find "safety guarantees" ~= nil
		end
		for value in ("0 f F false False FALSE"):gmatch "%S+" do
			assert.is_true(warns(("ETCD_STRICT_RECONFIG_CHECK = %q"):format(value)), value)
		end
		assert.is_true(warns 'ETCD_UNSAFE_NO_FSYNC = "T"')
		assert.is_false(warns 'ETCD_UNSAFE_NO_FSYNC = "0", ETCD_STRICT_RECONFIG_CHECK = "1"')
		for exec, expected in pairs {
			['{ "etcd", "--strict-reconfig-check", "-strict-reconfig-check=0" }'] = true,
			['{ "etcd", "--strict-reconfig-check=false", "--strict-reconfig-check" }'] = false,
			['{ "etcd", "--unsafe-no-fsync", "--logger=zap" }'] = true,
			['{ "env", "ETCD_STRICT_RECONFIG_CHECK=false", "etcd" }'] = true,
			['{ "sh", "-c", "exec etcd --strict-reconfig-check=\'false\'" }'] = true,
			['function() return { "etcd", "--strict-reconfig-check=F" } end'] = true,
		} do
			assert.equal(expected, warns("", exec), exec)
		end
		assert.matches("safety guarantees", check(0, 'template.text "strict-reconfig-check: false"', ABSOLUTE))
		assert.no_matches("safety guarantees", check(0, 'template.text "# unsafe-no-fsync: true"', ABSOLUTE))
		assert.is_false(warns 'ETCD_STRICT_RECONFIG_CHECK = ""')
		local inherited = assert(proc.run { os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap", "check",
			here:path "p.lua", env = { ETCD_STRICT_RECONFIG_CHECK = "false" }, timeout = 60 })
		assert.matches("the environment .*safety guarantees", inherited.stderr)
	end)

	it("accepts any custom template for the --config-file of a wrapper, which may have a format of its own", function()
		here:write("run-etcd.sh", "#!/bin/sh\n", "0755")
		local wrapper = 'exec = { "./run-etcd.sh", "--config-file=out" }'
		assert.matches("p.lua: ok", check(0, 'template.lines { "ETCD_DATA_DIR" }', ABSOLUTE, wrapper))
	end)

	it("rejects a Pod manifest for --config-file, although it is YAML", function()
		assert.matches("with the static%-pod template", check(2, '"static-pod"', ABSOLUTE .. IMAGE, CONFIG_FILE))
	end)

	it("accepts an edited copy of the json template for --config-file if it writes etcd's keys", function()
		here:write("templates/json.lua", [[return function() return '{"data-dir":"/d"}' end]])
		assert.matches("p.lua: ok", check(0, '"json"', ABSOLUTE, CONFIG_FILE))
	end)

	it("accepts a template for --config-file that renders nothing, and so keeps the existing file", function()
		assert.matches("p.lua: ok", check(0, 'function() return "" end', ABSOLUTE, CONFIG_FILE))
	end)

	it("lists the variables of both members and standbys when a text template uses an unknown one", function()
		assert.matches("available names are .*ETCD_DATA_DIR.*ETCD_PROXY", check(2, 'template.text "{{unknown}}"', ABSOLUTE))
	end)

	it("does not warn of etcd.image if a template uses all or part of it", function()
		for _, template in ipairs { '"static-pod"', 'function(c) return (c.image or ""):match "[^:]*$" end' } do
			assert.equal("p.lua: ok\n", check(0, template, ABSOLUTE .. IMAGE))
		end
	end)
end)
