-- starter_policies.lua - the production policies that `init` prints.
-- SPDX-License-Identifier: MIT
local etcd_version = require "etcd.version"
local tables = require "util.tables"

local starters = {}

local TEMPLATE = [[
-- etcd-bootstrap policy for $title, with mutual TLS and hourly backups.
-- Edit it, install it as /etc/etcd-bootstrap.lua on every node, and validate it
-- with `etcd-bootstrap check`. Run `etcd-bootstrap supervise` as the service.
local pki = "/etc/etcd/pki/"$locals

return {
	-- $comment
	discover = $discover,$size

	etcd = {
		-- Give each cluster its own token, so that a new node refuses to join a neighbouring cluster.
		-- token = "production",
		data_dir = $data_dir,$etcd
$tls$extra
	},
	exec = { "etcd" },$register

	keep = {$keep
		defrag = true, -- reclaim space after compactions, and clear a NOSPACE alarm
		restart_hung = "2m", -- restart an etcd that is unresponsive for this long
		-- resize = true, -- add a new member before removing the old one, and allow the cluster to shrink
	},

	-- $store_comment
	-- With restore = "auto", the newest backup is restored when every node has lost its data.
	-- With continuous = true, a restore loses about 10 s of writes, and can stop at a chosen time.
	backup = { to = $store, every = "1h", keep = 48, restore = "manual" },
}
]]

local OWN_CERTIFICATES = [[
		scheme = "https",
		peer_scheme = "https",
		-- Certificates must allow both server and client authentication, and cover
		-- the node's address. Add 127.0.0.1 if a local client connects there.
		tls = {
			ca = pki .. "ca.crt",
			cert = pki .. "server.crt",
			key = pki .. "server.key",
			client_auth = true,
			peer_ca = pki .. "ca.crt",
			peer_cert = pki .. "peer.crt",
			peer_key = pki .. "peer.key",
			peer_client_auth = true,
		},]]

local ISSUED_CERTIFICATES = [[
		-- Each node signs and renews a certificate for its own address. To keep the CA
		-- key off the nodes, replace ca_key with a command that calls Vault or step-ca.
		tls = {
			issue = { ca_cert = pki .. "ca.crt", ca_key = pki .. "ca.key", lifetime = "30d" },
		},]]

-- `check` also runs outside a pod.
local NAMESPACE = [[

local namespace = fs.read "/var/run/secrets/kubernetes.io/serviceaccount/namespace" or "default"
local service = "etcd." .. namespace]]

local SERVICE_CERTIFICATES = [[
		-- Each pod signs and renews a certificate for its own address. To keep the CA
		-- key out of the pods, replace ca_key with a command that calls Vault or step-ca.
		tls = {
			issue = {
				ca_cert = pki .. "ca.crt", ca_key = pki .. "ca.key", lifetime = "30d",
				-- The names under which clients reach the Service. Add those of any other Service.
				names = { "etcd", service, service .. ".svc", service .. ".svc.cluster.local" },
			},
		},]]

local COMPACTION = [[

		-- Discard history older than an hour; otherwise the database grows until it reaches its quota.
		extra = { ETCD_AUTO_COMPACTION_RETENTION = "1h" },]]

local KUBEADM_SETTINGS = [[

		-- The settings that kubeadm uses. kube-apiserver compacts the history, so etcd must not.
		extra = {
			ETCD_SNAPSHOT_COUNT = "10000",
			ETCD_LISTEN_METRICS_URLS = "http://127.0.0.1:2381",
%s
		},]]

-- etcd 3.6 renamed two settings, and refuses to start if it is given both names.
local SINCE_3_6 = [[
			-- For etcd 3.6 and later. docs/guides/control-plane.md has the names for 3.5.
			ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL = "5s",
			ETCD_FEATURE_GATES = "InitialCorruptCheck=true",]]
local BEFORE_3_6 = [[
			-- For etcd up to 3.6. docs/guides/control-plane.md has the names for later versions.
			ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL = "5s",
			ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK = "true",]]

local STABLE_NAME = [[


	-- The API servers connect to this name, which follows the members to new addresses.
	-- %s
	%sregister = { %s },]]

local DYNAMIC_DNS = 'rfc2136 { server = "10.0.0.53", zone = "example.com", name = "etcd", key_file = pki .. "dns.key" }'

local DEFAULTS = {
	extra = COMPACTION, register = "", registrar = DYNAMIC_DNS,
	registrar_comment = "The DNS server must accept dynamic updates (RFC 2136) signed with this TSIG key.",
	locals = "", size = "", etcd = "", keep = "", data_dir = '"/var/lib/etcd"', tls = ISSUED_CERTIFICATES,
	store_comment = "Backups go to this path. Mount shared storage, such as NFS, that survives the loss of all nodes.",
	store = 'directory { path = "/mnt/etcd-backups" }',
}

-- For providers that do not know the desired size.
local SIZE = "\n\tsize = 3, -- desired number of members; a new cluster waits for this many nodes"

-- Providers whose nodes have a lasting address or host name.
local FIXED_ADDRESSES = { kubernetes = true, srv = true, static = true }

