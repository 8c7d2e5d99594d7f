-- The body of tools/test: turns the chosen tiers into jobs, sets them up and runs them.
-- SPDX-License-Identifier: MIT
local all_tiers = require "spec.tiers"
local cache = require "tools.testing.cache"
local jobs = require "tools.testing.jobs"
local proc = require "core.proc"
local runner = require "tools.testing.runner"
local setup = require "tools.testing.setup"
local task = require "util.task"
local tiers = require "tools.testing.tiers"

local BUILD = assert(os.getenv "BUILD", "run this through tools/test")
local WAITING_PER_CORE = 4
local OTHER_ETCDS = os.getenv "VERSIONS" == "all" and { "etcd-3.5", "etcd-3.6", "etcd-3.7" } or {}

local function setting(name)
	local value = os.getenv(name)
	return value ~= "" and value or nil
end

local function shell(script, ...)
	return assert(proc.run { "bash", "-c", script, "-", timeout = 60, ... }).stdout
end

local function usage(message)
	io.stderr:write("tools/test: ", message, "\n")
	os.exit(2)
end

-- Returns the spec files of each tier: in the order of its entries, and within a directory the largest first.
local function spec_files(pattern)
	local files, rank = {}, {}
	local listing = shell([[find spec -name '*_spec.lua' -printf '%s %p\n' | sort -rn | cut -d ' ' -f 2 | grep -Ee "$1"]],
		pattern or "")
	for _, tier in ipairs(all_tiers) do files[tier] = {} end
	for path in listing:gmatch "[^\n]+" do
		local tier, position = tiers.of(all_tiers, path)
		if not tier then usage(path .. " is in no tier; add it to spec/tiers.lua") end
		table.insert(files[tier], path)
		rank[path] = position * 10000 + #files[tier]
	end
	for _, list in pairs(files) do table.sort(list, function(a, b) return rank[a] < rank[b] end) end
	return files
end

local function is_core(path)
	return path:find "^spec/core/" ~= nil
end

---@return TestJob
local function spec_job(path, build)
	local integration = path:find "^spec/integration/" ~= nil
	return {
		name = path:match "^spec/(.*)_spec%.lua$",
		argv = { ("%s/%s/etcd-bootstrap"):format(BUILD, build), "lua", "/usr/bin/busted", "--ignore-lua", "-o",
			"spec/support/handler.lua", path },
		-- Dozens of etcds share the cores, and the Go scheduler's idle threads would spin on all of them.
		env = integration and { GOMAXPROCS = "1" } or {},
		waits = integration,
		rerun = integration and not path:find "^spec/integration/chaos/",
	}
end

local function add_spec_jobs(queue, tier, path)
	local job = spec_job(path, path:find "^spec/oracle/" and "test" or ".")
	queue[#queue + 1], job.host_network = job, tier.host_network
	for _, etcd in ipairs(job.waits and OTHER_ETCDS or {}) do
		local repeated = spec_job(path, ".")
		repeated.name, repeated.env.ETCD = job.name .. " on " .. etcd, etcd
		queue[#queue + 1], repeated.host_network = repeated, tier.host_network
	end
end

local function add_sanitized_jobs(queue, files)
	for _, tier in ipairs(all_tiers) do
		for _, path in ipairs(files[tier]) do
			if is_core(path) then queue[#queue + 1] = spec_job(path, "asan") end
		end
	end
end

-- Returns the jobs of the chosen tiers, and what must be set up for them.
local function plan(chosen, pattern)
	local files, queue, needs, sanitized = spec_files(pattern), {}, { { go = OTHER_ETCDS } }, false
	for _, tier in ipairs(chosen) do sanitized = sanitized or tier.sanitizes end
	for _, tier in ipairs(chosen) do
		local before = #queue
		for _, command in ipairs(not pattern and tier.commands or {}) do
			queue[#queue + 1] = { name = command[1], argv = { "bash", "-c", command[2] }, env = {}, host_network = true }
		end
		for _, path in ipairs(files[tier]) do
			if not (sanitized and is_core(path)) then add_spec_jobs(queue, tier, path) end
		end
		if tier.sanitizes then add_sanitized_jobs(queue, files) end
		-- A group can fill every core by itself. The tiers of CI are light enough to share them.
		for i = before + 1, #queue do queue[i].tier, queue[i].group = tier, not tier.ci and tier.name or nil end
		if #queue > before then needs[#needs + 1] = tier.needs end
	end
	return queue, needs
end

-- Lets each job see only its tier's part of the cache, and the etcd that VERSIONS or ETCD chooses for it.
local function restrict_caches(queue, directory)
	local caller = { HOME = setting "HOME" or "/nonexistent", PATH = assert(setting "PATH"),
		ETCD_BOOTSTRAP_CACHE = assert(setting "ETCD_BOOTSTRAP_CACHE") }
	local environments = {}
	for _, job in ipairs(queue) do
		local etcd = (job.env.ETCD or job.waits and setting "ETCD" or ""):match "^etcd%-[%d.]+$"
		local home = ("%s/%s%s"):format(directory, job.tier.name, etcd and "-" .. etcd or "")
		environments[home] = environments[home]
			or cache.restrict({ { deps = { "test" }, go = { etcd } }, job.tier.needs }, home, caller)
		for name, value in pairs(environments[home]) do job.env[name] = value end
	end
end

io.stdout:setvbuf "line"
local began, pattern = task.now(), arg[1]
local chosen, message = tiers.named(all_tiers, setting "GROUP" or pattern and "all" or "quick")
local queue, needs = plan(chosen or usage(message), pattern)
if not queue[1] then usage("no spec file matches " .. tostring(pattern)) end
local failed_builds = setting "SETUP" ~= "0" and setup.run(needs) or 0
local directory, count = shell "mktemp -d -t etcd-bootstrap-test.XXXXXX":match "[^\n]+", 0
restrict_caches(queue, directory)
local cores, isolate = math.tointeger(tonumber(shell "nproc")) or 1, not setting "TEST_CLUSTER" and jobs.can_isolate()
for _, job in ipairs(setting "JOBS" and {} or queue) do
	job.at_once = job.tier.jobs_per_core and job.tier.jobs_per_core * cores
end
local options = {
	run = function(job)
		count = count + 1
		return jobs.run(job, { base = directory .. "/" .. count, isolate = isolate })
	end,
	print = print,
	computing = cores + 1, -- unit specs also wait now and then
	waiting = math.tointeger(tonumber(setting "JOBS")) or WAITING_PER_CORE * cores,
}
local totals, signal = task.race(function() return runner.run(queue, options) end,
	function() return false, (task.signal()) end)
shell('rm -rf "$1"', directory)
if type(signal) == "string" then error(signal, 0) end
if not totals then os.exit(128 + signal) end
totals.failed = totals.failed + failed_builds
print(("%d jobs took %.0f s and %.0f s of CPU; %d tests were flaky"):format(#queue, task.now() - began, totals.cpu,
	totals.flaky))
print(("%d passed, %d failed, %d skipped"):format(totals.passed, totals.failed, totals.skipped))
os.exit(totals.failed == 0 and (totals.skipped == 0 or setting "REQUIRE_REAL" ~= "1")
	and (totals.flaky == 0 or setting "NO_FLAKY" ~= "1"))
