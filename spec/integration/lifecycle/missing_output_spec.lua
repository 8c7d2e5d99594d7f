-- Without its variables, etcd starts a cluster of its own on localhost. No unit or job may let that happen after a
-- `run` that has succeeded, but has written its output elsewhere.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local manual = require "spec.integration.lifecycle.manual"
local nodes = require "spec.integration.lifecycle.nodes"
local world = require "spec.integration.world"

local GUIDE = "guides/systemd-and-upstart.md"
local UNIT, DROP_IN = "/etc/systemd/system/etcd.service", "/etc/systemd/system/etcd.service.d/run.conf"
local JOB = "/etc/init/etcd.conf"
local POLICY = 'return { discover = static { %q } }\n' -- prints the variables
local START_UNIT = "systemctl daemon-reload; systemctl start --no-block etcd"

local function custom(name)
	return world.read("examples/custom-templates/services/" .. name)
end

-- A shell stops at a missing file by itself, so the last two get an empty one.
local CASES = {
	{ name = "examples/etcd.service", path = UNIT, text = world.read "examples/etcd.service" },
	{ name = "the guide's drop-in", path = DROP_IN, text = manual.block(GUIDE, DROP_IN) },
	{ name = "the unit of the Lua template", path = UNIT, text = custom "lua.service" },
	{ name = "the custom drop-in", path = DROP_IN, text = custom "drop-in.conf" },
	{ name = "the unit of the env template", path = UNIT,
		text = custom "env.service":gsub("ExecStartPre=", "%0touch /run/etcd/etcd.env\n%0", 1) },
	{ name = "the guide's upstart job", path = JOB, text = manual.block(GUIDE, JOB):gsub("respawn\n", ""),
		start = "touch /var/run/etcd.env; initctl start --no-wait etcd" },
}

local function starts_etcd(node, case)
	local policy = POLICY:format(node.address)
	node:power_on()
	node:run("systemctl unmask etcd\n" .. manual.save("/etc/etcd-bootstrap.lua", policy)
		.. manual.save("/etc/etcd-bootstrap/policy.lua", policy)
		.. manual.save(case.path, (case.text:gsub(" %-%-output %S+", ""))) .. (case.start or START_UNIT))
	node:await "ETCD_INITIAL_CLUSTER="
	local function started() return node:journal():find "starting an etcd server" end
	world.wait(function()
		if case.path == JOB then return started() or node:run "initctl status etcd":find "stop/" end
		return started() or node:journal():find "etcd%.service: Control process exited"
	end, 30, case.name .. " fails or starts etcd")
	nodes.power_off { node }
	return started()
end

describe("if `run` does not write the file that etcd reads,", function()
	world.it("no unit or job starts etcd", function(w)
		if nodes.missing() then pending(nodes.missing()) end
		local site <close> = nodes.site(w)
		site:build_image(manual.UPSTART)
		local unguarded = {}
		for i, case in ipairs(CASES) do
			if starts_etcd(site:add("n" .. i, "10.0.0.1" .. i), case) then table.insert(unguarded, case.name) end
		end
		assert.same({}, unguarded)
	end)
end)
