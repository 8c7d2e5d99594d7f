-- boundary.lua - RUNS runs of spec/support/boundary.lua, from SEED on, in portions of 1000 so that a run is soon found
-- again.
-- SPDX-License-Identifier: MIT
local boundary = require "spec.support.boundary"

local PORTION = 1000
local runs, seed = tonumber(arg[1]), tonumber(arg[2])
local done, started = 0, 0
while done < runs do
	started = started + boundary.run(math.min(PORTION, runs - done), seed)
	done, seed = done + PORTION, seed + 1
end
print(("clean: boundary, %d runs of any verb, etcd started in each of %d by run"):format(math.min(done, runs), started))
