-- Nodes of lifecycle/nodes.lua that run a real Docker engine and containerd, and the images that tools/image builds.
-- The nodes may configure their own network. The rest of /proc/sys is the host's, and stays read-only.
-- SPDX-License-Identifier: MIT
local busted = require "busted"
local fs = require "core.fs"
local nodes = require "spec.integration.lifecycle.nodes"
local world = require "spec.integration.world"

local engine = {}

engine.IMAGES = world.succeed("realpath", "-m", (os.getenv "BUILD" or "build") .. "/images"):match "[^\n]+"

-- Containers use a resolver at which nothing listens, so a lookup fails at once.
local DAEMON = '{ "dns": ["127.0.0.1"] }\n'

local function prepare(node)
	node:write("/etc/docker/daemon.json", DAEMON)
	node:write("/etc/resolv.conf", "nameserver 127.0.0.1\n")
	node:write("/etc/hosts", ("127.0.0.1 localhost\n%s %s\n"):format(node.address, node.name))
end

local function options(node)
	local list = { "--capability=CAP_BPF", "--system-call-filter=@keyring bpf",
		"--bind-ro=" .. engine.IMAGES .. ":/mnt/images" }
	-- The node's disk is an overlay, which cannot hold the upper layer of another.
	for _, name in ipairs { "docker", "containerd" } do
		local directory = (node.storage or node.dir) .. "/" .. name
		assert(fs.mkdir(directory))
		table.insert(list, ("--bind=%s:/var/lib/%s"):format(directory, name))
	end
	return table.move(node.options or {}, 1, #(node.options or {}), #list + 1, list)
end

---Returns the tag that the images have besides `latest`. It changes with their sources.
---@return string?
function engine.tag()
	return (world.read(engine.IMAGES .. "/tag") or ""):match "%x+"
end

---Before such a node is powered on, you can set its `options` for systemd-nspawn, and a directory as the `storage` for
---its images and containers.
---@type NodeKind
engine.NODES = {
	root = "--containers", own_network = true, prepare = prepare, options = options,
	missing = function() return not engine.tag() and "no images (make images)" or nil end,
}

---Returns a script that loads these images of tools/image into a node's Docker.
---@param ... string
function engine.load(...)
	return ("for image in %s; do docker load --quiet --input /mnt/images/$image.tar >&2; done\n")
		:format(table.concat({ ... }, " "))
end

---Declares a test on one node, which has loaded the images.
---@param images string[]
---@param body fun(node: table, w: table)
function engine.it(name, images, body)
	local missing = nodes.missing(engine.NODES)
	if missing then return busted.pending(name .. ": " .. missing) end
	world.it(name, function(w)
		local site <close> = nodes.site(w, engine.NODES)
		local node = site:add("a", nodes.SUBNET .. ".11")
		node:power_on()
		node:run(engine.load(table.unpack(images)))
		body(node, w)
	end)
end

return engine
