-- The Nomad provider against a real agent with ACLs.
-- SPDX-License-Identifier: MIT
local fake = require "spec.cloud.aws.fake"
local isolated = require "spec.integration.isolated"
local nomad = require "providers.nomad"
local proc = require "core.proc"
local world = require "spec.integration.world"

local URL = "http://127.0.0.1:4646"

-- Keep both allowlists: by default the client contacts Docker and the metadata services of several clouds.
local CONFIG = [[
bind_addr = "127.0.0.1"
disable_update_check = true
advertise { http = "127.0.0.1", rpc = "127.0.0.1", serf = "127.0.0.1" }
server { enabled = true, bootstrap_expect = 1 }
acl { enabled = true }
consul { auto_advertise = false, server_auto_join = false, client_auto_join = false }
plugin "raw_exec" { config { enabled = true } }
client {
  enabled = true, network_interface = "lo", cpu_total_compute = 2000
  options {
    "driver.allowlist" = "raw_exec"
    "fingerprint.allowlist" = "arch,cpu,host,memory,network,nomad,signal,storage"
  }
}
]]

-- Starts the agent without privileges, since as root it would change the host's cgroups.  Returns an administrator's client.
local function start(w)
	local dir = w:machine "nomad".dir
	world.write(dir .. "/nomad.hcl", CONFIG)
	world.succeed("cp", isolated.cache .. "/conda/nomad/bin/nomad", dir) -- the cache may be in root's home
	local argv = { dir .. "/nomad", "agent", "-config", dir .. "/nomad.hcl", "-data-dir", dir .. "/data" }
	if proc.uid() == 0 then
		world.succeed("chown", "-R", "65534", w.root)
		argv = { "setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", table.unpack(argv) }
	end
	w:process("nomad", argv)
	local anonymous = isolated.client(URL .. "/v1/", {})
	local admin = world.wait(function() return anonymous("POST", "acl/bootstrap", {}) end, 30, "Nomad has a leader", 0.2)
	return isolated.client(URL .. "/v1/", { ["X-Nomad-Token"] = admin.SecretID })
end

-- Runs a job in the namespace db, and returns the environment that Nomad gave its task.
local function run_job(w, api)
	local path = w:machine "nomad".dir .. "/task.env"
	assert(api("POST", "namespace/db", { Name = "db" }))
	assert(api("POST", "jobs", { Job = { ID = "etcd", Namespace = "db", TaskGroups = { {
		Name = "etcd", Networks = { { ReservedPorts = { { Label = "client", Value = 2379 } } } },
		Services = { { Name = "etcd", Provider = "nomad", PortLabel = "client" } },
		Tasks = { { Name = "etcd", Driver = "raw_exec", Identity = { Env = true },
			Config = { command = "/bin/sh", args = { "-c", 'env >"$0.new"; mv "$0.new" "$0"; exec sleep 600', path } } } },
	} } } }))
	local variables = {}
	for name, value in world.wait(function() return world.read(path) end, 30, "the task runs"):gmatch "([^\n=]+)=([^\n]*)" do variables[name] = value end
	return variables
end

describe("nomad.service with a real agent", function()
	isolated.it("nomad", "works with a task's environment, and follows a rotated token", function(w)
		local api = start(w)
		finally(fake.environment(run_job(w, api)))
		local node = assert(api("GET", "nodes"))[1].ID
		local list = assert(nomad.service { "etcd", address = URL, self = node } {})
		assert.same({ true, 1, "dc1", "127.0.0.1" }, { list.complete, #list.instances, list.instances[1].zone, list.instances[1].addresses.private_v4 })

		assert(api("POST", "acl/policy/etcd", { Name = "etcd", Rules = 'namespace "db" { capabilities = ["read-job"] }' }))
		local discover = nomad.service { "etcd", address = URL, self = node, token_file = w.root .. "/token" }
		for _ = 1, 2 do
			local token = assert(api("POST", "acl/token", { Type = "client", Policies = { "etcd" } }))
			world.write(w.root .. "/token", token.SecretID)
			assert.is_true(assert(discover {}).complete)
			assert(api("DELETE", "acl/token/" .. token.AccessorID))
			assert.equal("denied", (select(3, discover {})))
		end

		-- The task's helper processes would survive the agent.
		assert(api("DELETE", "job/etcd?namespace=db"))
		world.wait(function() return assert(api("GET", "allocations?namespace=db"))[1].ClientStatus == "complete" end, 30, "the task has stopped")
		w:stop "nomad"
	end)
end)
