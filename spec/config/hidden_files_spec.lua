-- The note that one script or template hides another. ETCD_BOOTSTRAP_PATH stands in for /etc/etcd-bootstrap, which
-- also comes before the policy's directory.
-- SPDX-License-Identifier: MIT
local embed = require "core.embed"
local json = require "core.json"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"

local TEMPLATE = "return function() return 'text' end"
local SPEC = [[for _ = 1, 2 do
	it("runs", function()
		local policy = testing.load "./policy.lua"
		testing.render(policy)
		local cluster = testing.cluster { policy = policy }
		cluster:run "1m"
		cluster:terminate "c"
		cluster:run "5m"
	end)
end]]

describe("a hidden file", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function write_policy(keys)
		here:write("policy.lua", ("return { discover = static { '127.0.0.1' }, exec = { 'etcd' }, %s }"):format(keys or ""))
	end

	local function run(path, ...)
		local result = assert(proc.run { timeout = 60, "env", "-C", here.dir, "ETCD_BOOTSTRAP_PATH=" .. path,
			scripts.binary, ... })
		assert.equal(0, result.status, result.stdout .. result.stderr)
		return result
	end

	for _, case in ipairs {
		{ "providers/static.lua", embed.source "providers.static" },
		{ "policies/rules/eviction.lua", embed.source "policies.rules.eviction" },
		{ "registrars/mine.lua", "return function() return function() end end", "register = { mine {} }" },
		{ "stores/file.lua", embed.source "stores.file", "marker = file { path = '/m' }" },
		{ "markers/file.lua", embed.source "stores.file", "marker = file { path = '/m' }", hidden = "stores/file.lua" },
		{ "settings.lua", "return { timeout = 60 }", "timeout = require 'settings'.timeout" },
		{ "templates/mine.lua", TEMPLATE, "output = { ['/out'] = 'mine' }" },
		{ "templates/mine.lua", TEMPLATE, "output = { ['/out'] = 'mine' }", hidden = "templates/mine" },
		{ "templates/mine.txt", "{{name}}", "output = { ['/out'] = 'mine.txt' }" },
		{ "templates/mine.txt", "{{name}}", "output = { ['/out'] = 'mine.txt' }", hidden = "mine.txt" },
	} do
		local used, hidden = "installed/" .. case[1], "./" .. (case.hidden or case[1])
		it(("gets one note on stderr from check, render and test: %s behind %s"):format(hidden, used), function()
			here:write(used, case[2])
			here:write(hidden, "{{invalid")
			here:write("policy_spec.lua", SPEC)
			write_policy(case[3])
			local checked = run("installed", "check", "--strict", "policy.lua")
			local rendered = run("installed", "render", "--json", "policy.lua")
			assert.equal("policy.lua: ok\n", checked.stdout)
			assert.is_table(json.decode(rendered.stdout).outputs)
			for _, result in ipairs { checked, rendered, run("installed", "test") } do
				assert.matches(("info: using %s, which hides %s"):format(used, hidden), result.stderr, 1, true)
				assert.equal(1, select(2, result.stderr:gsub("hides", "")))
			end
		end)
	end

	it("gets no note if the policy uses it under another name", function()
		here:write("markers/file.lua", embed.source "stores.file")
		here:write("stores/file.lua", "return { path = '/m' }")
		write_policy "marker = file { path = require 'stores.file'.path }"
		assert.equal("", run("", "render", "policy.lua").stderr)
	end)

	it("does not keep a recording from being replayed", function()
		here:write("installed/templates/mine.lua", TEMPLATE)
		here:write("templates/mine.lua", TEMPLATE)
		here:write("policy.lua", [[return { discover = function() return nil, "no list", "http" end,
			output = { out = "mine" }, etcd = { data_dir = "data" } }]])
		local recorded = scripts.run_in(here.dir, "plan", "policy.lua", "--path", "installed", "--record", "recording")
		assert.matches("^wait: .*no list", recorded.stdout)
		assert.equal(recorded.stdout, scripts.run_in(here.dir, "plan", "--replay", "recording").stdout)
	end)

	it("gets no note if it is the same file under another path, or a built-in script", function()
		here:write("providers/static.lua", embed.source "providers.static")
		here:write("templates/mine.txt", "{{name}}")
		write_policy "output = { ['/out'] = 'mine.txt' }"
		assert.equal("", run(here.dir, "render", "policy.lua").stderr)
	end)
end)
