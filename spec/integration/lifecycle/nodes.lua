-- Whole Debian nodes under systemd-nspawn, on a root that tools/debian caches.
-- A node's disk is an overlay on that root. It sees the working tree at /mnt/source.
-- The nodes are on a bridge in the test's network namespace, and have no route to anything else.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local isolated = require "spec.integration.isolated"
local proc = require "core.proc"
local release = require "spec.release.release"
local world = require "spec.integration.world"

local nodes = { SUBNET = "10.0.0", HOST = "10.0.1.1" } -- HOST is the test's own address
local Node, Site = {}, {}
Node.__index, Site.__index = Node, Site

---@class NodeKind
---@field root string  the option of tools/debian that caches the root
---@field missing fun(): string?  returns what else must be built first
---@field options fun(node: table): string[]  for systemd-nspawn
---@field own_network boolean?  it gets a new network namespace at each boot, which it may configure; the link is host0
---@field prepare fun(node: table)?  writes to the disk of a new node

---The default kind, which has the packages at /mnt/dist.
---@type NodeKind
local PACKAGES = {
	root = "--bootable",
	missing = function() return not fs.stat(release.deb(release.host_arch)) and "no packages (make deb tar)" or nil end,
	options = function() return { "--bind-ro=" .. release.dist .. ":/mnt/dist" } end,
}

local function root_of(kind)
	return isolated.cache .. "/debian/trixie" .. kind.root:sub(2)
end

local BOOT = [[
dir=$0 layers=$1
shift
rm -rf "$dir/work"
mkdir -p "$dir/work" "$dir/root"
mount -t cgroup2 none /sys/fs/cgroup
mount -t tmpfs none /run
mount -t overlay overlay -o "volatile,index=off,lowerdir=$layers,upperdir=$dir/disk,workdir=$dir/work" "$dir/root"
exec systemd-nspawn -q --boot --directory="$dir/root" --register=no --keep-unit --link-journal=no --resolv-conf=off \
	--timezone=off --console=read-only "$@" systemd.show_status=no systemd.firstboot=no \
	systemd.mask=console-getty.service systemd.mask=systemd-logind.service systemd.mask=timers.target
]]

local FILES = {
	["/etc/hosts"] = "127.0.0.1 localhost\n",
	["/etc/resolv.conf"] = "",
	["/etc/cloud/cloud-init.disabled"] = "",
	["/etc/systemd/journald.conf"] = "[Journal]\nStorage=volatile\nForwardToConsole=yes\nRateLimitBurst=0\n",
}

local ADDRESS_UNIT = [[
[Unit]
DefaultDependencies=no
Before=sysinit.target
[Service]
Type=oneshot
ExecStart=ip address add %s/16 dev host0
ExecStart=ip link set host0 up
]]

-- Keeps cloud-init away from metadata services, disks and the network.
local CLOUD_INIT = [[
datasource_list: [NoCloud]
network: { config: disabled }
cloud_init_modules: [write_files]
cloud_config_modules: [runcmd]
cloud_final_modules: [scripts_user]
]]

---Writes a file to the disk of a node that is off. A script becomes executable.
function Node:write(path, text)
	path = self.disk .. path
	world.succeed("mkdir", "-p", path:match "^.*/")
	world.write(path, text)
	if text:find "^#!" then world.succeed("chmod", "+x", path) end
end

---Has cloud-init run user data at the node's first boot.
function Node:seed(user_data)
	self:write("/etc/cloud/cloud.cfg.d/99-test.cfg", CLOUD_INIT)
	self:write("/var/lib/cloud/seed/nocloud/meta-data", ("instance-id: %s\n"):format(self.name))
	self:write("/var/lib/cloud/seed/nocloud/user-data", user_data)
	world.succeed("mknod", self.disk .. "/etc/cloud/cloud-init.disabled", "c", "0", "0") -- an overlay's deleted file
end

---Writes a unit to the disk of a node that is off, and has a target start it.
function Node:enable(unit, text, target)
	self:write("/etc/systemd/system/" .. unit, text)
	local wants = ("%s/etc/systemd/system/%s.wants"):format(self.disk, target or "multi-user.target")
	assert(fs.mkdir(wants))
	world.succeed("ln", "-s", "../" .. unit, wants)
end

-- The link of an own network namespace disappears with it, but only some time after the node's last process.
local function disconnect(node)
	proc.run { "ip", "link", "delete", node.network and "v" .. node.network or "vb-" .. node.name, timeout = 60 }
end

function Node:power_on()
	local argv = { "nsenter", "-t", self.network or tostring(proc.pid()), "-n", "spec/integration/container.sh",
		self.dir, "sh", "-ec", BOOT, self.dir, self.layers, "--machine=" .. self.name,
		"--bind-ro=" .. world.here .. ":/mnt/source", table.unpack(self.kind.options(self)) }
	if self.kind.own_network then
		disconnect(self)
		table.insert(argv, "--network-bridge=br0")
	end
	self.boot = self.world:process(self.name, argv)
	table.insert(self.boots, self.boot)
end

---Returns the journal of the last boot.
function Node:journal()
	return self.boot:stdout()
end

