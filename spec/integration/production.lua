-- Nodes with a real systemd and the packaged unit, and the commands of a documentation page to run on them.
-- `set_up` makes them the cluster of the production guide: mutual TLS, the packaged unit, user etcd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local systemd = require "spec.integration.systemd"
local world = require "spec.integration.world"

local production = { CACHE = os.getenv "ETCD_BOOTSTRAP_CACHE" or os.getenv "HOME" .. "/.cache/etcd-bootstrap" }

local GUIDE = "docs/guides/production.md"
local ISSUE = 'tls = { issue = { ca_cert = pki .. "ca.crt", ca_key = pki .. "ca.key" } },'

---Returns the path of a program on PATH.
function production.which(program)
	return world.succeed("sh", "-c", 'command -v "$0"', program):match "[^\n]+"
end

-- Boots a node as the package leaves it, with shared storage at /mnt.  `sh` runs a script there as root, after the
-- node's `profile`, and returns its output.  `try` also returns the exit status instead of checking it.
local function boot(w, index, programs)
	local node = w:machine("infra" .. index, { address = ("%s.1%d"):format(w.net, index) })
	local units = node.dir .. "/units/"
	world.succeed("mkdir", "-p", units .. "etcd-bootstrap.service.d", w.root .. "/mnt")
	world.succeed("cp", "tools/packaging/etcd-bootstrap.service", units)
	local links = {}
	-- Debian 13's etcdutl is first on PATH, and too old to restore. The packages ship the one that tools/go builds.
	local built = production.CACHE .. "/bin/etcdutl"
	for name, default in pairs { etcd = world.etcd, etcdctl = "etcdctl", etcdutl = fs.stat(built) and built or "etcdutl" } do
		table.insert(links, node.dir .. "/" .. name)
		world.succeed("ln", "-s", production.which(programs[name] or default), links[#links])
	end
	local enter, run = systemd.boot(w, node.name, table.unpack(links))
	world.write(units .. "etcd-bootstrap.service.d/log.conf", ("[Service]\nStandardError=append:%s\n"):format(run.err))
	function node.try(script, dir)
		-- An etcd with a loopback address does not listen on 127.0.0.1 too.
		script = ((node.profile or "") .. script):gsub("//127%.0%.0%.1:", "//" .. node.address .. ":")
		local result = enter("env", "-i", "-C", dir or "/", "PATH=/usr/local/bin:/usr/sbin:/usr/bin",
			"sh", "-ec", "exec 2>&1\n" .. script)
		return result.stdout .. result.stderr, result.status
	end
	function node.sh(script, dir, expected)
		local output, status = node.try(script, dir)
		assert.equal(expected or 0, status, script .. output)
		return output
	end
	node.sh("mount --bind mnt /mnt; install -d -o etcd /mnt/etcd-backups; systemctl daemon-reload", w.root)
	return node
end

---Boots the nodes infra1, infra2 and so on, at the addresses that stand for 10.0.0.11, 10.0.0.12 and so on.
---Closing the result stops them with SIGTERM, so that they remove their cgroups even after a failure.
---@param w table
---@param count integer
---@param programs? {etcd: string?, etcdctl: string?}  programs to install instead of the default ones
function production.boot(w, count, programs)
	local nodes = {}
	for index = 1, count do nodes[index] = boot(w, index, programs or {}) end
	return setmetatable(nodes, { __close = function()
		for _, node in ipairs(nodes) do w:stop(node.name) end
	end })
end

---Writes a node's policy.  The nodes share one loopback interface, so each needs its own identity and status address.
function production.install_policy(node, policy)
	policy = policy:gsub("= static {", ("%%0 self = %q,"):format(policy:find(node.name) and node.name or node.address))
	if not policy:find "keep = {" then policy = policy:gsub("return {", "%0 keep = {},") end
	policy = policy:gsub("keep = {", ('%%0 listen = "%s:2382",'):format(node.address))
	world.write(node.dir .. "/etc/etcd-bootstrap.lua", policy)
end

---Copies what the production guide says to copy to a node, and returns the directory.
function production.copy_certificates(w, node)
	local dir = ("%s/%s"):format(w.root, node.address)
	node.sh(("mkdir -p %s; cp ca.crt %s.* %s"):format(dir, node.address, dir), w.root)
	return dir
end

local function normalized(output)
	output = output:gsub("%f[%w]%x*%d[%xTZ]*%f[%W]", "N"):gsub("[N.]+ [kM]B", "SIZE")
	return (output:gsub("follower", "leader"):gsub(" +", " "))
end

local function step(script, expected)
	expected = normalized(expected or "")
	local pattern = expected:gsub(" ?%.%.%.%s?", "\0"):gsub("%p", "%%%0"):gsub("\0", ".-") .. "$"
	return setmetatable({ script = script }, { __call = function(self, node, ...)
		local output = node.sh(self.script, ...)
		assert.truthy(normalized(output):find(pattern), ("%s printed:\n%s\nexpected:\n%s"):format(script, output, expected))
		return output
	end })
end

---Returns the steps of a page, or of the text between a heading and the next one, and its first `lua` block.
---A step has a `script`, and is called with a node and the further arguments of node.sh.  The output of an `sh` block
---must end with the `text` block that follows, in which "..." stands for anything.  Of a `console` block, only the
---command is used.
---@param w table
---@param path string
---@param heading? string
---@return table[] steps
---@return string? lua
function production.read(w, path, heading)
	local page = assert(world.read(path)):gsub("10%.0%.0%.", w.net .. ".")
	if heading then
		page = assert((page .. "\n## "):match("# " .. heading:gsub("%p", "%%%0") .. "\n(.-)\n##+ "), heading)
	end
	local steps = {}
	for language, block, after in page:gmatch "```(%l*)\n(.-)```()" do
		if language == "sh" then table.insert(steps, step(block, page:match("^%s*```text\n(.-)```", after))) end
		if language == "console" then table.insert(steps, step(block:match "%$ (.-\n)")) end
	end
	return steps, page:match "```lua\n(.-)```"
end

---Like `read`, for a page in docs/runbooks.
function production.read_runbook(w, name, heading)
	return production.read(w, ("docs/runbooks/%s.md"):format(name), heading)
end

---Returns the steps of a runbook, or of one of its sections, as separate values.
function production.steps(w, name, heading)
	return table.unpack((production.read_runbook(w, name, heading)))
end

---Like gsub, but fails if nothing matches.
function production.replaced(text, pattern, replacement)
	local result, count = text:gsub(pattern, replacement)
	assert.is_true(count > 0, pattern)
	return result
end

---Edits the policy on every node that it lists, without reloading it.
function production.edit(nodes, pattern, replacement)
	nodes.policy = production.replaced(nodes.policy, pattern, replacement)
	for _, node in ipairs(nodes) do
		if nodes.policy:find(node.address, 1, true) then production.install_policy(node, nodes.policy) end
	end
end

---Repeats a script until its output matches.
function production.await_output(node, script, pattern)
	world.wait(function()
		local output = node.try(script)
		return output:find(pattern), output
	end, 30, ("%s prints %s"):format(script, pattern), 0.3)
end

---Waits until exactly these nodes are the voters, and each serves the key that was written at the start.
function production.await_cluster(w, ...)
	local nodes, addresses = { ... }, {}
	for index, node in ipairs(nodes) do
		addresses[index] = node.address
		w:must_get(node.name, "greeting", "hello")
	end
	return world.wait(function()
		local members, why = w:members(nodes[1].name)
		return members and members.waiting == 0 and members.names == table.concat(addresses, " ") and members, why
	end, 30, "the voters are " .. table.concat(addresses, " "))
end

---Follows the guide on the first three nodes, with shorter timers.  `prepare` is called before they start.
---If `nodes.dns_name` is set, the certificates of these and of later nodes cover it.
function production.set_up(w, nodes, prepare)
	local guide, policy = production.read(w, GUIDE)
	local certificates, configure, start, verify, backup, _, use_etcdctl = table.unpack(guide)
	certificates.script = production.replaced(certificates.script, '"$node"', "%0 " .. (nodes.dns_name or ""))
	certificates(nodes[1], w.root)
	for index = 1, 3 do configure(nodes[index], production.copy_certificates(w, nodes[index])) end
	nodes.policy = production.replaced(policy, "keep = {", "%0 interval = 1, lease = 3,")
	production.edit(nodes, "return {", "%0 interval = 0.5, decide = steady { evict_after = 2 },")
	if prepare then prepare() end
	for index = 1, 3 do start(nodes[index]) end
	nodes[1].sh(verify.script)
	for _, node in ipairs(nodes) do
		node.profile = nodes[1].sh(use_etcdctl.script:match "^.*export .-\n" .. "export -p | grep ETCDCTL_")
	end
	w.scheme, w.tls = "https", { ca = w.root .. "/ca.crt", cert = w.root .. "/client.crt", key = w.root .. "/client.key" }
	w:must_put(nodes[1].name, "greeting", "hello")
	backup(nodes[1])
	return table.unpack(nodes)
end

---Makes the nodes issue their own certificates. Call it before they start.
function production.issue_certificates(w, nodes)
	for _, node in ipairs(nodes) do
		node.sh("rm /etc/etcd/pki/*; install -g etcd -m 0640 ca.crt ca.key /etc/etcd/pki", w.root)
	end
	production.edit(nodes, "tls = %b{},", ISSUE)
end

---Sets up a node whose policy has been written, as the guide says for a later node.
function production.add_node(w, nodes, node)
	local _, configure, start = table.unpack((production.read(w, GUIDE)))
	node.sh(("rm -f %s.*; etcd-bootstrap cert node %s %s ."):format(node.address, node.address, nodes.dns_name or ""), w.root)
	configure(node, production.copy_certificates(w, node))
	production.install_policy(node, nodes.policy)
	start(node)
end

---Kills the service and its etcd.
function production.power_off(node)
	node.sh "systemctl kill --signal=KILL etcd-bootstrap; systemctl stop etcd-bootstrap"
end

---Kills the service, and deletes its data and state.
function production.lose_disk(node)
	production.power_off(node)
	node.sh "rm -r /var/lib/etcd /var/lib/etcd.state"
end

return production
