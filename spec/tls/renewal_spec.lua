-- Issuing and renewing certificates, with the openssl program as CA, external issuer and independent verifier.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local crypto = require "core.crypto"
local fs = require "core.fs"
local issuer = require "tls.issuer"
local once = require "util.once"
local pki = require "spec.integration.pki"
local policies = require "config.load"
local renewal = require "tls.renewal"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"
local task = require "core.task"
local world = require "spec.integration.world"

local DAY = 86400

describe("certificate renewal", function()
	local here, ca, f, cert, key
	local real_time = task.time

	before_each(function()
		here = scratch.new()
		ca, cert, key = pki.authority(here:path "ca"), here:path "node.crt", here:path "node.key"
		f = { now = os.time(), me = { address = "10.0.0.1" }, clusters = {}, data_dir = { state = "member", member_id = "1" } }
	end)
	after_each(function()
		task.time = real_time
		here:remove()
	end)

	---@return any
	local function new_run(issue, register)
		issue.ca_cert, issue.ca_key = ca .. "/ca.crt", not issue.command and ca .. "/ca.key" or nil
		local etcd = { tls = { issue = issue }, user = "root", password_file = "unused" }
		return {
			policy = assert(policies.of("p.lua", { discover = function() end, state_dir = here.dir, etcd = etcd, register = register })),
			acts = true, place = {}, once = once.new(),
			state = states.open(here.dir, { readonly = true }), deadline = task.now() + 60,
		}
	end

	local function attempt(issue, when) return renewal.attempt(new_run(issue), f, when or "running") end
	local function installed() return assert(crypto.certificate(assert(fs.read(cert)))) end
	local function shift_clock(seconds) rawset(task, "time", function() return real_time() + seconds end) end

	for _, algorithm in ipairs { "rsa:2048", "ed25519" } do
		it("signs with a CA key of type " .. algorithm .. " whose certificate is second in a bundle", function()
			local other = fs.read(ca .. "/ca.crt")
			here:write("ca/ca.crt", other .. world.succeed("openssl", "req", "-x509", "-newkey", algorithm, "-nodes",
				"-keyout", ca .. "/ca.key", "-subj", "/CN=second"))
			assert.is_nil(attempt { names = { "Etcd.Example.", "fd00:0::1" } }.failed)
			world.succeed("openssl", "verify", "-CAfile", ca .. "/ca.crt", "-purpose", "sslclient", "-verify_ip", "10.0.0.1", cert)
			assert.same({ "10.0.0.1", "127.0.0.1", "::1", "etcd.example", "fd00::1", "localhost" }, installed().names)
			assert.equal(30 * DAY + 300, installed().not_after - installed().not_before)
			assert.equal(tonumber("600", 8), assert(fs.stat(key)).mode & 511)
		end)
	end

	it("covers the instance's other addresses, which peers may see as the source, but asks no command for them", function()
		f.inventory = { self = "a", instances = { { id = "a", addresses = {}, other_addresses = { private_v4 = { "10.9.0.1" } } } } }
		assert.truthy(attempt {}.renewed)
		assert.same({ "10.0.0.1", "10.9.0.1", "127.0.0.1", "::1", "localhost" }, installed().names)
		assert(fs.remove(cert))
		assert.truthy(attempt { command = pki.command(ca) }.renewed)
		assert.same({ "10.0.0.1", "127.0.0.1", "::1", "localhost" }, installed().names)
	end)

	describe("with a registered name", function()
		local register = { require "sdk.dns".publishes(function() end, "etcd.example.com", true) }
		local function covers_name()
			local names = table.concat(installed().names, " ")
			return names:find "^%*.etcd.example.com .* etcd.example.com" ~= nil
		end
		local function issuer_after(script)
			return { command = { "sh", "-ec", "cd " .. here.dir .. "; cat >csr; " .. script .. '; "$@" <csr', "-",
				table.unpack(pki.command(ca)) } }
		end

		it("replaces a certificate that lacks it", function()
			assert.truthy(attempt {}.renewed)
			assert.truthy(renewal.attempt(new_run({}, register), f, "running").renewed)
			assert.is_true(covers_name())
		end)

		it("requests it from a command, even one that fails once", function()
			assert.truthy(renewal.attempt(new_run(issuer_after "if mkdir once; then exit 1; fi", register), f, "running").renewed)
			assert.is_true(covers_name())
		end)

		it("leaves it out, with a warning, if the command refuses it", function()
			local run = new_run(issuer_after "if openssl req -in csr -text | grep -q example; then echo denied >&2; exit 1; fi", register)
			local logged, report = scratch.logged(renewal.attempt, run, f, "running")
			assert.matches("will not cover the registered name etcd.example.com.*denied", logged[1])
			assert.same({ true, false }, { report.renewed ~= nil, covers_name() })
			assert.is_nil(renewal.attempt(run, f, "running").renewed)
		end)
	end)

	it("renews at two thirds of the lifetime, unless paused, and keeps the key", function()
		local issued = attempt { lifetime = 900 }.state.issued
		local old_key, old_cert = fs.read(key), fs.read(cert)
		f.now = issued + 598
		assert.is_nil(attempt { lifetime = 900 }.renewed)
		f.now, f.paused = issued + 600, true
		assert.matches("paused", attempt { lifetime = 900 }.waiting)
		assert.equal(old_cert, fs.read(cert))
		f.paused = nil
		assert.matches("scheduled", attempt { lifetime = 900 }.renewed)
		assert.not_equal(old_cert, fs.read(cert))
		assert.equal(old_key, fs.read(key))
	end)

	for reason, change in pairs {
		["does not cover 10.0.0.2"] = function() f.me.address = "10.0.0.2" end,
		["expired at"] = function() shift_clock(1000) end,
		["fails verification"] = function() pki.authority(ca) end,
		["is not a PEM certificate"] = function() here:write("node.crt", "") end,
		["does not match"] = function() here:write("node.key", "damaged") end,
	} do
		it("replaces at a start, even if paused, a certificate that " .. reason, function()
			attempt { lifetime = 900 }
			change()
			f.paused = true
			local report = attempt({}, "starting")
			assert.matches(reason, report.renewed)
			assert.is_nil(report.state.problem)
		end)
	end

	it("covers a name in the member list only if it resolves to this node", function()
		f.me.addresses = { "10.0.0.1" }
		f.clusters = { { members = { { id = "1", peer_urls = { "https://mine:2380", "https://other:2380" } } } } }
		f.inventory = { instances = {}, resolved = { mine = { "10.0.0.1" }, other = { "10.0.0.9" } } }
		assert.matches("for 10.0.0.1, mine, valid", attempt {}.renewed)
	end)

	for message, command in pairs {
		["exited with status 1"] = function() return { "false" } end,
		["absent"] = function() return { here:path "absent" } end,
		["wrote more than"] = function() return { "yes" } end,
		["is not a PEM certificate"] = function() return { "cat" } end,
		["does not match"] = function() return { "cat", ca .. "/ca.crt" } end,
		["does not cover 10.0.0.2"] = function() return { "cat", cert } end,
		["fails verification"] = function() return pki.command(pki.authority(here:path "other")) end,
		["Common Name"] = function() return pki.command(ca, "-subj", "/CN=root") end,
		["both server and client"] = function()
			return pki.command(ca, "-extfile", here:write("extensions", "extendedKeyUsage=serverAuth"))
		end,
		["check the system clock"] = function()
			shift_clock(-60)
			return pki.command(ca)
		end,
	} do
		it("keeps the installed certificate and backs off when the issuer fails: " .. message, function()
			attempt {}
			local before, run = fs.read(cert), new_run { command = command() }
			f.me.address = "10.0.0.2"
			assert.matches(message, renewal.attempt(run, f, "running").failed)
			local now = task.now
			task.now = function() return 0 end -- still within the backoff, however slow this machine is
			local again = renewal.attempt(run, f, "running")
			task.now = now
			assert.matches(message, again.waiting)
			scratch.logged(renewal.prepare, run, f)
			assert.equal(before, fs.read(cert))
		end)
	end

	it("kills an issuer that hangs, and gives intact data a certificate to start with", function()
		local run = new_run { command = { "sleep", "600" } }
		run.deadline = task.now()
		scratch.logged(renewal.prepare, run, f)
		assert.matches("timed out", f.me.no_certificate)
		assert.is_true(crypto.matches(assert(fs.read(cert)), assert(fs.read(key))))
	end)

	it("waits for a certificate from an issuer whose clock is slightly ahead", function()
		shift_clock(-1.2)
		assert.is_string(attempt { command = pki.command(ca) }.renewed)
	end)

	it("stores the intermediate CA and nothing else from the issuer's output", function()
		local sub = pki.authority(here:path "sub")
		here:write("sub/ca.crt", world.succeed("openssl", "req", "-x509", "-key", sub .. "/ca.key", "-subj", "/CN=sub",
			"-CA", ca .. "/ca.crt", "-CAkey", ca .. "/ca.key"))
		local script = ("echo hello; %s; cat %s/ca.* %s/ca.crt"):format(table.concat(pki.command(sub), " "), sub, ca)
		assert.is_nil(attempt { command = { "sh", "-c", script } }.failed)
		assert.equal(fs.read(sub .. "/ca.crt"), assert(fs.read(cert)):match "^%-+BEGIN.-END CERTIFICATE%-+\n(.*)")
	end)

	it("checks offline that the CA key matches its certificate", function()
		local settings = new_run {}.policy.etcd.tls.issue
		assert.is_true(issuer.check(settings))
		settings.ca_key = pki.authority(here:path "other") .. "/ca.key"
		assert.matches("does not match the CA certificate", (select(2, issuer.check(settings))))
		assert.is_nil((fs.stat(key)))
	end)
end)
