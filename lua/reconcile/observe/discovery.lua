-- discovery.lua - asks the provider who the machines are, beside everything else that a look does.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local net = require "core.net"
local task = require "core.task"
local alive = require "facts.liveness"
local backoff = require "util.backoff"
local facts = require "facts.clusters"
local identity = require "facts.identity"
local later = require "util.lazy"
local inventories = later "sdk.inventory"
local standby = require "script.standby"
local tables = require "util.tables"
local tasks = require "util.task"
local throttle = require "util.throttle"
local guarded = require "script.guarded"
local private = require "util.private"

local machines = {}

-- Seconds that a look waits for the provider: then intact data starts without its list, and an empty machine says for
-- whom it waits and answers the roll call.
machines.PATIENCE = 10

local LEAST = 2 -- seconds that the provider gets in the look at the deadline, which the last words rest on
local REUSE = 5 -- seconds for which a list is used again, if it has a lag anyway or the pass is an early one
machines.REUSE = REUSE

-- Backoff after throttling. Earned retries less than double a discovery's requests, so more than two periods make up
-- for them.
local BACKOFF_PERIODS = 2.5
local BACKOFF_CAP = 40 -- seconds, unless those periods are longer
local RESTART_RETRIES, PACED_RETRIES = 2, 2

-- What a run remembers of its provider: `last`, the list that was read last; `track`, since when it reads the same;
-- `missing`, the members whose machines are asked for by id; `asked`, the names of those that have been; `asking`, the
-- task that waits for an answer; `wanted`, the event that somebody waits for it; `absent`, the clock since when a
-- complete list lacks this machine; `backoff`, set by call_provider; `skipped`, see machines.skipped.
local state_of = private(function() return { track = {}, missing = {}, asked = {}, wanted = task.event() } end)

-- Returns whether the API has throttled a supervisor's last discovery, but has let it finish.
local function is_paced(run, known)
	return run.launch and known.backoff and known.backoff.complete
end

---Returns the last list that this run has read.
---@return Inventory?
function machines.last(run)
	return state_of(run).last
end

---Sets the members whose instances the provider is asked for by ID.
function machines.look_for(run, members)
	local known = state_of(run)
	-- Without a list every member is missing, and looking them up would cost a throttled API more requests.
	if not (known.skipped or known.backoff and known.backoff.failed) then known.missing = members end
end

-- Seconds that a look may wait for what is outside of etcd.
function machines.patience(run)
	return math.max(run.deadline - task.now(), LEAST)
end

-- Returns whether the provider has yet to be asked about a member whose instance is unlisted or surplus. It may know
-- the first by its ID, and reports the second in `scaled_away`. Only a provider whose list can lag looks anything up.
---@param run Run
---@return boolean
function machines.unasked(run)
	local known = state_of(run)
	for _, member in ipairs(known.last and (known.last.lag > 0 or is_paced(run, known)) and known.missing or {}) do
		if not known.asked[member.name] then
			local instance = alive.own_instances(member, known.last)[1]
			if not instance or instance.surplus then return true end
		end
	end
	return false
end

local function last_address(run)
	local last = run.state:recall "me"
	local address = last and (last.own or last.address)
	return address and tables.contains(net.interfaces(), address) and address or nil
end

-- A supervisor beside its etcd loses nothing by waiting for a later pass. Other runs ride out the start of a burst.
local function retry_limits(run, known, optional)
	if run.confirms or is_paced(run, known) then return { retries = PACED_RETRIES, delay = 1 } end
	if run.launch or known.backoff then return { retries = 0, delay = 1 } end
	return { retries = run.acts and optional and RESTART_RETRIES or math.huge, delay = run.acts and 1 or 0 }
end

-- Returns for how many seconds the provider is not called after `count` throttled discoveries in a row.
local function backoff_delay(run, count)
	local interval = run.launch and run.policy.keep.interval or run.policy.interval
	local period, left = interval * math.ceil(REUSE / interval), run.deadline - task.now()
	local base = BACKOFF_PERIODS * period
	local delay = backoff.delay(count, { base = base, cap = math.max(base, BACKOFF_CAP), jitter = 0 })
	if run.launch or left <= 0 then return delay end
	return math.min(delay, math.max(period, left / 2), left) -- a command must not sit out its timeout
end

-- Like inventories.read, but the list may lack this host.
local function read_part(listing)
	if type(listing) ~= "table" or listing.instances == nil then return inventories.read(listing) end
	listing.self = listing.self or false
	return inventories.make(listing)
end

-- (waits) Calls the provider, and begins a backoff if it was throttled, even if this task is cancelled.
local function call_provider(run, known, ask, optional)
	local scope = throttle.enter(retry_limits(run, known, optional))
	local list, why, code
	local _ <close> = setmetatable({}, { __close = function()
		local complete = list and scope.unanswered == 0
		local count = not complete and known.backoff and known.backoff.count + 1 or 1
		known.backoff = scope.refusal and (run.launch or not complete) and {
			count = count, message = scope.refusal, ends = task.now() + backoff_delay(run, count), failed = not list,
			complete = complete,
		} or nil
	end })
	list, why, code = guarded.read("discover", run.policy.discover, ask.part and read_part or inventories.read,
		guarded.call("discover", run.policy.discover, ask))
	if code == "throttled" then scope.refusal = why end
	return list, why, code
