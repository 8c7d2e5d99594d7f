-- A command that cannot see the cluster, or its own node, reports why. It never reports what is unknown as absent.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local cluster = require "spec.integration.cluster"
local json = require "core.json"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local world = require "spec.integration.world"

-- Runs a command beside node a's etcd, and returns its exit status, its stdout and its errors without the warnings.
local function command(w, verb, options)
	local run = w:beside("a", verb, options)
	return run:exit(60), run:stdout(), (run:log():gsub("etcd%-bootstrap: warn: [^\n]*\n", "")), run:log()
end

describe("without root", function()
	-- Returns a function like `command` for a user who can read the policy, but neither the data nor the state.
	local function unprivileged(w)
		if proc.uid() ~= 0 then busted.pending "only root can become another user" end
		world.succeed("chmod", "755", w.root, w:machine "a".dir)
		world.succeed("cp", world.binary, w.root .. "/etcd-bootstrap")
		w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/backups")
		return function(verb, ...)
			return command(w, verb, { wrap = { "setpriv", "--reuid=65534", "--regid=65534", "--clear-groups",
				"sh", "-c", 'shift; exec "$0" "$@"', w.root .. "/etcd-bootstrap" }, ... })
		end
	end

	world.it("commands name the certificate that they cannot read", function(w)
		pki.self_issuing(w)
		local as_nobody = unprivileged(w)
		w:founded "a"
		for _, verb in ipairs { "status", "diagnose" } do
			local status, text, _, log = as_nobody(verb)
			assert.equal(1, status)
			if verb == "status" then assert.equal(1, select(2, (text .. log):gsub("node%.crt", ""))) end
			assert.matches("\ncluster state unknown: [^\n]*node.crt[^\n]*Permission denied", text)
			assert.not_matches("no cluster", text)
		end
		local status, _, errors = as_nobody "backup"
		assert.equal(1, status)
		assert.matches("cannot take a backup: [^\n]*node.crt[^\n]*Permission denied", errors)
	end)

	world.it("no command invents a pause, or advises to stop a healthy etcd", function(w)
		local as_nobody = unprivileged(w)
		w:founded "a"
		local _, text, _, log = as_nobody "diagnose"
		assert.matches("\npaused +unknown: [^\n]*data.state/pause: Permission denied", text)
		assert.matches("what to do:\n[^\n]*as root", text)
		for _, invented in ipairs { "resume", "stop the running etcd", "does not match" } do assert.not_matches(invented, text) end
		assert.not_matches("continuing without", log)
		for _, verb in ipairs { "status", "diagnose" } do
			assert.equal(json.null, json.decode((select(2, as_nobody(verb, "--json")))).paused)
		end
		for _, verb in ipairs { "defrag", "recover" } do
			local _, _, errors = as_nobody(verb)
			assert.matches("Permission denied", errors)
			assert.not_matches("resume", errors)
		end
	end)

	world.it("diagnose does not take unreadable data for lost data", function(w)
		local as_nobody = unprivileged(w)
		w:founded "a b c"
		w:kill "a"
		w:kill "c"
		world.wait(function() return not w:health "b" end, 30, "b has lost quorum")
		local _, text = as_nobody "diagnose"
		assert.matches("\nsurviving members[^\n]*\n.*\n  a: status unavailable: [^\n]*Permission denied", text)
	end)

	world.it("status names an unreadable instance list, and a directory of edited scripts", function(w)
		local as_nobody = unprivileged(w)
		w:list { "a" }
		world.succeed("chmod", "600", w.root .. "/list.json")
		world.succeed("mkdir", "-m", "700", w.machines.a.dir .. "/providers")
		local _, text, _, log = as_nobody "status"
		assert.matches("\ncluster state unknown: [^\n]*list.json: Permission denied", text)
		assert.matches("/providers[^\n]*Permission denied", log)
	end)
end)

describe("a command", function()
	world.it("reports a rejected password, and lost quorum as lost", function(w)
		w.policy.exec = '{ "etcd-3.6" }' -- 3.4 reports its status without a login
		w:founded "a b"
		for _, call in ipairs {
			{ "user/add", { name = "root", password = "right" } }, { "role/add", { name = "root" } },
			{ "user/grant", { user = "root", role = "root" } }, { "enable", {} },
		} do
			assert(cluster.call(w:client "a", "/v3/auth/" .. call[1], call[2]))
		end
		world.write(w.root .. "/password", "wrong")
		w.etcd = { user = '"root"', password_file = ("%q"):format(w.root .. "/password") }
		w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/backups")
		for verb, options in pairs { backup = {}, defrag = { "--timeout", "1" }, finish = { "--gate", "--timeout", "0" } } do
			local status, _, errors = command(w, verb, options)
			assert.not_equal(0, status)
			assert.matches("error: [^\n]*etcd login as root was rejected", errors)
			assert.not_matches("no cluster with quorum", errors)
		end
		world.write(w.root .. "/password", "right")
		w:kill "b"
		world.wait(function() return not w:health "a" end, 30, "a has lost quorum")
		local _, _, errors = command(w, "finish", { "--timeout", "0" })
		assert.matches("cluster %x+ has lost quorum: 2 of its 2 voters must run; unreachable: b\n", errors)
	end)

	world.it("diagnose does not take a rejected certificate for a loss of quorum", function(w)
		local dir = pki.self_issuing(w)
		w:founded "a"
		local other = pki.authority(w.root .. "/other")
		local _, text = command(w, "diagnose", { etcd = { scheme = '"https"', peer_scheme = '"https"',
			tls = ("{ ca = %q, cert = %q, key = %q, peer_ca = %q, peer_cert = %q, peer_key = %q }")
				:format(other .. "/ca.crt", dir .. "/client.crt", dir .. "/client.key", other .. "/ca.crt", dir .. "/client.crt", dir .. "/client.key"),
		} })
		assert.matches("what to do:\n  1%. cannot tell whether a cluster has quorum: [^\n]*certificate", text)
		assert.not_matches("etcd%-bootstrap recover", text)
	end)

	world.it("finish --gate reports the timeout that it was given", function(w)
		w:founded "a"
		w:list { "a", desired = 3 }
		w.policy.register = "{ function() task.sleep(0.3) return true end }" -- uses up part of the timeout
		for _, timeout in ipairs { "0", "1" } do
			assert.matches("gave up after " .. timeout .. " s: not safe to replace",
				(select(3, command(w, "finish", { "--gate", "--timeout", timeout }))))
		end
	end)
end)
