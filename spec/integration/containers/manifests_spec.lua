-- The shipped manifests and the text of the Kubernetes guide, on real kubelets and under a writer.
-- SPDX-License-Identifier: MIT
local kubernetes = require "spec.integration.containers.kubernetes"
local world = require "spec.integration.world"

kubernetes.describe("examples/kubernetes.yaml", function(it)
	it("keeps every write through a lost volume and a drain", function(ns)
		local image = ns:image "etcd-bootstrap-3.6"
		ns:apply((world.read "examples/kubernetes.yaml":gsub("image: etcd%-bootstrap", "image: " .. image)))
		ns:run "kubectl create service clusterip client --tcp=2379; kubectl set selector service client app=etcd"
		ns:await_ready "etcd"
		local writer = ns:writer "client"
		ns:await_pod("etcd-1", ns:lose_volumes "etcd-1")
		ns:await_members(writer, "etcd-0 etcd-1 etcd-2")
		ns:drain "etcd-2"
		ns:verify(writer)
	end)
end)
