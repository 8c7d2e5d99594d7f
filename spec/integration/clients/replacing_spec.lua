-- Patroni keeps its primary while every etcd node is replaced, in both ways that docs/guides/clients.md offers.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local bind = require "spec.support.bind"
local busted = require "busted"
local patroni = require "spec.integration.clients.patroni"
local production = require "spec.integration.production"
local world = require "spec.integration.world"

local PATRONI_LOOP_WAIT = 10 -- its default, in seconds, which is also how long `patronictl pause --wait` waits
local CLIENT_FILES = [[
	ca = "/etc/patroni/ca.crt", probe_cert = "/etc/patroni/client.crt", probe_key = "/etc/patroni/client.key",]]

local function addresses(members)
	local list = {}
	for index, node in ipairs(members) do list[index] = node.address end
	return list
end

-- Follows the runbook. `members` are the current nodes, in the order of their addresses.
local function replace(w, nodes, members, old, new)
	local reload, gate = production.steps(w, "replacing-nodes", "Replace a failed node")
	local function list(extra)
		production.edit(nodes, "discover = [^\n]+\n",
			('discover = static { "%s"%s },\n'):format(table.concat(addresses(members), '", "'), extra))
		for _, node in ipairs(members) do
			if node ~= new or extra == "" then reload(node) end
		end
	end
	production.lose_disk(old)
	for index = #members, 1, -1 do
		if members[index] == old then table.remove(members, index) end
	end
	table.insert(members, new)
	list((', { address = %q, state = "dead" }'):format(old.address))
	production.add_node(w, nodes, new)
	gate(members[1])
	list ""
	production.await_cluster(w, table.unpack(members))
end

-- Replaces the first three nodes with the next three, and calls `between` after each. The one that the primary uses goes
-- last, so that no error tells it of the new members while it can still reach an old one.
local function replace_all(w, nodes, database, between)
	local members, order = { table.unpack(nodes, 1, 3) }, {}
	local in_use = assert(patroni.log(database.primary):match ".*Selected new etcd server https://([%d.]+)")
	for _, node in ipairs(members) do table.insert(order, node.address == in_use and #order + 1 or 1, node) end
	for index, old in ipairs(order) do
		database:undisturbed_by(function()
			replace(w, nodes, members, old, nodes[3 + index])
			between(members)
			return members[1]
		end)
	end
end

-- Serves the guide's zone as every node's resolver, with the guide's key file on each.
local function start_dns(w, nodes, zone)
	world.succeed("mkdir", w.root .. "/dns")
	local server = bind.start(w.root .. "/dns", { [zone] = "" }, nil, 53)
	for _, node in ipairs(nodes) do
		node.sh([[install -g etcd -m 0640 dns/hmac-sha256.key /etc/etcd.key
			rm -f /etc/resolv.conf; echo nameserver 127.0.0.1 >/etc/resolv.conf]], w.root)
	end
	return setmetatable({ server = server }, { __close = function() server:stop() end })
end

describe("while every etcd node is replaced, Patroni keeps its primary", function()
	world.it("if it has a registered name", function(w)
		patroni.require_packages()
		if bind.missing() then busted.pending(bind.missing()) end
		local _, register = production.read(w, patroni.GUIDE, "Finding the cluster")
		local zone = register:match 'zone = "(.-)"'
		local nodes <close> = production.boot(w, 8)
		local dns <close> = start_dns(w, nodes, zone)
		nodes.dns_name = register:match 'name = "(.-)"' .. "." .. zone
		production.set_up(w, nodes, function()
			production.edit(nodes, "return {", "%0 " .. production.replaced(register, '"[%d.]+%.53"', '"127.0.0.1"'))
		end)
		local function await_records(members)
			world.await_same(table.concat(addresses(members), " "), function() return dns.server:dig("A", nodes.dns_name) end)
		end
		await_records { table.unpack(nodes, 1, 3) }
		local database <close> = patroni.start(w, nodes)
		replace_all(w, nodes, database, await_records)
	end)

	world.it("if its list is updated between the nodes", function(w)
		patroni.require_packages()
		local nodes <close> = production.boot(w, 8)
		production.set_up(w, nodes)
		local database <close> = patroni.start(w, nodes, PATRONI_LOOP_WAIT)
		local update = patroni.steps(w, "Finding the cluster")
		replace_all(w, nodes, database, function(members)
			local policy = production.replaced(nodes.policy, '\tca = pki %.%. "ca.crt",', CLIENT_FILES)
			for _, node in ipairs { database.replica, database.primary } do
				world.write(node.dir .. "/etc/etcd-bootstrap.lua", policy)
				assert.matches("^Success: [^\n]* paused\n.* resumed\n$", update(node)) -- without a warning from `endpoints`
				assert.equal(patroni.hosts(members), node.sh "cat /etc/patroni/config.yml":match 'hosts: "(.-)"')
			end
		end)
	end)
end)
