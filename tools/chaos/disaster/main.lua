-- `make chaos SCENARIO=disaster`: random sequences of faults and operator commands on real etcd, checked against the
-- invariants in invariants.lua. tools/chaos/runner.lua lists the settings.
-- SPDX-License-Identifier: MIT
local runner = require "tools.chaos.runner"
local sequence = require "tools.chaos.disaster.sequence"

os.exit(runner.main { name = "disaster", sequence = sequence, steps = 8, shrink = 12 })
