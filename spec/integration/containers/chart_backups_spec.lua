-- The Helm chart on real kubelets: backups, restores, and an upgrade of etcd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local chart = require "spec.integration.containers.chart"
local etcd = require "spec.integration.cluster"
local kubernetes = require "spec.integration.containers.kubernetes"
local minio = require "spec.integration.minio"
local nodes = require "spec.integration.lifecycle.nodes"
local world = require "spec.integration.world"

local MEMBERS = "etcd-0 etcd-1 etcd-2"

local function backups_on_volume()
	return (chart.guide "Backups".yaml[1]:gsub("nfs", "standard"))
end

-- Takes the guide's backup of every acknowledged write, and then loses every member's volume.
local function back_up_and_lose_all(release, writer)
	release.ns:await_writes(writer)
	writer:stop()
	assert.matches(": ok", release:run(chart.guide "Backups".sh[1]))
	return release.ns:lose_volumes("etcd-0", "etcd-1", "etcd-2")
end

local function assert_restored(ns, writer, old)
	ns:await_pod("etcd-0", old)
	ns:await_ready "etcd"
	assert.is_nil(writer.clusters[ns:await_members(writer, MEMBERS).cluster_id])
	world.invariant(assert.same, {}, (writer:missing(writer.url)))
end

kubernetes.describe("the chart", function(it)
	it("waits after all volumes are lost, and restores from the backup volume", function(ns)
		local release = chart.release(ns)
		release:apply(backups_on_volume())
		local writer = ns:writer "etcd"
		local old = back_up_and_lose_all(release, writer)
		for _, pod in ipairs { "etcd-0", "etcd-1", "etcd-2" } do
			ns:wait(function()
				local log = ns:get("pods/" .. pod .. "/log")
				return type(log) == "string" and log:find("[previous-cluster]", 1, true), log
			end, 60, pod .. " refuses to bootstrap")
		end
		release:run(chart.guide "Restoring after all volumes are lost".sh[1])
		assert_restored(ns, writer, old)
	end)

	it("restores by itself from encrypted backups in S3", function(ns)
		local release, guide = chart.release(ns), chart.guide "An object store"
		world.succeed("mkdir", "-p", ns.world.root .. "/objects/etcd-backups") -- the bucket
		local server = minio.start(ns.world, nodes.HOST)
		world.write(release.dir .. "/s3.env", ("AWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=%s\n")
			:format(minio.credentials.AWS_ACCESS_KEY_ID, minio.credentials.AWS_SECRET_ACCESS_KEY))
		release:run(guide.sh[1])
		release:run("age-keygen -o age.key; kubectl create secret generic keys --from-file=age.key --from-file=" .. server.ca)
		release:set { extraVolumes = { { name = "keys", secret = { secretName = "keys" } } },
			extraVolumeMounts = { { name = "keys", mountPath = "/keys" } } }
		release:apply(guide.yaml[1] .. ([[
    endpoint: %s
    ca: /keys/ca.crt
  restore: auto
  compress: zstd
  encrypt: [age, -e, -i, /keys/age.key]
  decrypt: [age, -d, -i, /keys/age.key]
]]):format(server.endpoint))
		local writer = ns:writer "etcd"
		assert_restored(ns, writer, (back_up_and_lose_all(release, writer)))
		assert.matches("%.db", world.succeed("ls", ("%s/objects/etcd-backups/%s/etcd"):format(ns.world.root, ns.name)))
	end)

	it("upgrades etcd from 3.5 to 3.6", function(ns)
		local release = chart.release(ns, { image = "etcd-bootstrap-3.5" })
		release:apply(backups_on_volume())
		local writer = ns:writer "etcd"
		local before = ns:await_members(writer, MEMBERS).ids
		release:set(chart.guide "Upgrading etcd".yaml[1])
		release:set_image "etcd-bootstrap-upgrade"
		release:apply()
		ns:wait(function()
			local status = select(2, release:try "kubectl exec etcd-0 -- etcd-bootstrap status")
			return status:find "version 3%.6" and not status:find "3%.5%.%d", status
		end, 120, "every member runs etcd 3.6")
		ns:verify(writer)

		release:apply { upgrade = false }
		assert.matches("^3%.6%.", etcd.call(writer.url, "/v3/maintenance/status", {}).version)
		assert.equal(before, ns:await_members(writer, MEMBERS).ids)
		ns:verify(writer)
	end)
end)
