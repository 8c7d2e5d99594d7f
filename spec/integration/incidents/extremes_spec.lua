-- `diagnose` beside an etcd that is still healthy, although a measurement is extreme.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local fs = require "core.fs"
local json = require "core.json"
local kept = require "spec.integration.kept"
local private_network = require "spec.integration.private_network"
local proc = require "core.proc"
local tables = require "util.tables"
local world = require "spec.integration.world"

local function diagnose(w, name)
	local run = w:beside(name, "diagnose", { "--json", policy = { keep = ("{ listen = %q }"):format(w:address(name) .. ":2382") } })
	run:exit(30)
	return assert(json.decode(run:stdout()))
end

-- Waits for a report in which a test fails, although no problem is listed.
local function await_failure(w, name, test)
	return world.wait(function()
		local report = diagnose(w, name)
		local quiet = not report.problems[1] and tables.find(report.checks, "name", "supervisor").result == "ok"
		return quiet and tables.any(report.checks, function(check) return check.name == test and check.result == "failed" end)
			and report, report.advice[1]
	end, 30, test .. " fails on a healthy node")
end

-- Gives a process 1 % of a CPU, in a new cgroup of either version, until the result is closed.
local function throttle(w, pid)
	local v1 = fs.stat "/sys/fs/cgroup/cpu/cpu.cfs_quota_us"
	local root = v1 and "/sys/fs/cgroup/cpu" or "/sys/fs/cgroup"
	local group = root .. "/" .. w.root:match "[^/]*$"
	local home = root .. world.read(("/proc/%d/cgroup"):format(pid)):match(v1 and "[:,]cpu%f[:,][^:]*:([^\n]*)" or "0::([^\n]*)")
	local made = assert(proc.run { "sh", "-ec", 'mkdir "$0"; { echo 1000 >"$0/$1" && echo $2 >"$0/cgroup.procs"; } || ! rmdir "$0"',
		group, v1 and "cpu.cfs_quota_us" or "cpu.max", tostring(pid), timeout = 20 })
	if made.status ~= 0 then busted.pending("needs a cgroup with the cpu controller: " .. made.stderr) end
	return setmetatable({}, { __close = function()
		world.succeed("sh", "-c", 'for pid in $(cat "$0/cgroup.procs"); do echo $pid >"$1/cgroup.procs"; done; rmdir "$0"', group, home)
	end })
end

describe("diagnose on a healthy node", function()
	world.it("advises on an etcd that is starved of CPU time", function(w)
		kept.founded(w, "a b c")
		do
			local _ <close> = throttle(w, kept.child(w, "c"))
			assert.matches("^etcd is starved of CPU time.*raise its CPU limit", await_failure(w, "c", "cpu").advice[1])
		end
		world.await_match("^nothing", function() return diagnose(w, "c").advice[1] end)
		kept.stop_all(w, "a b c")
	end)

	world.it("advises on a link that passes no large packets, before any write needs one", function(w)
		local _ <close> = private_network.attach(w)
		kept.founded(w, "a b c")
		local function filter(rule)
			local argv = w.network:wrap(w:address "b")
			table.insert(argv, "nft")
			table.insert(argv, ("flush ruleset\ntable ip f {\nchain i {\ntype filter hook input priority 0\n%s\n}\n}"):format(rule))
			world.succeed(table.unpack(argv))
		end
		filter(("ip saddr %s tcp dport 2380 meta length > 1400 drop"):format(w:address "c"))
		assert.matches("correct the MTU on b", await_failure(w, "c", "peer").advice[1])
		filter ""
		world.await_match("^nothing", function() return diagnose(w, "c").advice[1] end)
		kept.stop_all(w, "a b c")
	end)
end)
