-- hasty.lua - register.zone as registrars load it, without its pauses between one try and the next.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local task = require "core.task"

return fresh("cloud.dns.zone", { ["core.task"] = setmetatable({ sleep = function() end }, { __index = task }) })
