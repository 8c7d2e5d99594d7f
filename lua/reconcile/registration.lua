-- registration.lua - registers the healthy members wherever the policy's registrars keep them: in DNS, at a load
-- balancer, or anywhere else.  This file decides who is healthy, how long a registration is tried and what is
-- reported.  A registrar compares what is registered with what is wanted, and writes the difference.
-- SPDX-License-Identifier: MIT
local backoff = require "util.backoff"
local gate = require "core.gate"
local log = require "core.log"
local net = require "core.net"
local task = require "core.task"
local check = require "script.check"
local facts = require "facts.clusters"
local launch_hooks = require "cloud.aws.launch_hooks"
local look = require "reconcile.observe.observe"
local name_takeover = require "standing.name_takeover"
local observers = require "reconcile.observers"
local guard = require "standing.guard"
local standing = require "standing.standing"
local fork_state = require "standing.fork_state"
local private = require "util.private"
local replacing = require "reconcile.replacement"
local tables = require "util.tables"
local tasks = require "util.task"
local guarded = require "script.guarded"
local runs = require "reconcile.runs"

local register = {}

local state_of = private()

local PATIENCE = 30 -- seconds that finish keeps at it: a cloud that is silent must not hold etcd's unit up
local LEAST = 5 -- seconds that it gets even where etcd came up at the deadline
local AT_ONCE = 10 -- seconds on the way to etcd's start
local BACKOFF = { base = 0.5, cap = 8, jitter = 0.5 } -- seconds between two tries; half of them at random
local LEAST_TRY = 2 -- seconds that a further try gets, so that it ends with a reason of its own
local GRACE = 0.5 -- seconds that one who keeps to the deadline has to say why
local COMPARED = 600 -- seconds after which the keeper compares anew
local SOON = 5 -- seconds likewise, while the other side of a fork may take the name, or an instance is being launched
local HOOK_LISTING = 5 -- seconds for the check of a launch hook's name
local LOOKS = 3 -- at most, for changes alone: two who never agree must not go on

local WORTH_ANOTHER_TRY = {
	timeout = true, refused = true, unreachable = true, dns = true, throttled = true, http = true, parse = true,
	io = true,
}

-- Who is healthy --------------------------------------------------------------------------------

-- The address that clients use for this member: one that it advertises, else one of its machine's.
local function address_of(member, instance)
	for _, urls in ipairs { member.client_urls, member.peer_urls } do
		for _, url in ipairs(urls) do
			local host = net.url(url)
			local address = host and net.address(host.host)
			if address then return address end
		end
	end
	for _, key in ipairs(check.address_keys) do
		local address = instance and instance.addresses[key] and net.address(instance.addresses[key])
		if address then return address end
	end
end

local function member_of(f, member)
	local instance = facts.instance(f.inventory, member.instance)
	return {
		id = member.id, name = member.name, instance = member.instance, address = address_of(member, instance),
		addresses = instance and instance.addresses or {}, zone = instance and instance.zone or "",
		state = instance and instance.state or "unknown",
		client_urls = member.client_urls, peer_urls = member.peer_urls,
	}
end

-- Whether this is this machine's own member, whose etcd is about to start again.  If its registration were removed
-- now, it would stay removed where nobody runs `finish`.
local function restarts(f, member)
	return member.started and f.data_dir.member_id == member.id and f.data_dir.cluster_id == f.cluster.id
end

-- The voters that said themselves in this look that they have quorum, and the other voters.  An outvoted one is in
-- neither list, so that no registrar leaves it in place.
local function voters(f, before_start)
	local healthy, silent = {}, {}
	for _, member in ipairs(facts.voters(f.cluster)) do
		local counts = facts.answered(member, f.probes, "quorum") or before_start and restarts(f, member)
		if facts.divergence(member, f.probes) ~= "outvoted" then
			table.insert(counts and healthy or silent, member_of(f, member))
		end
	end
	table.sort(healthy, function(a, b) return a.name < b.name end)
	return healthy, silent
end

