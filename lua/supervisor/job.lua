-- job.lua - the interface of a job, and the constructor that all jobs share. Only `report` is required.
-- SPDX-License-Identifier: MIT
local once = require "util.once"

local job = {}

---@class Job : Job.Running, Job.Stopped
---@field protected services Services
---@field protected once fun(key: string, text: any): boolean  its own; see util/once.lua
---@field step? fun(self, f: Facts)  follows each pass beside a running etcd, in a task that a new state cancels
---@field report fun(self, f: Facts?): JobReport  must not wait
---@field needs_policy? fun(policy: Policy, f: Facts): any  if true, the job is suspended once that policy is invalid
---@field reload? fun(self, previous: Policy)  the policy was replaced
---@field stop? fun(self)  etcd is stopping or down, or a command has taken the node over
---@field drain? fun(self)  (waits, for a limited time) the supervisor has stopped etcd, whose data is still in place
---@field launch? fun(self, command: EtcdCommand, turn: Turn): EtcdCommand?  may replace the command that starts etcd
---@field exited? fun(self, exit: EtcdExit): boolean?  true: the job has a remedy, so no operator is needed
---@field intercept? fun(self, turn: Turn): (fun(): boolean?)?  may return a function that makes the pass's change
---@field restart_requested? fun(self, failure: string?)  by `etcd-bootstrap restart`; `failure` is that of its reload

---@class Job.Running  Optional methods for a running etcd.
---@field must_leave? fun(self, f: Facts): boolean  whether the local member must leave the cluster now
---@field delays_removal? fun(self, f: Facts, member: Id?): boolean  whether a member's removal must wait
---@field change? fun(self, turn: Turn, may_remove: fun(): boolean): boolean?  makes a change that nobody intercepts

---@class Job.Stopped  Optional methods for a node that is booting, or waiting for an operator. They may wait.
---@field prepare? fun(self, f: Facts): Preparation?  follows each pass before etcd starts
---@field renewed? fun(self, result: RenewalReport)  a pass has checked the node's certificate
---@field idle? fun(self, f: Facts)  called regularly while an operator is needed
---@field retirement? fun(self): string?  why a node whose member was removed should exit rather than rejoin
---@field await_return? fun(self, f: Facts): boolean  true: that no longer holds
---@field release? fun(self)  the supervisor exits for such a reason

---@alias Preparation {obstacle: string?, gone: (fun(): boolean)?}  without an obstacle, the facts are out of date

---Returns the class of a job, whose `new(services, earlier_jobs)` creates it.
---@param state? fun(services: Services, earlier_jobs: Jobs): table  returns its initial private fields
---@return any
function job.class(state)
	local class = {}
	class.__index = class
	function class.new(services, earlier_jobs)
		local self = state and state(services, earlier_jobs) or {}
		self.services, self.once = services, once.new()
		return setmetatable(self, class)
	end
	return class
end

return job
