-- serve.lua DIR - runs a Kubernetes cluster for tools/testing/cluster until it gets a signal. Once the cluster is ready,
-- DIR has a kubeconfig, and the cluster's directory in the file `root`.
-- SPDX-License-Identifier: MIT
local engine = require "spec.integration.containers.engine"
local kubelets = require "spec.integration.containers.kubelets"
local nodes = require "spec.integration.lifecycle.nodes"
local task = require "core.task"
local volumes = require "spec.integration.containers.volumes"
local world = require "spec.integration.world"

local function serve(w, directory)
	assert(not kubelets.missing(), kubelets.missing())
	local site <close> = nodes.site(w, engine.NODES)
	local cluster = kubelets.start(site)
	volumes.replenish(cluster)
	world.write(directory .. "/kubeconfig", cluster.kubeconfig "default")
	world.write(directory .. "/root", w.root)
	io.stderr:write "tools/testing/cluster: ready\n"
	task.signal()
end

local w = world.new()
local served, message = pcall(serve, w, arg[1])
w:close()
if not served then error(message, 0) end
