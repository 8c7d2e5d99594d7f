-- The methods of a trial of the scenario `problems`: its policy, its instance lists, its bootstrap and its operator.
-- SPDX-License-Identifier: MIT
local certificates = require "tools.chaos.certificates"
local fleet = require "tools.chaos.fleet"
local lists = require "tools.chaos.lists"
local operator = require "tools.chaos.operator"
local task = require "core.task"
local world = require "spec.integration.world"

local KEEP = '{ interval = 1, lease = 4, listen = "%s:%d", stop_timeout = 20, restart = { 0.2, 1 }, rollout = true }'
local BACKUP = "{ to = directory { path = %q }, every = 4, keep = 3 }"
local EXTRA = '{ ETCD_LOG_LEVEL = "error", ETCD_MAX_TXN_OPS = fs.read %q }'
local ENV = { GOMAXPROCS = "1", GOGC = "400" } -- idle members then take less CPU time
local ADVICE_TIMEOUT = 60 -- seconds
local STAGGER = 1.5 -- seconds between the first starts of the nodes

---@class ProblemsTrial: ChaosTrial
---@field members ChaosNode[]
---@field undo function[]  one for each fault in force
---@field canary string?  the value that was written last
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

-- Linux may share out the CPU by session: without one each, all our processes together would get as much as one etcd.
local function prepare(self, node)
	node.options, node.env, node.off = certificates.provide(self.fleet, node), ENV, true
	node.options.wrap = lists.concat({ "setsid", "--wait" }, node.options.wrap)
	self.fleet:limit_disk(node.name, nil)
	self:set_list(node, self.members)
	assert(self.fleet:spawn(node, "check"):exit() == 0, "the policy is invalid") -- also writes the policy file
end

---(waits) Makes these nodes the expected members, and prepares those that are new.
---@param members ChaosNode[]
---@param dead ChaosNode?  the member that they replace
function trial:set_members(members, dead)
	self.members, self.oracle.thorough = members, members
	for _, node in ipairs(members) do
		if not node.options then prepare(self, node) end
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

local acts = {}

function acts.start(self, step)
	if lists.all(step.targets, fleet.running) then return false end
	self.fleet:start(step.targets)
	return true
end

function acts.restart(self, step)
	self.fleet:stop(step.targets)
	return acts.start(self, step)
end

function acts.discard(self, step)
	self:fail("1 (advice gives up intact data)", "diagnose on %s: %s", step.adviser.name, step.clause)
end

acts.recover, acts.restore = acts.discard, acts.discard

-- No fault of this scenario loses or damages data.
local function holds(_, step)
	if acts[step.kind] == acts.discard then return false end
end

---(waits) Follows the first advice of `diagnose` until every service runs.
function trial:follow_advice()
	local hands = { trial = self, acts = acts, holds = holds, nodes = function() return self.members end }
	if not self:await(function()
		if not lists.all(self.members, fleet.running) then operator.step(hands) end
		return lists.all(self.members, fleet.running)
	end, ADVICE_TIMEOUT) then
		self:fail("5 (no way out)", "no advice starts the stopped services%s", operator.last_advice(hands))
	end
end

---(waits) Checks that every member has the last write, and makes another.
function trial:check_canary()
	for _, node in ipairs(self.canary and self.members or {}) do self.world:must_get(node.name, "canary", self.canary) end
	self.canary = tostring(#self.played)
	self.world:must_put(self.members[1].name, "canary", self.canary)
end

---(waits) Checks the reports while nothing runs. Then it starts the nodes one by one, and waits for the first backup.
function trial:bootstrap()
	local w = self.world
	self.undo, self.setting = {}, w.root .. "/setting"
	world.write(self.setting, "128")
	w.etcd.connect_timeout, w.etcd.probe_timeout = "3", "3" -- on a busy host, shorter ones make healthy members time out
	w.etcd.extra = EXTRA:format(self.setting)
	w.policy.decide, w.policy.interval = "steady { evict_after = 1 }", "0.5"
	function w.policy.keep(node) return KEEP:format(node.address, fleet.STATUS_PORT) end
	function w.policy.backup(node) return BACKUP:format(self.fleet.share:path(node.name) .. "/backups") end
	self:set_members(self.fleet:list "a b c")
	self.oracle:check()
	self.oracle:expect_quiet("during a bootstrap", function()
		for _, node in ipairs(self.members) do
			self.fleet:start(node)
			task.sleep(STAGGER)
		end
		self:await_health()
		await_pages(self, "/status", '"last_backup":%d')
	end)
	self:check_canary()
end

return trial
