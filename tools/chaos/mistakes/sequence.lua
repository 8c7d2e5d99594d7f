-- The text form of a sequence, which SEQUENCE takes. Pure. The setup comes first; catalog.lua describes the mistakes.
--
--	issued auth 3.5; wrong etcd.client_port 4001 on a b c by reload power undo restart
--
-- SPDX-License-Identifier: MIT
local sequence = {}

sequence.VERSIONS = { "3.4", "3.5", "3.6", "3.7" }

local TLS = { "plain", "issued", "plain", "plain", "files" } -- a seed with TLS takes twice the CPU time

---@class MistakesSetup
---@field tls "plain"|"files"|"issued"  no TLS, certificates in files, or etcd.tls.issue
---@field auth boolean  etcd's authentication is enabled
---@field version string  of etcd, unless ETCD is set

---@class MistakeStep: Mistake
---@field nodes string[]
---@field actions ("reload"|"restart"|"power")[]  what follows the mistake, on all of those nodes at once
---@field undo "reload"|"restart"  what follows its correction

---@param played {setup: MistakesSetup, steps: string[]}
---@return string
function sequence.format(played)
	local setup = played.setup
	local head = ("%s %s%s"):format(setup.tls, setup.auth and "auth " or "", setup.version)
	return table.concat({ head, table.unpack(played.steps) }, "; ")
end

---@param text string
---@return {setup: MistakesSetup, steps: string[]}
function sequence.parse(text)
	local steps = {}
	for step in text:gmatch "[^;%s][^;]*" do table.insert(steps, (step:gsub("%s+$", ""))) end
	local head = table.remove(steps, 1) or ""
	local setup = { tls = head:match "^%l+", auth = head:find " auth " ~= nil, version = head:match "3%.%d$" }
	assert((setup.tls == "plain" or setup.tls == "files" or setup.tls == "issued") and setup.version,
		"a sequence begins with `plain|files|issued [auth] VERSION`, such as `issued auth 3.5`")
	return { setup = setup, steps = steps }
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
	return { kind = kind, target = target, value = value ~= "" and value or nil, nodes = words(nodes),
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
