-- The rules for orders, and random sequences of commands, messages and lost disks played against them.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local orders = require "standing.orders"
local tables = require "util.tables"

local OLD = "a0"
local NOTHING = { cancelled = {} }

local function order(id, more)
	local made = { id = id, cluster_id = OLD, successor = "b" .. id, command = "restore", node = "a", peer_url = "http://a",
		limits = {} }
	for key, value in pairs(more or {}) do made[key] = value end
	return made
end

local function holding(held, more)
	return { order = held, cancelled = more and more.cancelled or {}, issuing = more and more.issuing }
end

describe("a node", function()
	local LIMIT = { term = 1, index = 1 }
	local COMPLETE = order("2", { complete = true, limits = { [OLD] = LIMIT } })
	for behaviour, case in pairs {
		["with quorum stops for a committed order"] = { "1", NOTHING, holding(order("1", { committed = true })), true },
		["with quorum ignores a node that has none"] = { nil, NOTHING, holding(order "1", { issuing = true }), true },
		["without quorum stops for a command that is running"] = { "1", NOTHING, holding(order "1", { issuing = true }) },
		["ignores an order that a killed command left behind"] = { nil, NOTHING, holding(order "1") },
		["ignores an order for another cluster, such as one in a backup"] =
			{ nil, NOTHING, holding(order("1", { committed = true, cluster_id = "ff" })), true },
		["stops for one order only"] = { "1", holding(order "1"), holding(order("2", { committed = true })) },
		["follows a repeated command"] =
			{ "2", holding(order "1"), holding(order "2", { issuing = true, cancelled = { "1" } }) },
		["is released by a cancellation"] = { nil, holding(order "1"), holding(nil, { cancelled = { "1" } }) },
		["ignores a cancelled order that a returning peer serves"] =
			{ nil, holding(nil, { cancelled = { "1" } }), holding(order("1", { committed = true })) },
		["gives up its order for one that has completed"] = { "2", holding(order "1"), holding(COMPLETE) },
		["with quorum ignores a complete order, whose promise was broken"] = { nil, NOTHING, holding(COMPLETE), true },
		["follows an order that replaced the successor that it missed"] = { "3", holding(COMPLETE),
			holding(order("3", { cluster_id = "b2", complete = true, limits = { b2 = LIMIT, [OLD] = LIMIT } })) },
		["does not go back to an earlier complete order"] = { "3",
			holding(order("3", { cluster_id = "b2", complete = true, limits = { b2 = LIMIT, [OLD] = LIMIT } })), holding(COMPLETE) },
	} do
		it(behaviour, function()
			local binding = orders.binding(orders.merge(case[2], case[3], OLD, case[4]), OLD)
			assert.equal(case[1], binding and binding.id)
		end)
	end
end)

describe("orders.parse", function()
	local VALID = { order = order("1", { limits = { [OLD] = { term = 1, index = 2 } } }), cancelled = { "2" },
		stopped = { term = 1, index = 2, committed = 2, revision = 3, ceiling = 3 } }

	it("reads what was written, and nothing of a newer format", function()
		assert.same(VALID, orders.parse(json.decode(json.encode(VALID))))
		assert.same(NOTHING, orders.parse { format = 2, order = VALID.order })
	end)

	it("returns only what the rules can use, whichever field has another type", function()
		local function damage(root, parent)
			for key, original in pairs(parent) do
				for _, value in ipairs { json.null, -1, 1.5, "x", true, {}, { "x" } } do
					parent[key] = value
					local parsed = orders.parse(root)
					local merged = orders.merge(NOTHING, parsed, OLD, false)
					assert.same(merged.order, orders.parse(json.decode(json.encode(merged))).order)
					assert.is_true(not parsed.stopped or orders.within(parsed.stopped, orders.UNLIMITED))
				end
				parent[key] = original
				if type(original) == "table" then damage(root, original) end
			end
		end
		local document = json.decode(json.encode(VALID))
		document.issuing = true
		damage(document, document)
	end)
end)

