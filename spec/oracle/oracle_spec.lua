-- Runs the oracle: with all rules on nothing is lost in any world; with a rule off, the world that
-- it protects is found and printed.  Needs the test build, whose rules can be switched off.
-- SPDX-License-Identifier: MIT
local adoption = require "spec.oracle.adoption"
local gate = require "core.gate"
local keepers = require "spec.oracle.keepers"
local oracle = require "spec.oracle.search"
local recovery = require "spec.oracle.recovery"
local rejoining = require "spec.oracle.rejoining"
local repair = require "spec.oracle.repair"
local replacements = require "spec.oracle.replacements"
local shortened = require "spec.oracle.shortened"
local succession = require "spec.oracle.succession"

local function tell(...)
	io.write(string.format(...), "\n")
end

describe("oracle", function()
	if not gate.off then
		pending "this is not the test build (make testbin): its rules cannot be switched off"
		return
	end

	after_each(function() gate.off() end)

	it("finds no loss with all rules on, and every action admitted somewhere", function()
		local tally = oracle.run()
		tell("  %d worlds, %d plans, %d admitted", tally.worlds, tally.plans, tally.admitted)
		assert.is_nil(tally.loss)
		assert.truthy(tally.worlds > 30000)
		for _, action in ipairs { "claim", "new", "add", "remove", "promote", "update", "aside", "start", "leave", "retire" } do
			tell("    %s: %d", action, tally.by[action] or 0)
			assert.truthy((tally.by[action] or 0) > 10, action)
		end
	end)

	-- Etcd's own check is a part of this: a policy that turns it off takes the risk that is shown here.
	it("finds no loss where a keeper that was suspended acts on what it saw, while others change the cluster", function()
		local tally = keepers.run(true)
		tell("  %d worlds, %d late acts", tally.worlds, tally.acts)
		assert.is_nil(tally.loss)
		assert.truthy(tally.worlds >= 140 and tally.acts > 20000)
		local loss = keepers.run(false).loss
		assert.is_string(loss, "nothing is lost with --strict-reconfig-check=false")
		tell("with --strict-reconfig-check=false:\n%s", loss)
	end)

	it("lets a dead member be removed whose machine nobody could be", function()
		local tally = oracle.run { "strangers" }
		assert.is_nil(tally.loss)
		assert.truthy(tally.by.remove > 10, "removals: " .. (tally.by.remove or 0))
	end)

	it("lets a member be removed that was scaled away", function()
		local tally = oracle.run { "shrunk" }
		assert.is_nil(tally.loss)
		assert.truthy((tally.by.remove or 0) > 10, "removals: " .. (tally.by.remove or 0))
	end)

	it("lets a machine that was added start, and nothing else, by what had quorum before", function()
		local tally = oracle.run { "added" }
		assert.is_nil(tally.loss)
		assert.truthy(tally.by.start > 10, "starts: " .. (tally.by.start or 0))
		assert.equal(tally.by.start, tally.admitted)
	end)

	it("permits a first bootstrap, also after a crash before etcd started", function()
		local tally = oracle.run { "first_boot" }
		assert.is_nil(tally.loss)
		assert.same({ claim = tally.worlds, new = tally.worlds // 2 }, tally.by)
	end)

	for _, case in ipairs(oracle.protects) do
		local rule, family, action = table.unpack(case)
		it(("finds a loss without %s (%s%s)"):format(rule, family, action and ", " .. action or ""), function()
			local loss = oracle.without(rule, family, action)
			assert.is_string(loss, "nothing is lost without " .. rule)
			tell("without %s:\n%s", rule, loss)
		end)
	end

	for _, pair in ipairs(oracle.layers) do
		local rule, other, family, action = table.unpack(pair)
		it(("finds a loss without %s and %s that the first would prevent (%s%s)"):format(rule, other, family,
			action and ", " .. action or ""), function()
			local loss = oracle.without_both(rule, other, family, action)
			assert.is_string(loss, "nothing is lost without both")
			tell("%s is a second layer behind %s; without both:\n%s", rule, other, loss)
		end)
	end

	it("permits recoveries, and none that loses a reachable write or creates a second cluster", function()
		local harm, permitted = recovery.search()
		assert.is_nil(harm)
		for action, count in pairs(permitted) do assert.is_true(count > 100, action) end
	end)

	it("lets the survivor with the newest log issue an order, whatever the other one has committed", function()
		local harm, permitted = recovery.orders()
		assert.is_nil(harm)
		assert.is_true(permitted > 50)
	end)

	for _, rule in ipairs(recovery.rules) do
		it("finds a harmful recovery without " .. rule, function()
			gate.off(rule)
			assert.is_string((recovery.search()))
		end)
	end

	it("sends the operator to a restored member only if that has had quorum", function()
		assert.same({ true, false }, { recovery.refers_to_restored(true), recovery.refers_to_restored(false) })
	end)

	it("recovers from the only survivor exactly if its data is sound and no backup is newer", function()
		local harms, permitted = recovery.sources()
		assert.same({}, harms)
		assert.is_true(permitted > 100)
	end)

	for rule, expected in pairs {
		survivors = { ["a backed-up write is lost"] = true, ["corrupt data"] = true,
			["an old member's write is lost"] = true },
		recovery = { ["an empty cluster"] = true },
	} do
		it("recovers from the wrong data without " .. rule, function()
			gate.off(rule)
			assert.same(expected, (recovery.sources()))
		end)
	end

	it("never revives a cluster whose successor it has seen, and is not stopped by a practice restore", function()
		local harms, permitted = succession.search()
		assert.same({}, harms)
		for action, count in pairs(permitted) do assert.is_true(count > 0, action) end
	end)

	it("revives a replaced cluster without " .. succession.rule, function()
		gate.off(succession.rule)
		assert.same({ ["start beside the successor"] = true, ["start while the successor is down"] = true,
			["recover while the successor is down"] = true }, (succession.search()))
	end)

	it("obeys an order, and moves data aside only if the successor serves and nothing in it was unknown", function()
		assert.same({}, succession.search_orders())
		gate.off(succession.rule)
		assert.same({ ["starts despite an order"] = true }, succession.search_orders())
		gate.off "recovery"
		assert.same({ ["data is moved with no cluster to join"] = true, ["a write that nobody saw is moved aside"] = true,
			["data is moved before the order is complete"] = true }, succession.search_orders())
	end)

	it("moves damaged data aside only to join a serving successor of its cluster", function()
		assert.same({}, succession.search_damaged())
		gate.off "recovery"
		assert.same({ ["data is moved that nothing has replaced"] = true }, succession.search_damaged())
	end)

	it("keeps a member without the end of its WAL from voting, and recovers from it if it has the most", function()
		assert.same({}, shortened.search())
		gate.off "data-dir"
		assert.same({ ["a leader lacks an acknowledged write"] = true }, shortened.search())
	end)

	it("repairs only wrong data, and only from an agreeing majority", function()
		local harms, permitted = repair.search()
		assert.same({}, harms)
		assert.is_true(permitted > 20, permitted)
	end)

	for rule, expected in pairs(repair.harms) do
		it("finds a harmful repair without " .. rule, function()
			gate.off(rule)
			assert.same(expected, require "util.tables".sorted((repair.search())))
		end)
	end

	it("repairs two members one after the other without a lock, but only with one-repair", function()
		assert.same({ false, true }, { repair.interleavings() })
		gate.off "one-repair"
		assert.is_true((repair.interleavings()))
	end)

	it("stops exactly one member that could not restart under an alarm, but only with one-repair", function()
		assert.same({ 1, 1 }, { repair.irreversible_stops() })
		gate.off "one-repair"
		assert.same({ 1, 2 }, { repair.irreversible_stops() })
	end)

	it("joins no neighbour and no second data set, registers no dead URL, and refuses nothing without evidence", function()
		assert.same({}, adoption.search())
	end)

	it("removes only a failed launch's voter, and gives hidden data peers only as its own instance's member", function()
		assert.same({}, replacements.search())
	end)

	it("lets an emptied node rejoin only the cluster that it was configured for, and strands no repaired node", function()
		assert.same({}, rejoining.search())
	end)

	for _, family in ipairs { adoption, rejoining, replacements } do
		for rule, harm in pairs(family.harms) do
			it(("finds that %s without %s"):format(harm, rule), function()
				gate.off(rule)
				assert.same({ [harm] = true }, family.search())
			end)
		end
	end

	it("covers every rule, but for those that pure specs show", function()
		local covered = { [succession.rule] = true }
		for _, case in ipairs(oracle.protects) do covered[case[1]] = true end
		for _, rule in ipairs(recovery.rules) do covered[rule] = true end
		for rule in pairs(adoption.harms) do covered[rule] = true end
		for rule in pairs(repair.harms) do covered[rule] = true end
		for _, pair in ipairs(oracle.layers) do covered[pair[1]] = true end
		for _, rule in ipairs(gate.rules()) do
			assert.truthy(covered[rule.name] or oracle.excepted[rule.name], rule.name)
		end
	end)
end)
