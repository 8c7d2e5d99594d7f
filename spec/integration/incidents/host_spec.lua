-- Faults of a node's volume and certificate that a running etcd does not notice at once.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local fs = require "core.fs"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local tables = require "util.tables"
local world = require "spec.integration.world"

local function output(w, command, ...)
	local run = w:beside("a", command, { ... })
	local status = run:exit(30)
	return run:stdout() .. run:log(), status
end

local function await_problem(w, cause)
	return world.wait(function() return tables.find(kept.status(w, "a").problems, "cause", cause) end, 5, cause)
end

local function await_no_problem(w)
	world.await_same({}, function() return kept.status(w, "a").problems end)
end

describe("a supervised node", function()
	for kind, options in pairs { tmpfs = "size=160m,mode=700", ramfs = "mode=700" } do
		world.it(("restarts on a %s with %s"):format(kind, options), function(w)
			local data = w:machine("a").data
			assert(fs.mkdir(data))
			world.succeed("mount", "-t", kind, "-o", options, "small", data)
			local _ <close> = setmetatable({}, { __close = function() world.succeed("umount", "-l", data) end })
			kept.founded(w, "a")
			assert.equal(0, select(2, output(w, "restart")))
			kept.stop_all(w, "a")
		end)
	end

	world.it("is not restarted on a volume that became read-only, and starts by itself once that is undone", function(w)
		kept.founded(w, "a b c")
		local data, pid = w:machine("a").data, kept.child(w, "a")
		world.succeed("mount", "--bind", "-o", "ro", data, data)
		local _ <close> = setmetatable({}, { __close = function() world.succeed("umount", "-l", data) end })
		assert.matches("read%-only", await_problem(w, "permission-denied").detail)
		assert.matches("restart: .*read%-only", (output(w, "restart")))
		assert.matches("not safe to replace.*read%-only", (output(w, "finish", "--gate", "--timeout", "3")))
		assert.equal(pid, kept.child(w, "a"))
		kept.kill(pid, "KILL")
		w:machine("a").run:says "Waiting for an operator"
		world.succeed("mount", "-o", "remount,bind,rw", data)
		w:converge("a b c", 40)
		kept.stop_all(w, "a b c")
	end)

	world.it("reports a volume without inodes, while etcd runs and after it has exited", function(w)
		local data = w:machine("a").data
		assert(fs.mkdir(data))
		world.succeed("mount", "-t", "tmpfs", "-o", "size=500m,nr_inodes=64,mode=700", "small", data)
		local _ <close> = setmetatable({}, { __close = function() world.succeed("umount", "-l", data) end })
		kept.founded(w, "a")
		assert(fs.mkdir(data .. "/junk"))
		local function fill() world.succeed("sh", "-c", 'while mktemp -p "$0/junk"; do :; done', data) end
		fill()
		assert.matches("inodes", await_problem(w, "disk-full").detail)
		assert.matches("df -i", output(w, "diagnose"), 1, true)
		assert.matches("restart: .*inodes", (output(w, "restart")))
		kept.stop_all(w, "a")
		fill()
		assert.matches("df -i", output(w, "diagnose"), 1, true)
		world.succeed("rm", "-r", data .. "/junk")
		kept.keep(w, "a")
		kept.settle(w, "a")
		await_no_problem(w)
		kept.stop_all(w, "a")
	end)

	world.it("redacts no ordinary word from its status page, and keeps its time across a reload", function(w)
		pki.self_issuing(w)
		world.write(w.root .. "/password", "correct horse")
		w.etcd.user, w.etcd.password_file = "'root'", ("%q"):format(w.root .. "/password")
		w.policy.exec = ("{ %q }"):format(assert(cluster.binary "3.6"))
		kept.founded(w, "none")
		local function page() return kept.get(w, "none", "/").body end
		local since, entered = page():match "This node: .-</p>", kept.status(w, "none").supervise.since
		world.wait(function() return os.time() > entered + 1 end, 5, "the clock has advanced")
		w.machines.none.run:kill "HUP"
		world.wait(function()
			local status = kept.status(w, "none").supervise
			return status.state == "run" and status.since > entered
		end, 20, "the reload has finished")
		assert.same({ since }, { page():match "This node: .-</p>", page():match "%[secret%]" })
		kept.stop_all(w, "none")
	end)

	world.it("reports a peer certificate that will be rejected, while its connections are still open", function(w)
		local dir, addresses = pki.self_issuing(w), { w:address "a", "127.0.0.1" }
		local foreign = pki.authority(w.root .. "/foreign")
		for _, use in ipairs { "server", "peer", "good" } do pki.issue(dir, use, addresses) end
		pki.issue(dir, "name", { "127.0.0.1" })
		pki.issue(dir, "usage", addresses, "serverAuth")
		pki.issue(foreign, "peer", addresses)
		w.etcd.scheme, w.etcd.peer_scheme = "'https'", "'https'"
		w.etcd.tls = ([[{ ca = "@/ca.crt", cert = "@/server.crt", key = "@/server.key",
			peer_ca = "@/ca.crt", peer_cert = "@/peer.crt", peer_key = "@/peer.key" }]]):gsub("@", dir)
		kept.founded(w, "a")
		local function install(base)
			for _, suffix in ipairs { ".crt", ".key" } do world.write(dir .. "/peer" .. suffix, world.read(base .. suffix)) end
		end
		for text, base in pairs { ["is not valid for"] = dir .. "/name", clientAuth = dir .. "/usage",
			["fails verification"] = foreign .. "/peer" } do
			install(base)
			world.await_match(text, function() return await_problem(w, "certificate-invalid").detail end)
			for _, command in ipairs { "status", "diagnose", "check" } do assert.matches(text, (output(w, command))) end
			assert.equal(2, select(2, output(w, "check", "--strict")))
			install(dir .. "/good")
			await_no_problem(w)
			assert.equal(0, select(2, output(w, "check", "--strict")))
		end
		kept.stop_all(w, "a")
	end)
end)
