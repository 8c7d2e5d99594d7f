-- How the operator of `make chaos SCENARIO=disaster` reads refusals and warnings.
-- SPDX-License-Identifier: MIT
local advice = require "tools.chaos.scenarios.disaster.advice"
local invariants = require "tools.chaos.scenarios.disaster.invariants"

describe("the disaster scenario", function()
	for name, case in pairs {
		["takes the first of two commands"] = {
			"run `etcd-bootstrap recover /p.lua --yes`, or `etcd-bootstrap restore /p.lua latest`", "recover --yes" },
		["takes a command from an indented line"] = {
			"run:\n  etcd-bootstrap restore POLICY latest --aside --to-index 4\nor `etcd-bootstrap recover`",
			"restore latest --aside --to-index 4" },
		["skips a command that lacks its operand"] = {
			"pass a name to `etcd-bootstrap restore`, or run `etcd-bootstrap restore --cancel`", "restore --cancel" },
		["finds the node that a command is meant for"] = {
			"node b has newer data. Run `etcd-bootstrap recover` there", "recover", "b" },
	} do
		it(name, function()
			local command = advice.first("info: `etcd-bootstrap recover` runs\nerror: cannot restore: " .. case[1])
			assert.same({ case[2], case[3] }, { table.concat(command.arguments, " "), command.node })
		end)
	end

	it("notices advice that undoes the operator's restore", function()
		local past, node, restore = { timelines = {} }, { name = "a", holds = "2" }, { deliberate = true, created = 2 }
		local older, newer = { id = "1", origin = { created = 1 } }, { id = "3", origin = { created = 3 } }
		assert.matches("undoes the restore", invariants.keeps_restore(past, node, restore, older).kind)
		assert.is_nil(invariants.keeps_restore(past, node, restore, newer))
		assert.is_nil(invariants.keeps_restore(past, node, { created = 2 }, older))
	end)

	it("notices advice that drops the operator's point", function()
		local refused = advice.parse "etcd-bootstrap restore latest --to-revision 43 --cluster"
		assert.is_true(advice.drops_point(refused, advice.parse "etcd-bootstrap restore latest --aside"))
		assert.is_false(advice.drops_point(refused, advice.parse "etcd-bootstrap restore latest --aside --to-revision 43"))
	end)

	it("accepts a warning of newer writes only with both revisions", function()
		assert.is_true(advice.warns_of_newer "warn: this node has newer writes (revision 63) than revision 13")
		assert.is_false(advice.warns_of_newer "warn: cluster 12ab has newer writes than revision 13")
		assert.is_false(advice.warns_of_newer "info: revision 63 is newer than 13")
	end)
end)