function Node:await(pattern)
	return world.wait(function()
		assert.is_nil(self.boot.done, self.boot:log())
		return self:journal():match(pattern)
	end, 30, ("%s logs %s"):format(self.name, pattern))
end

local function init_pid(dir)
	return world.succeed("pgrep", "-x", "systemd", "-P", world.read(dir .. "/pid"):match "%d+"):match "%d+"
end

---Returns the command that runs a script as root on the booted node with this directory.
function nodes.command(dir, script)
	return { "nsenter", "-t", init_pid(dir), "-m", "-u", "-i", "-n", "-p", "-r", "-w",
		"env", "-i", "PATH=/usr/local/bin:/usr/sbin:/usr/bin", "bash", "-ec", script }
end

---Starts a script as root. Returns a function that waits for it to succeed, and returns its output.
function Node:spawn(script)
	self:await "Reached target basic%.target"
	local run = self.world:process(self.name, nodes.command(self.dir, script))
	return function(seconds)
		assert.equal(0, run:exit(seconds), script .. "\n" .. run:log())
		return run:stdout()
	end
end

function Node:run(script)
	return self:spawn(script)()
end

function Node:shut_down()
	self:await "Reached target basic%.target"
	world.succeed("kill", "-s", "RTMIN+4", init_pid(self.dir))
	self.boot:exit()
end

---Cuts the power of several nodes at once.
function nodes.power_off(list)
	for _, node in ipairs(list) do node.boot:kill "TERM" end
	for _, node in ipairs(list) do node.boot:exit() end
end

-- Returns the ID of a process that holds a network namespace with the address.
local function connect(w, name, address)
	local holder = w:process(name, { "unshare", "--net", "sh", "-c", "echo connected >&2; exec sleep infinity" })
	holder:says "connected"
	world.succeed("sh", "-ec", [[ip link add "v$0" master br0 up type veth peer name eth0 netns "$0"
		printf 'link set lo up\naddr add %s/16 dev eth0\nlink set eth0 up\n' "$1" | nsenter -t "$0" -n ip -batch -]],
		tostring(holder.pid), address)
	return tostring(holder.pid)
end

---Returns a new node, which is off.
function Site:add(name, address)
	local dir = self.world:machine(name, { address = address }).dir
	local node = setmetatable({ world = self.world, name = name, address = address, dir = dir, disk = dir .. "/disk",
		kind = self.kind, layers = self.layers, boots = {} }, Node)
	if self.kind.own_network then
		node:enable("address.service", ADDRESS_UNIT:format(address), "sysinit.target")
	else
		node.network = connect(self.world, name, address)
	end
	node:write("/etc/hostname", name .. "\n")
	node:write("/etc/machine-id", ("%032x\n"):format(#self + 1)) -- without one, systemd would enable every unit
	for path, text in pairs(self.layers == root_of(self.kind) and FILES or {}) do node:write(path, text) end
	if self.kind.prepare then self.kind.prepare(node) end
	table.insert(self, node)
	return node
end

---Runs a script on a node, whose disk is then the machine image of all further nodes.
function Site:build_image(script)
	local builder = self:add("builder", "10.0.1.2")
	builder:power_on()
	builder:run(script)
	builder:shut_down()
	self.layers = builder.disk .. ":" .. self.layers
end

local function print_journal(node)
	local lines = {}
	for line in node:journal():gmatch "[^\r\n]+" do
		local routine = line:find '"level":"[iw]' or line:find "systemd%[1%]" and not line:find "etcd"
		if not routine then table.insert(lines, line:sub(1, 400)) end
	end
	print(("==> the journal of %s\n%s"):format(node.name, table.concat(lines, "\n", math.max(1, #lines - 25))))
end

function Site:__close(failure)
	for _, node in ipairs(self) do
		if node.boot and not node.boot.done then
			if failure then print_journal(node) end
			nodes.power_off { node }
		end
		disconnect(node)
	end
	world.succeed("ip", "link", "delete", "br0")
end

---Returns why there can be no nodes here, or nil.
---@param kind NodeKind?
function nodes.missing(kind)
	kind = kind or PACKAGES
	if proc.uid() ~= 0 then return "requires root" end
	if not fs.stat(root_of(kind)) then return ("no root for the nodes (tools/debian 13 %s)"):format(kind.root) end
	if kind.missing() then return kind.missing() end
	if world.succeed("ip", "route") ~= "" then return "requires a network namespace of its own, as under tools/test" end
end

---Returns an empty list of nodes, which must be closed.
---@param kind NodeKind?
function nodes.site(w, kind)
	kind = kind or PACKAGES
	assert.is_nil((nodes.missing(kind)))
	assert(world.succeed("stat", "--file-system", "--format=%T", w.root) ~= "overlayfs\n",
		w.root .. " is on overlayfs, which cannot hold a node's disk; mount a volume at /tmp, or set TMPDIR")
	-- Without its own MAC address, a bridge takes that of a port, and ARP entries go stale.
	world.succeed("ip", "link", "add", "br0", "address", "02:00:00:00:00:01", "up", "type", "bridge")
	world.succeed("ip", "address", "add", nodes.HOST .. "/16", "dev", "br0")
	return setmetatable({ world = w, kind = kind, layers = root_of(kind) }, Site)
end

return nodes
