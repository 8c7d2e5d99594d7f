-- Declares tests that share a Kubernetes cluster, each in a namespace of its own.
-- Under tools/testing/cluster, they use its running cluster instead of starting one.
-- SPDX-License-Identifier: MIT
local busted = require "busted"
local engine = require "spec.integration.containers.engine"
local kubelets = require "spec.integration.containers.kubelets"
local namespace = require "spec.integration.containers.namespace"
local nodes = require "spec.integration.lifecycle.nodes"
local world = require "spec.integration.world"

local kubernetes = {}

local RUNNING = os.getenv "TEST_CLUSTER"

---Like `describe`. The function declares its tests with the `it` that it is given, which passes them a namespace.
---@param name string
---@param declare fun(it: fun(name: string, body: fun(ns: table)))
---@param domain string?  the cluster domain, if it is not cluster.local
function kubernetes.describe(name, declare, domain)
	local missing = RUNNING and domain and "needs a cluster of its own" or not RUNNING and kubelets.missing()
	if missing then return busted.pending(name .. ": " .. missing) end
	busted.describe(name, function()
		local cluster, site = RUNNING and kubelets.attach(RUNNING), nil
		local function start()
			if site then error("the cluster did not start in an earlier test", 0) end
			site = nodes.site(world.new(), engine.NODES)
			return kubelets.start(site, domain)
		end
		busted.teardown(function()
			if not site then return end
			site:__close(not cluster)
			site.world:close()
		end)
		declare(function(test, body)
			world.it(test, function(w)
				cluster = cluster or start()
				local ns <close> = namespace.create(cluster, w)
				body(ns)
			end)
		end)
	end)
end

return kubernetes
