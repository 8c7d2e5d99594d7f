-- What the operators of the scenarios share: they run `diagnose`, and do what its first advice says. A scenario
-- supplies the hands, and what an operator can know without etcd-bootstrap.
-- SPDX-License-Identifier: MIT
local instructions = require "tools.chaos.oracle.instructions"
local lists = require "tools.chaos.lists"
local task = require "core.task"

local operator = {}

local WAIT = 8 -- seconds for the nodes to heal by themselves, before a doubtful or a further step is taken
local REPEAT_AFTER = 30 -- seconds

---@class ChaosTask: Instruction
---@field adviser ChaosNode
---@field targets ChaosNode[]  at least one
---@field views ChaosView[]  what all nodes printed at that time

---@class ChaosOperator
---@field trial ChaosTrial
---@field nodes fun(): ChaosNode[]  those that exist; the first one with a step to take is followed
---@field acts table<string, fun(trial: any, step: ChaosTask): any, string?>  by kind; each returns whether there was
---anything to do, and the output of a command that was refused
---@field holds? fun(trial: any, step: ChaosTask): boolean?  whether a condition holds; nil if only time can tell
---@field acted number?  when the last step ended
---@field taken table<string, number>?  when each step was last taken
---@field views ChaosView[]?  the last diagnoses

---Returns the node whose `diagnose` shows the newest WAL; the first, if several do.
---@param views {node: string, output: string}[]
---@return string?
function operator.furthest(views)
	local logs = {}
	for _, view in ipairs(views) do
		local index, term, rest = view.output:match "\nWAL +last index (%d+), term (%d+)([^\n]*)"
		local applied, applied_term = (rest or ""):match "reaches index (%d+)", (rest or ""):match "term below (%d+)"
		logs[#logs + 1] = index and { node = view.node, index = tonumber(applied or index), applied = tonumber(applied),
			term = tonumber(applied_term or term) }
	end
	local best, name, floor = -1, nil, 0
	for _, log in ipairs(logs) do floor = math.max(floor, log.applied or 0) end
	for _, log in ipairs(logs) do
		local progress = log.index >= floor and (log.term << 32) + log.index or -1
		if progress > best then best, name = progress, log.node end
	end
	return name
end

local function targets(self, truth, me, step)
	return lists.filter(self.nodes(), function(node)
		local seen = truth.nodes[node.name]
		return lists.contains(step.nodes, seen) or ({
			["all"] = true, ["others"] = seen ~= me, ["own cluster"] = seen.cluster == me.cluster,
			["stopped"] = not seen.service, ["healthy"] = seen.serves, ["diverged"] = seen.faults.diverged,
			["furthest"] = node.name == operator.furthest(self.views),
		})[step.place]
	end)
end

-- Takes the first step of a node's advice that applies, and returns whether there was one. A referral needs no step,
-- since the operator visits every node.
local function follow(self, truth, view, waited)
	local trial, me = self.trial, truth.nodes[view.node]
	for _, step in ipairs(instructions.read(truth, me, view.output)) do
		---@cast step ChaosTask
		step.adviser, step.targets, step.views = trial.fleet.nodes[me.name], targets(self, truth, me, step), self.views
		local act, key = self.acts[step.kind], ("%s %s"):format((step.targets[1] or me).name, step.line or step.kind)
		local holds = not step.condition or step.kind == "start" or self.holds and self.holds(trial, step)
		if step.first and act and step.targets[1] and holds ~= false then
			local repeated = task.now() < (self.taken[key] or -math.huge) + REPEAT_AFTER
			if (repeated or not holds) and not waited then return false end
			local done, refusal
			if not repeated then done, refusal = act(trial, step) end
			if refusal then trial.oracle:refused(step, refusal) end
			if done then
				trial:log("followed the advice of %s: %s", me.name, step.clause)
				trial:count("first advice followed", step.kind)
				self.taken[key], self.acted = task.now(), task.now()
				return true
			end
		end
	end
	return false
end

---(waits) Runs `diagnose` on every node, and takes at most one step. Returns whether it took one.
---@param self ChaosOperator
---@return boolean
function operator.step(self)
	self.acted, self.taken = self.acted or task.now(), self.taken or {}
	local waited = task.now() - self.acted > WAIT
	local views, truth = self.trial.oracle:consult(self.nodes())
	self.views = views
	return lists.any(views, function(view) return follow(self, truth, view, false) end)
		or waited and lists.any(views, function(view) return follow(self, truth, view, true) end)
end

---Returns the arguments of a printed command, without the program and the policy.
---@param line string
---@return string[]
function operator.arguments(line)
	local words = {}
	for word in line:gmatch " (%S+)" do words[#words + 1] = word ~= "POLICY" and not word:find "%.lua$" and word or nil end
	return words
end

---Returns the advice that each node gave last, for the message of a violation.
---@param self ChaosOperator
---@return string
function operator.last_advice(self)
	local lines = {}
	for i, view in ipairs(self.views or {}) do
		lines[i] = ("\n%s: %s"):format(view.node, view.output:match "what to do:%s*(.-)%s*$" or view.output)
	end
	return (table.concat(lines):gsub("\n+", "\n    "))
end

return operator
