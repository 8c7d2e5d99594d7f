-- Patroni keeps its primary through the planned work that docs/guides/clients.md lists.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local cluster = require "spec.integration.cluster"
local patroni = require "spec.integration.clients.patroni"
local production = require "spec.integration.production"
local world = require "spec.integration.world"

local function reload(members)
	for _, node in ipairs(members) do node.sh "systemctl reload etcd-bootstrap" end
end

local function await_gate(node)
	node.sh "etcd-bootstrap finish --gate --timeout 2m"
	return node
end

local function roll_out(nodes, members)
	production.edit(nodes, "extra = {", '%0 ETCD_QUOTA_BACKEND_BYTES = "3000000000",')
	reload(members)
	for _, node in ipairs(members) do
		production.await_output(node, "grep -z QUOTA /proc/$(pgrep -x etcd)/environ", "=3000000000")
	end
	return await_gate(members[1])
end

local function database_size(w, node)
	local status = world.wait(function() return cluster.status(w:client(node.name), w.tls) end, 30, node.name .. " responds")
	return tonumber(status.dbSize)
end

local function defragment(w, members)
	local first = members[1]
	for _ = 1, 20 do w:must_put(first.name, "filler", ("x"):rep(1000000)) end
	local revision = first.sh "etcdctl del filler --write-out fields":match '"Revision" : (%d+)'
	first.sh("etcdctl compact --physical --command-timeout 60s " .. revision)
	for _, node in ipairs(members) do assert.is_true(database_size(w, node) > 15e6) end
	first.sh "etcd-bootstrap defrag"
	for _, node in ipairs(members) do assert.is_true(database_size(w, node) < 5e6) end
	return first
end

local function renew_certificates(w, members)
	local request, sign, install = production.steps(w, "expired-certificates", "Your own certificates")
	for _, node in ipairs(members) do
		local served = ("openssl s_client -connect %s:2379 -cert client.crt -key client.key </dev/null 2>/dev/null"
			.. " | openssl x509 -noout -serial"):format(node.address)
		local old = node.sh(served, w.root)
		node.sh(request.script .. sign.script .. install.script, w.root)
		world.wait(function()
			local serial, status = node.try(served, w.root)
			return status == 0 and serial ~= old, serial
		end, 30, node.name .. " serves the new certificate")
	end
	return await_gate(members[1])
end

local function upgrade(w, nodes, members)
	local steps, example = production.read_runbook(w, "upgrade", "Rolling upgrade")
	production.edit(nodes, "exec = %b{},", example:match "exec += %b{},%s+upgrade += %b{},")
	for _, node in ipairs(members) do steps[1](node) end
	production.await_output(members[1], "etcd-bootstrap status", ("healthy +3%.6.*"):rep(3))
	return await_gate(members[1])
end

describe("Patroni", function()
	world.it("keeps its primary through a defragmentation, a certificate renewal, a rollout and an upgrade", function(w)
		patroni.require_packages()
		for _, name in ipairs { "etcd-3.5", "etcd-3.6" } do
			local found, path = pcall(production.which, name)
			if not found then busted.pending(name .. " is not installed") end
			world.succeed("install", "-D", path, ("%s/opt/%s/etcd"):format(w.root, name))
		end
		local nodes <close> = production.boot(w, 5, { etcd = "etcd-3.5" })
		local members = { table.unpack(nodes, 1, 3) }
		for _, node in ipairs(members) do node.sh("mount --bind opt /opt", w.root) end
		production.set_up(w, nodes, function() production.edit(nodes, "keep = {", "%0 rollout = true,") end)
		local database <close> = patroni.start(w, nodes)

		database:undisturbed_by(function() return defragment(w, members) end)
		-- The restarts that follow make Patroni connect again, and so verify the new certificates.
		database:undisturbed_by(function() return renew_certificates(w, members) end)
		database:undisturbed_by(function() return roll_out(nodes, members) end)
		database:undisturbed_by(function() return upgrade(w, nodes, members) end)
	end)
end)
