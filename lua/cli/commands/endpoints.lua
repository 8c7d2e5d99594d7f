-- The `endpoints` command: prints the client URLs, their hosts and ports, or settings for etcdctl or kubeadm.
-- SPDX-License-Identifier: MIT
local certificates = require "etcd.certificates"
local clusters = require "facts.clusters"
local crypto = require "core.crypto"
local discovery = require "reconcile.observe.discovery"
local etcdctl = require "etcd.etcdctl"
local exit = require "reconcile.exit"
local fs = require "core.fs"
local log = require "core.log"
local net = require "core.net"
local observe = require "reconcile.observe.observe"
local registered_names = require "script.registered_names"
local runs = require "reconcile.runs"
local tables = require "util.tables"
local template = require "sdk.template"

-- Where kubeadm keeps these files when it runs etcd itself.
local KUBEADM_FILES = [[
    caFile: /etc/kubernetes/pki/etcd/ca.crt
    certFile: /etc/kubernetes/pki/apiserver-etcd-client.crt
    keyFile: /etc/kubernetes/pki/apiserver-etcd-client.key
]]

---@type table<string, fun(urls: string[], etcd: PolicyEtcd): string>
local formats = {}

function formats.urls(urls)
	return table.concat(urls, ",") .. "\n"
end

function formats.hosts(urls)
	local hosts = {}
	for _, url in ipairs(urls) do hosts[url:match "^%a+://([^/]*)"] = true end
	return table.concat(tables.sorted(hosts), ",") .. "\n"
end

function formats.env(urls, etcd)
	local lines = {}
	for i, variable in ipairs(etcdctl.variables(etcdctl.access(etcd), urls)) do
		local name, value = table.unpack(variable)
		lines[i] = ("%s=%s\n"):format(name, template.plain(name, value) or template.quote.sh(value))
	end
	return table.concat(lines)
end

function formats.kubeadm(urls, etcd)
	local lines = { "etcd:\n  external:\n    endpoints:\n" }
	for _, url in ipairs(urls) do table.insert(lines, ("      - %s\n"):format(template.quote.yaml(url))) end
	return table.concat(lines) .. (etcd.scheme == "https" and KUBEADM_FILES or "")
end

local function warn_if_uncovered(etcd, name)
	local pem = etcd.scheme == "https" and etcd.tls.cert and fs.read(etcd.tls.cert)
	local certificate = pem and crypto.certificate(pem)
	if certificate and not certificates.covers(certificate.names, name) then
		log.warn(("the certificate %s does not cover %s, so clients will reject this node; reissue it with that name")
			:format(etcd.tls.cert, name))
	end
end

-- Returns the cluster that is meant, or nil and why that is unknown. A host that is not listed has no data to tell two
-- clusters apart, and the one with quorum may be a neighbour's at an outdated address.
---@return Cluster?, string?
local function intended_cluster(f)
	local own = clusters.own(f)
	if own and not (f.clusters[2] and f.unlisted_host) then return own end
	if not f.clusters[1] then
		local obstacle = clusters.obstacle(f)
		return nil, obstacle and "the cluster cannot be queried: " .. obstacle or "no etcd has returned its member list"
	end
	return nil, "it is unclear which cluster is meant: " .. ((f.partial_list or {}).fault
		or f.clusters[2] and #f.clusters .. " clusters respond" or "the one that responds is not this node's")
end

-- Returns the instance at which a member responds, or the one that has its name or address if it responds nowhere.
local function instance_of(f, member)
	for _, instance in ipairs(f.inventory.instances) do
		if (f.probes[instance.id] or {}).member_id == member.id then return instance end
	end
	local instance = clusters.silent(member, f.probes) and clusters.instance(f.inventory, member.instance)
	return instance and clusters.counts_in(instance) and instance or nil
end

-- A host that is not listed keeps to the listed addresses, since it may not reach the advertised ones, as behind NAT.
local function voter_urls(f, cluster)
	local urls = {}
	for _, member in ipairs(clusters.voters(cluster)) do
		local listed = f.unlisted_host and (instance_of(f, member) or {}).client_url
		for _, url in ipairs(listed and { listed } or member.client_urls) do urls[url] = true end
	end
	return tables.sorted(urls)
end

-- A node leaves out the instances that run another cluster than its own.
local function instance_urls(f, listed, cluster)
	local urls = {}
	for _, instance in ipairs(listed and listed.instances or {}) do
		local probe = not f.unlisted_host and f.probes[instance.id] or {}
		local foreign = probe.data_set or probe.cluster_id and probe.cluster_id ~= (cluster or {}).id
		local standby = instance.why and instance.id == listed.self
		if instance.client_url and instance.state ~= "dead" and instance.state ~= "leaving" and not (foreign or standby) then
			urls[instance.client_url] = true
		end
	end
	return tables.sorted(urls)
end

-- Returns why the voters of a cluster may not be the ones that clients need.
---@return string?
local function doubt(f, cluster)
	if not clusters.works(f, cluster.id) then return "no member has confirmed quorum, so this list may be outdated" end
	if not f.unlisted_host then return nil end
	local count, expected = #clusters.voters(cluster), f.desired or #clusters.founders(f.inventory)
	if count >= clusters.majority(expected) then return nil end
	return ("the cluster that responds has only %d of %d expected voters, so it may be another one, or still be growing")
		:format(count, expected)
end

-- (waits) Returns the URLs of the voters, or else of the instances; or nil and the exit status.
local function discover_urls(policy, options)
	local run <close> = runs.command(policy, options, { client = true, anywhere = true })
	local f = observe.look(run) --[[@as SurveyFacts]]
	runs.warn_on_node(run, f)
	if clusters.two_with_quorum(f) and not f.unlisted_host then
		log.error "two clusters have quorum (split brain), so there is no safe list of URLs; run etcd-bootstrap diagnose"
		return nil, exit.SPLIT_BRAIN
	end
	local cluster, why = intended_cluster(f)
	local urls = cluster and voter_urls(f, cluster) or {}
	if cluster and urls[1] then
		local warning = doubt(f, cluster)
		if warning then log.warn(warning .. "; run etcd-bootstrap status") end
		return urls
	end
	urls = instance_urls(f, discovery.last(run), cluster)
	if not urls[1] then
		return nil, exit.failed(f.inventory_why
			or "no etcd nodes were discovered; check that the policy key discover selects this cluster's nodes")
	end
	log.warn("printing the provider's instances, which may differ from the members, because "
		.. (why or clusters.obstacle(f) or "no voter's client URL is known yet"))
	return urls
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local etcd, name, relative = policy.etcd, registered_names.first(policy.register)
	local urls, status
	if name then
		warn_if_uncovered(etcd, name)
		urls = { net.join(etcd.scheme, name, etcd.client_port) }
	else
		if relative then
			log.warn(("printing addresses, because the name of register[%d] is relative to its zone; write the name in full")
				:format(relative))
		end
		urls, status = discover_urls(policy, options)
		if not urls then return assert(status) end
	end
	io.stdout:write(formats[options.format or "urls"](urls, etcd))
	return exit.OK
end
