-- `modules --luarc`: what lua-language-server reports with these settings.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"
local CACHE = os.getenv "ETCD_BOOTSTRAP_CACHE" or os.getenv "HOME" .. "/.cache/etcd-bootstrap"
local SERVER = CACHE .. "/conda/luals/bin/lua-language-server"

local MISSPELT = {
	["direct.lua"] = [[
return {
	discover = static { "10.0.0.1" },
	sise = 3,
	decide = steady { evict_aftr = 5 },
	etcd = { tls = { atuo = true } },
	keep = { interval = "3s" }, backup = { to = directory { path = "/b" }, every = "1h" },
}]],
	["named.lua"] = "local policy = {\r\n\tdiscover = aws.asg(),\r\n\toutptu = {},\r\n}\r\nreturn policy\r\n",
	["typo_spec.lua"] = 'it("runs", function() testing.cluster {}:termintae "a" end)',
	["providers/own.lua"] = "return { anything = 1 }",
}
local EXPECTED = { "direct.lua:3", "direct.lua:4", "direct.lua:5", "named.lua:3", "typo_spec.lua:1" }

describe("modules --luarc", function()
	local here

	local function shell(script, ...)
		local r = assert(proc.run { "sh", "-c", script, here.dir, timeout = 900, ... })
		assert.equal(0, r.status, r.stderr)
	end

	before_each(function()
		here = scratch.new()
		shell('install -D "$1" "$0/opt/bin/etcd-bootstrap"', BINARY)
	end)
	after_each(function() here:remove() end)

	local function luarc(data_home)
		return assert(proc.run { here:path "opt/bin/etcd-bootstrap", "modules", "--luarc", timeout = 300,
			env = { XDG_DATA_HOME = data_home or here:path "data" } })
	end

	-- Returns the places of all warnings, and the server's output.
	local function warnings()
		if not fs.stat(SERVER) then pending "lua-language-server is not installed (tools/conda/install luals)" end
		for name, text in pairs(MISSPELT) do here:write("project/" .. name, text) end
		here:write("project/.luarc.json", luarc().stdout)
		local r = assert(proc.run { SERVER, "--check", here:path "project", "--checklevel", "Warning",
			"--logpath", here:path "log", "--metapath", here:path "meta", timeout = 900 })
		local text, places = r.stdout:gsub("\27%[[%d;]*m", ""), {}
		for place in text:gmatch "([%w_-]+%.lua:%d+):%d+ %[" do places[#places + 1] = place end
		table.sort(places)
		return places, text
	end

	it("finds misspelt keys, options and methods, and nothing in the examples, with the binary alone", function()
		shell 'mkdir "$0/project" && cp examples/*.lua "$0/project"'
		assert.same(EXPECTED, warnings())
	end)

	it("uses the types that were installed beside the program, even if it cannot write its own", function()
		shell 'mkdir -p "$0/opt/share/etcd-bootstrap" && cp lua/types.lua lua/globals.lua "$0/opt/share/etcd-bootstrap"'
		local r = luarc(here:write("file", ""))
		assert.equal(here:path "opt/share/etcd-bootstrap", assert(json.decode(r.stdout))["workspace.library"][1])
		assert.matches("warn: cannot write the editor's types", r.stderr)
		assert.same(EXPECTED, warnings())
	end)

	it("fails rather than name a directory that does not exist", function()
		local r = luarc(here:write("file", ""))
		assert.same({ 1, "" }, { r.status, r.stdout })
		assert.matches("set XDG_DATA_HOME to a writable directory", r.stderr)
	end)
end)
