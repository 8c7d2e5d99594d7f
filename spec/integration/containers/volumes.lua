-- A pool of empty PersistentVolumes in the default storage class. Like network volumes, they follow a pod to any node,
-- and support `fsGroup` and ReadWriteMany.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local world = require "spec.integration.world"

local volumes = {}

local PATH, CLASSES, SPARE = "/api/v1/persistentvolumes", "/apis/storage.k8s.io/v1/storageclasses", 24

local function create(cluster)
	local directory = world.succeed("mktemp", "-d", cluster.volumes .. "/XXXXXXXX"):match "[^\n]+"
	local name = directory:match "[^/]+$"
	world.succeed("chmod", "0755", directory)
	assert(cluster.api("POST", PATH, { metadata = { generateName = "volume-" }, spec = {
		capacity = { storage = "100Gi" }, storageClassName = "standard",
		accessModes = { "ReadWriteOnce", "ReadWriteMany" },
		["local"] = { path = "/mnt/cluster/volumes/" .. name },
		nodeAffinity = { required = { nodeSelectorTerms = {
			{ matchExpressions = { { key = "kubernetes.io/hostname", operator = "Exists" } } },
		} } },
	} }))
end

---Returns a volume's directory on the host.
---@param cluster KubernetesCluster
---@param volume table
function volumes.directory(cluster, volume)
	return cluster.volumes .. volume.spec["local"].path:match "/[^/]+$"
end

---Deletes the volumes whose claims are gone, and fills the pool.
---@param cluster KubernetesCluster
function volumes.replenish(cluster)
	cluster.api("POST", CLASSES, { provisioner = "kubernetes.io/no-provisioner", -- fails if the class exists
		metadata = { name = "standard", annotations = { ["storageclass.kubernetes.io/is-default-class"] = "true" } } })
	local spare = 0
	for _, volume in ipairs(assert(cluster.api("GET", PATH)).items) do
		if not volume.spec.claimRef then spare = spare + 1 end
		if volume.status.phase == "Released" and cluster.api("DELETE", PATH .. "/" .. volume.metadata.name) then
			proc.run { "rm", "-rf", volumes.directory(cluster, volume), timeout = 60 }
		end
	end
	for _ = spare + 1, SPARE do create(cluster) end
end

return volumes
