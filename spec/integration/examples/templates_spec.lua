-- A shell and a real systemd start etcd from the outputs of examples/custom-templates.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local marker = require "standing.marker"
local readers = require "spec.support.readers"
local systemd = require "spec.integration.systemd"
local task = require "core.task"
local world = require "spec.integration.world"

local DATA = [[/it's a "100%n" $HOME `id` \ dir]]

-- Copies the example to a node, with the test's addresses and paths and a marker.
-- Returns a function that builds the command line of an etcd-bootstrap command.
local function install(w, name, format)
	local dir = w:machine(name).dir
	world.succeed("cp", "-r", "examples/custom-templates/.", dir)
	local discover = ("static { file = %q, self = %q }, marker = file { path = %q }, interval = 0.2")
		:format(w:machine(name).list, name, w.root .. "/marker.json")
	world.write(dir .. "/policy.lua", (world.read(dir .. "/policy.lua"):gsub("static %b{}", discover)
		:gsub("/run/etcd", dir):gsub("/etc/init", dir):gsub("/run/systemd/system", dir .. "/units")))
	return function(command)
		return world.binary, command, dir .. "/policy.lua", "--set", "format=" .. format, "--set", "data_dir=" .. dir .. DATA
	end
end

-- Each consumer prepares a node, and returns functions that run a command there and that start etcd.
local consumers = {}

function consumers.shell(w, name)
	return world.succeed, function()
		w:process(name, { "sh", "-c", 'set -a; . "$0"; exec "$1"', w:machine(name).output, world.etcd })
	end
end

-- Upstart is no longer packaged, so a model of its parser reads the job.
function consumers.upstart(w, name)
	return world.succeed, function()
		local job = w:machine(name).dir .. "/etcd.conf"
		assert.equal("etcd", readers.upstart_command(world.read(job)))
		w:process(name, { world.etcd, env = readers.upstart(job) })
	end
end

function consumers.systemd(w, name)
	local node = w:machine(name)
	world.succeed("mkdir", "-p", node.dir .. "/units/etcd.service.d")
	local etcd = world.succeed("sh", "-c", "command -v " .. world.etcd):gsub("%s+$", "")
	world.write(node.dir .. "/units/etcd.service",
		("[Service]\nEnvironmentFile=-%s\nExecStart=/usr/local/bin/%s\n"):format(node.output, etcd:match "[^/]+$"))
	local enter = systemd.boot(w, name, etcd)
	local function succeed(...)
		local result = enter(...)
		assert.equal(0, result.status, result.stderr)
	end
	return succeed, function() succeed("systemctl", "start", "etcd") end
end

local function forms_cluster(w, nodes)
	w:list { "a", "b", "c" }
	for name, node in pairs(nodes) do
		node.command = install(w, name, node.format)
		node.run, node.start = consumers[node.consumer](w, name)
	end
	for _, node in pairs(nodes) do node.task = task.spawn(pcall, node.run, node.command "run") end
	for _, node in pairs(nodes) do assert(node.task:join()) end
	local reserved = assert(marker.parse(world.read(w.root .. "/marker.json")))
	for _, node in pairs(nodes) do node.start() end
	assert.equal(reserved.cluster_id, w:converge "a b c")
	for name, node in pairs(nodes) do
		node.run(node.command "finish")
		assert.truthy(fs.stat(w:machine(name).dir .. DATA .. "/member/snap/db"), name)
	end
	reserved.confirmed = true
	assert.same(reserved, marker.parse(world.read(w.root .. "/marker.json")))
	for name, node in pairs(nodes) do
		if node.consumer == "systemd" then w:stop(name) end -- removes its cgroup
	end
end

describe("examples/custom-templates", function()
	world.it("forms a cluster from the three text templates", function(w)
		forms_cluster(w, {
			a = { format = "env", consumer = "shell" },
			b = { format = "systemd", consumer = "systemd" },
			c = { format = "upstart", consumer = "upstart" },
		})
	end)

	world.it("forms a cluster from the Lua template", function(w)
		forms_cluster(w, {
			a = { format = "lua", consumer = "shell" },
			b = { format = "lua", consumer = "systemd" },
			c = { format = "lua", consumer = "shell" },
		})
	end)
end)
