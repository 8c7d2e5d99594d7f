-- Runs docs/guides/control-plane.md with the real kubeadm, kube-apiserver, BIND and systemd.
-- There is no kubelet: systemd runs the commands of the manifests that kubeadm writes.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local assert = require "luassert"
local bind = require "spec.support.bind"
local crypto = require "core.crypto"
local fs = require "core.fs"
local isolated = require "spec.integration.isolated"
local json = require "core.json"
local production = require "spec.integration.production"
local task = require "core.task"
local tasks = require "util.task"
local world = require "spec.integration.world"
local yaml = require "core.yaml"

local GUIDE = "docs/guides/control-plane.md"
local API_ADDRESS = "192.0.2.10" -- kubeadm refuses loopback addresses
local CONFIGMAPS = "/api/v1/namespaces/default/configmaps"
local PROGRAMS = { etcd = "etcd-3.6", etcdctl = "etcdctl-3.6" }
local INTERVAL = 2 -- seconds, of backup.continuous
local LOSS_BOUND = INTERVAL + 2

-- What kubeadm would otherwise ask the host and the internet.
local OFFLINE = [[
kubernetesVersion: v1.34.3
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: %s}
nodeRegistration: {name: %s, criSocket: "unix:///run/none.sock"}
]]

-- Stand-ins for scp, and for the phases of `kubeadm init` that need no kubelet.
local STAND_INS = [[
scp() { for last; do :; done; to=${last#*@}; to=../${to%:}; mkdir -p "$to"; while [ $# -gt 2 ]; do shift; cp -p "$1" "$to"; done; }
kubeadm() {
	cat offline.yaml >>"$3"
	KUBEADM config validate "$2" "$3"
	for phase in "certs all" "kubeconfig super-admin" "control-plane apiserver"; do KUBEADM "$1" phase $phase "$2" "$3"; done
}
]]

local function replaced(text, pattern, replacement)
	local result, count = text:gsub(pattern, replacement)
	assert.is_true(count > 0, pattern)
	return result
end

local function steps(w, page, heading)
	return table.unpack((production.read(w, page, heading)))
end

-- Adapts a policy to nodes that share one loopback interface, and shortens its timers.
local function for_test(node, policy)
	policy = replaced(policy, "127%.0%.0%.1:2381", node.address .. ":2381")
	policy = replaced(policy, "= static {", ("%%0 self = %q,"):format(node.address))
	policy = replaced(policy, "keep = {", ('%%0 listen = "%s:2382", interval = 0.5, lease = 3,'):format(node.address))
	return replaced(policy, "return {", "%0 interval = 0.5, decide = steady { evict_after = 1 },")
end

local function manifest_command(node, name)
	local manifest = assert(world.read(("%s/etc/kubernetes/manifests/%s.yaml"):format(node.dir, name)))
	return table.concat(assert(yaml.decode(manifest)).spec.containers[1].command, " ")
end

local function run_as_unit(node, name, script)
	world.write(("%s/%s.sh"):format(node.dir, name), script)
	world.write(("%s/units/%s.service"):format(node.dir, name),
		("[Service]\nExecStart=/bin/sh %s/%s.sh\nStandardError=append:%s\n"):format(node.dir, name, node.run.err))
	node.sh("systemctl daemon-reload; systemctl start " .. name)
end

local function admin_client(node)
	local config, tls = assert(world.read(node.dir .. "/etc/kubernetes/super-admin.conf")), {}
	for key, field in pairs { ca = "certificate%-authority", cert = "client%-certificate", key = "client%-key" } do
		tls[key] = ("%s/admin.%s"):format(node.dir, key)
		world.write(tls[key], assert(crypto.unbase64(config:match(field .. "%-data: (%S+)"))))
	end
	return isolated.client(("https://%s:6443"):format(API_ADDRESS), {}, tls)
end

-- A client that works like client-go's informer: it lists, watches from the last resourceVersion that it has seen, and
-- lists again only after 410 Gone. If the API server missed a restore, this cache would stay wrong.
local function start_informer(api)
	local informer = { objects = {}, lists = 0, version = 0, regressions = 0 }
	local function advance(metadata)
		local version = math.tointeger(tonumber(metadata.resourceVersion))
		if version < informer.version then informer.regressions = informer.regressions + 1 end
		informer.version = version
	end
	local function list()
		local listing = api("GET", CONFIGMAPS .. "?resourceVersion=0")
		if not listing then return false end
		informer.objects, informer.lists = {}, informer.lists + 1
		for _, item in ipairs(listing.items) do informer.objects[item.metadata.name] = true end
		advance(listing.metadata)
		return true
	end
	local function watch()
		local body = api("GET", ("%s?watch=1&timeoutSeconds=1&resourceVersion=%d"):format(CONFIGMAPS, informer.version))
		for line in (type(body) == "table" and assert(json.encode(body)) or body or ""):gmatch "[^\n]+" do
			local event = assert(json.decode(line))
			if event.type == "ERROR" then return event.object.code ~= 410 end
			informer.objects[event.object.metadata.name] = event.type ~= "DELETED" or nil
			advance(event.object.metadata)
		end
		return true
	end
	local worker = task.spawn(function()
		local synced = false
		while true do
			if synced then synced = watch() else synced = list() end
			task.sleep(0.1)
		end
	end)
	return setmetatable(informer, { __close = function() worker:cancel() end })
end

-- Creates objects one after another, and lists the `name`, `revision` and time `at` of those that are acknowledged.
local function start_writer(api)
	local writes = {}
	local worker = task.spawn(function()
		for number = 1, math.maxinteger do
			local name = "w" .. number
			local object = api("POST", CONFIGMAPS .. "?timeout=3s", { metadata = { name = name } })
			writes[#writes + 1] = object and { name = name, revision = tonumber(object.metadata.resourceVersion), at = task.now() }
			task.sleep(0.05)
		end
	end)
	return setmetatable(writes, { __close = function() worker:cancel() end })
end

-- Waits until every write has reached the store within LOSS_BOUND, for twice that long. A stall of the host begins the
-- wait again, but an archiver that is too slow never ends it. Returns the time of the last check.
local function await_steady_archive(store, writes)
	local since = task.now()
	return world.wait(function()
		local now, revision = task.now(), 0
		for _, name in ipairs(assert(fs.list(store))) do
			revision = math.max(revision, (archive.parse(name) or { revision = 0 }).revision)
		end
		for _, write in ipairs(writes) do
			if write.revision > revision and write.at <= now - LOSS_BOUND then since = now end
		end
		return now - since >= 2 * LOSS_BOUND and now
	end, 30 * LOSS_BOUND, ("writes are archived within %d s"):format(LOSS_BOUND), 0.05)
end

local function sorted_names(set)
	local names = {}
	for name in pairs(set) do names[#names + 1] = name end
	table.sort(names)
	return table.concat(names, " ")
end

local function await_output(node, script, pattern)
	world.wait(function()
		local output = node.try(script)
		return output:find(pattern), output
	end, 30, ("%s prints %s"):format(script, pattern), 0.3)
end

local function lose_disk(node)
	return node.sh [[systemctl kill --signal=KILL etcd-bootstrap; systemctl stop etcd-bootstrap
		rm -r /var/lib/etcd /var/lib/etcd.state]]
end

local function start_dns(w, control)
	world.succeed("mkdir", w.root .. "/dns", w.root .. "/home")
	local dns = bind.start(w.root .. "/dns", { ["example.com"] = "" }, nil, 53)
	world.succeed("install", "-m", "0600", w.root .. "/dns/hmac-sha256.key", w.root .. "/home/dns.key")
	control.sh "rm -f /etc/resolv.conf; echo nameserver 127.0.0.1 >/etc/resolv.conf"
	return setmetatable({}, { __close = function() dns:stop() end, __call = function(_, ...)
		local addresses = {}
		for i, node in ipairs { ... } do addresses[i] = node.address end
		local wanted = table.concat(addresses, " ")
		world.wait(function() return dns:dig("A", "etcd.example.com") == wanted end, 30, "the name leads to " .. wanted, 0.3)
	end })
end

local function set_up_and_survive(w)
	local nodes <close> = production.boot(w, 7, PROGRAMS)
	local control, home = nodes[7], w.root .. "/home"
	local await_name <close> = start_dns(w, control)
	local setup, register = production.read(w, GUIDE, "Set up in ten commands")
	local create, copy, start, init = table.unpack(setup)
	world.succeed("ip", "address", "add", API_ADDRESS .. "/32", "dev", "lo")
	world.write(home .. "/offline.yaml", OFFLINE:format(API_ADDRESS, "control"))
	control.profile = STAND_INS:gsub("KUBEADM", production.which "kubeadm")

	create(control, home)
	local policy = world.read(home .. "/etcd-bootstrap.lua"):gsub("10%.0%.0%.", w.net .. ".")
	policy = replaced(replaced(policy, "%-%- (register = )", "%1"), "%-%- (resize = true)", "%1")
	assert.truthy(policy:find(register, 1, true))
	policy = replaced(policy, '"[%d.]+%.53"', '"127.0.0.1"')
	local function add_node(node)
		world.write(home .. "/etcd-bootstrap.lua", for_test(node, policy))
		control.sh(replaced(copy.script, "@[%d.]+", "@" .. node.address), home)
		start(node, w.root .. "/" .. node.address)
	end
	for index = 1, 3 do add_node(nodes[index]) end
	await_name(nodes[1], nodes[2], nodes[3])
	assert.is_nil(nodes[1].run:log():match "unrecognized environment variable[^\n]*")
	init(control, home)
	assert.truthy(world.read(home .. "/kubeadm.yaml"):find(world.read(GUIDE):match "```yaml\n(.-)```", 1, true))
	assert.not_matches("etcd%-client", control.sh(production.which "kubeadm" .. " certs check-expiration --config kubeadm.yaml", home))
	run_as_unit(control, "kube-apiserver", ("exec %s/%s"):format(production.which "kube-apiserver":match "^(.*)/",
		manifest_command(control, "kube-apiserver")))

	local api = admin_client(control)
	world.wait(function() return api("GET", "/readyz") end, 60, "the API server is ready", 0.5)
	local informer <close> = start_informer(api)
	local function write(name)
		world.wait(function()
			local _, message = api("POST", CONFIGMAPS .. "?timeout=3s", { metadata = { name = name } })
			return not message or message:find "status 409", message
		end, 40, "the API server stores " .. name, 0.3)
	end
	local function await_objects(names)
		world.wait(function() return sorted_names(informer.objects) == names, sorted_names(informer.objects) end, 40,
			"the watching client has " .. names, 0.2)
	end
	write "a"
	await_objects "a"

	-- Every node is replaced by one with a new address.
	local listed = {}
	for index = 1, 6 do
		listed[index] = ("{ address = %q, state = %q }"):format(nodes[index].address, index <= 3 and "leaving" or "live")
	end
	local function list_nodes(first, running)
		policy = replaced(policy, "static %b{}", ("static { %s, desired = 3 }"):format(table.concat(listed, ", ", first)))
		for _, node in ipairs(running) do
			world.write(node.dir .. "/etc/etcd-bootstrap.lua", for_test(node, policy))
			node.sh "systemctl reload etcd-bootstrap"
		end
	end
	list_nodes(1, { nodes[1], nodes[2], nodes[3] })
	local d, e, f = nodes[4], nodes[5], nodes[6]
	for _, node in ipairs { d, e, f } do add_node(node) end
	for index = 1, 3 do await_output(nodes[index], "systemctl is-active etcd-bootstrap", "^inactive") end
	list_nodes(4, { d, e, f })
	await_name(d, e, f)
	write "b"
	await_objects "a b"
	local backup = d.sh "runuser -u etcd -- etcd-bootstrap backup":match "(%S+%.db)\n"

	-- Two nodes lose their disks, and the third recovers.
	write "c"
	await_objects "a b c"
	await_output(d, ("export $(etcd-bootstrap endpoints --format env); ETCDCTL_ENDPOINTS=https://%s:2379 "
		.. "etcdctl get --consistency s --keys-only /registry/configmaps/default/c"):format(d.address), "default/c")
	for _, node in ipairs { e, f } do lose_disk(node) end
	for _, node in ipairs { e, f } do node.sh "systemctl start --no-block etcd-bootstrap" end
	local preview, recover = steps(w, "docs/runbooks/quorum-lost.md", "If the other nodes are up")
	await_output(d, preview.script, "has no data, and joins.*has no data, and joins.*dry run")
	recover(d)
	write "d"
	await_objects "a b c d"

	-- The serving cluster is rolled back twice to one backup. The first time, the API server's certificate has expired too.
	local roll_back = steps(w, "docs/runbooks/accidental-delete.md", "Roll the cluster back")
	roll_back.script = replaced(roll_back.script, "NAME %-%-to%-index 4711", backup)
	local renew = steps(w, GUIDE, "Client certificate expiry")
	control.sh(replaced(renew.script, "\n", " --lifetime 1s"))
	roll_back(d)
	world.wait(function() return (d.run:log() .. e.run:log() .. f.run:log()):find "certificate has expired" end, 40,
		"etcd rejects the expired certificate", 0.3)
	renew(control)
	await_objects "a b"
	write "e"
	await_objects "a b e"
	roll_back(e)
	await_objects "a b"
	write "f"
	await_objects "a b f"

	assert.equal(0, informer.regressions)
	assert.is_true(informer.lists >= 4 and informer.version > 3000000000)
	d.sh "etcd-bootstrap finish --gate --timeout 2m"
	assert.matches("rfc2136 etcd.example.com", d.sh "etcd-bootstrap status")
	await_name(d, e, f)

	-- With continuous backup, all three nodes lose their disks during writes, and restore automatically.
	policy = replaced(policy, 'restore = "manual"', ('restore = "auto", continuous = %d'):format(INTERVAL))
	list_nodes(4, { d, e, f })
	local writes <close> = start_writer(api)
	local lost_at = await_steady_archive(w.root .. "/mnt/etcd-backups", writes)
	assert(tasks.map({ d, e, f }, lose_disk))
	local acknowledged = table.move(writes, 1, #writes, 1, {})
	for _, node in ipairs { d, e, f } do node.sh "systemctl start --no-block etcd-bootstrap" end
	write "g"
	world.wait(function() return informer.objects.g end, 40, "the watching client has g", 0.2)
	local kept = 0
	while acknowledged[kept + 1] and informer.objects[acknowledged[kept + 1].name] do kept = kept + 1 end
	assert.is_true(kept > 0 and informer.objects.f)
	for i = kept + 1, #acknowledged do
		assert.is_true(acknowledged[i].at > lost_at - LOSS_BOUND, acknowledged[i].name .. " is lost")
		assert.is_nil(informer.objects[acknowledged[i].name])
	end
	assert.equal(0, informer.regressions)
	assert.is_true(informer.version > 4000000000)
end

-- Starts a member with the certificates and the command that kubeadm generates. It stops when its manifest is removed.
local function start_stacked_member(w, nodes, index)
	local node, kubeadm, sample = nodes[index], production.which "kubeadm", "192.0.2.1" .. index
	local members = {}
	for i, one in ipairs(nodes) do members[i] = ("cp%d=https://%s:2380"):format(i, one.address) end
	world.write(node.dir .. "/kubeadm.yaml", ([[
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
etcd: {local: {serverCertSANs: [%s], peerCertSANs: [%s], extraArgs: [{name: initial-cluster, value: "%s"}]}}
]]):format(node.address, node.address, table.concat(members, ",")) .. OFFLINE:format(sample, "cp" .. index))
	if index > 1 then node.sh(("install -D -t /etc/kubernetes/pki/etcd %s/etc/kubernetes/pki/etcd/ca.*"):format(nodes[1].dir)) end
	for _, phase in ipairs { "certs etcd-ca", "certs etcd-server", "certs etcd-peer", "certs etcd-healthcheck-client",
		"certs apiserver-etcd-client", "etcd local" } do
		node.sh(("%s init phase %s --config kubeadm.yaml"):format(kubeadm, phase), node.dir)
	end
	local command = manifest_command(node, "etcd"):gsub("https://127.0.0.1:2379,", ""):gsub("127.0.0.1", node.address)
	run_as_unit(node, "kubelet", command:gsub(sample, node.address)
		.. " &\nwhile [ -e /etc/kubernetes/manifests/etcd.yaml ]; do sleep 0.2; done; kill $!; wait\n")
	local pki = node.dir .. "/etc/kubernetes/pki/"
	w.scheme = "https"
	w.tls = { ca = pki .. "etcd/ca.crt", cert = pki .. "apiserver-etcd-client.crt", key = pki .. "apiserver-etcd-client.key" }
end

local function adopt(w)
	local nodes <close> = production.boot(w, 3, PROGRAMS)
	local guide, discover = production.read(w, GUIDE, "Adopting kubeadm's etcd")
	local snapshot, plan, switch = table.unpack(guide)
	for index, node in ipairs(nodes) do
		start_stacked_member(w, nodes, index)
		local policy = replaced(node.sh "etcd-bootstrap init static --for kubernetes", "discover = [^\n]+\n", discover)
		world.write(node.dir .. "/etc/etcd-bootstrap.lua", for_test(node, policy))
	end
	w:must_put("infra1", "greeting", "hello")
	for _, node in ipairs(nodes) do w:must_get(node.name, "greeting", "hello") end
	local before = w:members "infra1"

	snapshot(nodes[1], w.root)
	for _, node in ipairs(nodes) do plan(node) end
	for _, node in ipairs(nodes) do
		switch(node)
		assert.equal("etcd\n", node.sh "ps -o user= -C etcd")
		w:must_get(node.name, "greeting", "hello")
	end
	local after = w:members "infra1"
	assert.same({ before.cluster_id, before.ids, "cp1 cp2 cp3" }, { after.cluster_id, after.ids, after.names })

	-- The block replaces etcd.local, and `cert` takes over the client certificate.
	local node, create = nodes[3], steps(w, GUIDE, "Set up in ten commands")
	world.write(node.dir .. "/external.yaml", "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\n"
		.. node.sh "etcd-bootstrap endpoints --format kubeadm" .. OFFLINE:format(API_ADDRESS, "cp3"))
	node.sh(production.which "kubeadm" .. " config validate --config external.yaml", node.dir)
	assert.same({ w:client "infra1", w:client "infra2", w:client "infra3" },
		yaml.decode(node.sh "etcd-bootstrap endpoints --format kubeadm").etcd.external.endpoints)
	node.sh(replaced(create.script:match "\n(.-\n.-\n)", "ln %-s", "ln -sf"))
	assert.equal("hello\n", node.sh [[cd /etc/kubernetes/pki; etcdctl --endpoints https://127.0.0.1:2379 --cacert etcd/ca.crt \
		--cert apiserver-etcd-client.crt --key apiserver-etcd-client.key get greeting --print-value-only]])
end

describe("the guide to etcd for a Kubernetes control plane", function()
	isolated.it("kubernetes", "keeps a watching client in sync through replacement, recovery, two rollbacks and the loss of all nodes",
		set_up_and_survive)
	isolated.it("kubernetes", "adopts the members that kubeadm has set up", adopt)
end)
