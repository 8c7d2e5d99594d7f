-- Tells the engine which policies never join a cluster. Their node need not be in the instance list.
-- SPDX-License-Identifier: MIT
local standby = {}

local marked = setmetatable({}, { __mode = "k" })
local postponed ---@type string[]?  while a policy file loads

---Marks a decide function as one that never joins, and returns it.
---@generic F: function
---@param decide F
---@return F
function standby.mark(decide)
	marked[decide] = true
	return decide
end

---@param policy Policy
---@return boolean
function standby.is(policy)
	return marked[policy.decide] == true
end

---Like error(), for a fault that a standby may have. While a policy file loads, its `decide` is not known yet, so the
---error is collected instead.
---@param message string
---@param level integer
function standby.error_unless(message, level)
	if not postponed then error(message, level + 1) end
	table.insert(postponed, (select(2, pcall(error, message, level + 2))))
end

---Returns a list that collects those errors until it is closed.
---@return string[]
function standby.collect_errors()
	postponed = setmetatable({}, { __close = function() postponed = nil end })
	return postponed
end

-- The values of `self` that inventory.own has returned to a standby. They are plain IDs, which cannot carry that fact.
local unlisted, discoveries = {}, 0
local BY_ADDRESS = {} -- stands for nil
local ANY, NONE = {}, {}

---@return any
local function key_of(self)
	if self == nil then return BY_ADDRESS end
	return self
end

---Notes whether the inventories that follow may lack the node that `self` identifies.
---@param self string|false|nil
---@param allowed boolean?
function standby.allow_unlisted(self, allowed)
	unlisted[key_of(self)] = allowed or nil
end

---Returns whether an inventory may lack the node. That holds for one inventory, or until the end of a discovery.
---@param self string|false|nil
---@return boolean
function standby.take_unlisted(self)
	local key = key_of(self)
	local allowed = unlisted[key] == true or unlisted[ANY] == true
	if discoveries == 0 then unlisted[key] = nil end
	return allowed
end

---Returns whether an inventory that lacks the node has no `self`, instead of an entry for a standby.
---@return boolean
function standby.is_no_node()
	return unlisted[NONE] == true
end

---Begins a call of a provider for a host that need not be listed, which ends when the result is closed.
---@param options {any_self: boolean?, no_node: boolean?}?  any_self: also if the provider does not use inventory.own;
---no_node: see standby.is_no_node
---@return table
function standby.discovery(options)
	unlisted[ANY], unlisted[NONE] = options and options.any_self, options and options.no_node
	discoveries = discoveries + 1
	return setmetatable({}, { __close = function()
		discoveries = discoveries - 1
		if discoveries == 0 then unlisted = {} end
	end })
end

return standby
