-- `finish` on a healthy etcd whose gateway does not respond.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"

describe("finish without etcd's gateway", function()
	local URL = "http://10.0.0.1:2380"

	-- The gateway fails with `code` for some seconds. Returns the log, the seconds taken, and the cluster to back up.
	local function finish(code, seconds, timeout, policy)
		local now, backed_up = 0, nil
		local function look()
			local probe = { peer_url = URL, verdict = "unknown", healthy = true, code = code, why = "the gateway failed" }
			return { me = { peer_urls = { URL } }, data_dir = {}, clusters = {}, probes = { [URL] = probe },
				cluster = now >= seconds and { id = "255" } or nil }
		end
		policy = policy or { backup = {} }
		local run = setmetatable({ policy = policy }, { __close = function() end })
		local command = fresh("cli.commands.finish", {
			["reconcile.runs"] = { command = function() return run end },
			["reconcile.observe.observe"] = { look = look, left = function() return timeout - now end },
			["reconcile.reconcile"] = { pause = function() now = now + 1 end,
				settle = function() return { final = true, plan = { action = "start" }, facts = look() } end },
			["util.task"] = { now = function() return now end },
			["util.lazy"] = function()
				local function nothing() end
				return { share = nothing, finish = nothing, confirm_marker = nothing,
					ensure = function(_, f) backed_up = f.cluster and f.cluster.id end }
			end,
		})
		local lines = scratch.logged(function() assert.equal(0, command(policy, {})) end)
		return table.concat(lines, "\n"), now, backed_up
	end

	it("retries after a timeout, and then takes the first backup", function()
		assert.same({ "", 3, "255" }, { finish("timeout", 3, 600) })
	end)

	for _, case in ipairs { { "timeout", 10, 10 }, { "timeout", 600, 30 }, { "missing", 600, 0 } } do
		local code, timeout, waits = table.unpack(case)
		it(("warns after %d s if the error is %s and the timeout %d s"):format(waits, code, timeout), function()
			local logged, seconds = finish(code, math.huge, timeout)
			assert.matches("the gateway failed.*first backup.*etcd%-bootstrap finish", logged)
			assert.equal(waits, seconds)
		end)
	end

	it("neither waits nor warns if the policy has no store and no marker", function()
		assert.same({ "", 0 }, { finish("timeout", math.huge, 600, {}) })
	end)
end)
