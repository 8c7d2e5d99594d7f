-- On real etcd, an empty cluster never silently replaces one that had data.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local etcd = require "core.etcd"
local fs = require "core.fs"
local http = require "core.http"
local json = require "core.json"
local supervised = require "spec.integration.kept"
local world = require "spec.integration.world"

local REFUSAL <const> = "[previous-cluster]"

local function use_store(w, path)
	w.policy.backup = ("{ to = directory { path = %q } }"):format(path or w.root .. "/backups")
end

-- Waits for the refusal, checks that diagnose agrees, and returns the restore command.
local function refused(w, name, evidence)
	local run = w.machines[name].run
	run:says(REFUSAL)
	local diagnose = w:beside(name, "diagnose")
	assert.equal(3, diagnose:exit(30))
	for _, text in ipairs { run:log(), diagnose:stdout() } do
		assert.matches(evidence, text, 1, true)
		assert.matches("`etcd-bootstrap restore " .. w.machines[name].dir .. "/policy.lua ", text, 1, true)
		assert.matches("--override previous-cluster", text, 1, true)
	end
	assert.is_false(json.decode(assert(http.request { url = w:peer(name) .. "/bootstrap" }).body).ready)
	assert.falsy(w:has_log(name))
	return run:log():match "`etcd%-bootstrap (restore .-)`"
end

for command, start in pairs { run = function(w, name) return w:boot(name) end, supervise = supervised.keep } do
	describe("previous-cluster under " .. command, function()
		local function bootstrap(w)
			w:list { "a" }
			start(w, "a")
			local id = w:converge "a"
			w:must_put("a", "key", "value")
			return etcd.hex(id)
		end

		world.it("stops new nodes that find a backup, and prints a restore command that works", function(w)
			use_store(w)
			local id, nodes = bootstrap(w), { "d", "e", "f" }
			assert.equal(0, w:beside("a", "backup"):exit(60))
			w:stop "a"
			w:list(nodes)
			local commands = {}
			for _, name in ipairs(nodes) do start(w, name) end
			for _, name in ipairs(nodes) do commands[name] = refused(w, name, "holds backup " .. id) end
			for _, name in ipairs(nodes) do
				w:stop(name)
				local restore = w:process(name, { "sh", "-c", world.binary .. " " .. commands[name] })
				assert.equal(0, restore:exit(60), restore:log())
			end
			for _, name in ipairs(nodes) do start(w, name) end
			w:converge "d e f"
			w:must_get("d", "key", "value")
			for _, name in ipairs(nodes) do w:stop(name) end
		end)

		world.it("lets one node that saw the old cluster hold back the others until it is overridden", function(w)
			local id = bootstrap(w)
			w:list { "a", "d", desired = 1 }
			start(w, "d"):says(id)
			w:stop "a"
			w:list { { "a", state = "dead" }, "d", "e", desired = 2 }
			start(w, "e")
			world.wait(function() return w:claimed "e" end, 20, "e writes its claim")
			refused(w, "d", id)
			assert.falsy(w:has_log "e")
			w:stop "d"
			w:boot("d", { verb = command, "--override", "previous-cluster" }):says "previous-cluster is disabled"
			assert.not_equal(id, etcd.hex(w:converge "d e"))
			w:stop "d"
			w:stop "e"
		end)

		world.it("waits while a member's data volume is not mounted, and starts when it is", function(w)
			local id, data = bootstrap(w), w:machine "a".data
			w:stop "a"
			assert(fs.rename(data, data .. ".volume"))
			start(w, "a")
			refused(w, "a", "member of cluster " .. id)
			assert(os.rename(data .. ".volume", data))
			w:converge "a"
			w:must_get("a", "key", "value")
			w:stop "a"
		end)
	end)
end

