-- Adds automatic restore to the reconcile passes of a run. The restorer is loaded only once it has work to do.
-- SPDX-License-Identifier: MIT
local lazy = require "util.lazy"
local restorer = lazy "restore.auto.restorer"

local NAME = "the automatic restore"

---@type Extension
return {
	listed = function(run, f, list)
		local wanted = run.policy.backup.restore == "auto" and not f.rebootstrap and f.found == "rollcall"
		return wanted and f.data_dir.state == "empty" and restorer.observe(run, f, list) or nil
	end,
	step = function(turn, perform, name)
		if turn.action == "restore" then return restorer.install, NAME end
		if turn.action == "claim" and turn.facts.restore and turn.facts.restore.backup then return restorer.claim, NAME end
		return perform, name
	end,
}
