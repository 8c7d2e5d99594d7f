-- The steps that decide how nodes begin. All but `neighbour` end with a supervised cluster.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local etcd = require "core.etcd"
local fleet = require "tools.chaos.fleet"
local invariants = require "tools.chaos.scenarios.adoption.invariants"
local lists = require "tools.chaos.lists"
local world = require "spec.integration.world"

---@alias AdoptionStep fun(trial: AdoptionTrial, nodes: AdoptionNode[], variant: string?): "skipped"?  (waits)

---@type table<string, AdoptionStep>
local origins = {}

-- Starts etcd as the node's service, without etcd-bootstrap.
local function start_etcd(trial, node, flags)
	local url = trial.url(node, 2379)
	for _, prefix in ipairs(node.tls and { "--", "--peer-" } or {}) do
		flags = lists.concat(flags, { prefix .. "client-cert-auth", prefix .. "trusted-ca-file=" .. node.tls.ca,
			prefix .. "cert-file=" .. node.tls.cert, prefix .. "key-file=" .. node.tls.key })
	end
	node.service = trial.world:process(node.name, { world.etcd, "--logger=zap", "--data-dir=" .. node.data,
		"--listen-client-urls=" .. url, "--advertise-client-urls=" .. url, table.unpack(flags) })
end

local function write_through(trial, node)
	return trial:expect("formation", node.name .. " takes a write", function() return trial:write(node) end)
end

local function switch_to_supervisor(trial, node)
	trial.fleet:stop(node)
	trial.fleet:start(node)
	trial:expect("formation", node.name .. " starts its data", function() return client.writes(node) end)
end

local function await_coordinator(trial, nodes)
	return trial:expect("formation", "the neighbour has a coordinator", function()
		return lists.filter(nodes, function(node) return (fleet.page(node, "/status") or ""):find '"keeper":%s*true' end)[1]
	end)
end

---Bootstraps empty nodes. With "disagreeing", the last one at first also lists a node that never starts.
function origins.empty(trial, nodes, variant)
	if variant == "disagreeing" then
		trial:set_list({ table.unpack(nodes, 1, #nodes - 1) }, nodes)
		trial:set_list({ nodes[#nodes] }, lists.concat(nodes, { trial:node "w" }))
		trial.fleet:start(nodes)
		for _, node in ipairs(nodes) do invariants.explains(trial, node, "diagnose", "different %a* ?list") end
	end
	trial:set_members(nodes)
end

---Adopts a running cluster one node at a time. Its token and member names are not those of the policy.
function origins.handbuilt(trial, nodes)
	local peers = {}
	for i, node in ipairs(nodes) do peers[i] = ("old-%s=%s"):format(node.name, trial.url(node, 2380)) end
	trial:set_list(nodes, nodes)
	for _, node in ipairs(nodes) do
		local url = trial.url(node, 2380)
		start_etcd(trial, node, { "--name=old-" .. node.name, "--initial-cluster=" .. table.concat(peers, ","),
			"--initial-cluster-token=handbuilt", "--listen-peer-urls=" .. url, "--initial-advertise-peer-urls=" .. url })
	end
	for _, node in ipairs(nodes) do write_through(trial, node) end
	trial.members = nodes
	for _, node in ipairs(nodes) do
		trial:succeed(node, "plan")
		switch_to_supervisor(trial, node)
	end
end

---Starts etcd with its default name and peer URL on each node, and keeps the data of the first. With "mixed", the last
---node is empty instead. With "supervised", the operator ignores the split brain at first, and adopts every node.
function origins.packaged(trial, nodes, variant)
	local packaged = { table.unpack(nodes, 1, variant == "mixed" and #nodes - 1 or #nodes) }
	local kept, discarded = nodes[1], { table.unpack(packaged, 2) }
	trial:set_list(nodes, nodes)
	for _, node in ipairs(packaged) do start_etcd(trial, node, {}) end
	for _ = 1, 3 do write_through(trial, kept) end -- so that its database is ahead of the others' logs
	for _, node in ipairs(discarded) do trial.acknowledged[write_through(trial, node)] = nil end
	for _, node in ipairs(discarded[1] and nodes or {}) do invariants.reports_split_brain(trial, node) end
	if variant == "mixed" then
		trial.fleet:start(nodes[#nodes])
		invariants.held_up(trial, nodes[#nodes], "split brain")
	elseif variant == "supervised" then
		-- A supervisor does not start a member that it sees running elsewhere, unless both start at the same moment.
		for _, node in ipairs(nodes) do
			trial.fleet:partition(node, { reject = true })
			switch_to_supervisor(trial, node)
		end
		trial.fleet:heal()
		for _, node in ipairs(nodes) do
			invariants.reports_split_brain(trial, node)
			invariants.held_up(trial, node, "split brain")
		end
	end
	trial.fleet:stop(discarded)
	for _, node in ipairs(discarded) do assert(os.rename(node.data .. "/member", node.dir .. "/member.discarded")) end
	if variant ~= "supervised" then switch_to_supervisor(trial, kept) end
	trial:set_members(nodes)
end

---The second node's packaged etcd grows into a cluster that the third leads. The first node's is overlooked. It has the
---second one's IDs and more entries, which must not pass for a loss in the cluster. Its data is then discarded.
function origins.overlooked(trial, nodes)
	local stray, first, leader, members = nodes[1], nodes[2], nodes[3], { table.unpack(nodes, 2) }
	trial:set_list({ stray }, nodes)
	trial:set_list(members, members)
	for _, node in ipairs { stray, first } do start_etcd(trial, node, {}) end
	for _ = 1, 500 do trial.acknowledged[write_through(trial, stray)] = nil end
	write_through(trial, first)
	switch_to_supervisor(trial, first)
	trial:set_members(members)
	invariants.formed(trial, members)
	trial:expect("formation", leader.name .. " leads", function()
		return client.call(first, "maintenance/transfer-leadership", { targetID = trial:member(first, leader).ID })
	end)
	invariants.reports_split_brain(trial, stray)
	for _, node in ipairs { first, stray } do
		invariants.blames_no_wal(trial, stray)
		trial.fleet:stop(node)
	end
	invariants.blames_no_wal(trial, stray)
	assert(os.rename(stray.data .. "/member", stray.dir .. "/member.discarded"))
	trial:set_members(nodes)
end

---Starts a cluster x y z with another token, and an empty node that lists one of its members. Another member is then
---removed, which leaves a vacancy; with "coordinator", it is that one. A later step corrects the node's list.
function origins.neighbour(trial, nodes, variant)
	local node, theirs = nodes[1], { trial:node "x", trial:node "y", trial:node "z" }
	for _, other in ipairs(theirs) do other.options.etcd.token = '"neighbour"' end
	trial:set_list(theirs, theirs)
	trial.fleet:start(theirs)
	local id = etcd.hex(invariants.formed(trial, theirs))
	local coordinator = await_coordinator(trial, theirs)
	local shared, third = table.unpack(lists.filter(theirs, function(other) return other ~= coordinator end))
	trial.neighbour = { shared, third, coordinator }
	trial:set_list(nodes, { node, trial:node "w", shared })
	trial.fleet:start(node)
	invariants.held_up(trial, node, "%a")
	local removed = variant == "coordinator" and coordinator or third
	trial:change_member(shared, removed, "remove")
	trial.fleet:power_off(removed)
	-- The token is in the coordinator's record, so the node must also wait while there is no coordinator.
	await_coordinator(trial, theirs)
	invariants.explains(trial, node, "plan", "token")
	invariants.held_up(trial, node, id)
end

return origins