describe("previous-cluster", function()
	world.it("withdraws a claimed node while the store cannot be listed, unless the policy sets rebootstrap", function(w)
		w:list { "a" }
		assert.equal(0, (w:ends("a", { "--no-exec" })))
		assert.truthy(w:claimed "a")
		assert(fs.write(w.root .. "/file", ""))
		use_store(w, w.root .. "/file")
		w:boot "a"
		refused(w, "a", w.root .. "/file")
		w:stop "a"
		w:boot("a", { policy = { rebootstrap = "true" } }):says "previous-cluster is disabled"
		w:converge "a"
		w:stop "a"
		w:boot "a"
		w:converge "a"
	end)

	world.it("with rebootstrap = true warns exactly if the empty cluster gets the old ID", function(w)
		use_store(w)
		w.policy.rebootstrap = "true"
		local id = w:founded "a"
		assert.not_matches("old ID", w.machines.a.run:log())
		assert.equal(0, w:beside("a", "backup"):exit(60))
		local function bootstrap_again(lost, options)
			w:stop "a"
			world.succeed("rm", "-r", table.unpack(lost))
			local run = w:boot("a", options)
			return w:converge "a" == id, run:log():match "warn: [^\n]*gets the old ID, (%x+),[^\n]*restart the clients[^\n]*etcd%.token"
		end
		local data = w.machines.a.data
		assert.same({ true, etcd.hex(id) }, { bootstrap_again { data, data .. ".state" } })
		assert.same({ true, etcd.hex(id) }, { bootstrap_again { data, w.root .. "/backups" } })
		assert.same({ false }, { bootstrap_again({ data }, { etcd = { token = '"another"' } }) })
	end)

	world.it("with rebootstrap = true bootstraps although the store hangs", function(w)
		w:list { "a" }
		w.policy.rebootstrap = "true"
		w.policy.backup = [[{ to = { what = "hung", list = function() require "task".sleep(600) end,
			get = next, put = next, remove = next } }]]
		local status, run = w:ends("a", { "--no-exec", "--timeout", "60" })
		assert.equal(0, status)
		assert.matches("cannot list the backups in hung: timed out after 2 s", run:log())
	end)

	world.it("with data_dir = false starts intact data, and etcd exits without it", function(w)
		w:founded "a"
		w:must_put("a", "key", "value")
		w:stop "a"
		local data = w:machine "a".data
		w:boot("a", { "--override", "roll-call", "--timeout", "120", etcd = { data_dir = "false" }, env = { ETCD_DATA_DIR = data },
			policy = { found = '"refused"', state_dir = ("%q"):format(data .. ".state") } })
		w:converge("a", 60)
		w:must_get("a", "key", "value")
		w:stop "a"
		local without_data = w:process("a", { world.etcd, "--data-dir", data .. ".empty", env = w:env "a" })
		assert.equal(1, without_data:exit(30))
		assert.matches("cannot fetch cluster info", without_data:log())
	end)

	world.it("with data_dir = false restarts the cluster that its marker records, after a full outage", function(w)
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker")
		w:founded "a b"
		assert.equal(0, w:beside("a", "finish"):exit())
		assert.matches('"confirmed":true', world.read(w.root .. "/marker"))
		w:must_put("a", "key", "value")
		w:kill "a"
		w:kill "b"
		for _, name in ipairs { "a", "b" } do
			local data = w:machine(name).data
			w:boot(name, { "--timeout", "120", etcd = { data_dir = "false" }, env = { ETCD_DATA_DIR = data },
				policy = { found = '"refused"', state_dir = ("%q"):format(data .. ".state") } })
		end
		w:converge("a b", 60)
		w:must_get("b", "key", "value")
	end)

	world.it("repeats the policy's arguments in the restore command, without secrets", function(w)
		w:list { "a" }
		assert(fs.write(w.root .. "/file", ""))
		use_store(w, w.root .. "/file")
		local status, run = w:ends("a", { verb = "plan", "--set", "zone=a b", "--set", "password=hunter22", "--", "x" })
		assert.equal(4, status)
		assert.matches("--set 'zone=a b' -- x`", run:stdout(), 1, true)
		assert.not_matches("hunter22", run:stdout())
	end)
end)
