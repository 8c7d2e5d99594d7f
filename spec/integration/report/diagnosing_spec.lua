-- diagnosing_spec.lua - `diagnose`: why nothing happens, and a lost cluster made anew by the commands that
-- its JSON lists, on the oldest and on the newest etcd.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local etcd = require "core.etcd"
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local cluster = require "spec.integration.cluster"
local world = require "spec.integration.world"

local function diagnose(w, name, o)
	local run = w:beside(name, "diagnose", o)
	return run:exit(60), run:stdout(), run:log()
end

local function found(w, name, o)
	o = o or {}
	table.insert(o, "--json")
	local code, text, log = diagnose(w, name, o)
	assert.is_truthy(text:find "^{.*}\n$", text .. log)
	return code, json.decode(text)
end

local function has(text, part)
	assert.is_truthy(text:find(part, 1, true), part .. " in:\n" .. text)
end

local function literally(text)
	return (text:gsub("%p", "%%%0"))
end

-- As a person would, in a shell on that machine: paths of the machine that printed them become its own.
local function follow(w, name, list, tools, from)
	local theirs = from and literally(w:machine(from).data) .. "%f[/ \0]"
	for _, command in ipairs(list) do
		if from then command = command:gsub(theirs, w:machine(name).data) end
		local ran = assert(proc.run { "sh", "-ec", command, timeout = 60, env = { PATH = tools .. ":" .. os.getenv "PATH" } })
		assert.equal(0, ran.status, command .. "\n" .. ran.stderr)
	end
end

local function restore_all(w, seen, tools)
	for _, node in ipairs(seen.restore.machines) do follow(w, node.name, node.commands, tools, "a") end
end

local function plain(w)
	w.policy.finish = "true"
	w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
end

-- Tools by the names under which they are printed; nil and why where they are not here.
local function tools_of(w)
	local dir = w.root .. "/tools"
	assert(fs.mkdir(dir))
	for name, real in pairs { etcdutl = "etcdutl", etcdctl = "etcdctl" } do
		local path = proc.run { "sh", "-c", "command -v " .. real, timeout = 10 }
		if not path or path.status ~= 0 then return nil, "no " .. real .. " here" end
		world.succeed("ln", "-s", (path.stdout:gsub("%s+$", "")), dir .. "/" .. name)
	end
	return dir
end

local function revision(w, name)
	return tonumber(cluster.status(w:client(name)).header.revision)
end

-- The members that stand in the database of a data directory, by their ids in hex.  Pages that are free keep what was
-- in them until they are used again, and are left out by defragmenting first.
local function recorded(dir, tools)
	local ran = assert(proc.run { tools .. "/etcdutl", "defrag", "--data-dir", dir, timeout = 60 })
	assert.equal(0, ran.status, ran.stderr)
	local dump = world.read(dir .. "/member/snap/db")
	local ids = {}
	for id in dump:gmatch "\"id\":(%d+)" do ids[etcd.hex(id)] = true end
	return ids
end

