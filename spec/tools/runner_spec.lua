-- How tools/test judges jobs. Each case runs a small spec file under the real busted.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local jobs = require "tools.testing.jobs"
local runner = require "tools.testing.runner"
local scratch = require "spec.support.scratch"
local task = require "core.task"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"

-- `first_time(name)` is true only at its first call with that name, over all attempts.
local PRELUDE = [[
local function first_time(name)
	local path = os.getenv "ATTEMPTS" .. name
	return not io.open(path) and io.open(path, "w"):close()
end
]]

describe("the test runner", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	-- Returns the totals, the output, and how many processes were run.
	local function run_job(job)
		local lines, count = {}, 0
		local totals = runner.run({ job }, { computing = 1, waiting = 1,
			print = function(line) lines[#lines + 1] = line end,
			run = function(one)
				count = count + 1
				return jobs.run(one, { base = here:path(tostring(count)), isolate = false })
			end })
		return { totals.passed, totals.failed, totals.skipped, totals.flaky }, table.concat(lines, "\n"), count
	end

	local function run_spec(source, job)
		job = job or { rerun = true }
		job.name, job.env = "sample", { ATTEMPTS = here:path "attempt-" }
		job.argv = { BINARY, "lua", "/usr/bin/busted", "--ignore-lua", "-o", "spec/support/handler.lua",
			here:write("sample_spec.lua", PRELUDE .. source) }
		return run_job(job)
	end

	it("prints a job's CPU time, including that of its children", function()
		local totals, output = run_spec(([[it("computes", function()
			assert(os.execute "%s lua %s")
		end)]]):format(BINARY, here:write("busy.lua", "repeat until os.clock() > 0.5")))
		assert.same({ 1, 0, 0, 0 }, totals)
		assert.is_true(tonumber(output:match "([%d.]+) s CPU") >= 0.5, output)
	end)

	it("reruns only the failed test, and prints it as flaky with its first failure", function()
		local totals, output, count = run_spec [[describe("a (group)", function()
			it("passes, once", function() assert(first_time "passing") end)
			it("passes", function() assert(not first_time "flaky", "the first attempt") end)
		end)]]
		assert.same({ { 2, 0, 0, 1 }, 2 }, { totals, count })
		assert.matches("\nflaky: sample: a %(group%) passes: [^\n]*the first attempt", output)
	end)

	it("fails a test that fails twice, without a third attempt", function()
		local totals, output, count = run_spec [[it("fails", function() error "always" end)]]
		assert.same({ { 0, 1, 0, 0 }, 2 }, { totals, count })
		assert.matches("\nfailed: sample: fails: [^\n]*always", output)
	end)

	it("fails a test that is skipped when it is rerun", function()
		local totals = run_spec [[it("gives up", function() assert(not first_time "a") pending "no more" end)]]
		assert.same({ 0, 1, 0, 0 }, totals)
	end)

	for what, source in pairs {
		["a violated invariant"] = [[it("loses", function()
			require "spec.integration.world".invariant(assert.is_falsy, first_time "a")
		end)]],
		["a test that is tagged as an invariant"] = [[it("holds #invariant", function() assert(not first_time "a") end)]],
		["an error outside a test"] = [[describe("a", function() assert(not first_time "a") it("b", function() end) end)]],
		["a crash"] = [[it("exits", function() if first_time "a" then os.exit(0) end end)]],
		["a file without tests"] = "",
	} do
		it("never reruns " .. what, function()
			local totals, _, count = run_spec(source)
			assert.same({ { 0, 1, 0, 0 }, 1 }, { totals, count })
		end)
	end

	describe("with a policy that raises in an integration test", function()
		local function run_policy(prelude, ending)
			return run_spec(([[require "spec.integration.world".it("a", function(w)
				assert.not_equal(0, (w:ends("a", { verb = "check", prelude = %q })))
				%s
			end)]]):format(prelude, ending))
		end

		for outcome, ending in pairs { passes = "", fails = "error 'late'", ["is skipped"] = "pending 'late'" } do
			it("fails on a raw Lua error, without a rerun, if the test otherwise " .. outcome, function()
				local totals, output, count = run_policy("local _ = #false\n", ending)
				assert.same({ { 0, 1, 0, 0 }, 1 }, { totals, count })
				assert.matches("\nfailed: [^\n]*raw Lua error on a: [^\n]*attempt to get length", output)
			end)
		end

		it("passes if the policy calls `error`", function()
			assert.same({ 1, 0, 0, 0 }, (run_policy("error 'on purpose'\n", "")))
		end)
	end)

	it("never reruns a unit test", function()
		local totals, _, count = run_spec([[it("a", function() assert(not first_time "a") end)]], {})
		assert.same({ { 0, 1, 0, 0 }, 1 }, { totals, count })
	end)

	it("names a skipped test", function()
		local totals, output = run_spec [[it("needs more", function() pending "no server" end)]]
		assert.same({ 0, 0, 1, 0 }, totals)
		assert.matches("\nskipped: sample: needs more: [^\n]*no server", output)
	end)

	it("kills a process that a job left running, and fails the job", function()
		local totals, output = run_job { name = "command", env = { EXIT_TIMEOUT = "0" },
			argv = { "sh", "-c", 'setsid sleep 600 & echo $! >"$0"; echo 1 passed, 0 failed, 0 skipped', here:path "pid" } }
		assert.same({ 1, 1, 0, 0 }, totals)
		assert.matches("left processes running", output)
		local environ, deadline = ("/proc/%d/environ"):format(tonumber((fs.read(here:path "pid")))), task.now() + 60
		while (fs.read(environ) or "") ~= "" do
			assert(task.now() < deadline, "the process still runs")
			task.sleep(0.01)
		end
	end)

	describe("on a host with etcd-bootstrap's own files", function()
		local FILES = { "var/lib/etcd/member", "var/lib/etcd.state/nodes/a.json", "var/lib/etcd-bootstrap/a",
			"etc/etcd-bootstrap.lua", "etc/etcd-bootstrap/policies/steady.lua", "etc/etcd-start-guard/a", "run/etcd.env",
			"etc/systemd/system/etcd.service.d/a.conf", "usr/lib/systemd/system/etcd.service.d/a.conf",
			"home/.local/state/etcd-bootstrap/a.json", "home/.local/share/etcd-bootstrap/a", "home/.aws/credentials" }
		local host

		-- Runs a job in the host's root directory. The job itself passes if the script succeeds.
		local function run_script(script)
			local env = { SANDBOX_ROOT = host, HOME = host .. "/home", XDG_STATE_HOME = host .. "/home/.local/state" }
			return run_job { name = "command", env = env, rerun = true,
				argv = { "sh", "-ec", 'cd "$0"; ' .. script .. "; echo 1 passed, 0 failed, 0 skipped", host } }
		end

		before_each(function()
			host = here:path "the host"
			for _, file in ipairs(FILES) do here:write("the host/" .. file, "the host's") end
		end)

		it("refuses to run a job if it cannot hide them", function()
			local unshare = here:write("bin/unshare", "#!/bin/sh\nexit 1\n", "0755")
			local totals, output = run_job { name = "command", argv = { "echo", "1 passed, 0 failed, 0 skipped" },
				env = { SANDBOX_ROOT = host, PATH = unshare:gsub("/unshare$", ":") .. os.getenv "PATH" } }
			assert.same({ 0, 1, 0, 0 }, totals)
			assert.matches("cannot hide " .. host .. "/etc/etcd", output, 1, true)
		end)

		if not os.execute "unshare --mount --map-root-user true 2>/dev/null" then return end

		it("hides them from a job, and nothing else", function()
			for _, file in ipairs { "etc/a \\ file", "var/lib/other/a", "home/.gitconfig" } do here:write("the host/" .. file, "+") end
			assert(os.execute(("ln -s ../var/lib/other/a '%s/etc/link'"):format(host)))
			local totals, output = run_script [[test -z "$XDG_STATE_HOME$(grep -Rl host etc run usr var "$HOME")"
				test "$(cat etc/a* etc/link "$HOME/.gitconfig")" = +++; echo job >var/lib/other/b]]
			assert.same({ 1, 0, 0, 0 }, totals, output)
			assert.equal("job\n", fs.read(host .. "/var/lib/other/b"))
		end)

		it("hides the locator's place in /var/tmp, which stays usable as TMPDIR", function()
			for _, name in ipairs { "0", "world" } do here:write(("the host/var/tmp/etcd-bootstrap-%s/a"):format(name), "") end
			assert(os.execute(("chmod 1777 '%s/var/tmp'"):format(host)))
			local totals, output = run_script 'test "$(stat -c %a var/tmp) $(ls var/tmp)" = "1777 etcd-bootstrap-world"'
			assert.same({ 1, 0, 0, 0 }, totals, output)
		end)

		for _, directory in ipairs { "var/lib/etcd.state", "etc/etcd-start-guard", "$HOME/.local/state/etcd-bootstrap" } do
			it(("fails a job that writes to %s, without a rerun, and keeps the host's"):format(directory), function()
				local totals, output, count = run_script(('chmod u+w etc var/lib; mkdir -p "%s"; echo job >"%s/a"')
					:format(directory, directory))
				assert.same({ { 1, 1, 0, 0 }, 1 }, { totals, count })
				assert.matches("\nfailed: command: the job: created [^\n]*/" .. directory:match "[^/]*$":gsub("%p", "%%%0"), output)
				assert.falsy(os.execute(("grep -rq job '%s'"):format(host)))
			end)
		end
	end)

	for script, expected in pairs {
		["echo 7 passed, 0 failed, 1 skipped"] = { 7, 0, 1, 0 },
		["echo 7 passed, 1 failed, 0 skipped"] = { 7, 1, 0, 0 },
		["echo 7 passed, 0 failed, 0 skipped; exit 1"] = { 7, 1, 0, 0 },
		["echo failed: a; echo failed: b; echo 7 passed, 2 failed, 0 skipped; exit 1"] = { 7, 2, 0, 0 },
		["true"] = { 0, 1, 0, 0 },
	} do
		it("counts the command `" .. script .. "`", function()
			assert.same(expected, (run_job { name = "command", argv = { "sh", "-c", script } }))
		end)
	end

	it("limits the jobs that wait and those that compute separately", function()
		local queue, running, most = {}, { [true] = 0, [false] = 0 }, { [true] = 0, [false] = 0 }
		for i = 1, 20 do queue[i] = { name = tostring(i), waits = i % 2 == 0 } end
		local totals = runner.run(queue, { computing = 2, waiting = 5, print = function() end, run = function(job)
			running[job.waits] = running[job.waits] + 1
			most[job.waits] = math.max(most[job.waits], running[job.waits])
			task.sleep(0)
			running[job.waits] = running[job.waits] - 1
			return { passed = 1, skipped = 0, failures = {}, seconds = 0, cpu = 1, log = "" }
		end })
		assert.same({ 20, 20, 2, 5 }, { totals.passed, totals.cpu, most[false], most[true] })
	end)

	it("lets a group have its own limit on the jobs that wait", function()
		local queue, running, most = {}, 0, {}
		for i = 1, 20 do queue[i] = { name = tostring(i), waits = true, group = i <= 10 and "a" or "b", at_once = i <= 10 and 2 or nil } end
		runner.run(queue, { computing = 1, waiting = 5, print = function() end, run = function(job)
			running = running + 1
			most[job.group] = math.max(most[job.group] or 0, running)
			task.sleep(0)
			running = running - 1
			return { passed = 1, skipped = 0, failures = {}, seconds = 0, cpu = 1, log = "" }
		end })
		assert.same({ a = 2, b = 5 }, most)
	end)

	it("starts the jobs of a group once those of the previous group have ended", function()
		local queue, events = {}, ""
		for group in ("aabbc"):gmatch "." do queue[#queue + 1] = { name = group, group = group, waits = #queue % 2 == 0 } end
		runner.run(queue, { computing = 5, waiting = 5, print = function() end, run = function(job)
			events = events .. "+" .. job.group
			task.sleep(0)
			events = events .. "-" .. job.group
			return { passed = 1, skipped = 0, failures = {}, seconds = 0, cpu = 1, log = "" }
		end })
		assert.equal("+a+a-a-a+b+b-b-b+c-c", events)
	end)
end)
