-- Automatic restore on real etcd, and docs/runbooks/all-data-lost.md. `make chaos SCENARIO=total_loss` adds faults.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local fs = require "core.fs"
local json = require "core.json"
local pki = require "spec.integration.pki"
local supervised = require "spec.integration.kept"
local world = require "spec.integration.world"

local PAGES = world.read "docs/runbooks/all-data-lost.md" .. world.read "docs/guides/restore.md"
local HOLD = [[function(f) return f.data_dir.claim and { action = "fail", reason = "held" } or steady.decide(f) end]]

local function section(title)
	return (assert(PAGES:match("## " .. title .. "\n(.-)\n#+ ")))
end

local function assert_documented(title, log)
	for line in section(title):match "```text\n(.-)```":gmatch "[^\n]+" do
		assert.matches((line:gsub("%p", "%%%0"):gsub("%%%.%%%.%%%.", "[^\n]+")), log)
	end
end

local function output(w, name, status, command, ...)
	local run = w:beside(name, command, { ... })
	assert.equal(status, run:exit(60), run:log())
	return run:stdout() .. run:log()
end

local function back_up(w, name, value)
	w:must_put(name, "key", value)
	return output(w, name, 0, "backup"):match "^(%S+)%.db"
end

-- Bootstraps on an empty store, takes two backups and replaces the node. Returns their names, newest first.
local function lose_cluster(w, nodes, more)
	w.policy.backup = section "Restore automatically":match "backup = (%b{})":gsub("/mnt/etcd%-backups", w.root .. "/store")
		:gsub(" }$", (more or "") .. " }")
	w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
	w:founded "a"
	output(w, "a", 0, "finish")
	local older, newest = back_up(w, "a", "older"), back_up(w, "a", "newest")
	w:stop "a"
	w:list(nodes)
	return newest, older
end

local function first_backup(w, cluster_id)
	return world.wait(function()
		for _, file in ipairs(assert(fs.list(w.root .. "/store"))) do
			if file:find("^" .. etcd.hex(cluster_id) .. ".*json$") then
				return json.decode(assert(world.read(w.root .. "/store/" .. file)))
			end
		end
	end, 20, "the restored cluster is backed up")
end

-- The `finish` that `run` starts ends shortly after etcd.
local function stop(w, name)
	local child = supervised.child(w, name)
	w:stop(name)
	world.wait(function() return not child or (world.read(("/proc/%d/environ"):format(child)) or "") == "" end, 10,
		"the child has exited")
end

