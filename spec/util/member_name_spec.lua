-- Member names that contain an instance's ID.
-- SPDX-License-Identifier: MIT
local member_name = require "util.member_name"

describe("member_name.contains", function()
	for _, case in ipairs { -- name, ID, result with an address, result without
		{ "etcd-node03", "node03", true, true }, { "etcdnode03", "NODE03", true, true }, { "node030.node03", "node03", true, true },
		{ "etcd-node030", "node03", false, false }, { "1100002", "100002", false, false }, { "etcd-a+b(c)", "a+b(c)", true, true },
		{ "etcd_n3", "n3", false, true }, { "n3.prod", "n3", false, true }, { "etcd-an3", "n3", false, false }, { "etcd", "", false, false },
	} do
		it(("compares %s with %q"):format(case[1], case[2]), function()
			assert.equal(case[3], member_name.contains(case[1], case[2], { has_address = true }))
			assert.equal(case[4], member_name.contains(case[1], case[2], { has_address = false }))
		end)
	end
end)
