-- Measures the longest write pause during planned work on the Helm chart, under tools/testing/cluster.
-- Three clients write through the chart's Service, every 150 ms, with a timeout of 1 s.
-- SPDX-License-Identifier: MIT
local chart = require "spec.integration.containers.chart"
local kubelets = require "spec.integration.containers.kubelets"
local namespace = require "spec.integration.containers.namespace"
local world = require "spec.integration.world"

---@alias ChartChange fun(release: table, ns: table)

---@param values table
---@return ChartChange
local function applying(values)
	return function(release) release:apply(values) end
end

---@type ChartChange
local function drain_each(_, ns)
	for ordinal = 0, 2 do ns:drain("etcd-" .. ordinal) end
end

---@type ChartChange
local function upgrade(release, ns)
	release:set_image "etcd-bootstrap-upgrade"
	release:apply { upgrade = { from = "/opt/etcd.old/etcd" } }
	ns:wait(function()
		local _, status = release:try "kubectl exec etcd-0 -- etcd-bootstrap status"
		return status:find "version 3%.6" and not status:find "3%.5%.%d", status
	end, 120, "every member runs etcd 3.6")
end

---@type {[1]: string, [2]: ChartChange}[]
local STEPS = {
	{ "rolling out a changed quota", applying { etcd = { extra = { ETCD_QUOTA_BACKEND_BYTES = "4294967296" } } } },
	{ "draining each member's node", drain_each },
	{ "scaling from 3 to 5", applying { replicaCount = 5 } },
	{ "scaling from 5 to 3", applying { replicaCount = 3 } },
	{ "upgrading etcd 3.5 to 3.6", upgrade },
	{ "scaling from 3 to 1", applying { replicaCount = 1 } },
	{ "scaling from 1 to 3", applying { replicaCount = 3 } },
}

local function measure(w)
	local ns <close> = namespace.create(kubelets.attach(assert(os.getenv "TEST_CLUSTER")), w)
	local release = chart.release(ns, { image = "etcd-bootstrap-3.5" })
	release:apply { backup = { enabled = true }, minReadySeconds = false }
	for _, step in ipairs(STEPS) do
		local writer = ns:writer "etcd"
		step[2](release, ns)
		ns:verify(writer)
		writer:stop()
		print(("%s\t%.0f\t< 1000"):format(step[1], 1000 * writer:longest_pause()))
	end
end

local w = world.new()
local ok, message = pcall(measure, w)
w:close()
if not ok then error(message, 0) end
