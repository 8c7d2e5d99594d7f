-- The three nodes: their files, and their service as a service manager controls it.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.disaster.client"
local cluster = require "spec.integration.cluster"
local fs = require "core.fs"
local http = require "core.http"
local pki = require "spec.integration.pki"
local policy = require "tools.chaos.mistakes.policy"
local site = require "tools.chaos.site"
local version = require "etcd.version"
local world = require "spec.integration.world"

local fleet = {}

-- A wrong path may be relative or a default, so a node's directory is also its working directory and its /var/lib.
-- Linux may share out the CPU by session: without one each, all supervisors together would get as much as one etcd.
local ISOLATED = { "setsid", "unshare", "-m", "sh", "-c", 'mount --bind "$0" /var/lib && cd "$0" && exec "$@"' }

---@class MistakesNode
---@field name string
---@field address string
---@field dir string
---@field tls table?  for the test's own requests
---@field binary string  the etcd-bootstrap that it runs
---@field service table?  the process of `supervise`
---@field originals table<string, string>  the content of each file that a mistake has replaced

---@class MistakesFleet
---@field setup MistakesSetup
---@field site ChaosSite
---@field world table
---@field nodes MistakesNode[]  also by name
local Fleet = {}
Fleet.__index = Fleet

---@param node MistakesNode
---@return boolean
function fleet.running(node)
	return node.service ~= nil and not node.service.done
end

---(waits) Returns the body of one of the supervisor's endpoints, if its status is 200.
---@param node MistakesNode
---@param path string
---@return string?
function fleet.page(node, path)
	local response = http.request { url = ("http://%s:%d%s"):format(node.address, policy.STATUS_PORT, path), timeout = 2 }
	return response and response.status == 200 and response.body or nil
end

---Starts a command of etcd-bootstrap on a node, and returns its process.
---@param node MistakesNode
---@param command string
---@param ... string  arguments
---@return table
function Fleet:spawn(node, command, ...)
	local words = { node.dir, node.binary, command, "/var/lib/policy.lua", ... }
	local argv = table.move(words, 1, #words, #ISOLATED + 1, { table.unpack(ISOLATED) })
	argv.env = { HOME = node.dir, XDG_STATE_HOME = false }
	return self.world:process(node.name, argv)
end

---Starts the service if it is not running.
---@param node MistakesNode
function Fleet:start(node)
	if not fleet.running(node) then node.service = self:spawn(node, "supervise") end
end

---(waits) Reloads, restarts or power-cycles the nodes, all at once. A service that has exited is started.
---@param action "reload"|"restart"|"power"
---@param nodes MistakesNode[]
function Fleet:apply(action, nodes)
	for _, node in ipairs(nodes) do
		if action == "power" then self.site:kill(node.name) else node.service:kill(action == "reload" and "HUP" or "TERM") end
	end
	for _, node in ipairs(action == "restart" and nodes or {}) do node.service:exit(30) end
	for _, node in ipairs(nodes) do self:start(node) end
end

---@param node MistakesNode
---@param tree table  see policy.lua
function Fleet:write_policy(node, tree)
	local addresses = {}
	for _, one in ipairs(self.nodes) do addresses[one.name] = one.address end
	local text = policy.text(tree, { node = node.dir, shared = self.world.root, addresses = addresses })
	assert(fs.write(node.dir .. "/policy.lua", text))
end

---Installs an etcd, as a link in order to save memory.
---@param node MistakesNode
---@param minor string?  by default that of the cluster
function fleet.install(node, minor)
	local binary = assert(version.path(minor and assert(cluster.binary(minor)) or world.etcd))
	world.succeed("ln", "-s", assert(fs.realpath(binary)), node.dir .. "/bin/etcd.new")
	assert(os.rename(node.dir .. "/bin/etcd.new", node.dir .. "/bin/etcd"))
end

local function foreign(self, node, name)
	local dir = self.world.root .. "/foreign"
	if not fs.stat(dir) then pki.authority(dir) end
	pki.issue(dir, "node", { node.address })
	return assert(fs.read(dir .. "/" .. name:match "[^/]*$"))
end

---Replaces a file of a node until `undo`.
---@param node MistakesNode
---@param name string  relative to the node's directory
---@param damage "missing"|"empty"|"truncated"|"foreign"
function Fleet:damage(node, name, damage)
	local path = node.dir .. "/" .. name
	local file <close> = assert(io.open(path, "rb"))
	local head = file:read(1 << 16)
	-- `undo` installs etcd again, and a node replaces the certificate that it has issued to itself.
	node.originals[name] = not name:find "/" and head or nil
	if damage == "missing" then return assert(fs.remove(path)) end
	local content = damage == "foreign" and foreign(self, node, name)
		or head:sub(1, damage == "empty" and 0 or #head // 2)
	world.write(path, content)
	world.succeed("chmod", name == "bin/etcd" and "755" or "600", path)
end

---Gives a node its correct files again.
---@param node MistakesNode
function Fleet:undo(node)
	for name, content in pairs(node.originals) do assert(fs.write(node.dir .. "/" .. name, content, { mode = "0600" })) end
	node.originals = {}
	self:write_policy(node, policy.correct(self.setup))
	if fs.realpath(node.dir .. "/bin/etcd") ~= fs.realpath(assert(version.path(world.etcd))) then fleet.install(node) end
end

local function add_node(self, name)
	local w = self.world
	local machine = w:machine(name)
	local node = { name = name, address = machine.address, dir = machine.dir, tls = w.tls, binary = world.binary,
		originals = {} }
	assert(fs.mkdir(node.dir .. "/bin"))
	assert(fs.write(node.dir .. "/password", client.PASSWORD, { mode = "0600" }))
	if w.tls then
		local dir = w.root .. "/ca"
		pki.issue(dir, "node", { node.address, "127.0.0.1" })
		world.succeed("cp", dir .. "/ca.crt", dir .. "/ca.key", dir .. "/node.crt", dir .. "/node.key", node.dir)
	end
	self.nodes[#self.nodes + 1], self.nodes[name] = node, node
end

---@param setup MistakesSetup
---@return MistakesFleet
function fleet.new(setup)
	local place = site.new "supervise"
	local self = setmetatable({ setup = setup, site = place, world = place.world, nodes = {} }, Fleet)
	if setup.tls ~= "plain" then pki.self_issuing(self.world) end
	for _, name in ipairs(policy.NODES) do add_node(self, name) end
	for _, node in ipairs(self.nodes) do self:undo(node) end
	return self
end

return fleet
