-- Compares `backup` with `etcdctl snapshot save` on a real etcd. Prints rows of label, measurement and goal.
-- Usage: etcd-bootstrap lua tools/bench/backup.lua TURNS MB RUNS, where TURNS is the compiled turns.c
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local fs = require "core.fs"
local task = require "core.task"
local world = require "spec.integration.world"

local turns, megabytes, runs = arg[1], tonumber(arg[2]), tonumber(arg[3])

-- Takes 5 MiB parts, as S3 does, and is slower than etcd.
local SLOW_STORE = [[{
	what = "a slow store", list = function() return {} end, get = function() end, remove = function() return true end,
	put = function(_, read)
		while read(5 << 20) do task.sleep(0.05) end
		return true
	end,
}]]

local function cpu_seconds(pid)
	local user, system = assert(fs.read("/proc/" .. pid .. "/stat")):match("%)" .. (" %S+"):rep(11) .. " (%d+) (%d+)")
	return (user + system) / 100
end

local function sample(w, start)
	local pid = w.machines.a.run.pid
	local began, cpu = task.now(), cpu_seconds(pid)
	local run = start()
	assert(run.child:wait().status == 0, run:log())
	return { wall = task.now() - began, cpu = cpu_seconds(pid) - cpu, memory = tonumber(run:stdout():match " (%S+)") }
end

local function median(samples, key)
	table.sort(samples, function(a, b) return a[key] < b[key] end)
	return samples[#samples // 2 + 1][key]
end

local function measure(w)
	local dir = w.root .. "/backups"
	w.etcd.extra = '{ ETCD_QUOTA_BACKEND_BYTES = "8589934592" }'
	w:founded "a"
	local value = crypto.base64(crypto.random(100):rep(10000))
	for i = 1, megabytes do
		assert(cluster.call(w:client "a", "/v3/kv/put", { key = crypto.base64("key" .. i), value = value }, nil, 60))
	end

	-- turns counts only statuses from 126 on as failures.
	local wrap = { turns, "1", "sh", "-c", '"$@" || exit 126', "sh" }
	local function backup(store)
		return w:beside("a", "backup", { wrap = wrap, policy = { backup = ("{ to = %s }"):format(store) } })
	end
	local etcdctl = { "etcdctl", "--endpoints", w:client "a", "snapshot", "save", dir .. "/etcdctl.db" }
	etcdctl = table.move(etcdctl, 1, #etcdctl, #wrap + 1, { table.unpack(wrap) })
	local ours, theirs = {}, {}
	for i = 1, runs do
		ours[i] = sample(w, function() return backup(("directory { path = %q }"):format(dir)) end)
		theirs[i] = sample(w, function() return w:process("etcdctl", etcdctl) end)
		world.succeed("rm", "-r", dir)
	end

	local function row(label, text, goal) print(("backup of %d MB: %s"):format(megabytes, label), text, goal) end
	local function compare(label, key, goal)
		local a, b = median(ours, key), median(theirs, key)
		row(label .. ", ours / etcdctl", ("%.2f / %.2f = %.2f"):format(a, b, a / b), goal)
	end
	compare("seconds", "wall", "<= 1.0")
	compare("etcd's CPU seconds", "cpu", "<= 1.1")
	compare("peak MB", "memory", "< 40 MB")
	row("peak MB with a slow store", sample(w, function() return backup(SLOW_STORE) end).memory, "< 40")
	row("etcd version; load average", world.etcd_version() .. "; " .. assert(fs.read "/proc/loadavg"):match "%S+", "")
end

local w = world.new()
local ok, message = pcall(measure, w)
if not ok then io.stderr:write(tostring(message), "\n", w:tails(), "\n") end
w:close()
os.exit(ok)
