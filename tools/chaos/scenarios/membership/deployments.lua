-- How the nodes of a seed are deployed, and which steps it plays. Consecutive seeds take the deployments in turn. Pure.
-- SPDX-License-Identifier: MIT
local generator = require "tools.chaos.scenarios.membership.generator"
local lists = require "tools.chaos.lists"

local deployments = {}

local act, between, one_in = generator.act, generator.between, generator.one_in

---@class MembershipDeployment
---@field size integer?  by default 3
---@field ec2 boolean?  the instance list is not exhaustive, and a terminated instance has no address
---@field no_finish boolean?  so nodes join as voters, as with examples/sky-uk.lua
---@field hidden boolean?  etcd.data_dir = false
---@field marker boolean?  with found = "refused"

-- The list part names the steps. `maybe` has the fields that are left to chance.
local DEPLOYMENTS = {
	{ "random faults", "failed launch", "slow joiner clock", ec2 = true, no_finish = true },
	{ "adopt", "reboot all", "random faults", "reuse an address", hidden = true, maybe = { "ec2", "no_finish" } },
	{ "bootstrap", "reboot all", "random faults", hidden = true, marker = true, maybe = { "ec2" } },
	{ "random faults", "scale in", "slow timer clock", size = 5, maybe = { "ec2", "no_finish" } },
	{ "random faults", "unlisted reboot" },
	{ "adopt", "reuse an address", "random faults", hidden = true, ec2 = true, maybe = { "no_finish" } },
}

local function on_every_slot(size, kind)
	local acts = {}
	for slot = 1, size do acts[slot] = act(kind, size, { slot = slot }) end
	return acts
end

local function interruption(size)
	local kind = lists.pick { "kill", "boot", "pause", "partition", "stale", "partial" }
	local one = act(kind, size, { after = between(0, 4) })
	return { one, { kind = "nothing", slot = 1, after = one.lasts or one.off or 0 } }
end

-- Returns the acts that stand for one act in this deployment. A hidden disk can only be lost with its instance.
local function adapted(one, setup)
	if setup.hidden and one.kind == "wipe" then one.kind, one.same, one.listed = "replace", true, true end
	if one.kind == "replace" then one.untagged = setup.ec2 and one_in(2) end
	if one.kind == "replace" and one.wait == "whole" and (setup.no_finish or setup.ec2) and one_in(3) then
		one = act("failed_launch", setup.size, { slot = one.slot, after = one.after, wait = "whole", lasts = between(5, 15) })
	end
	if not one_in(3) or one.after == 0 then return { one } end -- acts without a delay belong together
	return { one, act("evict", setup.size, { member = one_in(2) and one.slot or nil }) }
end

---@type table<string, fun(setup: MembershipSetup): MembershipAct[][]>  draws the sequences of each step
local STEPS = {
	["bootstrap"] = function(setup) return { on_every_slot(setup.size, "boot") } end,
	["adopt"] = function() return { { act("adopt", 1) } } end,
	["reboot all"] = function(setup) return { { act("reboot", 1, { stateless = setup.marker and one_in(2) }) } } end,
	["failed launch"] = function(setup)
		return { { act("failed_launch", setup.size, { same = false, wait = "whole" }) }, interruption(setup.size) }
	end,
	["reuse an address"] = function(setup)
		local replacement = act("replace", setup.size, { same = true, listed = setup.ec2 == true, untagged = one_in(2) })
		return { { replacement }, interruption(setup.size) }
	end,
	["scale in"] = function(setup)
		local remaining = setup.size // 2 + 1
		return { lists.concat({ act("scale_in", remaining, { to = remaining }) }, interruption(remaining)) }
	end,
	["unlisted reboot"] = function(setup) return { { act("unlisted_reboot", setup.size) } } end,
	["slow joiner clock"] = function(setup) return { { act("slow_clock", setup.size) } } end,
	["slow timer clock"] = function(setup) -- after "scale in"; of two voters, none can be evicted
		local remaining = setup.size // 2 + 1
		return remaining > 2 and { { act("slow_clock", remaining, { timer = true }) } } or {}
	end,
	["random faults"] = function(setup)
		local boots, faults = setup.schedule[1], {}
		for _, one in ipairs(setup.schedule[2]) do faults = lists.concat(faults, adapted(one, setup)) end
		return setup.hidden and { faults } or { boots, faults }
	end,
}

---Returns the setup of a seed under `run`.
---@param seed integer
---@param size integer?  replaces that of the deployment
---@return MembershipSetup
function deployments.setup(seed, size)
	local row = lists.by_seed(DEPLOYMENTS, seed)
	local setup = { command = "run", size = size or row.size or 3, ec2 = row.ec2, no_finish = row.no_finish,
		hidden = row.hidden, marker = row.marker, steps = {} }
	math.randomseed(seed, 1)
	for _, key in ipairs(row.maybe or {}) do setup[key] = one_in(2) end
	-- A second member joins as a learner, which needs `finish`.
	setup.schedule = generator.schedule(seed, setup.size, { full = setup.hidden or setup.no_finish })
	setup.schedule.volumes = setup.schedule.volumes and not setup.hidden
	for i, name in ipairs(row) do setup.steps[i] = { name = name, sequences = STEPS[name](setup) } end
	return setup
end

return deployments
