-- builder.lua STORAGE SCRIPT OPTION... - runs a script on a node with Docker, whose build cache is kept in STORAGE.
-- The options are systemd-nspawn's. tools/image runs this in namespaces of its own.
-- SPDX-License-Identifier: MIT
local engine = require "spec.integration.containers.engine"
local nodes = require "spec.integration.lifecycle.nodes"
local world = require "spec.integration.world"

local TIMEOUT = 900 -- seconds on an idle host

-- The images do not exist yet.
local KIND = setmetatable({ missing = function() end }, { __index = engine.NODES })

local function build(w, storage, script, ...)
	local site <close> = nodes.site(w, KIND)
	local node = site:add("builder", nodes.SUBNET .. ".11")
	node.storage, node.options = storage, { ... }
	node:power_on()
	node:spawn(script)(TIMEOUT)
	node:shut_down()
end

local w = world.new()
local built, message = pcall(build, w, table.unpack(arg))
w:close()
if not built then error(message, 0) end