describe("after the loss of all data", function()
	world.it("the reference's restore of each node works, and an automatic restore can follow", function(w)
		lose_cluster(w, { "d", "e", "f" })
		w.policy.marker = nil
		w:boot_all("d e f", { policy = { backup = w.policy.backup:gsub(', restore = "auto"', "") } })
		w.machines.d.run:says "[previous-cluster]"
		for line in section "Restoring each node":gmatch "```sh\n(.-)\n```" do
			local words = {}
			for word in line:gmatch "%S+" do table.insert(words, word) end
			for _, name in ipairs { "d", "e", "f" } do
				if words[1] == "systemctl" then
					({ stop = w.stop, start = w.boot })[words[2]](w, name)
				else
					local text = output(w, name, 0, words[2], table.unpack(words, 4))
					if words[2] == "restore" then assert_documented("Restoring each node", text) end
				end
			end
			if words[2] == "start" then w:converge "d e f" end
		end
		w:must_get("e", "key", "newest")
		local name = back_up(w, "d", "later")
		w:list { "g" }
		assert.matches("is still running at " .. w.scheme, output(w, "g", 3, "plan"), 1, true)
		for _, node in ipairs { "d", "e", "f" } do w:kill(node) end
		assert.matches("preparing to restore backup " .. name, output(w, "g", 0, "plan"), 1, true)
	end)

	world.it("three supervisors restore the newest backup, report it and back up the result", function(w)
		local name = lose_cluster(w, { "d", "e", "f" })
		local revision = tonumber(name:match "%-(%d+)%-")
		w.policy.on = [[function(e)
			if e.kind == "restore" then require "log".info(("hook %s %d %d"):format(e.backup, e.revision, e.age)) end
		end]]
		supervised.keep(w, "d")
		supervised.keep(w, "e"):says "f has not confirmed an empty data directory and may have data"
		assert.falsy(w:claimed "d" or w:claimed "e")
		local run = supervised.keep(w, "f")
		local id = w:converge "d e f"
		assert.equal(name, first_backup(w, id).restored_from)
		assert_documented("Restore automatically", run:log())
		local age = assert(run:log():match(("hook %%S+ %d (%%d+)"):format(revision)))
		local metrics = world.await_match("\netcd_bootstrap_restored_revision " .. revision .. "\n", function()
			return supervised.get(w, "f", "/metrics").body
		end)
		assert.matches("\netcd_bootstrap_restored_backup_age_seconds " .. age .. "\n", metrics, 1, true)
		assert.matches("restored revision " .. revision, supervised.get(w, "f", "/").body, 1, true)
		for _, node in ipairs { "d", "e", "f" } do
			w:must_get(node, "key", "newest")
			assert.same({ "member" }, fs.list(w.machines[node].data))
		end
		supervised.stop_all(w, "d e f")
	end)

	world.it("run restores an encoded backup twice in a row, each time under a new cluster ID", function(w)
		local name = lose_cluster(w, { "a" }, ', compress = "zstd", encrypt = { "base64" }, decrypt = { "base64", "-d" }')
		local seen = { [name:match "^%x+"] = true }
		for _, value in ipairs { "newest", "later" } do
			world.succeed("rm", "-r", w.machines.a.data)
			w:boot "a"
			local id = w:converge "a"
			assert.is_nil(seen[etcd.hex(id)])
			w:must_get("a", "key", value)
			assert.equal(name, first_backup(w, id).restored_from)
			local marker = json.decode(assert(world.read(w.root .. "/marker.json")))
			assert.same({ etcd.hex(id), true }, { marker.cluster_id, marker.confirmed })
			seen[etcd.hex(id)], name = true, back_up(w, "a", "later")
			stop(w, "a")
		end
	end)

	world.it("run --no-exec exits on all nodes before any etcd starts", function(w)
		lose_cluster(w, { "d", "e", "f" })
		w:boot_all("d e f", { "--no-exec" })
		for _, name in ipairs { "d", "e", "f" } do assert.equal(0, w.machines[name].run:exit(30)) end
		for _, name in ipairs { "d", "e", "f" } do w:process(name, { world.etcd, env = w:env(name) }) end
		local id = w:converge "d e f"
		w:must_get("f", "key", "newest")
		output(w, "d", 0, "finish")
		assert.is_string(first_backup(w, id).restored_from)
	end)

	world.it("plan and diagnose change nothing, name the backup after a damaged one, and replay", function(w)
		local newest, older = lose_cluster(w, { "d" })
		local plan = output(w, "d", 0, "plan", "--explain", "--record", w.root .. "/recording")
		assert.matches("rule restore for claim: backup " .. newest .. ": passes\n", plan, 1, true)
		assert.falsy(w:exists("d", "data"))
		assert(fs.append(("%s/store/%s.db"):format(w.root, newest), "x"))
		w:boot "d":says "cannot restore automatically"
		w:stop "d"
		assert.same({}, fs.list(w.machines.d.data))
		for _, command in ipairs { "plan", "diagnose" } do
			assert.matches("the next newest backup, " .. older, output(w, "d", 3, command), 1, true)
		end
		assert.matches(plan:match "claim: no node[^\n]+", world.succeed(world.binary, "plan", "--replay",
			w.root .. "/recording"), 1, true)
	end)

	world.it("a second fleet that shares the store waits, even if it cannot authenticate to the first", function(w)
		local function tls(name)
			local dir = pki.authority(w.root .. "/ca-" .. name)
			pki.issue(dir, "peer", { w:address(name) })
			return ('{ peer_ca = "@/ca.crt", peer_cert = "@/peer.crt", peer_key = "@/peer.key", peer_client_auth = true }')
				:gsub("@", dir)
		end
		w.etcd = { peer_scheme = '"https"', tls = tls "a" }
		lose_cluster(w, { "d" })
		w:boot "a"
		w:must_work "a"
		w.etcd.tls = tls "d"
		w:boot "d":says "the TLS handshake failed"
		assert.falsy(w:claimed "d")
		w:stop "a"
		w:must_get("d", "key", "newest")
		stop(w, "d")
	end)

	world.it("a restore claim never starts an empty etcd, and outlasts its staged data", function(w)
		lose_cluster(w, { "d" })
		assert.equal(4, (w:ends("d", { policy = { decide = HOLD } })))
		assert.equal("restore", json.decode(assert(world.read(w.machines.d.data .. "/member/wal/claim.json"))).kind)
		for _, policy in ipairs { { backup = false }, { decide = 'function() return { action = "new", reason = "x" } end' } } do
			policy.marker = false
			assert.equal(4, (w:ends("d", { "--timeout", "1", policy = policy })))
			assert.falsy(w:has_log "d" or w:output "d")
		end
		assert.same({}, fs.list(w.machines.d.data .. "/member/claim.json"))
		world.succeed("rm", "-r", w.machines.d.data .. "/member.staged")
		w:boot("d", { policy = { finish = "true" } })
		w:must_get("d", "key", "newest")
	end)

	world.it("a recording holds nothing of the database", function(w)
		lose_cluster(w, { "d" })
		assert.matches("run `etcd-bootstrap finish`", output(w, "d", 0, "run", "--no-exec", "--record", w.root .. "/r"), 1, true)
		local exchanges = assert(world.read(w.root .. "/r/exchanges.jsonl"))
		assert.matches("Z.db", exchanges, 1, true)
		assert.not_matches("newest", exchanges, 1, true)
	end)

	world.it("restored data counts as unused only if it is automatic and has no writes", function(w)
		local function unused(name) return datadir.read(datadir.at(w.machines[name].data)).unused end
		lose_cluster(w, { "d" })
		output(w, "d", 0, "run", "--no-exec")
		assert.is_true(unused "d")
		w:process("d", { world.etcd, env = w:env "d" })
		w:must_put("d", "key", "later")
		w:kill "d"
		assert.is_false(unused "d")
		w:list { "e" }
		output(w, "e", 0, "restore", "latest")
		assert.is_false(unused "e")
	end)

	world.it("the WAL directory may be set to its default location", function(w)
		local node = w:machine "d"
		node.wal = node.data .. "/member/wal"
		lose_cluster(w, { "d" })
		assert.equal(0, (w:ends("d", { "--no-exec", "--timeout", "20" })))
		assert.same({ "member" }, fs.list(node.data))
		assert.truthy(w:has_log "d")
	end)

	world.it("a crash between the renames of the database and a separate WAL is completed", function(w)
		local node = w:machine("d", { volume = "volume" })
		lose_cluster(w, { "d" })
		assert.equal(4, (w:ends("d", { policy = { decide = HOLD } })))
		local staged = node.data .. "/member.staged/"
		assert(fs.rename(staged .. fs.list(staged)[1] .. "/member", node.data .. "/member"))
		w:boot "d"
		w:must_get("d", "key", "newest")
		assert.falsy(w:claimed "d")
		stop(w, "d")
	end)
end)
