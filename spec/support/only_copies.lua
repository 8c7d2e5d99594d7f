-- A busted helper that makes the run fail unless its scripts come from the copies in ETCD_BOOTSTRAP_PATH.
-- SPDX-License-Identifier: MIT
local modules = require "config.modules"
local sandbox = require "config.sandbox"
local shipped = require "config.shipped"

modules.setup {}
modules.env = sandbox.make {}

local find = modules.find
function modules.find(name)
	local path = find(name)
	assert(path or not shipped.names[name], name .. " would be loaded from the binary")
	return path
end
