-- `endpoints` and `status` on a host that is none of the instances, such as a client's.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local fs = require "core.fs"
local json = require "core.json"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local tables = require "util.tables"
local world = require "spec.integration.world"

local FALLBACK = "printing the provider's instances, which may differ from the members, because "

-- Runs a command on the host `client`, whose policy lists these nodes. Returns its status, stdout and stderr.
local function on_client(w, names, verb, o)
	o = tables.copy(o or {})
	local entries = {}
	for name in names:gmatch "%S+" do table.insert(entries, ("{ name = %q, address = %q }"):format(name, w:address(name))) end
	o.policy = tables.copy(o.policy or {})
	o.policy.discover = ("static { %s }"):format(table.concat(entries, ", "))
	local run = w:beside("client", verb, o)
	return run:exit(), run:stdout(), run:log()
end

local function urls(w, names)
	local list = {}
	for name in names:gmatch "%S+" do table.insert(list, w:client(name)) end
	table.sort(list)
	return table.concat(list, ",") .. "\n"
end

local function causes(stdout)
	local list = {}
	for i, problem in ipairs(json.decode(stdout).problems) do list[i] = problem.cause end
	return list
end

local function assert_fallback(w, names, reason, o)
	local status, stdout, stderr = on_client(w, names, "endpoints", o)
	assert.same({ 0, urls(w, names) }, { status, stdout }, stderr)
	assert.truthy(stderr:find(FALLBACK .. reason, 1, true), stderr)
end

