-- test.lua - the `test` command: runs specs with busted, with a policy's globals and `testing` in scope.
-- src/main.c calls it directly with the raw arguments, because busted must run outside the event loop.
-- SPDX-License-Identifier: MIT
local definitions = require "cli.definitions"
local fs = require "core.fs"
local help = require "cli.help"
local log = require "core.log"
local modules = require "config.modules"
local sandbox = require "config.sandbox"
local tables = require "util.tables"
local testing = require "testing.kit"

local function complain(message)
	log.error("test: " .. message)
	os.exit(2, true)
end

-- The specs of whoever names none.
local function specs_here()
	local dir = fs.stat("spec", { follow = true })
	if dir and dir.type == "directory" then return { "spec" } end
	local list = tables.filter(fs.list "." or {}, function(name) return name:find "_spec%.lua$" end)
	if not list[1] then
		complain "no specs found: expected spec/ or *_spec.lua in the current directory; pass the test files as arguments"
	end
	return list
end

-- Words of the command line -> files, --path directories, options of busted
local function parse(words)
	if words[1] == "--busted" then return {}, {}, table.move(words, 2, #words, 1, {}) end
	local files, dirs, i = {}, {}, 1
	while words[i] and words[i] ~= "--" do
		local dir = words[i]:match "^%-%-path=(.+)$"
		if words[i] == "--help" or words[i] == "-h" then
			io.stdout:write(help.command(definitions.command "test"))
			os.exit(0, true)
		elseif words[i] == "--path" then
			if not words[i + 1] then complain "--path: missing DIR after this option" end
			i = i + 1
			dir = words[i]
		end
		if not dir and words[i]:find "^%-" then
			complain(("unknown option %s; busted options go after --, as in `etcd-bootstrap test -- --filter=NAME`")
				:format(words[i]))
		elseif not dir and not fs.stat(words[i]) then
			complain(("no such file: %s; expected a spec file or a directory of specs"):format(words[i]))
		end
		table.insert(dir and dirs or files, dir or words[i])
		i = i + 1
	end
	return files[1] and files or specs_here(), dirs, table.move(words, i + 1, #words, 1, {})
end

-- What busted loads before any spec.
local function prepare()
	local busted = require "busted"
	busted.subscribe({ "test", "end" }, function()
		testing.forget()
		return nil, true
	end)
	_G.testing = testing
	setmetatable(_G, { __index = function(_, name) return sandbox.find(name) end })
end

return function(...)
	local files, dirs, options = parse { ... }
	modules.setup { path = dirs, policy = files[1] or "./" }
	modules.libraries.testing = "testing.kit"
	modules.offer()
	local found, runner = pcall(require, "busted.runner")
	if not found then
		log.error("test: the Lua test runner busted is not installed; run apt-get install lua-busted, or luarocks "
			.. "--lua-version 5.4 install busted")
		os.exit(1, true)
	end
	package.preload["trial.prepare"] = prepare
	-- With --busted, the files are busted's to choose, and so is the helper, which editors use.
	local setup = files[1] and "--helper=trial.prepare" or "-e=package.preload['trial.prepare']()"
	arg = { [0] = "etcd-bootstrap test", "--ignore-lua", setup } -- luacheck: ignore
	for _, list in ipairs { options, files } do table.move(list, 1, #list, #arg + 1, arg) end
	runner { standalone = false }
end
