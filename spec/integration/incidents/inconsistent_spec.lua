-- etcd's initial corruption check stops a member if any peer has other data.
--
-- Invariant: after that exit, a member is rebuilt only if all the others agree, so an intact one keeps its data.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local damage = require "spec.integration.damage"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local tables = require "util.tables"
local world = require "spec.integration.world"

local VALUE = "victim-value"

local function supervise_with_check(w, name, version)
	local flag = version < "3.6" and "--experimental-initial-corrupt-check" or "--feature-gates=InitialCorruptCheck=true"
	return kept.keep(w, name, { exec = ("{ %q, %q }"):format(cluster.binary(version), flag),
		keep = ("{ interval = 0.5, restart = { 0.2, 2 }, listen = '%s:2382', repair = true }"):format(w:address(name)) })
end

-- Leaves c stopped, with a wrong value. Before 3.6, the check knows the peers only from a Raft snapshot.
local function start(w, version, names)
	w.policy.exec = ("{ %q, '--snapshot-count=1' }"):format(assert(cluster.binary(version)))
	kept.founded(w, names)
	w:must_put("a", "key", VALUE)
	w:must_get("c", "key", VALUE)
	w:stop "c"
	damage.change_value(w:machine "c".data, VALUE)
end

describe("after the initial corruption check fails", function()
	for _, version in ipairs { "3.4", "3.5", "3.6", "3.7" } do
		world.it("rebuilds the member with the wrong data on etcd " .. version, function(w)
			start(w, version, "a b c")
			supervise_with_check(w, "c", version):says "found data inconsistency"
			maintained.await(w, "c", "repair")
			assert.equal(1, #w:asides "c")
			world.invariant(assert.equal, VALUE, w:get("c", "key"))
		end)
	end

	for _, names in ipairs { "a b c", "a b c d e" } do
		world.it(("leaves an intact member of %s alone, and starts it once the wrong one stops"):format(names), function(w)
			start(w, "3.6", names)
			kept.keep(w, "c")
			w:converge(names)
			w:lead("a", names)
			w:stop "b"
			supervise_with_check(w, "b", "3.6"):says "waiting to repair"
			world.wait(function()
				local status = kept.status(w, "b")
				local problem = tables.find(status.problems, "cause", "data-diverged")
				return status.supervise.restarts >= 3 and problem and problem.detail:find "damaged%-data%.md"
			end, 60, "b names the runbook")
			w:stop "c"
			w:must_get("b", "key", VALUE)
			assert.same({}, w:asides "b")
		end)
	end
end)
