-- Starts a Kubernetes cluster on the nodes of engine.lua: three nodes with a kubelet, and one with the control plane,
-- its own etcd and CoreDNS. The test's network namespace gets routes to the pods and the Services.
-- SPDX-License-Identifier: MIT
local engine = require "spec.integration.containers.engine"
local fs = require "core.fs"
local isolated = require "spec.integration.isolated"
local json = require "core.json"
local nodes = require "spec.integration.lifecycle.nodes"
local world = require "spec.integration.world"

local kubelets = {}

kubelets.NODES = { "node-1", "node-2", "node-3" }
kubelets.PODS = "10.244.0.0/16"
kubelets.PROGRAMS = isolated.cache .. "/conda/cluster/bin"

local CONTROL, SERVICES = nodes.SUBNET .. ".10", "10.96.0.0/16"
local URL, TOKEN = "https://" .. CONTROL .. ":6443", "admin-token"
local SERVERS = isolated.cache .. "/conda/kubernetes/bin"
local CA = "/certs/apiserver.crt" -- below the directory that the nodes share
local KUBECONFIG = " --kubeconfig=/mnt/cluster/kubeconfig"

local CONTROL_PLANE = {
	storage = "/mnt/etcd --data-dir=/var/lib/storage --unsafe-no-fsync --log-level=error",
	apiserver = "/mnt/servers/kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=/mnt/cluster/certs"
		.. " --advertise-address=" .. CONTROL .. " --service-cluster-ip-range=" .. SERVICES
		.. " --token-auth-file=/etc/tokens.csv --authorization-mode=RBAC --service-account-issuer=" .. URL
		.. " --service-account-key-file=/mnt/cluster/sa.key --service-account-signing-key-file=/mnt/cluster/sa.key"
		.. " --kubelet-preferred-address-types=InternalIP",
	controllers = "/mnt/servers/kube-controller-manager --leader-elect=false --secure-port=0"
		.. " --root-ca-file=/mnt/cluster" .. CA .. KUBECONFIG,
	scheduler = "/mnt/servers/kube-scheduler --leader-elect=false --secure-port=0" .. KUBECONFIG,
	coredns = "/mnt/programs/coredns -conf /etc/Corefile",
}

local PROXY = "/mnt/servers/kube-proxy --conntrack-max-per-core=0 --oom-score-adj=0 --cluster-cidr=" .. kubelets.PODS
	.. KUBECONFIG
local KUBELET = "/mnt/servers/kubelet --config=/etc/kubelet.json --node-ip=%s --cluster-domain=%s" .. KUBECONFIG

-- As with kubeadm, records have a TTL of 30 s, and CoreDNS does not cache the cluster's own.
local COREFILE = [[
.:53 {
	kubernetes %s in-addr.arpa {
		kubeconfig /mnt/cluster/kubeconfig test
		ttl 30
	}
}
]]

-- The nodes have no cgroup controllers, and may not lower an OOM score.
local CONTAINERD = [[
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "pause:latest"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "/etc/cni/net.d" }
]]

local KUBELET_CONFIG = {
	apiVersion = "kubelet.config.k8s.io/v1beta1", kind = "KubeletConfiguration",
	authentication = { anonymous = { enabled = true }, webhook = { enabled = false } },
	authorization = { mode = "AlwaysAllow" },
	clusterDNS = { CONTROL }, resolvConf = "",
	cgroupDriver = "cgroupfs", cgroupsPerQOS = false, enforceNodeAllocatable = { "none" }, oomScoreAdj = 0,
	maxOpenFiles = 20000, localStorageCapacityIsolation = false, failSwapOn = false,
	evictionHard = { ["memory.available"] = "0%" }, imageGCHighThresholdPercent = 100,
	syncFrequency = "15s", -- an edited ConfigMap reaches a pod within this time, instead of a minute
}

-- The kubelet insists on these values of sysctls that are the host's. It reads them from files, and cannot set any.
local BEFORE_KUBELET = [[
#!/bin/sh -e
findmnt --noheadings --output OPTIONS --target /proc/sys/vm | grep -q '^ro,'
for setting in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1; do
	file=$(mktemp -p /run)
	echo "${setting#*=}" >"$file"
	mount --bind "$file" "/proc/sys/${setting%=*}"
done
mount --make-rshared /
ln -sf null /dev/kmsg
ctr --namespace k8s.io images import /mnt/images/pause.tar
]]

local function address_of(number)
	return ("%s.%d"):format(nodes.SUBNET, 10 + number)
end

local function pod_range(number)
	return ("10.244.%d.0/24"):format(number)
end

-- Returns the commands that add routes to the pods of all nodes but one.
local function pod_routes(except)
	local script = ""
	for number in ipairs(kubelets.NODES) do
		if number ~= except then script = script .. ("ip route add %s via %s\n"):format(pod_range(number), address_of(number)) end
	end
	return script
end

local function kubeconfig(ca, namespace)
	return assert(json.encode {
		apiVersion = "v1", kind = "Config", ["current-context"] = "test",
		users = { { name = "test", user = { token = TOKEN } } },
		clusters = { { name = "test", cluster = { server = URL, ["certificate-authority"] = ca } } },
		contexts = { { name = "test", context = { cluster = "test", user = "test", namespace = namespace } } },
	})
