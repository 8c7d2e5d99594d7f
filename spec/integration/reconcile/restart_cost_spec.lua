-- How often a restart turns to etcd's files, counted in its system calls. Root checks each component of a path that it
-- opens, so these counts are multiplied in its CPU time.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local world = require "spec.integration.world"

local LIMITS = {
	{ "examines the WAL segment", '%.wal"', 9 },
	{ "opens the database", '^open[^\n]*[/"]db"', 7 },
	{ "lists a directory of the data", "^getdents[^\n]*/member/[^\n]*= 0$", 4 },
}

describe("a restart in a cluster with quorum", function()
	world.it("reads etcd's files only a few times", function(w)
		w:founded "a b c"
		w:must_put("c", "k", "v")
		w:stop "c"
		local trace = w.root .. "/trace"
		local status, run = w:ends("c", { "--no-exec", wrap = { "strace", "-y", "-s", "500", "-o", trace } })
		assert.equal(0, status, run:log())
		for _, limit in ipairs(LIMITS) do
			local calls = {}
			for line in world.read(trace):gmatch "[^\n]+" do calls[#calls + 1] = line:find(limit[2]) and line or nil end
			assert.is_true(#calls > 0 and #calls <= limit[3],
				("it %s %d times:\n%s"):format(limit[1], #calls, table.concat(calls, "\n")))
		end
	end)
end)
