-- The Helm chart on real kubelets: installation, rollouts, disruptions, a user's policy and uninstalling.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local chart = require "spec.integration.containers.chart"
local http = require "core.http"
local kubernetes = require "spec.integration.containers.kubernetes"

local MEMBERS, PODS = "etcd-0 etcd-1 etcd-2", { "etcd-0", "etcd-1", "etcd-2" }

local function page(ns, pod, port, path)
	local url = ("http://%s:%d%s"):format(assert(ns:get("pods/" .. pod)).status.podIP, port, path)
	return assert(http.request { url = url, timeout = 10, proxy = false }).body
end

local function member_ids(ns, writer)
	return ns:await_members(writer, MEMBERS).ids
end

local function uid(ns, pod)
	return assert(ns:get("pods/" .. pod)).metadata.uid
end

kubernetes.describe("the chart", function(it)
	it("installs a cluster, rolls out a setting, and stops a rollout that etcd rejects", function(ns)
		local release, guide = chart.release(ns), chart.guide "Install the chart"
		local notes = release:run(guide.sh[1])
		local writer = ns:writer "etcd"
		assert.matches(writer.url, notes, 1, true)
		for command in notes:gmatch "\n  (kubectl [^\n]+)" do release:run(command) end
		assert.matches("^OK\n.*nothing", release:run(guide.sh[2]))
		local before, nodes = member_ids(ns, writer), {}
		for _, pod in ipairs(PODS) do
			nodes[ns:get("pods/" .. pod).spec.nodeName] = true
			assert.matches("\netcd_bootstrap_quorum 1\n", page(ns, pod, 2382, "/metrics"))
		end
		assert.same({ ["node-1"] = true, ["node-2"] = true, ["node-3"] = true }, nodes)

		local setting = chart.guide "Changing values".yaml[1]
		release:apply(setting)
		for _, pod in ipairs(PODS) do
			assert.equal(1 << 32, tonumber(page(ns, pod, 2381, "/metrics"):match "\netcd_server_quota_backend_bytes (%S+)"))
		end

		local others = { uid(ns, "etcd-0"), uid(ns, "etcd-1") }
		release:submit { etcd = { extra = { ETCD_QUOTA_BACKEND_BYTES = "large" } } }
		ns:wait(function()
			local log = ns:get "pods/etcd-2/log"
			return type(log) == "string" and log:find "large"
		end, 60, "etcd-2 reports the setting")
		ns:verify(writer)
		assert.same(others, { uid(ns, "etcd-0"), uid(ns, "etcd-1") })
		release:apply(setting)
		assert.same(before, member_ids(ns, writer))
		ns:verify(writer)
	end)

	it("keeps its members in a drain, and replaces one that has lost its volume", function(ns)
		chart.release(ns):apply()
		local writer = ns:writer "etcd"
		local before = member_ids(ns, writer)
		ns:drain "etcd-0"
		assert.same(before, member_ids(ns, writer))
		ns:verify(writer)

		ns:await_pod("etcd-1", ns:lose_volumes "etcd-1")
		assert.not_equal(before, member_ids(ns, writer))
		ns:verify(writer)
	end)

	it("runs a user's policy and script, and reloads an edited ConfigMap", function(ns)
		local release, guide = chart.release(ns), chart.guide "Your own policy"
		release:apply(guide.yaml[1])
		local writer = ns:writer "etcd"
		assert.matches("event: plan", ns:get "pods/etcd-0/log")

		local policy = ns:get "configmaps/etcd".data["policy.lua"]:gsub("return policy", 'log.info "edited"\n%0')
		assert(ns:request("PATCH", "configmaps/etcd", { data = { ["policy.lua"] = policy } }))
		for _, pod in ipairs(PODS) do
			ns:wait(function() return release:exec(pod, "cat /policy/policy.lua") == policy end, 60, pod .. " has the new file")
		end
		assert.matches("etcd%-bootstrap reload", release:exec("etcd-0", "etcd-bootstrap diagnose"))
		release:run(guide.sh[1])
		for _, pod in ipairs(PODS) do assert.matches("edited", ns:get("pods/" .. pod .. "/log")) end
		assert.not_matches("etcd%-bootstrap reload", release:exec("etcd-0", "etcd-bootstrap diagnose"))

		release:set { policy = policy .. "-- kept\n" }
		local upgrade = chart.guide "Install the chart".sh[1]
		assert.matches("conflict", (select(2, release:try(upgrade))))
		release:run(upgrade:gsub("values.yaml", "%0 --force-conflicts"))
		ns:await_members(writer, MEMBERS)
		ns:verify(writer)
	end)

	it("keeps two releases apart, and finds the data again after an uninstall", function(ns)
		local release, other = chart.release(ns), chart.release(ns, { name = "etcd-other" })
		release:submit { backup = { enabled = true } }
		other:apply { replicaCount = 1, backup = { enabled = true, persistence = { existingClaim = "etcd-backups" } } }
		ns:await_ready "etcd"
		local writer, other_writer = ns:writer "etcd", ns:writer "etcd-other"
		local before = member_ids(ns, writer)
		ns:await_members(other_writer, "etcd-other-0")
		local backup = release:exec("etcd-0", "etcd-bootstrap backup"):match "%S+%.db"
		assert.not_matches(backup, other:exec("etcd-other-0", "etcd-bootstrap backup --list"), 1, true)

		local guide = chart.guide "Uninstalling"
		local function uninstall()
			release:run(guide.sh[1])
			ns:wait(function() return #assert(ns:get "pods").items == 1 end, 30, "only the other release has a pod")
		end
		uninstall()
		release:apply()
		ns:resolve "etcd" -- the Service has a new address
		assert.same(before, member_ids(ns, writer))
		ns:verify(writer)
		assert.matches(backup, release:exec("etcd-0", "etcd-bootstrap backup --list"), 1, true)
		ns:verify(other_writer)

		other:apply { backup = false }
		uninstall()
		release:run(guide.sh[2])
		assert.equal("persistentvolumeclaim/data-etcd-other-0\n", release:run "kubectl get pvc -o name")
		assert.equal("", release:run "kubectl get serviceaccounts,rolebindings -l app.kubernetes.io/instance=etcd -o name")
	end)
end)
