-- examples/compose.yaml with the commands of the Docker guide, on a real engine.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local crypto = require "core.crypto"
local engine = require "spec.integration.containers.engine"
local json = require "core.json"
local manual = require "spec.integration.lifecycle.manual"
local world = require "spec.integration.world"

local GUIDE = "guides/docker.md"

-- Compose must build the image, but a node cannot download the real Dockerfile's packages.
local CHECKOUT = [[
docker tag etcd-bootstrap built; docker rmi etcd-bootstrap >&2
install -D -t /srv/examples /mnt/source/examples/compose.yaml
echo 'FROM built' >/srv/Dockerfile
]]

local function run(node, script)
	return node:spawn("cd /srv; export COMPOSE_FILE=examples/compose.yaml\n" .. script)(120)
end

-- Sends a request to a member's published port. Returns nil if it fails.
local function call(node, member, path, body)
	local text = node:run(("curl -sf -m 5 127.0.0.1:%d2379/v3/%s -d '%s' || true"):format(member, path, body))
	return text ~= "" and json.decode(text) or nil
end

-- Waits for three voters, writes a key through each, and checks that each has all earlier keys. Returns the member IDs.
local function verify(node, keys)
	local ids = {}
	for member = 1, 3 do
		local key = crypto.base64("key" .. #keys)
		local function put() return call(node, member, "kv/put", json.encode { key = key }) end
		local header = world.wait(put, 60, "a write").header
		keys.cluster_id, ids[member] = keys.cluster_id or header.cluster_id, header.member_id
		world.invariant(assert.equal, keys.cluster_id, header.cluster_id, "there are two clusters")
		table.insert(keys, key)
		for _, written in ipairs(keys) do
			local read = world.wait(function() return call(node, member, "kv/range", json.encode { key = written }) end, 30, "a read")
			world.invariant(assert.equal, "1", read.count, "an acknowledged write is lost")
		end
	end
	assert.equal(3, #assert(call(node, 1, "cluster/member/list", "{}")).members)
	return ids
end

describe("examples/compose.yaml", function()
	engine.it("keeps its data through a lost volume, down and up, a reboot and `leave`", { "etcd-bootstrap" }, function(node)
		local keys = {}
		assert.matches("etcd1.*etcd2.*etcd3", run(node, CHECKOUT .. manual.block(GUIDE, "greeting")))
		local ids = verify(node, keys)
		assert.not_matches("accessible to other users", run(node, "docker compose logs"))
		for member = 1, 3 do assert.matches("<html", node:run(("curl -sSf 127.0.0.1:%d2382"):format(member))) end
		assert.equal(("127.0.0.1\n"):rep(6), node:run [[ss -Htln | grep -oP '\S+(?=:[123]23(79|82) )']])

		run(node, manual.block(GUIDE, "volume rm"))
		local replaced = verify(node, keys)
		assert.same({ ids[1], ids[2] }, { replaced[1], replaced[2] })
		world.invariant(assert.not_equal, ids[3], replaced[3], "an earlier member started on an empty volume")

		assert.equal(("0\n"):rep(3), run(node, "docker compose stop; docker wait $(docker compose ps --all --quiet)"))
		run(node, "sed -i 's/return {/& -- edited/' examples/compose.yaml")
		-- In this order, the members get other addresses.
		run(node, "docker compose down; for member in etcd2 etcd3 etcd1; do docker compose up --detach $member; done")
		assert.same(replaced, verify(node, keys))
		assert.matches("edited", run(node, "docker compose exec etcd1 cat /etc/etcd-bootstrap.lua"))

		node:shut_down()
		node:power_on()
		assert.same(replaced, verify(node, keys))
		assert.equal("hello\n", run(node, "docker compose exec etcd3 etcdctl get --print-value-only greeting"))

		run(node, "docker compose exec etcd3 etcd-bootstrap leave")
		world.wait(function()
			local header = (call(node, 3, "kv/range", json.encode { key = keys[1] }) or {}).header
			return header and header.member_id ~= replaced[3]
		end, 60, "etcd3 has rejoined")
		verify(node, keys)
		assert.equal("", run(node, "docker compose down --volumes; docker volume ls --quiet"))
	end)
end)
