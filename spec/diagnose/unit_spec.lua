-- What systemd and its journal show of a failed unit. spec/integration/incidents has the same on a real systemd.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"

local POLICY = { path = "/etc/a.lua", output = { { path = "/run/a.env" } }, etcd = {} }
local FLAG = "flag provided but not defined: -x\n"

-- A later line replaces an earlier one.
local function service(more, policy)
	return ("Id=kv.service\nResult=exit-code\nExecMainCode=1\nExecMainStatus=2\nInvocationID=1f\n"
		.. "InactiveExitTimestampMonotonic=5\nExecStartPre={ argv[]=/usr/bin/etcd-bootstrap run %s ; pid=0 }\n%s")
		:format(policy or POLICY.path, more and more .. "\n" or "")
end

local function asking(units, journal)
	local outputs = { systemctl = units, journalctl = journal, id = "987\n" }
	return fresh("diagnose.unit", {
		["core.fs"] = { stat = function() return {} end, realpath = function(path) return path end },
		["core.proc"] = { run = function(argv) return outputs[argv[1]] and { status = 0, stdout = outputs[argv[1]] } end },
	})
end

local function failed(units, journal) return asking(units, journal).failed(POLICY) end

describe("a unit that has not been started", function()
	it("counts only if it fits how etcd has run here", function()
		local never = "Result=success\nActiveState=inactive\nUnitFileState=disabled\nInactiveExitTimestampMonotonic=0\n"
		local supervisor = service(never .. "Id=s.service\nExecStart={ path=/x ; argv[]=/usr/bin/etcd-bootstrap supervise /etc/a.lua ; }")
		local units = asking(supervisor .. "\n" .. service(never .. "ExecStart={ path=/usr/bin/etcd ; argv[]=etcd -x ; }"))
		local plain = units.of(POLICY, false)
		assert.same({ "kv.service", "inactive", true, { "/usr/bin/etcd", "-x" } }, { plain.name, plain.state, plain.disabled, plain.argv })
		assert.equal("s.service", units.of(POLICY, true).name)
		assert.is_nil(asking(supervisor).of(POLICY, false))
	end)
end)

describe("a failed unit", function()
	it("has etcd's exit and the unit's user", function()
		local found = failed(service "User=etcd", FLAG)
		assert.same({ "kv.service", 987, "flag" }, { found.name, found.uid, found.exit.class })
	end)

	it("belongs to the policy that it runs, or whose output it reads", function()
		assert.is_nil(failed(service(nil, "/etc/b.lua"), FLAG))
		assert.is_table(failed(service("EnvironmentFiles=/run/a.env (ignore_errors=no)", "/etc/b.lua"), FLAG))
	end)

	it("is ignored once another unit of the policy has started", function()
		assert.is_nil(failed(service() .. "\n" .. service "Result=success\nInactiveExitTimestampMonotonic=6", FLAG))
	end)

	it("has no exit if the journal is unreadable, or has only our own lines", function()
		assert.same({ name = "kv.service" }, failed(service()))
		assert.same({ name = "kv.service" }, failed(service(), "etcd-bootstrap: error: /x: permission denied\n"))
	end)

	it("has only etcd's last error while the next start is being prepared", function()
		assert.same({ name = "kv.service", error = "panic: new", retrying = true },
			failed(service "Result=success\nSubState=start-pre\nNRestarts=1", "panic: old\npanic: new\n"))
	end)

	it("is not found if systemctl fails", function()
		assert.is_nil(failed())
	end)
end)
