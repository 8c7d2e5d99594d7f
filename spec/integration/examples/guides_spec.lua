-- Runs the production guide, the adoption guide and the join runbook on three nodes, each with a real systemd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local production = require "spec.integration.production"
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

local function without_layout(source)
	return (source:gsub("%-%-[^\n]*", ""):gsub("[%s,]", ""))
end

describe("the documentation", function()
	world.it("sets up a production cluster, and gets a node to join", function(w)
		local nodes <close> = production.boot(w, 3)
		local guide, policy = production.read(w, "docs/guides/production.md")
		local runbook = production.read(w, "docs/runbooks/node-will-not-join.md")
		assert.same({ 7, 3 }, { #guide, #runbook })
		local certificates, configure, start, status, backup, write, read = table.unpack(guide)
		local diagnose, move_data, rejoin = table.unpack(runbook)

		certificates(nodes[1], w.root)
		for _, node in ipairs(nodes) do
			configure(node, production.copy_certificates(w, node))
			local generated = node.sh "cat /etc/etcd-bootstrap.lua":gsub("10%.0%.0%.", w.net .. ".")
			assert.equal(without_layout(generated:gsub("%-%- token", "token")), without_layout(policy))
			production.install_policy(node, policy)
		end
		start(nodes[1])
		start(nodes[2])
		for index = 1, 2 do nodes[index].run:says "2 of 3" end
		diagnose(nodes[1], "/", 3)
		start(nodes[3])
		status(nodes[1])
		backup(nodes[2])
		write(nodes[1], w.root)
		read(nodes[2])
		assert.equal("etcd\n", nodes[1].sh "ps -o user= -C etcd")

		move_data(nodes[3])
		rejoin(nodes[3])
		w.scheme, w.tls = "https", { ca = w.root .. "/ca.crt", cert = w.root .. "/client.crt", key = w.root .. "/client.key" }
		w:must_get("infra3", "greeting", "hello")
		w.tls = { ca = w.tls.ca }
		assert.is_nil(w:get("infra3", "greeting"))
	end)

	world.it("adopts a running cluster with its IDs and data, and rolls back", function(w)
		local nodes <close>, names = production.boot(w, 3), "infra1 infra2 infra3"
		local guide, policy = production.read(w, "docs/guides/adoption.md")
		assert.equal(11, #guide) -- migration_spec.lua runs the last seven
		local plan, backup, switch, roll_back = table.unpack(guide)
		for _, node in ipairs(nodes) do
			local unit = HAND_MADE_UNIT:gsub("%u%u+", { NAME = node.name, HOST = node.address, NET = w.net })
			world.write(node.dir .. "/units/etcd.service", unit)
			os.remove(node.dir .. "/etc/init.d/etcd") -- from the host's etcd-server package, if any
			node.sh "systemctl enable --now --no-block etcd"
			production.install_policy(node, policy)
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
