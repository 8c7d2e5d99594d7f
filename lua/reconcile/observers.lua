-- Reports the events of a run to its observers: --record, --trace, --explain, debug logging and the supervisor.
-- SPDX-License-Identifier: MIT

---Every callback is optional. A callback must not wait or raise, and `since` is on the clock of task.now.
---@class Observer
---@field probing? fun(run: Run)  a reconcile pass starts
---@field probed? fun(f: Facts, since: number)
---@field deciding? fun(f: Facts)  the policy is about to receive these facts
---@field decided? fun(decision: Decision)
---@field acted? fun(action: string, since: number)  a change was made, or the pause ("wait") between passes is over
---@field stepped? fun(step: Step)  a membership change was attempted, or the safety gate refused a plan
---@field announced? fun(text: string)  something happened that an operator will want to find later
---@field registered? fun(results: Registered[])
---@field diagnosed? fun(findings: table)
---@field exchanged? fun(exchange: Exchange)
---@field policy_read? fun(primitive: string, key: string, value: any)  of a local file or an environment variable
---@field ended? fun(status: integer)  the command exits, or executes etcd

---@class Decision
---@field facts Facts
---@field rows RuleResult[]  the decision rules that were evaluated
---@field overrides table<string, boolean>
---@field turn Turn?  nil if the policy failed
---@field error string?

local observers = {}

---@param list Observer[]?
---@param event string  a field of Observer
function observers.notify(list, event, ...)
	for _, observer in ipairs(list or {}) do
		if observer[event] then observer[event](...) end
	end
end

return observers
