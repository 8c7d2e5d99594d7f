-- `make chaos SCENARIO=mistakes`: an operator's mistakes on a healthy cluster with every feature on. A mistake must
-- lose no acknowledged write and no quorum, must be visible at once, and undoing it must be enough.
-- tools/chaos/runner.lua lists the settings, and sequence.lua the form of SEQUENCE.
-- SPDX-License-Identifier: MIT
local runner = require "tools.chaos.runner"
local sequence = require "tools.chaos.mistakes.sequence"

if not os.getenv "CHAOS_PRIVATE" then
	io.stderr:write "SCENARIO=mistakes needs private namespaces, so that a wrong path or port cannot reach this host's\n"
	os.exit(1)
end
os.exit(runner.main { name = "mistakes", sequence = sequence, steps = 3, shrink = 0 })
