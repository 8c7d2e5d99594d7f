-- The surveys of one recovery, with a fake cluster and disk.
-- SPDX-License-Identifier: MIT
local catalog = require "history.catalog"
local fresh = require "spec.support.fresh"

local function nothing() end

local survey = fresh("restore.recovery.survey", {
	["reconcile.observe.observe"] = { after_election = function()
		return { probes = {}, data_dir = { state = "member", cluster_id = "7" } }
	end },
	["standing.origin"] = { records = function() return {} end },
	["standing.quorum_log"] = { recall = nothing },
	["etcd.storage.datadir"] = { extent = nothing },
	["restore.recovery.survivors"] = { backup = nothing, ceiling = nothing, is_corrupt = nothing,
		history = function() return catalog.of_records {} end },
})

describe("the surveys of a recovery", function()
	it("read the marker again after a failure, but not after a timeout", function()
		for code, expected in pairs { io = 3, timeout = 1 } do
			local reads = 0
			local run = { timeout = 1, once = nothing, policy = { marker = { read = function()
				reads = reads + 1
				return nil, "no response", code
			end } } }
			for _ = 1, 3 do assert.matches("no response", survey.take(run).marker_unknown) end
			assert.equal(expected, reads, code)
		end
	end)
end)
