-- The text form of a sequence, which SEQUENCE takes. Pure. The setup comes first; catalog.lua describes the mistakes.
--
--	issued auth 3.5; wrong etcd.client_port 4001 on a b c by reload power undo restart
--
-- SPDX-License-Identifier: MIT
local sequence = {}

sequence.VERSIONS = { "3.4", "3.5", "3.6", "3.7" }

local TLS = { "plain", "issued", "plain", "plain", "files" } -- a seed with TLS takes twice the CPU time

---@class MistakesSetup: ChaosSetup
---@field tls "plain"|"files"|"issued"  no TLS, certificates in files, or etcd.tls.issue
---@field auth boolean  etcd's authentication is enabled
---@field version string  of etcd, unless ETCD is set

---@class MistakeStep: Mistake
---@field nodes string  separated by spaces
---@field actions ("reload"|"restart"|"power")[]  what follows the mistake, on all of those nodes at once
---@field undo "reload"|"restart"  what follows its correction

---@param setup MistakesSetup
---@return string
function sequence.describe(setup)
	return ("%s %s%s"):format(setup.tls, setup.auth and "auth " or "", setup.version)
end

---@param text string  the first part of a sequence
---@return MistakesSetup
function sequence.parse(text)
	local setup = { tls = text:match "^%l+", auth = text:find " auth " ~= nil, version = text:match "3%.%d$" }
	if (setup.tls == "plain" or setup.tls == "files" or setup.tls == "issued") and setup.version then return setup end
	error("a sequence begins with `plain|files|issued [auth] VERSION`, such as `issued auth 3.5`", 0)
end

local function words(text)
	local list = {}
	for word in text:gmatch "%S+" do table.insert(list, word) end
	return list
end

---@param text string
---@return MistakeStep
function sequence.step(text)
	local kind, target, value, nodes, actions, undo = text:match "^(%l+) (%S+) ?(.-) on ([abc ]+) by ([%l ]+) undo (%l+)$"
	assert(kind, "a step has the form `KIND TARGET [VALUE] on NODES by ACTIONS undo ACTION`: " .. text)
	return { kind = kind, target = target, value = value ~= "" and value or nil, nodes = nodes,
		actions = words(actions), undo = undo }
end

---@param mistake Mistake
---@return string
function sequence.name(mistake)
	return table.concat({ mistake.kind, mistake.target, mistake.value }, " ")
end

---Returns the setup of a seed. Any 60 consecutive seeds cover every combination.
---@param seed integer
---@return MistakesSetup
function sequence.setup(seed)
	return { version = sequence.VERSIONS[seed % 4 + 1], tls = TLS[seed % #TLS + 1], auth = seed % 3 == 0 }
end

return sequence