-- The members to register.
---@param policy Policy
---@param f Facts
---@param before_start boolean?  this machine's etcd is about to be started
---@return Want|nil, string?, Code?
function register.want(policy, f, before_start)
	if not f.cluster then return nil, facts.obstacle(f) or "no cluster with quorum is reachable", "quorum" end
	if f.unproven then return nil, gate.foreign_cluster(f), "conflict" end
	local members, silent = voters(f, before_start)
	local all = #facts.voters(f.cluster)
	if #members < facts.majority(all) then -- they would not be taken out for being out of our sight
		return nil, ("too few healthy voters (%d of %d); run "
			.. "etcd-bootstrap diagnose"):format(#members, all), "quorum"
	end
	local etcd = policy.etcd
	return {
		cluster_id = f.cluster.id, name = f.me.token, members = members, silent = silent,
		instances = f.inventory and f.inventory.instances or {},
		client_port = etcd.client_port, peer_port = etcd.peer_port,
		client_scheme = etcd.scheme, peer_scheme = etcd.peer_scheme, held = replacing.refusal(f),
	}
end

-- Asking the registrars -------------------------------------------------------------------------

local REGISTRATION = {
	what = { check.text, needed = true }, values = { check.texts, needed = true }, wanted = { check.texts, needed = true },
	changed = check.boolean,
}

-- What a registrar returned -> Registration | nil, what is wrong with it, code, the field that is wrong
local function registration(r)
	if type(r) ~= "table" then
		return nil, "the function must return a table { what, values, wanted, changed }, got " .. check.shown(r)
	end
	local made, faults = check.fields(r, REGISTRATION, true)
	if not faults then return made end
	return nil, "the function returned an invalid table: " .. check.told(faults[1]), "usage", faults[1].key
end

local function told(i, r, why, code)
	if r == nil then
		return { what = ("register[%d]"):format(i), ok = false, changed = false, values = {}, wanted = {}, why = why,
			code = code }
	end
	return { what = r.what, ok = true, changed = r.changed == true, values = r.values, wanted = r.wanted, why = "" }
end

-- (waits) Ask every registrar, side by side, none beyond the deadline.
---@param policy Policy
---@param f Facts
---@param o {deadline: number, dry: boolean?, before_start: boolean?, replaces: Id[]?}
---@return Registered[]  in their order
function register.all(policy, f, o)
	local want, why = (o.dry and register.want or guard.write(register.want))(policy, f, o.before_start)
	if not want and not o.dry then
		why = ("endpoint registration skipped: %s. DNS and load balancers stay unchanged"):format(why)
	end
	return tasks.map(policy.register or {}, function(registrar, i)
		if not want then return told(i, nil, why, "quorum") end
		local asked = guarded.copy(want)
		asked.dry, asked.deadline, asked.replaces = o.dry == true, o.deadline, guarded.copy(o.replaces or {})
		local seconds = math.max(0, o.deadline - task.now())
		local function ask()
			return guarded.read("register", registrar, registration, guarded.call("register", registrar, asked))
		end
		local function give_up()
			task.sleep(seconds + GRACE)
			return nil, ("timed out after %.2g s in the register function at %s; check that this node can reach the DNS or load "
				.. "balancer API")
				:format(seconds, guarded.where(registrar)), "timeout"
		end
		return told(i, tasks.race(ask, give_up))
	end)
end

-- (waits) Fails the results for launch hooks if the policy names none of a group's. Returns whether there may
-- be such hooks.
local function check_hooks(policy, f, results)
	local hooked, why
	for i, r in ipairs(results) do
		local is_holding = r.code == "quorum" and register.want(policy, f) -- a wrong name extends no hook either
		local is_hook = (r.ok or is_holding) and launch_hooks.of[policy.register[i]]
		if is_hook and hooked == nil then
			local instances = tables.filter(f.inventory and f.inventory.instances or {}, function(instance)
				return tables.find(f.cluster.members, "instance", instance.id)
			end)
			hooked, why = launch_hooks.check(launch_hooks.named_by(policy), instances, task.now() + HOOK_LISTING)
		end
		if is_hook and why then
			results[i] = told(i, nil, why, "missing")
			results[i].advice = "correct the option `hook` of aws.in_service on every node and in the launch template, and "
				.. "reload the service, or remove aws.in_service if no group has a launch hook for etcd-bootstrap"
		end
	end
	return hooked
end

-- Returns the first result that still waits for a launch hook to open.
local function awaited_launch(policy, results)
	for i, r in ipairs(results) do
		if launch_hooks.of[policy.register[i]] and #r.values < #r.wanted then return r end
	end
end

---(waits) Like register.all, but takes over the entries of replaced clusters, and registers nothing if the node is
---read-only.
---@param run Run
---@param f Facts
---@param o {deadline: number, dry: boolean?, before_start: boolean?, replaces: Id[]?, any_hook: boolean?}
---any_hook: the names of launch hooks are not checked
---@return Registered[] results, boolean? hooked  whether a group may have a launch hook
function register.cluster(run, f, o)
	if not run.policy.register or standing.current().read_only then return {} end
	if run.replay then return run.replay.registered end
	local began = task.now()
	local replaces, final = name_takeover.inherited(run, f, { once = true })
	o.replaces, o.deadline = replaces, o.deadline + task.now() - began
	local results = register.all(run.policy, f, o)
	for _, result in ipairs(results) do final = final and result.ok end
	-- The registrars have accepted the takeover. If an ancestor takes the name back, it now stays there.
	if final and not o.dry then fork_state.add(run, f.cluster.id, { registered = true }) end
	local hooked = not o.any_hook and check_hooks(run.policy, f, results)
	observers.notify(run.observers, "registered", results)
	return results, hooked
end

-- Telling ---------------------------------------------------------------------------------------

local function words(r, results)
	if r.ok and r.wanted[1] and not r.values[1] then return ("%s has nothing to register yet"):format(r.what) end
	if r.ok then
		return ("%s %s: %s"):format(r.what, r.changed and "is registered" or "is up to date", table.concat(r.values, ", "))
	end
	if r.code == "quorum" then return r.why end
	if r.advice then return ("%s; %s"):format(r.why, r.advice) end
	return ("cannot register etcd endpoints%s: %s"):format(results[2] and (" (policy key %s)"):format(r.what) or "", r.why)
end

-- Logs each text only once, since every try produces the same ones.
local function tell(results, said)
	for _, r in ipairs(results) do
		local text = words(r, results)
		if not said[text] then log[r.ok and "info" or "warn"](text) end
		said[text] = true
	end
end

local function all_ok(results)
	for _, r in ipairs(results) do
		if not r.ok then return nil, words(r, results) end
	end
	return true
end

-- Whether the registrations must be checked again, since something changed or failed -> changed, failed
-- Between our look and our write another machine may have written what it saw later than we did; the newest look must
-- win.
local function unsettled(results, before_start)
	local changed, failed = false, false
	for _, r in ipairs(results) do
		local may_pass = WORTH_ANOTHER_TRY[r.code] or r.code == "quorum" and not before_start
		changed = changed or r.changed
		failed = failed or not r.ok and may_pass or false
	end
	return changed, failed
end

-- What was written at the look before, and is changed again although the same is wanted -> text | nil
-- AWS may list a launch hook as open after it was completed, but nobody can open it again.
local function restless(policy, results, before)
	local list = {}
	for i, r in ipairs(results) do
		local last = before and before[i]
		local again = r.changed and last and last.changed and table.concat(r.wanted, "\n") == table.concat(last.wanted, "\n")
		if again and not launch_hooks.of[policy.register[i]] then table.insert(list, r.what) end
	end
	return list[1] and ("%s changed again right after this node wrote it; check whether another tool or cluster manages "
		.. "the same entry"):format(table.concat(list, ", ")) or nil
end

-- A timeout of the last try does not explain the failure, so the reason of an earlier try is added.
local function recall(results, heard)
	for i, r in ipairs(results) do
		if r.code ~= "timeout" then
			heard[i] = not r.ok and r.why or nil
		elseif heard[i] then
			r.why = ("%s; previous error: %s"):format(r.why, heard[i])
		end
	end
end

-- Doing it --------------------------------------------------------------------------------------

-- (waits) Register those who are healthy, and look again until nothing is left to change or `patience`
-- is over.  A failure is told here; it is no reason to stop an etcd that works.
---@param run Run  thorough
---@param f Facts
---@return true|nil, string?
local function settle(run, f, patience, before_start)
	local deadline, said, heard, changes, failures = task.now() + patience, {}, {}, 0, 0
	local before
	while true do
		local results, hooked = register.cluster(run, f, { deadline = deadline, before_start = before_start })
		recall(results, heard)
		tell(results, said)
		local changed, failed = unsettled(results, before_start)
		local awaited = hooked and not before_start and awaited_launch(run.policy, results)
		failed = failed or awaited
		changes, failures = changes + (changed and 1 or 0), failures + (failed and 1 or 0)
		if awaited then changes = 0 end
		local again = failed or changed and changes < LOOKS
		local pause = failed and backoff.delay(failures, BACKOFF) or 0
		if not again or task.now() + pause + LEAST_TRY >= deadline then
			local never = changes >= LOOKS and restless(run.policy, results, before)
			if never then
				log.warn(never)
				return nil, never
			end
			if not awaited then return all_ok(results) end
			local why = ("%s: an instance is still in the Auto Scaling state Pending"):format(awaited.what)
			log.warn(why)
			return nil, why
		end
		task.sleep(pause)
		f, before = look.look(run), results
	end
end

-- Warns that `run` itself registers nobody, since its etcd does not run yet.
function register.remind(policy)
	if policy.register and not policy.finish and not policy.on then
		log.warn("`etcd-bootstrap run` does not register the members in DNS or load balancers (policy key `register`). "
			.. "Run `etcd-bootstrap finish` after etcd starts. If your service already does, set `finish = true` "
			.. "in the policy")
	end
end

-- (waits) Registers the members for `finish`, once this machine's etcd is a voter.
function register.finish(run, f)
	if not run.policy.register then return true end
	local ok, why = settle(run, f, math.min(PATIENCE, math.max(LEAST, look.left(run))))
	if not ok then
		log.warn("etcd is running, but its DNS or load balancer registration is incomplete; fix the error logged above, "
			.. "then run `etcd-bootstrap finish` again")
	end
	return ok, why
end

-- (waits) Registers the members, without a second try. A hook's wrong name does not count, since this decides the exit
-- status of `finish --gate`, and with it whether a stack is rolled back.
---@param run Run
---@param f Facts
---@return true|nil, string?  what is not registered, and why
function register.once(run, f)
	return all_ok(register.cluster(run, f, { deadline = task.now() + PATIENCE, any_hook = true }))
end

local function names(members)
	local list = {}
	for i, member in ipairs(members) do list[i] = ("%s %s"):format(member.id, member.address or "") end
	return table.concat(list, ",")
end

-- (waits) What the keeper of a cluster does in each round: it registers who is healthy when that or its right to
-- the name has changed, and every ten minutes.  A member that was silent in one look only stays registered.
---@param run Run
---@param f Facts
---@return Registered[]|nil  what came of it; nil: nothing was to be done
function register.keep(run, f)
	local want = run.policy.register and register.want(run.policy, f)
	if not want then return nil end
	local memory, healthy = state_of(run), names(want.members)
	local before, known = memory.healthy, memory.registered
	memory.healthy = healthy
	local rights, contested = fork_state.rights(run.state, f)
	local same = known and known.healthy == healthy and known.rights == rights
	if before ~= healthy or same and task.now() < known.again then return nil end
	local results = register.cluster(run, f, { deadline = task.now() + PATIENCE })
	local changed, settled = unsettled(results), all_ok(results)
	for _, r in ipairs(results) do
		if run.once("registered " .. r.what, words(r, results)) and (r.changed or not r.ok) then
			log[r.ok and "info" or "warn"](words(r, results))
		end
	end
	local never = restless(run.policy, results, known and known.results)
	if run.once("restless", never) then log.warn(never) end
	local launching = awaited_launch(run.policy, results) or tables.find(results, "code", "quorum")
	local pause = (contested or launching) and SOON or settled and not changed and COMPARED or PATIENCE
	memory.registered = { healthy = healthy, rights = rights, results = results, again = task.now() + pause }
	return results
end

-- (waits) Registers at once those who are healthy now, for policies that replace a tool which did this before etcd's
-- start.
---@param run Run
---@return true|nil, string?
function register.now(run)
	if not run.policy.register then
		return nil, "the policy does not set `register`, so event.register() has nothing to do; add that policy key or "
			.. "remove the call"
	end
	local watch <close> = runs.observing(run.policy, run.state, { timeout = AT_ONCE, observers = run.observers })
	local f = look.look(watch)
	return settle(watch, f, math.max(0, look.left(watch)), true)
end

return register
