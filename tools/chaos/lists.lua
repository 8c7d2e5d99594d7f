-- Operations on lists that the scenarios share.
-- SPDX-License-Identifier: MIT
local lists = {}

---@generic T
---@param list T[]
---@param test fun(item: T): any
---@return T[]
function lists.filter(list, test)
	local kept = {}
	for _, item in ipairs(list) do kept[#kept + 1] = test(item) and item or nil end
	return kept
end

---@generic T
---@param list T[]
---@param test fun(item: T): any
---@return boolean
function lists.any(list, test)
	for _, item in ipairs(list) do
		if test(item) then return true end
	end
	return false
end

---@generic T
---@param list T[]
---@param test fun(item: T): any
---@return boolean
function lists.all(list, test)
	return not lists.any(list, function(item) return not test(item) end)
end

---@param list any[]
---@param value any
---@return boolean
function lists.contains(list, value)
	return lists.any(list, function(item) return item == value end)
end

---@param first any[]
---@param second any[]
---@return table  a new list
function lists.concat(first, second)
	return table.move(second, 1, #second, #first + 1, { table.unpack(first) })
end

---Returns a random item.
---@generic T
---@param list T[]
---@return T
function lists.pick(list)
	return list[math.random(#list)]
end

---Returns a random row, with a probability in proportion to the weight in one of its columns.
---@param rows table[]
---@param column integer
---@return table
function lists.weighted(rows, column)
	local total = 0
	for _, row in ipairs(rows) do total = total + row[column] end
	local point = math.random() * total
	for _, row in ipairs(rows) do
		point = point - row[column]
		if point < 0 then return row end
	end
	return rows[#rows]
end

---Returns the first `count` items in random order. A list that is too short is repeated.
---@generic T
---@param list T[]
---@param count integer
---@return T[]
function lists.shuffled(list, count)
	local order = {}
	for i = 1, count do table.insert(order, math.random(i), list[(i - 1) % #list + 1]) end
	return order
end

---Returns the item of a seed, and a command. Consecutive seeds cycle through the items, and each item alternates
---between the commands.
---@generic T
---@param list T[]
---@param seed integer
---@return T, "run"|"supervise"
function lists.by_seed(list, seed)
	local index, round = (seed - 1) % #list, (seed - 1) // #list
	return list[index + 1], (index + round) % 2 == 0 and "run" or "supervise"
end

return lists