local PROVIDERS = {
	aws = {
		title = "AWS", discover = "aws.asg()",
		comment = "Finds the etcd nodes in this instance's Auto Scaling group, whose desired capacity is the cluster size.",
		store_comment = "Backups go to S3. The instance role must be able to list, read, write and delete under this prefix.",
		registrar = 'route53 { zone = "example.com", name = "etcd.example.com" }',
		registrar_comment = "The instance role must be able to find this hosted zone, and to list and change its records.",
		store = 's3 { bucket = "example-etcd-backups", prefix = "prod/" }',
	},
	azure = {
		title = "Azure", discover = "azure.vmss()",
		comment = "Finds the etcd nodes in this VM's scale set. The VM's managed identity needs the Reader role.",
		store_comment = "Backups go to this container. The managed identity needs Storage Blob Data Contributor on it.",
		store = 'azure_blob { account = "example", container = "etcd", prefix = "prod/" }',
	},
	consul = {
		title = "Consul", discover = 'consul.service { "etcd" }', size = SIZE,
		comment = "The etcd nodes are the instances of this Consul service. Reads CONSUL_HTTP_ADDR and CONSUL_HTTP_TOKEN.",
	},
	digitalocean = {
		title = "DigitalOcean", discover = 'digitalocean.tag "etcd"', size = SIZE,
		comment = "The etcd nodes are the Droplets with this tag. Reads the API token from DIGITALOCEAN_TOKEN.",
	},
	gcp = {
		title = "Google Cloud", discover = "gcp.mig()",
		comment = "Finds the etcd nodes in this VM's managed instance group. The service account needs roles/compute.viewer.",
		store_comment = "Backups go to this bucket. The VM needs roles/storage.objectUser on it, and the storage-rw scope.",
		registrar = 'cloud_dns { zone = "example", name = "etcd.example.com" }',
		registrar_comment = "The service account must be able to list and change the records of this managed zone.",
		store = 'gcs { bucket = "example-etcd-backups", prefix = "prod/" }',
	},
	hetzner = {
		title = "Hetzner Cloud", discover = 'hetzner.labels { role = "etcd" }', size = SIZE,
		comment = "The etcd nodes are the servers with these labels. Reads the API token from HCLOUD_TOKEN.",
	},
	kubernetes = {
		title = "Kubernetes", discover = 'kubernetes.endpoints { service = "etcd" }',
		comment = "Finds the etcd pods behind the StatefulSet's headless Service. Manifests: examples/kubernetes.yaml.",
		data_dir = '"/data/etcd"', locals = NAMESPACE, tls = SERVICE_CERTIFICATES,
		etcd = ' -- mount the persistent volume at /data\n\t\taddress = "hostname",\n\t\tlisten = "any",',
		keep = '\n\t\tlisten = "0.0.0.0:2382", -- serves /readyz to the kubelet',
	},
	openstack = {
		title = "OpenStack", discover = 'openstack.metadata { role = "etcd" }', size = SIZE,
		comment = "The etcd nodes are the project's servers with this metadata. Reads credentials from OS_* or clouds.yaml.",
	},
	srv = {
		title = "DNS discovery", discover = 'srv { domain = "example.com", desired = 3 }',
		comment = "The etcd nodes are the targets of this domain's etcd SRV records.", tls = OWN_CERTIFICATES,
	},
	static = {
		title = "a fixed list of nodes", discover = 'static { "10.0.0.11", "10.0.0.12", "10.0.0.13" }',
		comment = "The addresses of all etcd nodes, this one included. Use three or five.", tls = OWN_CERTIFICATES,
	},
	vsphere = {
		title = "vSphere",
		comment = "The etcd nodes are the VMs whose extraConfig keys tags_environment and tags_role have these values.",
		discover = [[
vsphere {
		server = "vcenter.example.com",
		ca = pki .. "vcenter-ca.crt",
		user = "etcd@vsphere.local", -- read-only access is enough
		password_file = "/etc/etcd/vsphere-password", -- in vsphere.local, it expires after 90 days by default
		environment = "prod",
		role = "etcd",
		desired = 3,
	}]],
	},
}

---@return string[]
function starters.providers()
	return tables.sorted(PROVIDERS)
end

local function field(provider, name)
	return PROVIDERS[provider][name] or DEFAULTS[name]
end

local function for_kubernetes(provider, version)
	local fixed, tls = FIXED_ADDRESSES[provider], field(provider, "tls")
	return {
		title = "Kubernetes' etcd on " .. field(provider, "title"),
		tls = tls == OWN_CERTIFICATES and ISSUED_CERTIFICATES or tls,
		extra = KUBEADM_SETTINGS:format(etcd_version.at_least(version, "3.6") == false and BEFORE_3_6 or SINCE_3_6),
		register = STABLE_NAME:format(fixed and "Enable it unless a new node always takes over its predecessor's address."
			or field(provider, "registrar_comment"), fixed and "-- " or "", field(provider, "registrar")),
	}
end

---@param provider string  one of starters.providers()
---@param use? {kubernetes: boolean, version: string?}  `version` is etcd's
---@return string
function starters.render(provider, use)
	local own = use and use.kubernetes and for_kubernetes(provider, use.version) or {}
	return (TEMPLATE:gsub("%$([%l_]+)", function(name) return own[name] or field(provider, name) end))
end

return starters
