-- A policy in which every path is relative, or has a space, on a real etcd with TLS.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local json = require "core.json"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local world = require "spec.integration.world"

-- @ stands for the start of a path. The stores accept only absolute paths.
local POLICY = [[return {
	discover = static { file = "@list.json", self = "a" }, state_dir = "@state", interval = 0.2, finish = true,
	etcd = { data_dir = "@data", scheme = "https", peer_scheme = "https", tls = { $tls },
		user = "root", password_file = "@password",
		extra = { ETCD_LOGGER = "zap", ETCD_WAL_DIR = "@wal", ETCD_LOG_OUTPUTS = "@etcd.log" } },
	output = { ["@etcd.yaml"] = "yaml", ["@name"] = "@name.txt" }, exec = { $exec },
	register = { hosts { path = "@hosts", name = "etcd.test" } }, marker = file { path = "$dir/the store/marker" },
	backup = { to = directory { path = "$dir/the store" }, continuous = 1, encrypt = { "$bin/cat" }, decrypt = { "$bin/cat" } },
	upgrade = { from = "$bin/etcd" }, keep = { interval = 0.5, lease = 2, listen = "$address:2382" },
}]]

local FILES = [[ca = "@ca.crt", cert = "@a.crt", key = "@a.key", peer_ca = "@ca.crt", peer_cert = "@a.crt",
	peer_key = "@a.key", probe_cert = "@a.crt", probe_key = "@a.key", client_auth = true]]
local ISSUED = [[issue = { ca_cert = "@ca.crt", ca_key = "@ca.key", dir = "@issued" }]]

local CASES = {
	{ "bare file names", prefix = "", tls = FILES, exec = '"$bin/etcd"' },
	{ "relative paths with a space", prefix = "my dir/", tls = ISSUED, exec = '"$bin/etcd"' },
	{ "absolute paths with a space", prefix = "$dir/my dir/", tls = FILES, exec = '"$bin/etcd", "--config-file=@etcd.yaml"' },
}

local Node = {}
Node.__index = Node

local function install(w, case)
	local dir, address = w:machine "a".dir, w:address "a"
	local values = { dir = dir, address = address, tls = case.tls, exec = case.exec, bin = case.prefix:match "(.*)/" or "." }
	local function expand(text)
		while text:find "[@$]" do text = text:gsub("@", case.prefix):gsub("%$(%l+)", values) end
		return text
	end
	local files = pki.authority(case.prefix == "" and dir or dir .. "/my dir")
	pki.issue(files, "a", { address, "127.0.0.1" })
	w.scheme, w.tls = "https", { ca = files .. "/ca.crt", cert = files .. "/a.crt", key = files .. "/a.key" }
	w:list { "a" }
	assert(fs.mkdir(dir .. "/the store"))
	for name, text in pairs { ["policy.lua"] = expand(POLICY), ["list.json"] = world.read(w:machine "a".list),
		["name.txt"] = "{{ETCD_NAME}}\n", password = "secret", hosts = "" } do
		assert(fs.write(files .. "/" .. name, text, { mode = "0600" }))
	end
	for name, program in pairs { etcd = world.etcd, cat = "cat" } do
		world.succeed("sh", "-c", 'ln -s "$(command -v "$0")" "$1"', program, files .. "/" .. name)
	end
	return setmetatable({ w = w, dir = dir, files = files, policy = expand "@policy.lua" }, Node)
end

function Node:argv(command, ...)
	return { "env", "-C", self.dir, world.binary, command, self.policy, "--path", ".", ... }
end

function Node:succeed(...)
	local argv = self:argv(...)
	argv.timeout = 120
	local result = assert(proc.run(argv))
	assert.equal(0, result.status, ... .. ": " .. result.stdout .. result.stderr)
	return result.stdout
end

function Node:assert_healthy()
	world.await_same({}, function() return json.decode(self:succeed("status", "--json")).problems end)
	for _, command in ipairs { "check", "plan", "diagnose", "endpoints" } do self:succeed(command) end
end

function Node:supervise()
	self.w:process("a", self:argv "supervise")
	world.wait(function() return kept.ready(self.w, "a") end, 20, "a is ready")
end

describe("a policy", function()
	for _, case in ipairs(CASES) do
		world.it("runs, reports, restores and falls back with " .. case[1], function(w)
			local node = install(w, case)
			w:process("a", node:argv "run")
			w:must_put("a", "key", "value")
			node:succeed "finish"
			local backup = node:succeed "backup":match "%S+"
			node:assert_healthy()
			assert.equal("a\n", world.read(node.files .. "/name"))
			assert.matches("etcd.test", world.read(node.files .. "/hosts"))
			w:stop "a"

			node:supervise()
			node:assert_healthy()
			node:succeed("restore", backup, "--cluster", "--yes")
			kept.settle(w, "a", true)
			node:assert_healthy()
			w:stop "a"

			world.write(node.files .. "/policy.lua", "return {")
			node:supervise()
			w:must_get("a", "key", "value")
		end)
	end
end)
