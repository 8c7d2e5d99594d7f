-- Builds advice as a list of steps, and keeps that list beside the text that scripts and older releases read. A step
-- includes its precondition and its warning, and has no final full stop.
-- SPDX-License-Identifier: MIT

---@alias Advice string|string[]  a string is exactly one step

local step_list = {}

local hidden = setmetatable({}, { __mode = "k" }) ---@type table<table, string[]>

---Returns a new list with the steps of all arguments. It skips nil and false.
---@param ... Advice|false|nil
---@return string[]
function step_list.of(...)
	local list = {}
	for i = 1, select("#", ...) do
		local advice = select(i, ...) or {}
		for _, step in ipairs(type(advice) == "table" and advice or { advice }) do table.insert(list, step) end
	end
	return list
end

---Returns the steps as one text.
---@param advice Advice
---@return string
function step_list.text(advice)
	return table.concat(step_list.of(advice), ". ")
end

---Returns the steps with a text added before the first one.
---@param text string
---@param advice Advice
---@return string[]
function step_list.prefix(text, advice)
	local list = step_list.of(advice)
	list[1] = text .. list[1]
	return list
end

---Returns the steps with a text added after the last one.
---@param advice Advice
---@param text string
---@return string[]
function step_list.suffix(advice, text)
	local list = step_list.of(advice)
	list[#list] = list[#list] .. text
	return list
end

---Sets the fields `advice` and `steps` of a table, or clears both if there is no step. Returns the table.
---@generic T: table
---@param holder T
---@param advice Advice|false|nil
---@return T
function step_list.attach(holder, advice)
	local list = step_list.of(advice)
	local fields = holder --[[@as table]]
	fields.advice, fields.steps = list[1] and step_list.text(list), list[1] and list
	return holder
end

---Like `attach`, for a plan or another result that users' specs compare as a whole. The list is kept outside the table.
---@generic T: table
---@param holder T
---@param advice Advice|false|nil
---@return T
function step_list.attach_hidden(holder, advice)
	local list = step_list.of(advice)
	local fields = holder --[[@as table]]
	fields.advice, hidden[fields] = list[1] and step_list.text(list), list[1] and list
	return holder
end

---Lets a copy of a table keep the hidden list of the original.
---@param copy table
---@param original table
function step_list.inherit(copy, original)
	hidden[copy] = hidden[original]
end

---Returns the list that was attached to a table, unless its `advice` has been changed since.
---@param holder table
---@return string[]?
function step_list.attached(holder)
	local list = hidden[holder] or holder.steps
	return type(list) == "table" and list[1] and step_list.text(list) == holder.advice and list or nil
end

---Returns the steps of a table's `advice`. Without an attached list, that is one step.
---@param holder table
---@return string[]
function step_list.from(holder)
	return step_list.of(step_list.attached(holder) or holder.advice)
end

return step_list
