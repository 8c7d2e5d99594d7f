-- standby.lua - is for a machine that never becomes a member, such as a proxy.  It waits for a cluster with quorum, and
-- then stands by.  With gateway = "127.0.0.1:2379" `run` becomes `etcd gateway start`, which listens there and forwards
-- to that cluster.  Pure.
-- SPDX-License-Identifier: MIT
local empty = require "policies.rules.empty"
local maker = require "sdk.policy"
local plan = require "sdk.plan"

local function listening(value)
	if type(value) ~= "string" or not value:find ":%d+$" then
		return "an address and a port to listen at, as \"127.0.0.1:2379\","
	end
end

return maker("standby", { gateway = listening }, function(o)
	return function(f)
		local rivals = empty.row_7_rivals(f)
		if rivals then return rivals end
		if not f.cluster then
			local unlisted = f.inventory and ""
				or ": who the machines are is unknown: " .. (f.inventory_why or "no reason was given")
			return plan.wait("there is no cluster with quorum to stand by for" .. unlisted, { waiting_for = plan.silent(f) })
		end
		local argv = o.gateway and { "etcd", "gateway", "start", "--listen-addr=" .. o.gateway,
			"--endpoints=" .. table.concat(f.cluster.endpoints, ",") } or nil
		return plan.of("standby", ("cluster %s works, and this machine is not to be a member"):format(plan.hex(f.cluster.id)),
			{ exec = argv })
	end
end)