end

local function add_service(node, name, command, after)
	node:enable(name .. ".service", ("[Unit]\nRequires=%s\nAfter=%s\nStartLimitIntervalSec=0\n"):format(after, after)
		.. ("[Service]\nExecStart=%s\nRestart=always\nRestartSec=1\n"):format(command))
end

local function add_script(node, name, script, after)
	node:write("/usr/local/bin/" .. name, script)
	node:enable(name .. ".service", ("[Unit]\nAfter=%s\n[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=%s\n")
		:format(after, name))
end

-- The control plane's node has the number 0.
local function add_node(site, name, number, masked)
	local node = site:add(name, address_of(number))
	node.options = { "--bind=" .. site.world.root .. "/shared:/mnt/cluster",
		"--bind-ro=" .. fs.realpath(SERVERS) .. ":/mnt/servers" }
	for _, unit in ipairs { "docker.service", "docker.socket", masked } do node:write("/etc/systemd/system/" .. unit, "") end
	add_script(node, "routes", ("#!/bin/sh -e\nsysctl -w net.ipv4.ip_forward=1\nip route add %s dev host0\n%s")
		:format(SERVICES, pod_routes(number)), "address.service")
	add_service(node, "kube-proxy", PROXY, number == 0 and "api.service" or "routes.service")
	return node
end

local function start_control_plane(site, domain)
	local node = add_node(site, "control", 0, "containerd.service")
	table.insert(node.options, "--bind-ro=" .. fs.realpath(kubelets.PROGRAMS) .. ":/mnt/programs")
	table.insert(node.options, "--bind-ro=" .. fs.realpath(isolated.cache .. "/bin/etcd-3.6") .. ":/mnt/etcd")
	node:write("/etc/tokens.csv", TOKEN .. ",admin,1,system:masters\n")
	node:write("/etc/Corefile", COREFILE:format(domain))
	add_script(node, "api", ("#!/bin/sh\nuntil curl -sf --cacert /mnt/cluster%s %s/readyz; do sleep 0.5; done\n")
		:format(CA, URL), "routes.service")
	for name, command in pairs(CONTROL_PLANE) do
		add_service(node, name, command, (name == "storage" or name == "apiserver") and "routes.service" or "api.service")
	end
	node:power_on()
	node:await "Finished api%.service"
end

local function start_kubelet(site, name, number, domain)
	local node = add_node(site, name, number)
	node:write("/etc/containerd/config.toml", CONTAINERD)
	node:write("/etc/cni/net.d/10-pods.conflist", assert(json.encode { cniVersion = "1.0.0", name = "pods", plugins = {
		{ type = "ptp", ipam = { type = "host-local", subnet = pod_range(number), routes = { { dst = "0.0.0.0/0" } } } },
	} }))
	node:write("/etc/kubelet.json", assert(json.encode(KUBELET_CONFIG)))
	add_script(node, "before-kubelet", BEFORE_KUBELET, "containerd.service routes.service")
	add_service(node, "kubelet", KUBELET:format(node.address, domain), "before-kubelet.service")
	node:power_on()
end

---@class KubernetesCluster
---@field root string  has a directory for each node
---@field volumes string  a directory that every node has at /mnt/cluster/volumes
---@field api fun(method: string, path: string, body: (table|string)?, content_type: string?): any, string?
---@field kubeconfig fun(namespace: string): string

---Returns the cluster that was started in the world with this root directory.
---@return KubernetesCluster
function kubelets.attach(root)
	local ca = root .. "/shared" .. CA
	return {
		root = root, volumes = root .. "/shared/volumes",
		api = isolated.client(URL, { Authorization = "Bearer " .. TOKEN }, { ca = ca }),
		kubeconfig = function(namespace) return kubeconfig(ca, namespace) end,
	}
end

local function await_nodes(api)
	for _, name in ipairs(kubelets.NODES) do
		world.wait(function() -- a node is tainted until it is ready
			local node, message = api("GET", "/api/v1/nodes/" .. name)
			return node and not node.spec.taints, message
		end, 60, name .. " takes pods", 0.5)
	end
end

---Returns why there can be no cluster here, or nil.
function kubelets.missing()
	if not (fs.stat(SERVERS) and fs.stat(kubelets.PROGRAMS)) then return "no Kubernetes (tools/conda/install kubernetes cluster)" end
	return nodes.missing(engine.NODES)
end

---Starts the cluster on an empty site of engine.NODES.
---@param domain string?  by default cluster.local
---@return KubernetesCluster
function kubelets.start(site, domain)
	domain = domain or "cluster.local"
	local cluster, shared = kubelets.attach(site.world.root), site.world.root .. "/shared"
	assert(fs.mkdir(cluster.volumes))
	world.succeed("openssl", "genrsa", "-out", shared .. "/sa.key", "2048")
	world.write(shared .. "/kubeconfig", kubeconfig("/mnt/cluster" .. CA, "default"))
	world.succeed("sh", "-ec", pod_routes() .. ("ip route add %s via %s"):format(SERVICES, CONTROL))
	start_control_plane(site, domain)
	for number, name in ipairs(kubelets.NODES) do start_kubelet(site, name, number, domain) end
	await_nodes(cluster.api)
	return cluster
end

return kubelets