end

---Returns whether the last pass lacked a list only because of our own backoff, which is no new failure.
---@param run Run
---@return boolean
function machines.skipped(run)
	return state_of(run).skipped == true
end

local function read(run, known, optional, part)
	local began, last, missing = task.now(), known.last, known.missing
	if last and run.approvals and last.read < run.approvals.granted_at then last = nil end
	local backs_off, paced = known.backoff and began < known.backoff.ends, is_paced(run, known)
	local decisive = run.confirms or last and (facts.myself(last) or {}).state == "leaving"
	local recent = last and (run.memory.early or last.lag > 0 and began - last.read < REUSE)
	local reusable = last and (recent or backs_off and paced and not decisive)
	if reusable and not machines.unasked(run) then return last end
	known.skipped = backs_off and not paced
	if known.skipped then return nil, known.backoff.message, "throttled" end
	local ask = {
		missing = guarded.copy(missing), deadline = began + machines.patience(run), acts = run.acts or nil,
		standby = standby.is(run.policy) or nil, address = last_address(run), part = part,
	}
	local no_node = part and not ask.standby and not fs.stat(run.policy.state_dir)
	local _ <close> = (ask.standby or no_node) and standby.discovery { no_node = no_node }
	local list, why, code = call_provider(run, known, ask, optional)
	known.absent = code == "conflict" and (known.absent or began) or nil
	if not list then return nil, why, code end
	local ok, problem = identity.derive(run.policy, list)
	if not ok then return nil, problem, "parse" end
	for _, member in ipairs(missing) do known.asked[member.name] = true end
	known.last = facts.track(known.track, list, began, task.now())
	return known.last
end

-- Asks the provider, as a task of its own -> Task whose result is the list.  A provider that takes longer than a turn
-- is not asked again meanwhile: its answer is the next turn's.
---@param run Run
---@param patience number?  seconds after which it is asked at the latest; before that, only when its list is waited for
---@return Task
function machines.ask(run, patience)
	local known = state_of(run)
	known.asking = known.asking or task.spawn(function()
		if patience then tasks.within(patience, known.wanted.wait, known.wanted) end
		return read(run, known, patience ~= nil)
	end)
	return known.asking
end

-- (waits) The list that such a task reads, for at most `patience` seconds.
---@return Inventory|nil, string?
function machines.await(run, asking, patience)
	state_of(run).wanted:set()
	return tasks.race(function()
		local list, why = asking:join()
		state_of(run).asking = nil
		return list, why
	end, function()
		task.sleep(patience)
		return nil, ("the provider did not respond within %.0f s; check that this node can reach the provider's API (policy "
			.. "key discover)"):format(patience)
	end)
end

---(waits) Returns the list, which has no `self` if it lacks this host. If this host has a state directory, a provider
---that was told its ID still fails then. The next `ask` gets the same result, unless the list is empty: a provider
---explains that only to a node.
---@param run Run
---@param timeout number  seconds
---@return Inventory?
function machines.read_anywhere(run, timeout)
	local known = state_of(run)
	known.asking = task.spawn(read, run, known, false, true)
	local list, why = machines.await(run, known.asking, timeout)
	machines.stop(run)
	if list and not list.instances[1] then
		known.last = nil
		return nil
	end
	known.asking = task.spawn(function() return list, why end)
	return list
end

---(waits) Returns whether the provider reports the local member as scaled away, which it can although it no longer
---lists this node. Returns nil if it gives no list.
---@param run Run
---@param f Facts
---@return boolean?
function machines.is_scaled_away(run, f)
	local own = { id = f.data_dir.member_id, name = f.me.name, peer_urls = f.me.peer_urls, client_urls = f.me.client_urls,
		learner = false, started = true }
	local ask = { missing = guarded.copy { own }, deadline = task.now() + machines.PATIENCE, part = true }
	local list = tasks.within(machines.PATIENCE, call_provider, run, {}, ask)
	return list and tables.contains(list.scaled_away, own.id)
end

---Returns whether complete instance lists have lacked this node for `seconds`, or for the provider's lag if longer.
---@param run Run
---@param seconds number
---@return boolean
function machines.absent_for(run, seconds)
	local known = state_of(run)
	return known.absent ~= nil and task.now() - known.absent >= math.max(seconds, known.last and known.last.lag or 0)
end

-- The provider's answer is not waited for any more; `asking` is by default the task that is under way.
function machines.stop(run, asking)
	local known = state_of(run)
	asking = asking or known.asking
	if asking then asking:cancel() end
	known.asking = nil
end

return machines
