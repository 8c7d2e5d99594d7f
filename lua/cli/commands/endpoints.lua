-- The `endpoints` command: prints the client URLs, alone or as settings for etcdctl or kubeadm.
-- SPDX-License-Identifier: MIT
local certificates = require "etcd.certificates"
local check = require "util.check"
local clusters = require "facts.clusters"
local crypto = require "core.crypto"
local exit = require "reconcile.exit"
local fs = require "core.fs"
local guarded = require "util.guarded"
local identity = require "facts.identity"
local inventory = require "sdk.inventory"
local log = require "core.log"
local multihomed = require "reconcile.observe.multihomed"
local net = require "core.net"
local observe = require "reconcile.observe.observe"
local paths = require "util.paths"
local registered_names = require "util.registered_names"
local runs = require "reconcile.runs"
local task = require "core.task"
local template = require "sdk.template"

local PROVIDER_TIMEOUT = 10 -- seconds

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

function formats.env(urls, etcd)
	local lines = {}
	local function put(name, value)
		if not value then return end
		table.insert(lines, ("ETCDCTL_%s=%s\n"):format(name, template.plain(name, value) or template.quote.sh(value)))
	end
	put("ENDPOINTS", table.concat(urls, ","))
	if etcd.scheme == "https" then
		local tls = certificates.for_clients(etcd.tls)
		put("CACERT", tls.ca and paths.absolute(tls.ca))
		put("CERT", tls.cert and paths.absolute(tls.cert))
		put("KEY", tls.key and paths.absolute(tls.key))
		put("INSECURE_SKIP_TLS_VERIFY", not tls.verify and "true")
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

-- (waits) Lists the instances, also from a host that is not one of them, such as a control plane node.
local function list_instances(policy)
	local function read(listing)
		if type(listing) ~= "table" then return inventory.read(listing) end
		return inventory.make { instances = listing.instances, self = listing.self or false, source = listing.source }
	end
	local request = { missing = {}, part = true, deadline = task.now() + PROVIDER_TIMEOUT }
	local listed, message = guarded.read("discover", policy.discover, read,
		guarded.call("discover", policy.discover, request))
	if not listed then return nil, message end
	local ok, problem = identity.derive(policy, listed)
	return ok and listed, problem
end

-- (waits) Returns the voters' URLs as a set, which is empty if no member responds; nil on split brain. The second
-- result has the IDs of the instances that run another cluster than this node's.
local function voter_urls(policy, options)
	local run <close> = runs.command(policy, options, { client = true })
	local f, urls = observe.look(run), {}
	if clusters.two_with_quorum(f) then return nil end
	local own, foreign = clusters.own(f), {}
	for _, member in ipairs(own and clusters.voters(own) or {}) do
		for _, url in ipairs(member.client_urls) do urls[url] = true end
	end
	for key, probe in pairs(f.probes) do
		foreign[key] = probe.data_set or probe.cluster_id and probe.cluster_id ~= (own or {}).id
	end
	return urls, foreign
end

-- (waits) Returns the URLs of the voters, or else of the instances; or nil and the exit status.
local function discover_urls(policy, options)
	local listed, message = list_instances(policy)
	local urls, foreign = {}, {} ---@type table?, table?
	if not listed or listed.self then urls, foreign = voter_urls(policy, options) end
	if not urls or not foreign then
		log.error "two clusters have quorum (split brain), so there is no safe list of URLs; run etcd-bootstrap diagnose"
		return nil, exit.SPLIT_BRAIN
	end
	if listed and not next(urls) and multihomed.any(listed) then
		local run <close> = runs.command(policy, options, { client = true })
		multihomed.search(run, { inventory = listed, probes = {}, data_dir = observe.disk(run) })
	end
	for _, instance in ipairs(not next(urls) and listed and listed.instances or {}) do
		if instance.client_url and instance.state ~= "dead" and instance.state ~= "leaving" and not foreign[instance.id] then
			urls[instance.client_url] = true
		end
	end
	if next(urls) then return check.sorted(urls) end
	return nil, exit.failed(message
		or "no etcd nodes were discovered; check that the policy key discover selects this cluster's nodes")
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
