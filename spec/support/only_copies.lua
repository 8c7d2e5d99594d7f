-- A busted helper that puts the copies in $EXPORTED_SCRIPTS in place of the built-in scripts, and fails if one is missing.
-- SPDX-License-Identifier: MIT
local modules = require "config.modules"
local sandbox = require "config.sandbox"
local shipped = require "config.shipped"

local copies, setup = assert(os.getenv "EXPORTED_SCRIPTS"), modules.setup
function modules.setup(options)
	setup(options)
	table.insert(modules.dirs, copies)
end

modules.setup {}
modules.env = sandbox.make {}

local find = modules.find
function modules.find(name)
	local path = find(name)
	assert(path or not shipped.names[name], name .. " would be loaded from the binary")
	return path
end
