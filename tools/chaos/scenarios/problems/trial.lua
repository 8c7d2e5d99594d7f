-- The methods of a trial of the scenario `problems`: its policy, its instance lists and its bootstrap.
-- SPDX-License-Identifier: MIT
local certificates = require "tools.chaos.certificates"
local fleet = require "tools.chaos.fleet"
local lists = require "tools.chaos.lists"
local task = require "core.task"
local world = require "spec.integration.world"

local KEEP = '{ interval = 1, lease = 4, listen = "%s:%d", stop_timeout = 20, restart = { 0.2, 1 }, rollout = true }'
local BACKUP = "{ to = directory { path = %q }, every = 4, keep = 3 }"
local EXTRA = '{ ETCD_LOG_LEVEL = "error", ETCD_MAX_TXN_OPS = fs.read %q }'
local STAGGER = 1.5 -- seconds between the first starts of the nodes

---@class ProblemsTrial: ChaosTrial
---@field members ChaosNode[]
---@field undo function[]  one for each fault in force
---@field setting string  the file with the setting of etcd that a rollout changes
local trial = {}

---@param node ChaosNode
---@return ChaosNode[]  the other members
function trial:without(node)
	return lists.filter(self.members, function(member) return member ~= node end)
end

---Writes the instance list of one node.
---@param node ChaosNode
---@param live ChaosNode[]
---@param dead ChaosNode?
function trial:set_list(node, live, dead)
	local entries = lists.concat(fleet.names(live), { dead and { dead.name, state = "dead" } })
	entries.desired = #self.members
	self.world:list(entries, node.name)
end

---(waits) Makes these nodes the expected members, and prepares those that are new.
---@param members ChaosNode[]
---@param dead ChaosNode?  the member that they replace
function trial:set_members(members, dead)
	self.members, self.oracle.thorough = members, members
	for _, node in ipairs(members) do
		node.options = node.options or certificates.provide(self.fleet, node)
		self.fleet:limit_disk(node.name, nil)
	end
	for _, node in ipairs(members) do self:set_list(node, members, dead) end
end

local function await_pages(self, path, pattern)
	for _, node in ipairs(self.members) do
		world.await_match(pattern, function() return fleet.page(node, path) end)
	end
end

---(waits) Waits until the members are one healthy cluster, and their supervisors are ready.
function trial:await_health()
	self.world:converge(table.concat(fleet.names(self.members), " "), 30)
	await_pages(self, "/readyz", ".")
end

---(waits) Starts three nodes one after the other, and waits until each knows of a backup.
function trial:bootstrap()
	local w = self.world
	self.undo, self.setting = {}, w.root .. "/setting"
	world.write(self.setting, "128")
	w.etcd.probe_timeout, w.etcd.extra = "2", EXTRA:format(self.setting)
	w.policy.decide, w.policy.interval = "steady { evict_after = 1 }", "0.5"
	function w.policy.keep(node) return KEEP:format(node.address, fleet.STATUS_PORT) end
	function w.policy.backup(node) return BACKUP:format(self.fleet.share:path(node.name) .. "/backups") end
	self:set_members(self.fleet:list "a b c")
	self.oracle:expect_quiet("during a bootstrap", function()
		for _, node in ipairs(self.members) do
			self.fleet:start(node)
			task.sleep(STAGGER)
		end
		self:await_health()
		await_pages(self, "/status", '"last_backup":%d')
	end)
end

return trial
