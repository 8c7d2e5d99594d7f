-- The `http` library of scripts.
-- SPDX-License-Identifier: MIT
local core = require "core.http"
local primitive = require "util.primitive"

return { request = primitive.wrap(core, "request", primitive.timeouts), hold = core.hold }
