-- Runs the migration guide's steps for single etcds on three nodes, each with a real systemd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local production = require "spec.integration.production"
local world = require "spec.integration.world"

local GUIDE = "docs/guides/adoption.md"

-- The nodes share one loopback interface, so port 2390 stands for a peer port that only the node itself can reach.
local PACKAGED_UNIT = [[
[Service]
Type=notify
ExecStart=/usr/local/bin/etcd --data-dir /var/lib/etcd/default --listen-peer-urls http://HOST:2390 \
	--listen-client-urls http://HOST:2379 --advertise-client-urls http://HOST:2379
[Install]
WantedBy=multi-user.target
]]

local function start_packaged(w, node)
	world.write(node.dir .. "/units/etcd.service", (PACKAGED_UNIT:gsub("HOST", node.address)))
	os.remove(node.dir .. "/etc/init.d/etcd") -- from the host's etcd-server package, if any
	node.sh "systemctl enable --now etcd"
	w:must_put(node.name, "owner", node.name)
end

describe("the migration guide", function()
	world.it("grows an adopted member to three", function(w)
		local nodes <close>, adoption, policy = production.boot(w, 3), production.read(w, GUIDE)
		local restart, start, check = table.unpack((production.read(w, GUIDE, "From one member to three")))
		start_packaged(w, nodes[1])
		production.install_policy(nodes[1], (policy:gsub('[^\n]*"infra[23]"[^\n]*\n', "")))
		adoption[1](nodes[1])
		adoption[2](nodes[1])
		nodes[1].sh((adoption[3].script:gsub(" %-%-gate", "")))
		for _, node in ipairs(nodes) do production.install_policy(node, policy) end
		restart(nodes[1])
		for index = 2, 3 do start(nodes[index]) end
		check(nodes[3])
		w:must_get("infra3", "owner", "infra1")
	end)

	world.it("makes one cluster of three packaged etcds, with the chosen data", function(w)
		local nodes <close>, _, policy = production.boot(w, 3), production.read(w, GUIDE)
		local plan, stop, move, start = table.unpack((production.read(w, GUIDE, "The package already started etcd")))
		for _, node in ipairs(nodes) do
			start_packaged(w, node)
			production.install_policy(node, policy)
		end
		for _, node in ipairs(nodes) do plan(node, "/", 5) end
		for _, node in ipairs(nodes) do stop(node) end
		for _, index in ipairs { 1, 3 } do move(nodes[index]) end
		for _, index in ipairs { 2, 1, 3 } do start(nodes[index]) end
		w:converge "infra1 infra2 infra3"
		assert.equal(w:peer "infra2", w:members("infra1").by.infra2.peer)
		w:must_get("infra3", "owner", "infra2")
	end)
end)
