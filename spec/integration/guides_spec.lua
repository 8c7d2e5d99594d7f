-- Runs the production guide, the adoption guide and the join runbook on three nodes, each with a real systemd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local systemd = require "spec.integration.systemd"
local world = require "spec.integration.world"

local HAND_MADE_UNIT = [[
[Service]
Type=notify
ExecStart=/usr/local/bin/etcd --name NAME --data-dir /var/lib/etcd/default \
	--listen-peer-urls http://HOST:2380 --initial-advertise-peer-urls http://HOST:2380 \
	--listen-client-urls http://HOST:2379 --advertise-client-urls http://HOST:2379 \
	--initial-cluster infra1=http://NET.11:2380,infra2=http://NET.12:2380,infra3=http://NET.13:2380
[Install]
WantedBy=multi-user.target
]]

local function which(program)
	return world.succeed("sh", "-c", 'command -v "$0"', program):match "[^\n]+"
end

-- Boots a node as the package leaves it, with shared storage at /mnt.  `sh` runs a script there and returns its output.
local function boot(w, index)
	local node = w:machine("infra" .. index, { address = ("%s.1%d"):format(w.net, index) })
	local units = node.dir .. "/units/"
	world.succeed("mkdir", "-p", units .. "etcd-bootstrap.service.d", w.root .. "/mnt")
	world.succeed("cp", "tools/packaging/etcd-bootstrap.service", units)
	world.succeed("ln", "-s", which(world.etcd), node.dir .. "/etcd")
	local enter, run = systemd.boot(w, node.name, node.dir .. "/etcd", which "etcdutl", which "etcdctl")
	world.write(units .. "etcd-bootstrap.service.d/log.conf", ("[Service]\nStandardError=append:%s\n"):format(run.err))
	function node.sh(script, dir, status)
		local result = enter("env", "-i", "-C", dir or "/", "PATH=/usr/local/bin:/usr/sbin:/usr/bin",
			"sh", "-ec", "exec 2>&1\n" .. script)
		assert.equal(status or 0, result.status, script .. result.stdout .. result.stderr)
		return result.stdout
	end
	node.sh("mount --bind mnt /mnt; install -d -o etcd /mnt/etcd-backups; systemctl daemon-reload", w.root)
	return node
end

-- The nodes share one loopback interface, so each needs its own identity and status address.
local function install_policy(node, policy)
	policy = policy:gsub("= static {", ("%%0 self = %q,"):format(policy:find(node.name) and node.name or node.address))
	if not policy:find "keep = {" then policy = policy:gsub("return {", "%0 keep = {},") end
	policy = policy:gsub("keep = {", ('%%0 listen = "%s:2382",'):format(node.address))
	world.write(node.dir .. "/etc/etcd-bootstrap.lua", policy)
end

local function normalized(output)
	output = output:gsub("%f[%w]%x*%d[%xTZ]*%f[%W]", "N"):gsub("[N.]+ [kM]B", "SIZE")
	return (output:gsub("follower", "leader"):gsub(" +", " "))
end

-- Returns a page's `sh` blocks as functions with the arguments of node.sh, and its policy.  The output must end with
-- the `text` block that follows, in which "..." stands for anything.
local function read_page(w, path)
	local page = assert(world.read(path)):gsub("10%.0%.0%.", w.net .. ".")
	local steps = {}
	for script, after in page:gmatch "```sh\n(.-)```()" do
		local expected = normalized(page:match("^%s*```text\n(.-)```", after) or "")
		local pattern = expected:gsub("%.%.%.\n?", "\0"):gsub("%p", "%%%0"):gsub("\0", ".-") .. "$"
		table.insert(steps, function(node, ...)
			local output = node.sh(script, ...)
			assert.truthy(normalized(output):find(pattern), ("%s printed:\n%s\nexpected:\n%s"):format(script, output, expected))
		end)
	end
	return steps, page:match "```lua\n(.-)```"
end

local function without_layout(source)
	return (source:gsub("%-%-[^\n]*", ""):gsub("[%s,]", ""))
end

-- Closing the result stops the nodes with SIGTERM, so that they remove their cgroups even after a failure.
local function boot_three(w)
	return setmetatable({ boot(w, 1), boot(w, 2), boot(w, 3) }, { __close = function(nodes)
		for _, node in ipairs(nodes) do w:stop(node.name) end
	end })
end

describe("the documentation", function()
	world.it("sets up a production cluster, and gets a node to join", function(w)
		local nodes <close> = boot_three(w)
		local guide, policy = read_page(w, "docs/guides/production.md")
		local runbook = read_page(w, "docs/runbooks/node-will-not-join.md")
		assert.same({ 6, 3 }, { #guide, #runbook })
		local certificates, configure, start, status, backup, write = table.unpack(guide)
		local diagnose, move_data, rejoin = table.unpack(runbook)

		certificates(nodes[1], w.root)
		for _, node in ipairs(nodes) do
			configure(node, w.root .. "/" .. node.address)
			local generated = node.sh "cat /etc/etcd-bootstrap.lua":gsub("10%.0%.0%.", w.net .. ".")
			assert.equal(without_layout(generated), without_layout(policy))
			install_policy(node, policy)
		end
		start(nodes[1])
		start(nodes[2])
		for index = 1, 2 do nodes[index].run:says "2 of 3" end
		diagnose(nodes[1], "/", 3)
		start(nodes[3])
		status(nodes[1])
		backup(nodes[2])
		write(nodes[1], w.root)
		assert.equal("etcd\n", nodes[1].sh "ps -o user= -C etcd")

		move_data(nodes[3])
		rejoin(nodes[3])
		w.scheme, w.tls = "https", { ca = w.root .. "/ca.crt", cert = w.root .. "/client.crt", key = w.root .. "/client.key" }
		w:must_get("infra3", "greeting", "hello")
		w.tls = { ca = w.tls.ca }
		assert.is_nil(w:get("infra3", "greeting"))
	end)

	world.it("adopts a running cluster with its IDs and data, and rolls back", function(w)
		local nodes <close>, names = boot_three(w), "infra1 infra2 infra3"
		local guide, policy = read_page(w, "docs/guides/adopting.md")
		assert.equal(4, #guide)
		local plan, backup, switch, roll_back = table.unpack(guide)
		for _, node in ipairs(nodes) do
			local unit = HAND_MADE_UNIT:gsub("%u%u+", { NAME = node.name, HOST = node.address, NET = w.net })
			world.write(node.dir .. "/units/etcd.service", unit)
			os.remove(node.dir .. "/etc/init.d/etcd") -- from the host's etcd-server package, if any
			node.sh "systemctl enable --now --no-block etcd"
			install_policy(node, policy)
		end
		local ids = { w:converge(names), w:members("infra1").ids }
		w:must_put("infra1", "greeting", "hello")

		for _, node in ipairs(nodes) do plan(node) end
		backup(nodes[1])
		for _, node in ipairs(nodes) do
			switch(node)
			assert.equal("etcd\n", node.sh "ps -o user= -C etcd")
		end
		roll_back(nodes[1])
		assert.same(ids, { w:converge(names), w:members("infra1").ids })
		w:must_get("infra1", "greeting", "hello")
	end)
end)
