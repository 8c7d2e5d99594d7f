-- Replaces sky-uk/etcd-bootstrap 1.x and 2.x: accepts their flags and writes the same environment file.
--
--	etcd-bootstrap run sky-uk.lua -- -cloud aws -o /run/etcd.conf -route53-zone-id Z123 -domain-name etcd
--	etcd-bootstrap run sky-uk.lua -- aws -o /run/etcd.conf -r lb --lb-target-group-name etcd
--	etcd-bootstrap run sky-uk.lua -- vmware --vsphere-host VC --vsphere-username U --environment prod --role etcd
--
-- docs/guides/migration.md lists the differences and the volumes that a container needs.
local o = assert(flags.parse(args, {
	{ "aws", "gcp", "vmware" }, cloud = { "aws", "gcp", "vmware" }, version = false,
	["o,output-file"] = "/var/run/etcd-bootstrap.conf", ["X,debug"] = false,
	["r,registration-provider"] = { "noop", "lb", "route53" }, ["lb-target-group-name"] = "",
	["route53-zone-id,r53-zone-id"] = "", ["domain-name,route53-domain-name,dns-hostname"] = "",
	["instance-lookup-method"] = { "asg", "srv" }, ["srv-domain-name"] = "", ["srv-service"] = "etcd-bootstrap",
	["vmware-host,vsphere-host"] = "", ["vmware-port,vsphere-port"] = 443, ["vmware-username,vsphere-username"] = "",
	["vmware-password"] = "", ["vmware-insecure"] = true, ["insecure-skip-verify"] = false,
	["vmware-attempts,max-api-attempts"] = 3, ["vmware-vm-name,vm-name"] = "", ["gcp-project-id,project-id"] = "",
	["vmware-environment,gcp-environment,environment"] = "", ["vmware-role,gcp-role,role"] = "",
	["enable-tls"] = false, ["tls-ca"] = "", ["tls-cert"] = "", ["tls-key"] = "",
	["tls-peer-ca"] = "", ["tls-peer-cert"] = "", ["tls-peer-key"] = "",
}))
if o.debug then log.warn "--debug is ignored; use etcd-bootstrap --log-level debug" end
assert(not o.version, "--version is not a policy flag; run etcd-bootstrap --version")

-- Sets the cluster size for a provider that has none: the number of instances, but at least three.
local function counted(list, ...)
	local count = 0
	for _, one in ipairs(list and list.instances or {}) do
		if one.state ~= "dead" and one.state ~= "leaving" then count = count + 1 end
	end
	if list then list.desired = math.max(3, count) end
	return list, ...
end

local cloud, find = o[1] or o.cloud, nil
local by_dns = cloud == "aws" and o.instance_lookup_method == "srv"
if cloud == "vmware" then
	flags.needs(o, "vmware", "vsphere-host", "vsphere-username", "environment", "role")
	find = vsphere {
		server = o.vsphere_host .. ":" .. o.vsphere_port, user = o.vsphere_username,
		environment = o.environment, role = o.role,
		password = o.vmware_password ~= "" and o.vmware_password or os.getenv "VSPHERE_PASSWORD",
		self = o.vm_name ~= "" and o.vm_name or nil, ca = args.ca, thumbprint = args.thumbprint,
		insecure = not args.ca and not args.thumbprint and (o.insecure_skip_verify or not o[1] and o.vmware_insecure),
	}
elseif cloud == "gcp" then
	flags.needs(o, "gcp", "project-id", "environment", "role")
	find = gcp.labels { project = o.project_id, environment = o.environment, role = o.role }
elseif by_dns then
	flags.needs(o, "--instance-lookup-method srv", "srv-domain-name")
	find = srv { domain = o.srv_domain_name, service = o.srv_service, txt = true }
end

local register
if o.registration_provider == "lb" then
	flags.needs(o, "-r lb", "lb-target-group-name")
	register = { target_group { name = o.lb_target_group_name } }
elseif o.registration_provider == "route53" or not o[1] and o.r53_zone_id ~= "" then
	assert(o[1] or o.dns_hostname ~= "", "-route53-zone-id needs -domain-name")
	flags.needs(o, "-r route53", "r53-zone-id", "dns-hostname")
	register = { route53 { zone = o.r53_zone_id, name = o.dns_hostname, relative = true, ttl = 300, adopt = true } }
end

if o.enable_tls then
	flags.needs(o, "--enable-tls", "tls-ca", "tls-cert", "tls-key", "tls-peer-ca", "tls-peer-cert", "tls-peer-key")
end
local tls = o.enable_tls and {
	ca = o.tls_ca, cert = o.tls_cert, key = o.tls_key, client_auth = true,
	peer_ca = o.tls_peer_ca, peer_cert = o.tls_peer_cert, peer_key = o.tls_peer_key, peer_client_auth = true,
}
local scheme = o.enable_tls and "https" or "http"

local as_in_2 = template.lines {
	"ETCD_INITIAL_CLUSTER_STATE", "ETCD_INITIAL_CLUSTER", "ETCD_NAME", "ETCD_INITIAL_ADVERTISE_PEER_URLS",
	"ETCD_ADVERTISE_CLIENT_URLS", "ETCD_LISTEN_PEER_URLS", "ETCD_LISTEN_CLIENT_URLS", "ETCD_CLIENT_CERT_AUTH",
	"ETCD_TRUSTED_CA_FILE", "ETCD_CERT_FILE", "ETCD_KEY_FILE", "ETCD_PEER_CLIENT_CERT_AUTH", "ETCD_PEER_TRUSTED_CA_FILE",
	"ETCD_PEER_CERT_FILE", "ETCD_PEER_KEY_FILE",
}
local as_in_1 = template.lines({
	"ETCD_INITIAL_CLUSTER_STATE", "ETCD_INITIAL_CLUSTER", "ETCD_NAME", "ETCD_INITIAL_ADVERTISE_PEER_URLS",
	"ETCD_LISTEN_PEER_URLS", "ETCD_LISTEN_CLIENT_URLS", "ETCD_ADVERTISE_CLIENT_URLS",
}, "# created by etcd-bootstrap\n")

return {
	discover = find and function(ask) return counted(find(ask)) end or aws.asg(),
	size     = tonumber(args.size) or args.size,
	output   = { [o.output_file] = o[1] and as_in_2 or as_in_1 },
	exec     = args.exec and { args.exec }, -- the image passes --set exec=etcd
	register = register,
	on       = register and function(event) if event.register then event.register() end end,
	etcd     = inherited.etcd { scheme = scheme, peer_scheme = scheme, tls = tls, address = by_dns and "hostname" or nil },
}