-- Plays one sequence. Any message may be lost or late, which includes every partition. Returns the harm, if any, and
-- whether a successor started.
local function play(rules, seed)
	math.randomseed(seed)
	local nodes, commands, count, started, in_raft, harm = {}, {}, 0, false, {}, nil
	for i = 1, seed % 2 == 0 and 3 or 5 do nodes[i] = { name = tostring(i), data = OLD, known = NOTHING } end
	local function runs(node) return node.data == OLD and not rules.binding(node.known, OLD) end
	local function has_quorum()
		local running = 0
		for _, node in ipairs(nodes) do running = running + (runs(node) and 1 or 0) end
		return running > #nodes // 2
	end
	local function view(node)
		local held = rules.binding(node.known, node.data)
		local state = math.random(3) == 1 and "unreachable" or not node.data and not commands[node] and "empty" or "stopped"
		return { name = node.name, voter = true, listed = true, state = state,
			response = state == "stopped" and held and { order = held, stopped = {} } or nil }
	end
	local events = {}
	function events.issue(node)
		local pending = rules.binding(node.known, OLD)
		if commands[node] or node.data and node.data ~= OLD or pending and pending.node ~= node.name then return end
		count = count + 1
		local known = rules.cancel(node.known, { pending and pending.id })
		known.order = order(("%x"):format(count), { node = node.name, committed = has_quorum() and math.random(2) == 1 })
		known.order.limits[OLD] = has_quorum() and seed % 3 > 0 and rules.UNLIMITED or nil -- an alarm, unless it is committed
		node.known, commands[node], in_raft[known.order.id] = known, {}, known.order.committed
	end
	function events.hear(node, other)
		local heard, serving = commands[other] and rules.offer(other.known) or other.known, runs(node) and has_quorum()
		if not commands[node] then node.known = rules.merge(node.known, heard, node.data, has_quorum()) end
		if serving and not runs(node) and not commands[other] and not in_raft[node.known.order.id] then
			harm = "a serving member stopped for an order that has neither a command nor a commit"
		end
	end
	function events.complete(node)
		local seen, own = commands[node], node.known.order
		if not seen then return end
		for i, other in ipairs(nodes) do -- as in the command, a promise is remembered
			seen[i] = seen[i] and rules.has_stopped(seen[i], own) and seen[i] or view(other)
			if other == node and not node.data then seen[i].state = "empty" end
		end
		if not rules.majority(seen, function(one) return rules.has_stopped(one, own) end) then return end
		own = tables.copy(own)
		own.complete, own.limits = true, { [OLD] = rules.UNLIMITED }
		node.known, node.data, commands[node], started = { order = own, cancelled = node.known.cancelled }, own.successor, nil, true
	end
	function events.kill(node) commands[node] = nil end
	function events.cancel(node)
		local held, seen = rules.binding(node.known, OLD), {}
		if not held or commands[node] or node.data ~= OLD then return end
		for i, other in ipairs(nodes) do seen[i] = view(other) end
		if held.node == node.name or not rules.may_start(held, seen) then node.known = rules.cancel(node.known, { held.id }) end
	end
	function events.wipe(node) node.data, node.known, commands[node] = nil, NOTHING, nil end
	local weights = { "issue", "hear", "hear", "hear", "hear", "hear", "hear", "complete", "complete", "kill", "cancel" }
	for step = 1, 120 do
		local event = step % 25 == 0 and "wipe" or weights[math.random(#weights)]
		local node, other = nodes[math.random(#nodes)], nodes[math.random(#nodes)]
		if event == "issue" or event == "complete" then node = nodes[math.random(2)] end -- two operators
		events[event](node, math.random(2) == 1 and nodes[math.random(2)] or other)
		local successors = 0
		for _, one in ipairs(nodes) do successors = successors + (one.data and one.data ~= OLD and 1 or 0) end
		if harm then return harm end
		if successors > 1 then return "two successors" end
		if successors == 1 and has_quorum() then return "the old cluster beside its successor" end
	end
	return nil, started
end

local function search(replaced)
	local rules, completed = setmetatable(replaced, { __index = orders }), 0
	for seed = 1, 600 do
		local harm, started = play(rules, seed)
		if harm then return ("seed %d: %s"):format(seed, harm) end
		completed = completed + (started and 1 or 0)
	end
	return nil, completed
end

describe("random sequences of orders", function()
	it("never leave two clusters serving, and never stop one for an abandoned order", function()
		local harm, completed = search {}
		assert.is_nil(harm)
		assert.is_true(completed > 200, completed)
	end)

	for flaw, replaced in pairs {
		["a node may change its mind"] = { merge = function(known, heard, ...)
			return orders.merge({ cancelled = known.cancelled, order = not heard.order and known.order or nil }, heard, ...)
		end },
		["silence counts as a stop"] = { majority = function(nodes, counts)
			return orders.majority(nodes, function(node) return counts(node) or node.state == "unreachable" end)
		end },
		["an order that an alarm kept out of Raft is passed on as committed"] = { offer = function(known)
			return { order = orders.offer(known).order, cancelled = known.cancelled, issuing = true }
		end },
		["any node may cancel"] = { may_start = function() end },
	} do
		it("do if " .. flaw, function() assert.truthy((search(replaced))) end)
	end
end)
