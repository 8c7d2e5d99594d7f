-- Random scale-downs in which several `leave --if-surplus` hooks remove their members at once. SEED=N plays others.
--
-- Invariant: quorum holds, no acknowledged write is lost, and exactly the surplus members leave. While a voter is down,
-- no hook removes a running member, because the hooks do not know of each other.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local resizing = require "spec.integration.resizing"
local task = require "util.task"
local world = require "spec.integration.world"

local SEED = tonumber(os.getenv "SEED") or 1
local CASES = 6
local NAMES = { "a", "b", "c", "d", "e" }

local function draw(seed)
	math.randomseed(seed)
	local count = math.random(3, #NAMES)
	local size, leader = math.random(count - 2), math.random(count)
	local down = math.random(3) > 1 and NAMES[(leader + math.random(count - 1) - 1) % count + 1] or nil
	local paused = {}
	for i = 1, count do paused[NAMES[i]] = i > size or math.random(2) == 1 end -- a hook leaves others to their supervisors
	return { all = table.concat(NAMES, " ", 1, count), staying = table.concat(NAMES, " ", 1, size), size = size,
		surplus = table.concat(NAMES, " ", size + 1, count), leader = NAMES[leader], down = down, paused = paused }
end

local function start_hook(w, name)
	return w:beside(name, "leave", { "--if-surplus", "--override", "paused", policy = resizing.keys(w, name) })
end

-- As under a kubelet, a node is stopped as soon as its hook has ended.
local function terminate(w, name, hook)
	local status, supervisor = hook:exit(90), w.machines[name].run
	if not supervisor.done then supervisor:kill "TERM" end
	supervisor:exit(30)
	return { status = status, log = hook:log() }
end

local function scale_down(w, case)
	if case.down then w:stop(case.down) end
	resizing.list(w, case.size, case.staying, case.surplus, true)
	local hooks = {}
	for _, name in ipairs(kept.others(case.surplus, case.down)) do hooks[name] = start_hook(w, name) end
	if case.down then
		for _, hook in pairs(hooks) do hook:says("waiting for all voters to be healthy", 20) end
		w:must_put(case.leader, "key", "value")
		local members = w:members(case.leader).names
		for _, name in ipairs(kept.others(case.all, case.down)) do world.invariant(assert.matches, name, members) end
		resizing.start(w, case.down)
		if case.surplus:find(case.down) then hooks[case.down] = start_hook(w, case.down) end
	end
	local ended = assert(task.map(kept.others(case.surplus), function(name) return terminate(w, name, hooks[name]) end))
	for _, hook in ipairs(ended) do assert.equal(0, hook.status, hook.log) end
	w:converge(case.staying)
	return case.staying
end

describe("leave --if-surplus on several paused nodes", function()
	for seed = SEED, SEED + CASES - 1 do
		local case = draw(seed)
		local title = "takes %s to %s, with %s leading and %s down (SEED=%d)"
		world.it(title:format(case.all, case.staying, case.leader, case.down or "none", seed), function(w)
			resizing.bootstrap(w, case.all)
			for name, paused in pairs(case.paused) do
				if paused then assert.equal(0, w:beside(name, "pause", { policy = resizing.keys(w, name) }):exit(30)) end
			end
			w:lead(case.leader, case.all)
			resizing.observe(w, function() return scale_down(w, case) end)
		end)
	end
end)
