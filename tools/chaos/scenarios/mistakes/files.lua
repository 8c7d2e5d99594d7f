-- The files of a node: its policy, its etcd package, its certificates and its password.
-- SPDX-License-Identifier: MIT
local catalog = require "tools.chaos.scenarios.mistakes.catalog"
local client = require "tools.chaos.client"
local cluster = require "spec.integration.cluster"
local fleet = require "tools.chaos.fleet"
local fs = require "core.fs"
local lists = require "tools.chaos.lists"
local pki = require "spec.integration.pki"
local policy = require "tools.chaos.scenarios.mistakes.policy"
local sequence = require "tools.chaos.scenarios.mistakes.sequence"
local version = require "etcd.version"
local world = require "spec.integration.world"

local files = {}

-- A wrong path may be relative or a default, so a node's directory is also its working directory and its /var/lib.
-- Linux may share out the CPU by session: without one each, all supervisors together would get as much as one etcd.
local ISOLATED = { "setsid", "--wait", "unshare", "-m", "sh", "-c",
	'mount --bind "$0" /var/lib && cd "$0" && exec "$@"' }

local function write_policy(trial, node, tree)
	local addresses = {}
	for _, one in ipairs(trial.fleet.nodes) do addresses[one.name] = one.address end
	local text = policy.text(tree, { node = node.dir, shared = trial.world.root, addresses = addresses })
	assert(fs.write(node.dir .. "/policy.lua", text))
end

-- Installs an etcd, as a link in order to save memory.
local function install(node, program)
	local binary, link = assert(fs.realpath(assert(version.path(program)))), node.dir .. "/bin/etcd"
	if fs.realpath(link) == binary then return end
	world.succeed("ln", "-s", binary, link .. ".new")
	assert(os.rename(link .. ".new", link))
end

---(waits) Puts a mistake on a node's disk.
---@param trial MistakesTrial
---@param node ChaosNode
---@param mistake Mistake
function files.make_mistake(trial, node, mistake)
	if mistake.kind == "file" then return trial.fleet:damage_file(node, mistake.target, mistake.value) end
	node.mistake = sequence.name(mistake)
	if mistake.kind == "etcd" then return install(node, assert(cluster.binary(mistake.target))) end
	write_policy(trial, node, catalog.policy(trial.setup, mistake))
end

---(waits) Gives a node its correct files. A node replaces the certificate that it has issued to itself.
---@param trial MistakesTrial
---@param node ChaosNode
function files.correct(trial, node)
	fleet.restore_files(node)
	write_policy(trial, node, policy.correct(trial.setup))
	install(node, world.etcd)
	node.mistake = nil
end

local function prepare(trial, node)
	node.tls = trial.world.tls -- for our own requests
	function node.command_line(command, ...)
		local argv = lists.concat(ISOLATED, { node.dir, world.binary, command, "/var/lib/policy.lua", ... })
		argv.env = { HOME = node.dir, XDG_STATE_HOME = false }
		return argv
	end
	assert(fs.mkdir(node.dir .. "/bin"))
	assert(fs.write(node.dir .. "/password", client.PASSWORD, { mode = "0600" }))
	if node.tls then
		local dir = trial.world.root .. "/ca"
		pki.issue(dir, "node", { node.address, "127.0.0.1" })
		world.succeed("cp", dir .. "/ca.crt", dir .. "/ca.key", dir .. "/node.crt", dir .. "/node.key", node.dir)
	end
	files.correct(trial, node)
end

---(waits) Creates the nodes with their correct files.
---@param trial MistakesTrial
function files.create_nodes(trial)
	if trial.setup.tls ~= "plain" then pki.self_issuing(trial.world) end
	for _, node in ipairs(trial.fleet:list(table.concat(policy.NODES, " "))) do prepare(trial, node) end
end

return files