describe("a host that is not listed", function()
	world.it("prints the successor of an evicted node, although its list is outdated", function(w)
		w:founded "a b c"
		w:kill "c"
		w:list { "a", "b", { "c", state = "dead" }, "d" }
		w:boot "d"
		w:converge "a b d"
		assert.same({ 0, urls(w, "a b d"), "" }, { on_client(w, "a b c", "endpoints") })
		assert.same({ 0, urls(w, "a b d"):gsub("http://", ""), "" },
			{ on_client(w, "a b c", "endpoints", { "--format", "hosts" }) })
		local status, stdout = on_client(w, "a b c", "status", { "--json" })
		assert.same({ 0, { "member-unlisted" } }, { status, causes(stdout) })
		assert.is_false(w:exists("client", "data.state"))

		w:kill "b"
		assert.same({ 0, urls(w, "a b d"), "" }, { on_client(w, "a b c", "endpoints") })
		w:kill "d"
		world.wait(function() return not w:health "a" end, 30, "a has lost quorum")
		local stderr
		status, stdout, stderr = on_client(w, "a b c", "endpoints")
		assert.same({ 0, urls(w, "a b d") }, { status, stdout })
		assert.matches("no member has confirmed quorum", stderr)
		status, stdout = on_client(w, "a b c", "status", { "--json" })
		assert.same({ 3, { "no-quorum" } }, { status, causes(stdout) })
		assert.matches("this host reaches 1 of 3 voters", stdout)
		w:kill "a"
		assert_fallback(w, "a b c", "no etcd has returned its member list")
		status, stdout = on_client(w, "a b c", "status")
		assert.equal(3, status)
		assert.matches("next step: [^\n]*this host may connect to their TCP port 2379\n", stdout)
	end)

	world.it("shows the status, and is advised to join only if it has a state directory", function(w)
		w:founded "a"
		local recording = w.root .. "/recording"
		local status, stdout, stderr = on_client(w, "a", "status", { "--record", recording })
		assert.equal(0, status, stderr)
		assert.matches("this host is not one of the instances[^\n]*\n\ncluster %x+: quorum, 1 member", stdout)
		assert.not_matches("next step", stdout)
		assert.same({ 0, stdout }, { table.unpack({ on_client(w, "a", "status", { "--replay", recording }) }, 1, 2) })
		local object = json.decode((select(2, on_client(w, "a", "status", { "--json" }))))
		assert.same({ json.null, 1, {} }, { object.self, #object.instances, object.problems })

		assert(fs.mkdir(w:machine("client").data .. ".state"))
		status, stdout = on_client(w, "a", "status")
		assert.equal(1, status)
		assert.matches("add this node to the list", stdout)
		assert.same({ 0, urls(w, "a"), "" }, { on_client(w, "a", "endpoints") })
	end)

	world.it("ignores its own etcd, and does not choose between two clusters", function(w)
		local o = { policy = { state_dir = ("%q"):format(w.root .. "/none") } }
		for _, name in ipairs { "client", "a", "b" } do
			w:list({ name }, name)
			w:boot(name)
			w:must_work(name)
		end
		assert.same({ 0, urls(w, "a"), "" }, { on_client(w, "a", "endpoints", o) })
		local status, stdout, stderr = on_client(w, "a x y", "endpoints", o)
		assert.same({ 0, urls(w, "a") }, { status, stdout })
		assert.matches("has only 1 of 3 expected voters", stderr)
		assert_fallback(w, "a b x", "it is unclear which cluster is meant: 2 clusters respond", o)
		assert.equal(5, (on_client(w, "a b x", "status", o)))

		o.policy.decide = "standby {}"
		o.policy.discover = ("static { %q, %q, self = 'proxy' }"):format(w:address "a", w:address "b")
		assert.equal(5, w:beside("client", "endpoints", o):exit())
	end)

	world.it("prints the listed address of a member that advertises another", function(w)
		w.etcd.listen = ("{ client = { %q, %q }, peer = { %q } }"):format(w:client "a", w:client "public", w:peer "a")
		w:founded "a"
		assert.same({ 0, urls(w, "public"), "" }, { on_client(w, "public", "endpoints") })
	end)

	world.it("does not report a loss of quorum if it reaches only a learner's client port", function(w)
		w:founded "a"
		world.wait(function() return cluster.add(w:client "a", w:peer "b", true) end, 30, "b is added")
		w:process("b", { world.etcd, "--name=b", "--data-dir", w:machine("b").data, "--initial-cluster-state=existing",
			"--initial-cluster", ("a=%s,b=%s"):format(w:peer "a", w:peer "b"), "--initial-advertise-peer-urls", w:peer "b",
			"--listen-peer-urls", w:peer "b", "--listen-client-urls", w:client "b", "--advertise-client-urls", w:client "b" })
		w:must_work "b"
		assert.same({ 0, urls(w, "a"), "" }, { on_client(w, "a b", "endpoints", { etcd = { peer_port = "2381" }, policy = { size = "1" } }) })
		local closed = { peer_port = "2381" }
		assert.same({ "probe-failed" }, causes((select(2, on_client(w, "b", "status", { "--json", etcd = closed })))))
		assert.matches("\ncluster %x+: quorum unknown, members unknown, [^\n]*\n$",
			(select(2, on_client(w, "b", "status", { etcd = closed }))))
		assert_fallback(w, "b", "a learner does not tell clients the members", { etcd = closed })
	end)

	world.it("does not print a neighbour's cluster that an outdated address leads to", function(w)
		kept.founded(w, "a b")
		world.wait(function() return w:get("a", "/etcd-bootstrap/token") end, 30, "the token is recorded")
		assert.same({ 0, urls(w, "a b"), "" }, { on_client(w, "a x", "endpoints") })
		assert_fallback(w, "a x", "it is unclear which cluster is meant: cluster", { etcd = { token = '"staging"' } })
		local status, stdout = on_client(w, "a x", "status", { "--json", etcd = { token = '"staging"' } })
		assert.same({ 3, { "foreign-cluster" } }, { status, causes(stdout) })
	end)

	world.it("needs only the client port and a client certificate", function(w)
		local ca = pki.self_issuing(w)
		w:founded "a b"
		pki.issue(ca, "app", { "app" }, "clientAuth")
		local files = ('ca = %q, cert = "/none/s.crt", key = "/none/s.key", client_auth = true, peer_ca = "/none/ca.crt", '
			.. 'peer_cert = "/none/p.crt", peer_key = "/none/p.key", peer_client_auth = true'):format(w.tls.ca)
		local function settings(more) return { scheme = '"https"', peer_scheme = '"https"', tls = ("{ %s, %s }"):format(files, more) } end
		local etcd = settings(("probe_cert = %q, probe_key = %q"):format(ca .. "/app.crt", ca .. "/app.key"))
		for _, peer_port in ipairs { "2380", "2381" } do -- the second is closed
			etcd.peer_port = peer_port
			assert.same({ 0, urls(w, "a b"), "" }, { on_client(w, "a x", "endpoints", { etcd = etcd }) })
			local status, stdout, stderr = on_client(w, "a b", "status", { "--json", etcd = etcd })
			assert.same({ 0, {}, "" }, { status, causes(stdout), stderr })
		end
		assert_fallback(w, "a x", "the cluster cannot be queried: client port", { etcd = settings "" })
		local status, stdout = on_client(w, "a b", "status", { etcd = settings "" })
		assert.equal(1, status)
		assert.matches("/none/s.crt.*next step: [^\n]*probe_cert", stdout)
		status, stdout = on_client(w, "a b", "status",
			{ etcd = settings(("probe_cert = %q, probe_key = %q"):format(ca .. "/app.crt", w.tls.key)) })
		assert.equal(1, status)
		assert.matches("the private key does not match", stdout)
		assert.not_matches("cannot read", stdout)
		local other = pki.authority(w.root .. "/other")
		pki.issue(other, "app", { "app" }, "clientAuth")
		local foreign = settings(("probe_cert = %q, probe_key = %q"):format(other .. "/app.crt", other .. "/app.key"))
		for _, names in ipairs { "a", "a b" } do
			status, stdout = on_client(w, names, "status", { "--json", etcd = foreign })
			assert.same({ 3, { "certificate-invalid" } }, { status, causes(stdout) })
			assert.matches("give this host the cluster's CA file", stdout)
		end

		w:kill "b"
		world.wait(function() return not w:health "a" end, 30, "a has lost quorum")
		for _, peer_port in ipairs { "2380", "2381" } do
			etcd.peer_port = peer_port
			local stderr
			status, stdout, stderr = on_client(w, "a x", "endpoints", { etcd = etcd })
			assert.same({ 0, urls(w, "a b") }, { status, stdout }, stderr)
			assert.matches("no member has confirmed quorum", stderr)
			status, stdout = on_client(w, "a b", "status", { "--json", etcd = etcd })
			assert.same({ 3, { "no-quorum" } }, { status, causes(stdout) })
		end
	end)
end)