local function restored(binary)
	return function(w)
		local tools, why = tools_of(w)
		if not tools then pending(why) end
		if (proc.run { binary, "--version", timeout = 20 } or {}).status ~= 0 then pending("no " .. binary .. " here") end
		plain(w)
		w.policy.exec = ("{ %q, \"--logger=zap\" }"):format(binary)
		w:founded "a b c"
		w:must_put("a", "k", "v")
		w:beside("a", "finish"):exit(60)
		for name in ("b c"):gmatch "%S" do w:kill(name) end
		world.wait(function() return not w:health "a" end, 30, "a has noticed")
		w:wipe "b"
		w:wipe "c"

		local code, seen = found(w, "a")
		assert.equal(3, code)
		assert.same({ "a", "a" }, { seen.survivors[1].name, seen.restore.machines[1].name })
		assert.is_true(seen.survivors[1].revision >= 2)
		local _, text = diagnose(w, "a")
		assert.is_truthy(text:find("needs 2 of its 3 voters for quorum; unreachable: b %(%x+%), c %(%x+%)%. Start etcd on the stopped members; "), text)
		has(text, "run the command below on a. It rebuilds the cluster from that node's data. Without --yes, it only shows what may be lost\n"
			.. "First, stop the service on a, and start it again afterwards\n    " .. seen.recover .. "\n")
		local snapshot = seen.restore.snapshot
		has(seen.restore.machines[2].commands[3], "etcdutl snapshot restore ")
		local _, from_empty = found(w, "b")
		local theirs = literally(w:machine("b").data) .. "%f[.]"
		assert.same(snapshot, { (from_empty.restore.snapshot[1]:gsub(theirs, w:machine("a").data)) })

		follow(w, "a", snapshot, tools)
		local lost = w:members "a"
		w:stop "a"
		world.succeed("mkdir", "-p", seen.restore.machines[1].commands[2]:match "^rm %-rf (%S+)$" .. "/member/wal") -- of a try that failed
		restore_all(w, seen, tools)
		assert(fs.remove(w.root .. "/marker.json"))
		w:boot_all "a b c"
		local id = w:converge "a b c"
		assert.equal(seen.restore.cluster_id, etcd.hex(id))
		w:must_get("b", "k", "v")
		local aside = w:asides "a"
		assert.equal(1, #aside)
		assert.is_true(revision(w, "c") > 1000000000)
		for name in ("a b c"):gmatch "%S" do w:stop(name) end
		local data = w:machine "a".data
		local ids = recorded(data, tools)
		world.succeed("mv", data .. "/member", data .. "/restored")
		world.succeed("mv", data .. "/" .. aside[1], data .. "/member")
		local old = recorded(data, tools)
		for _, member in ipairs(lost.all) do
			assert.is_true(old[etcd.hex(member.id)])
			assert.is_nil(ids[etcd.hex(member.id)], "a member of the lost cluster is left in the data")
		end
	end
end

describe("diagnosing", function()
	for version, binary in pairs { ["3.4"] = "etcd", ["3.5"] = "etcd-3.5", ["3.6"] = "etcd-3.6", ["3.7"] = "etcd-3.7" } do
		world.it(("etcd %s: a majority of the disks is lost, and the JSON commands bring the cluster back"):format(version),
			restored(binary))
	end

	world.it("after a restart without quorum only the log tells, and the database is what can be restored", function(w)
		local tools = assert(tools_of(w))
		w:founded "a b c"
		w:must_put("a", "k", "v")
		for name in ("a b c"):gmatch "%S" do w:stop(name) end
		w:wipe "b"
		w:wipe "c"
		w:boot "a"
		w.machines.a.run:says "info: starting etcd"
		local code, seen
		world.wait(function()
			code, seen = found(w, "a")
			return seen.survivors[1] and seen.survivors[1].client_url ~= json.null
		end, 30, "a is seen", 0.5)
		assert.equal(3, code)
		assert.equal(2, seen.survivors[1].revision)
		assert.is_true(seen.survivors[1].log.index >= 4)
		assert.same(seen.survivors[1].log, seen.data_dir.log)
		local _, text = diagnose(w, "b")
		assert.matches("a: revision 2, .*run the command below on a%.", text)
		w:stop "a"
		follow(w, "a", seen.restore.snapshot, tools)
		restore_all(w, seen, tools)
		w:boot_all "a b c"
		w:converge "a b c"
		w:must_get("c", "k", "v")
	end)

	world.it("with a login, which nobody gets without quorum, the database is copied, and the JSON commands restore it", function(w)
		local tools = assert(tools_of(w))
		w.policy.timeout = "30"
		w:founded "a b c"
		w:must_put("a", "k", "v")
		assert(fs.write(w.root .. "/password", "pw", { mode = "0600" }))
		local ctl = { tools .. "/etcdctl", "--endpoints=" .. w:client "a" }
		for _, words in ipairs { { "user", "add", "root:pw" }, { "user", "grant-role", "root", "root" }, { "auth", "enable" } } do
			world.succeed(ctl[1], ctl[2], table.unpack(words))
		end
		w.etcd.user, w.etcd.password_file = [["root"]], ("%q"):format(w.root .. "/password")
		for name in ("b c"):gmatch "%S" do w:kill(name) end
		world.wait(function() return not w:health "a" end, 30, "a has noticed")
		w:wipe "b"
		w:wipe "c"
		local _, seen = found(w, "a")
		w:stop "a"
		follow(w, "a", seen.restore.snapshot, tools)
		restore_all(w, seen, tools)
		w:boot_all "a b c"
		for name in ("a b c"):gmatch "%S" do w:must_work(name) end
		assert.matches("^k\nv\n", world.succeed(ctl[1], "--endpoints=" .. w:client "c", "--user=root:pw", "get", "k"))
	end)

	world.it("a disk that was put back from a later snapshot of its volume than the others': its etcd runs, and takes no part", function(w)
		w:founded "a b c"
		local function snapshot(name) world.succeed("cp", "-a", w.machines[name].data, w.root .. "/volume-" .. name) end
		local function write(via, from, to)
			for i = from, to do w:must_put(via, "k" .. i, "v") end
		end
		write("a", 1, 5)
		snapshot "a"
		snapshot "b"
		write("a", 6, 15)
		w:must_get("c", "k15", "v")
		snapshot "c"
		for name in ("a b c"):gmatch "%S" do w:kill(name) end
		for name in ("a b c"):gmatch "%S" do
			w:wipe(name)
			world.succeed("mv", w.root .. "/volume-" .. name, w.machines[name].data)
		end
		w:boot_all "a b"
		w:must_work "a"
		write("a", 20, 40)
		w:boot "c"
		local _, text
		world.wait(function()
			_, text = diagnose(w, "c")
			return text:find("is running but not healthy, although cluster", 1, true)
		end, 10, "c is told apart from the others", 0.5)
		has(text, "If this disk was restored from a volume snapshot (and only then), stop the service, move " .. w.machines.c.data .. "/member away")
		_, text = diagnose(w, "a")
		assert.matches("find out why c %(%x+%) is unhealthy", text)
		w:stop "c"
		w:wipe "c"
		w:boot "c"
		w:converge "a b c"
	end)

	world.it("nobody is told to restore while a leader may be being elected", function(w)
		w:founded "a b c"
		for name in ("b c"):gmatch "%S" do w:kill(name) end
		w:wipe "c"
		world.wait(function() return not w:health "a" end, 30, "a has noticed")
		local code, run = w:ends("c", { policy = { timeout = "2" } })
		assert.equal(3, code)
		has(run:log(), "shows no quorum at the moment (2 of its 3 voters must run) and may be electing a leader")
		assert.is_nil(run:log():find "restore" or run:log():find "recover", run:log())
		code, run = w:ends("c", { policy = { timeout = "8" } })
		assert.equal(3, code)
		has(run:log(), "run `etcd-bootstrap recover` on a survivor")
		run = w:beside("c", "diagnose", { "--timeout", "1" }) -- which is too short to know
		assert.equal(3, run:exit(60))
		has(run:stdout(), "retry in a few seconds")
		assert.is_nil(run:stdout():find "restore%f[%A]" or run:stdout():find "recover", run:stdout())
		-- One that is elected while diagnose looks on leaves nothing to restore.
		run = w:beside("a", "diagnose", { etcd = { extra = "{ ETCD_ELECTION_TIMEOUT = \"10000\" }" } })
		w:boot "b"
		assert.equal(0, run:exit(60))
		assert.is_nil(run:stdout():find "restore%f[%A]" or run:stdout():find "recover", run:stdout())
	end)

	world.it("says what run would do, and what holds it back", function(w)
		w:list { "a", "b" }
		world.succeed("mkdir", "-p", w:machine("a").data .. ".state")
		world.write(w.machines.a.data .. ".state/pause", "")
		local code, text = diagnose(w, "a")
		assert.equal(3, code)
		has(text, "what `etcd-bootstrap run` would do now:\n  wait: waiting to bootstrap: 1 of 2 nodes confirmed an empty data directory\n")
		has(text, "waiting for b: connection refused; etcd-bootstrap must be running on that node")
		has(text, ("remove %s.state/pause"):format(w.machines.a.data))
		has(text, "with the same instance list, on b")
		assert.is_nil(text:find("recover", 1, true))
	end)

	world.it("finds nothing wrong where nothing is", function(w)
		w:founded "a"
		local code, text = diagnose(w, "a")
		assert.equal(0, code)
		has(text, "what to do:\n  nothing: etcd on this node is healthy\n")
		local _, seen = found(w, "a")
		assert.equal("start", seen.plan.action)
		assert.same({ json.null, {}, json.null }, { seen.lost, seen.survivors, seen.restore })
	end)
end)
