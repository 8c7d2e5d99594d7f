-- outputs_spec.lua - O1, D12: real etcd starts from every format, with TLS; an interrupted change of outputs is finished
-- by a run that is refused.
-- SPDX-License-Identifier: MIT

local busted = require "busted"
local assert = require "luassert"
local proc = require "core.proc"
local cluster = require "spec.integration.cluster"
local http = require "core.http"
local pki = require "spec.integration.pki"
local readers = require "spec.support.readers"
local task = require "util.task"
local world = require "spec.integration.world"

-- The formats whose readers do most to them, on the oldest and the newest etcd; or all on all.
local CLUSTERS = { ["3.4"] = "aef", ["3.7"] = "bcf" }
if os.getenv "VERSIONS" == "all" then
	for _, version in ipairs { "3.4", "3.5", "3.6", "3.7" } do CLUSTERS[version] = "abcdefg" end
end

-- Members by name: what each is configured by, and who reads it.
local FORMATS = {
	a = { "static-pod", "kubelet" }, b = { "docker", "docker" }, c = { "systemd-unit", "systemd" }, d = { "upstart", "upstart" },
	e = { "flags" }, f = { "yaml" }, g = { "shell", "dash" },
}

-- Everybody speaks TLS to everybody, so that no format gets by without etcd's keys for it.
local function secured(w, names)
	local addresses = { "127.0.0.1" }
	for _, name in ipairs(names) do addresses[#addresses + 1] = w:address(name) end
	pki.authority(w.root .. "/pki")
	pki.issue(w.root .. "/pki", "all", addresses)
	local ca, cert, key = w.root .. "/pki/ca.crt", w.root .. "/pki/all.crt", w.root .. "/pki/all.key"
	w.scheme, w.tls = "https", { ca = ca, cert = cert, key = key }
	w.etcd.scheme, w.etcd.peer_scheme, w.etcd.image = '"https"', '"https"', '"etcd"'
	w.etcd.tls = ("{ ca = %q, cert = %q, key = %q, client_auth = true, peer_ca = %q, peer_cert = %q, peer_key = %q, "
		.. "peer_client_auth = true }"):format(ca, cert, key, ca, cert, key)
end

-- Writes the output of a machine without starting anything, and then starts etcd from what its reader has of it.
local function start(w, name, binary)
	local format, reader = table.unpack(FORMATS[name])
	local path = w:machine(name).dir .. "/etcd.service"
	local output = ("{ [%q] = %q }"):format(path, format)
	if format == "yaml" then
		w:boot(name, { policy = { output = output, exec = ("{ %q, \"--config-file\", %q }"):format(binary, path) } })
		return true
	end
	local run = w:boot(name, { "--no-exec", policy = { output = output, exec = ("{ %q }"):format(binary) },
		etcd = { extra = format == "static-pod" and ('{ ETCD_LISTEN_METRICS_URLS = "http://%s:2381" }'):format(w:address(name)) } })
	assert.equal(0, run:exit(60), run:log())
	if format == "flags" then
		return w:process(name, { "sh", "-c", 'eval "exec $0 --logger=zap $(cat "$1")"', binary, path })
	end
	return w:process(name, { binary, "--logger=zap", env = assert(readers[reader](path)) })
end

describe("outputs", function()
	for version, members in pairs(CLUSTERS) do
		world.it("O1 of every format start one cluster of etcd " .. version, function(w)
			local binary, missing = cluster.binary(version)
			if not binary or not proc.run { "readers", timeout = 20 } then busted.pending(missing or "no readers here") end
			binary = world.succeed("sh", "-c", "command -v " .. binary):gsub("%s+$", "")
			local names = {}
			for name in members:gmatch "%a" do names[#names + 1] = name end
			secured(w, names)
			w:list(names)
			assert(task.map(names, function(name) return start(w, name, binary) end))
			w:converge(table.concat(names, " "), 60)
			w:must_put("f", "k", "v")
			w:must_get(names[1], "k", "v")
			local pod = w.machines.a and readers.libyaml(w.machines.a.dir .. "/etcd.service").spec.containers[1]
			for _, kind in ipairs(pod and { "startupProbe", "livenessProbe", "readinessProbe" } or {}) do
				local get = pod[kind].httpGet
				assert.equal(200, assert(http.request { url = ("http://%s:%s%s"):format(get.host, get.port, get.path) }).status)
			end
		end)
	end

	world.it("O1 a configuration file that is still to be written keeps no etcd from its first start", function(w)
		w:list { "a" }
		local path = w:machine("a").dir .. "/etcd.yaml"
		w:boot("a", { policy = { output = ("{ [%q] = \"yaml\" }"):format(path), exec = ("{ %q, \"--config-file=%s\" }"):format(world.etcd, path) } })
		w:converge "a"
	end)

	-- A reload may start etcd, which on a lost disk would be the member once more that it was.
	world.it("D12 of a killed run are put back, and nothing is reloaded, where the disk has been lost since", function(w)
		w:founded "a b c"
		w:stop "a"
		local dir, data = w:machine "a".dir, w:machine "a".data
		local reload = ("{ \"sh\", \"-c\", %q }"):format(("ls %s/member/wal >>%s/ran 2>&1; test -e %s/killed || { touch %s/killed; kill -9 $PPID; }")
			:format(data, dir, dir, dir))
		w.policy.output = ("{ [%q] = { template = \"env\", reload = %s } }"):format(dir .. "/one", reload)
		assert.equal(137, w:ends "a")
		assert.matches("%.wal\n", world.read(dir .. "/ran"))
		assert(os.remove(dir .. "/ran"))
		assert(os.execute("rm -r " .. data))
		world.write(dir .. "/data.state/pause", "")
		assert.equal(4, w:ends("a", { "--timeout", "0" }))
		assert.is_false(w:exists("a", "ran"))
		assert.is_false(w:exists("a", "one"))
		assert.is_false(w:exists("a", "data.state/outputs.json"))
		assert(os.remove(dir .. "/data.state/pause"))
		w:boot "a"
		w:converge "a b c"
		assert.matches("claim%.json\n", world.read(dir .. "/ran"))
	end)

	world.it("D12 that a killed run had begun to write are finished by a run that is refused", function(w)
		w:list { "a" }
		w.etcd.version = '"3.5.0"'
		local dir = w:machine "a".dir
		-- The first reload kills the run that waits for it: all files are new by then, and the reload is still owed.
		local reload = ("{ \"sh\", \"-c\", %q }"):format(("echo x >>%s/ran; test -e %s/killed || { touch %s/killed; kill -9 $PPID; }")
			:format(dir, dir, dir))
		w.policy.output = ("{ [%q] = \"env\", [%q] = { template = \"json\", reload = %s } }"):format(dir .. "/one", dir .. "/two", reload)
		assert.equal(137, w:ends "a")
		assert.is_true(w:exists("a", "data.state/outputs.json"))
		assert(os.remove(dir .. "/one"))
		world.write(dir .. "/data.state/pause", "")
		assert.equal(4, w:ends("a", { "--timeout", "0" }))
		assert.equal("x\nx\n", world.read(dir .. "/ran"))
		assert.matches("^ETCD_NAME=a\n", world.read(dir .. "/one"))
		assert.is_false(w:exists("a", "data.state/outputs.json"))
	end)
end)
