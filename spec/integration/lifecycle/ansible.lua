-- Runs a copy of examples/ansible against bare nodes, over SSH and sudo, under a writer.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local crypto = require "core.crypto"
local fs = require "core.fs"
local isolated = require "spec.integration.isolated"
local json = require "core.json"
local manual = require "spec.integration.lifecycle.manual"
local nodes = require "spec.integration.lifecycle.nodes"
local release = require "spec.release.release"
local world = require "spec.integration.world"
local writer = require "tools.chaos.writer"
local x509 = require "core.x509"

local ansible = { SECRET = "a-credential-in-the-policy" }
local Control = {}
Control.__index = Control

local BIN = os.getenv "ANSIBLE_BIN" or isolated.cache .. "/ansible/bin"
ansible.BIN = BIN

-- A server as a provider delivers it: with sshd, a user who may sudo, and a package mirror but no package lists.
local BARE = [[
DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends openssh-server sudo
useradd -m -p '*' admin
echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
mkdir /srv/mirror && cd /srv/mirror
for deb in /var/cache/apt/archives/*.deb; do
	name=$(dpkg-deb -f "$deb" Package).deb
	mv "$deb" "$name"
	dpkg-deb -f "$name"
	printf 'Filename: %s\nSize: %s\nSHA256: %.64s\n\n' "$name" "$(stat -c %s "$name")" "$(sha256sum "$name")"
done >Packages
rm -rf /etc/apt/sources.list.d/* /var/lib/apt/lists/*
echo 'deb [trusted=yes] file:/srv/mirror ./' >/etc/apt/sources.list
]]

local CONFIG = [[
[defaults]
remote_user = admin
private_key_file = DIR/id
interpreter_python = /usr/bin/python3
timeout = 60
[ssh_connection]
pipelining = true
ssh_args = -F none -o ControlMaster=auto -o ControlPersist=10m -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null
control_path = DIR/ssh-%%h
]]

function ansible.address(name)
	return ("%s.%d"):format(nodes.SUBNET, 10 + name:match "%d+")
end

---Boots new, bare hosts with names such as etcd4.
function Control:launch(...)
	for _, name in ipairs { ... } do
		self.node[name] = self.site:add(name, ansible.address(name))
		self.node[name]:power_on()
	end
	for _, name in ipairs { ... } do self.node[name]:await "Startup finished" end
end

function Control:power_on(name)
	self.node[name]:power_on()
	self.node[name]:await "Server listening on"
	self.node[name]:await "Finished systemd%-user%-sessions"
end

function Control:power_off(name)
	nodes.power_off { self.node[name] }
end

---Boots a host with a new disk.
function Control:reinstall(name)
	self:power_off(name)
	world.succeed("sh", "-ec", [[cd "$0"; mv disk old; mkdir -p disk/etc; mv old/etc/hostname old/etc/machine-id disk/etc
		rm -r old]], self.node[name].dir)
	self:power_on(name)
end

---Sets the hosts of the inventory.
function Control:inventory(names)
	local hosts = {}
	for i, name in ipairs(names) do hosts[i] = ("    %s: { ansible_host: %s }\n"):format(name, ansible.address(name)) end
	world.write(self.dir .. "/inventory.yml", (world.read "examples/ansible/inventory.yml"
		:gsub("  hosts:\n.*  vars:", "  hosts:\n" .. table.concat(hosts) .. "  vars:")))
end

---Uses a copy of the role's template, with these further entries of etcd.extra, and a short grace period.
function Control:template(extra)
	local text = world.read "examples/ansible/roles/etcd_bootstrap/templates/default.lua.j2"
		:gsub("extra = {", ("%%0 --[[ %s ]] %s"):format(ansible.SECRET, extra))
		:gsub("keep = {", "decide = steady { evict_after = 1 }, %0 interval = 2,")
	world.write(self.dir .. "/own.lua.j2", text)
	self.vars.etcd_bootstrap_template = "own.lua.j2"
end

---Uses the playbook of a checkout in which `make deb` has run, and neither a copied package nor an installed binary.
---An earlier build with a higher version lies beside the package.
function Control:use_checkout()
	world.succeed("sh", "-ec", [[dist=$0/checkout/build/dist architecture=$(dpkg --print-architecture)
		mkdir -p "$dist"; ln -s "$1/../static" "$dist/.."
		cp -r --parents examples/ansible "$0/checkout"
		touch -d yesterday "$dist/etcd-bootstrap_9.0.0_$architecture.deb"
		mv "$0/etcd-bootstrap.deb" "$dist/etcd-bootstrap_0.1.0_$architecture.deb"]], self.dir, release.dist)
	self.playbook, self.programs = "checkout/examples/ansible/site.yml", "/nonexistent"
end

---Starts the guide's command with further arguments.
function Control:start(arguments)
	world.write(self.dir .. "/group_vars/etcd.json", json.encode(self.vars))
	local command = manual.block("guides/ansible.md", "site.yml"):match "ansible%-playbook[^\n]*"
		:gsub("site%.yml", self.playbook)
	return self.world:process("control", { "env", "-C", self.dir, "HOME=" .. self.dir, "LC_ALL=C.UTF-8",
		("PATH=%s:%s:/usr/bin"):format(BIN, self.programs),
		"unshare", "--pid", "--fork", "--kill-child", -- ends the SSH connections with the run
		"sh", "-c", ("%s --diff -v %s 2>&1 </dev/null"):format(command, arguments or "") })
end

---Runs the playbook, expects an exit status (by default 0), and returns the output, which must have no secret.
function Control:play(arguments, status)
	local run = self:start(arguments)
	local got, output = run:exit(600), run:stdout()
	assert.equal(status or 0, got, output:sub(-6000))
	for _, text in ipairs { "PRIVATE KEY", ansible.SECRET, "DEPRECATION" } do
		assert.is_nil(output:find(text, 1, true), "the output has " .. text)
	end
	return output
end

function ansible.assert_unchanged(output)
	assert.matches("changed=0", output)
	assert.is_nil(output:match "changed=[1-9]", output:match "[^\n]*\nchanged: [^\n]*")
end

---Runs the playbook, and expects a refusal before any change.
function Control:refused(arguments, pattern)
	local output = self:play(arguments, 2)
	assert.matches(pattern, output)
	ansible.assert_unchanged(output)
end

---Returns, by host, when its service last stopped being active (`down`) and last became active (`up`).
function Control:uptimes(names)
	local times = {}
	for _, name in ipairs(names) do
		local shown = self.node[name]:run "systemctl show etcd-bootstrap"
		times[name] = { down = tonumber(shown:match "\nActiveExitTimestampMonotonic=(%d+)"),
			up = tonumber(shown:match "\nActiveEnterTimestampMonotonic=(%d+)") }
	end
	return times
end

---Calls a function, and returns the hosts whose service it stopped.
function Control:stopped_by(names, action)
	local before, stopped = self:uptimes(names), {}
	action()
	local after = self:uptimes(names)
	for _, name in ipairs(names) do
		if after[name].down ~= before[name].down then table.insert(stopped, name) end
	end
	return stopped
end

---Asserts that no host logged the stop of its service while that of another was stopped by a restart.
function Control:assert_took_turns(names)
	local spans = {}
	for _, name in ipairs(names) do
		local journal = self.node[name]:run "journalctl -u etcd-bootstrap -o short-unix"
		for from, rest in journal:gmatch "\n([%d.]+) %S+ systemd%[1%]: Stopping()" do
			local serving = journal:find("ready to serve client requests", rest, true)
			local to = serving and journal:sub(rest, serving):match ".*\n([%d.]+) "
			table.insert(spans, { name = name, from = tonumber(from), to = tonumber(to) or math.huge })
		end
	end
	for _, a in ipairs(spans) do
		for _, b in ipairs(spans) do
			world.invariant(assert, a.name == b.name or a.to < b.from or b.to < a.from,
				("%s and %s were stopped together"):format(a.name, b.name))
		end
	end
	return #spans
end

---Returns, by host, the contents of one of its TLS files, or of all three with the certificate first.
function Control:tls_files(names, file)
	local texts = {}
	for _, name in ipairs(names) do
		texts[name] = self.node[name]:run("cd /etc/etcd/pki; cat " .. (file or "node.crt node.key ca.crt"))
	end
	return texts
end

---Returns the path of a colleague's copy of the directory pki.
function Control:copy_pki()
	local copy = self.dir .. "/colleague"
	world.succeed("sh", "-ec", 'rm -rf "$1"; cp -r "$0/pki" "$1"', self.dir, copy)
	return copy
end

---Replaces a certificate in pki with one that has this many seconds of its year left, and returns it.
function Control:reissue(name, role, seconds)
	local function read(file) return world.read(("%s/pki/%s"):format(self.dir, file)) end
	local names, last = crypto.certificate(read(name .. ".crt")).names, os.time() + seconds
	local request = assert(x509.request(read(name .. ".key"), names, role == "client" and name or nil, role))
	local pem = assert(x509.sign(request, read "ca.key", read "ca.crt", last - 365 * 86400, last))
	world.write(("%s/pki/%s.crt"):format(self.dir, name), pem)
	return pem
end

function Control:list_of(name)
	return json.decode(self.node[name]:run "cat /etc/etcd/nodes.json")
end

function ansible.addresses(names)
	local list = {}
	for i, name in ipairs(names) do list[i] = ansible.address(name) end
	table.sort(list)
	return list
end

---Asserts that these hosts are the voters of the first cluster, list each other, and have every acknowledged write.
function Control:verify(names)
	local w, addresses = self.world, ansible.addresses(names)
	self.clients = {}
	for i, name in ipairs(names) do self.clients[i] = w:client(name) end
	local count = self.writer.count
	for _, name in ipairs(names) do
		local members = assert(w:members(name))
		assert.same({ table.concat(addresses, " "), 0 }, { members.names, members.waiting })
		world.invariant(assert.same, addresses, self:list_of(name))
		local lost = world.wait(function() return self.writer:missing(w:client(name)) end, 30, "a read")
		world.invariant(assert.same, {}, lost, name .. " lost writes")
	end
	world.wait(function() return self.writer.count > count + 5 end, 30, "writes")
	world.invariant(assert.falsy, self.writer:rivals())
end

function Control:__close()
	self.writer:stop()
end

local function new_control(w, site)
	local dir = w:machine("control").dir
	world.succeed("cp", "-r", "examples/ansible/.", dir)
	world.succeed("cp", release.deb(release.host_arch), dir .. "/etcd-bootstrap.deb")
	world.succeed("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", dir .. "/id")
	world.write(dir .. "/ansible.cfg", (CONFIG:gsub("DIR", dir)))
	assert(fs.mkdir(dir .. "/group_vars"))
	site:build_image(BARE .. manual.save("/home/admin/.ssh/authorized_keys", world.read(dir .. "/id.pub")))
	w.scheme = "https"
	w.tls = { ca = dir .. "/pki/ca.crt", cert = dir .. "/pki/client.crt", key = dir .. "/pki/client.key" }
	local control = { world = w, site = site, dir = dir, node = {}, clients = {}, vars = { etcd_bootstrap_timeout = "3m" } }
	control.playbook, control.programs = "site.yml", world.binary:match "^(.*)/"
	control.writer = writer.start(function() return control.clients end, w.tls, 0.5)
	return setmetatable(control, Control)
end

---Declares a test whose body gets the control machine.
function ansible.it(name, body)
	local missing = nodes.missing() or not fs.stat(BIN) and "no Ansible (tools/python/install ansible)"
	if missing then return busted.pending(name .. ": " .. missing) end
	world.it(name, function(w)
		local site <close> = nodes.site(w)
		local control <close> = new_control(w, site)
		body(control)
	end)
end

return ansible
