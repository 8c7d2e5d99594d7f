-- The command line: verbs, options, exit statuses, and what the examples say.
-- SPDX-License-Identifier: MIT
local framed = require "spec.support.framed"
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local task = require "core.task"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"
local GOOD = "return { discover = static { '127.0.0.2', self = '127.0.0.2' } }"

describe("the command line", function()
	local here

	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function call(...)
		return assert(proc.run { BINARY, timeout = 20, ... })
	end

	local function policy(text) return here:write("p.lua", text or GOOD) end

	it("renders the outputs in check and in plan, so that what run would refuse is known", function()
		local rest = "discover = static { '127.0.0.2', self = '127.0.0.2' }, timeout = 0, interval = 0.01, etcd = { data_dir = '"
			.. here:path "data" .. "', client_port = 1, peer_port = 2, version = '3.5.0', %s }"
		for _, case in ipairs {
			{ "output = { ['/x'] = function(c) return c.no.such end }, ", "output /x: Lua error in template %(.*/p.lua:1%): " },
			{ "output = { ['/x'] = function() fs.write('/x', '') end }, ", "fs.write is not allowed in template" },
			{ "output = { ['/x'] = function() return 7 end }, ", "expected a string, got 7" },
			{ "exec = function() return { 1 } end, ", "exec .*must return a list of strings .*, got 1 as item 1" },
			{ "output = { ['-'] = 'env' }, ", "ETCD_X contains", "extra = { ETCD_X = 'a b' }" },
		} do
			local text = ("return { %s%s }"):format(case[1], rest:format(case[3] or ""))
			local r = call("check", policy(text))
			assert.equal(2, r.status)
			assert.truthy(r.stderr:find(case[2]), r.stderr)
			r = call("plan", policy(text))
			assert.truthy(r.stdout:find("^claim: "), r.stdout)
			assert.equal(1, r.status)
			assert.truthy(r.stderr:find(case[2]), r.stderr)
		end
	end)

	it("accepts a value that needs quoting in check, but not in run, if the policy has no output", function()
		local path = policy(("return { discover = static { '127.0.0.2', self = '127.0.0.2' }, timeout = 0, etcd = { "
			.. "data_dir = %q, client_port = 1, peer_port = 2, version = '3.5.0', extra = { ETCD_CORS = '*' } } }"):format(here:path "data"))
		assert.equal(0, call("check", "--strict", path).status)
		assert.equal(2, call("check", path, "--output", "-=env").status)
		local r = call("run", path)
		assert.same({ 1, "" }, { r.status, r.stdout })
		assert.matches("ETCD_CORS contains", r.stderr)
	end)

	it("warns of what --set gives and nothing reads", function()
		local r = call("check", policy("local x = args.name\n" .. GOOD), "--set", "nmae=a")
		assert.equal(0, r.status)
		assert.truthy(r.stderr:find("warn: --set nmae: nothing in the policy reads args.nmae; did you mean name?", 1, true), r.stderr)
	end)

	local refused = {
		{ {}, "usage: etcd%-bootstrap COMMAND" },
		{ { "rnu" }, "unknown command rnu; did you mean run%?" },
		{ { "uninstall", "P" }, "unknown command uninstall" },
		{ { "check" }, "/etc/etcd%-bootstrap.lua.*ETCD_BOOTSTRAP_POLICY" },
		{ { "check", "P", "P" }, "unexpected argument .*p.lua" },
		{ { "check", "--jsno", "P" }, "unknown option %-%-jsno; did you mean %-%-json%?" },
		{ { "run", "--recrod", "x", "P" }, "unknown option %-%-recrod; did you mean %-%-record%?" },
		{ { "check", "P", "--timeout" }, "%-%-timeout: missing DURATION" },
		{ { "check", "P", "--timeout", "-3" }, '%-%-timeout: expected seconds or a duration.*, got "%-3"' },
		{ { "check", "P", "--timeout=soon" }, '%-%-timeout: expected seconds or a duration.*, got "soon"' },
		{ { "check", "P", "--timeout=nan" }, "expected seconds or a duration" },
		{ { "check", "P", "--json=1" }, "%-%-json takes no value" },
		{ { "check", "P", "--set", "x" }, '%-%-set: expected KEY=VALUE, got "x"' },
		{ { "check", "P", "--output", "=env" }, '%-%-output: expected PATH or PATH=TEMPLATE.*, got "=env"' },
		{ { "check", "P", "--output", "/x=evn" }, ": %-%-output /x: no template \"evn\"; did you mean env%?" },
		{ { "check", "P", "--log-level", "inof" }, "did you mean info%?" },
		{ { "check", "P", "--log-format", "xml" }, '%-%-log%-format: expected text, json or journald, got "xml"\n' },
		{ { "check", "P", "--override", "rol-call" }, "unknown safety rule rol%-call; did you mean roll%-call%?" },
		{ { "check", "P", "--override", "rivals" }, "rule rivals cannot be overridden" },
		{ { "check", "P", "--override", "data-dir" }, "rule data%-dir cannot be overridden" },
		{ { "check", "P", "--override", "amnesia" }, "rule amnesia cannot be overridden" },
		{ { "check", "/nonexistent/p.lua" }, "/nonexistent/p.lua" },
		{ { "check", "P", "--path=" }, "%-%-path: missing DIR" },
		{ { "plan", "P", "--trace=" }, "%-%-trace: missing FILE" },
		{ { "restore", "P", "latest", "--token", "a b" }, '%-%-token: expected only letters.*, got "a b"' },
		{ { "restore", "P", "latest", "P", "--token", "x" }, "unexpected argument .*p.lua" },
		{ { "backup", "P", "--token", "x" }, "%-%-token is for restore" },
		{ { "run", "P", "--gate" }, "%-%-gate is for finish" },
		{ { "status", "P", "--explain" }, "%-%-explain is for plan" },
		{ { "run", "P", "--facts" }, "%-%-facts is for plan" },
		{ { "supervise", "P", "--no-exec" }, "supervise.*%-%-no%-exec" },
		{ { "--json", "test" }, "unknown command %-%-json" },
		{ { "version", "x" }, "version: unexpected argument x" },
	}
	for _, case in ipairs(refused) do
		it("ends with 2 for " .. table.concat(case[1], " "), function()
			local argv = {}
			for i, word in ipairs(case[1]) do argv[i] = word == "P" and policy() or word end
			local result = call(table.unpack(argv))
			assert.equal(2, result.status)
			assert.equal("", result.stdout)
			assert.truthy(result.stderr:find(case[2]), result.stderr)
		end)
	end

	it("names file, line and key of what is wrong in a policy", function()
		for _, verb in ipairs { "check", "run", "plan", "status", "render", "supervise" } do
			local result = call(verb, policy "return {\n\tdiscovr = 1 }")
			assert.equal(2, result.status)
			assert.equal("", result.stdout)
			assert.equal(("etcd-bootstrap: error: %s:2: discovr: unknown key; did you mean discover?\n"):format(here:path "p.lua"),
				result.stderr)
		end
	end)

	it("checks a policy, options before and after it, all given to it", function()
		local path = policy [[
			assert(args[1] == "--json" and args[2] == "y" and #args == 2 and args.k == "a=b" and args.l == "")
			return { discover = static { "127.0.0.2" } }
		]]
		local result = call("check", "--set", "k=a=b", "--timeout=1.5", path, "--json", "--set=l=", "--override", "roll-call",
			"--override=paused", "--output", "-=json", "--output", "/x", "--no-exec", "--", "--json", "y")
		assert.same({ 0, path .. ": ok\n", "" }, { result.status, result.stdout, result.stderr })
	end)

	it("ends a run after the seconds that --timeout gives, whatever the policy says", function()
		local r = call("run", policy("return { discover = static { '127.0.0.2', '127.0.0.3', self = '127.0.0.2' }, etcd = { data_dir = '"
			.. here:path "data" .. "', client_port = 1, peer_port = 2, version = '3.5.0' } }"), "--timeout", "0")
		assert.equal(3, r.status, r.stderr)
	end)

	it("founds as a user who is not root, in a directory of another group or of root, and goes on with its own outputs", function()
		if proc.uid() ~= 0 then pending "only root becomes another user" end
		assert(proc.run { "sh", "-ec", 'cp "$0" "$1/program"; chmod 711 "$1"; chmod 755 "$1/program"', BINARY, here.dir })
		local mine = { uid = 1234, gid = 1235 }
		local function founds(data, owner, more)
			assert(fs.mkdir(data, { mode = "0770", owner = owner }))
			assert(fs.mkdir(data .. ".state", { mode = "0700", owner = mine }))
			assert(fs.write(data .. ".state/outputs.json", "[]", { mode = "0600", owner = mine }))
			local text = (", timeout = 5, interval = 0.01, etcd = { data_dir = %q, version = '3.5' }%s }"):format(data, more or "")
			return assert(proc.run { "setpriv", "--reuid=1234", "--regid=1235", "--clear-groups", here:path "program", "run",
				policy((GOOD:gsub(" }$", (text:gsub("%%", "%%%%"))))), timeout = 20 })
		end
		for name, owner in pairs { mine = { uid = 1234, gid = 0 }, ["as by fsGroup"] = { uid = 0, gid = 1235 } } do
			local r = founds(here:path(name:gsub(" ", "-")), owner)
			assert.equal(0, r.status, r.stderr)
			assert.truthy(r.stdout:find("ETCD_INITIAL_CLUSTER_STATE=new", 1, true))
			assert.is_nil(r.stderr:find("another user", 1, true))
		end
		assert.matches("cannot create directory /not%-mine: [^;]*; if /not%-mine belongs on a volume that is not mounted, mount "
			.. "that first.*otherwise create the state directory for this user, or set the policy key `state_dir`",
			founds(here:path "other", mine, ", state_dir = '/not-mine'").stderr)
	end)

	it("ends with 1 where cannot write to stdout, but for a reader that has enough", function()
		local function to(where)
			return assert(proc.run { "bash", "-c", ('"$0" render "$1" %s'):format(where), BINARY, policy(), timeout = 20 })
		end
		local r = to ">/dev/full"
		assert.equal(1, r.status)
		assert.truthy(r.stderr:find("cannot write to stdout: No space left on device", 1, true), r.stderr)
		r = to "| true; exit ${PIPESTATUS[0]}"
		assert.same({ 0, "" }, { r.status, r.stderr })
	end)

	it("refuses a command that moves data if the policy hides the data directory", function()
		local path = policy(("return { discover = static { '127.0.0.2' }, state_dir = %q, etcd = { data_dir = false } }"):format(here.dir))
		for command, operand in pairs { restore = "latest", recover = "--yes", repair = "--yes" } do
			local result = call(command, path, operand)
			assert.equal(2, result.status)
			assert.matches(command .. " needs etcd.data_dir", result.stderr, 1, true)
		end
	end)

	it("prints a version", function()
		local result = call "version"
		assert.equal(0, result.status)
		assert.matches("^etcd%-bootstrap %d+%.%d+%.%d+\n$", (result.stdout:gsub("%+dev\n", "\n")))
	end)

	it("renders the outputs of a machine that is made up", function()
		local path = policy [[return { discover = static { "127.0.0.2", self = "127.0.0.2" }, output = { ["-"] = "json",
			["/x/env"] = "env", ["/x/role"] = function(c) return c.role .. " " .. (c.state or "") end },
			etcd = { name = "m1", data_dir = args.dir } }]]
		local function render(...) return call("render", path, "--set", "dir=" .. here:path "data", ...) end
		local r = render()
		assert.same({ 0, "" }, { r.status, r.stderr })
		assert.matches("^== %-\n{.-}\n== /x/env\nETCD_NAME=m1\n.*ETCD_INITIAL_CLUSTER_STATE=new\n.*== /x/role\nmember new\n$", r.stdout)
		for as, text in pairs { founder = "member new", joiner = "member existing", restarted = "member existing", standby = "standby " } do
			r = render("--json", "--as", as)
			assert.equal(1, select(2, r.stdout:gsub("\n", "")))
			local made = assert(json.decode(r.stdout)).outputs
			assert.equal(text, made["/x/role"])
			assert.equal(as == "standby", made["/x/env"] == "")
		end
		assert.equal(2, render("--as", "leader").status)
		assert.is_nil(fs.stat(here:path "data"))
		assert.is_nil(fs.stat(here:path "data.state"))
	end)

	it("ends with 2 in every verb where a text template or a setting can never be written", function()
		local file = here:write("x.conf", "a\n{{ETCD_NMAE}}\n")
		local text = "return { discover = static { '127.0.0.2', self = '127.0.0.2' }, output = { ['%s'] = %s }, timeout = 0, etcd = "
			.. "{ data_dir = '" .. here:path "data" .. "', client_port = 1, peer_port = 2, version = '3.5.0', extra = { ETCD_X = '%s' } } }"
		for _, case in ipairs {
			{ ("%q"):format(file), "", "x.conf:2: {{ETCD_NMAE}} is not set; did you mean ETCD_NAME?" },
			{ "template.text '{{ETCD_PEER_CERT_FILE}}'", "", "text:1: {{ETCD_PEER_CERT_FILE}} is not set" },
			{ "template.text '{{ETCD_X'", "", "{{ is not closed" },
			{ "'env'", "\\xFF", "ETCD_X" }, { "'env'", "\\0", "ETCD_X" }, { "'shell'", "' .. ('x'):rep(131072) .. '", "ETCD_X" },
		} do
			local path = policy(text:format(here:path "out", case[1], case[2]))
			for _, verb in ipairs { "check", "run", "plan", "render" } do
				local r = call(verb, path)
				assert.equal(2, r.status, r.stderr)
				assert.truthy(r.stderr:find(case[3], 1, true) and r.stderr:find(path, 1, true), r.stderr)
			end
		end
		assert.is_nil(fs.stat(here:path "out"))
	end)

	it("keeps no intact data from starting for the sake of a template, and says so in check", function()
		local int, frame = framed.int, framed.frame
		here:write("data/member/wal/0000000000000000-0000000000000000.wal",
			(framed.sealed(frame(4, "") .. frame(1, int(1, 1) .. int(2, 5)) .. frame(5, "") .. frame(2, int(1, 0) .. int(2, 2) .. int(3, 3)), 0)))
		local path = policy(("return { discover = static { '127.0.0.2', self = '127.0.0.2' }, output = { [%q] = template.text '{{ETCD_NMAE}}' }, "
			.. "timeout = 0, etcd = { data_dir = %q, client_port = 1, peer_port = 2, version = '3.5.0' } }"):format(here:path "out", here:path "data"))
		for _, verb in ipairs { "check", "render" } do assert.equal(2, call(verb, path).status) end
		local r = call("plan", path)
		assert.matches("^start: ", r.stdout)
		assert.matches("{{ETCD_NMAE}} is not set[^\n]*intact", r.stderr)
	end)

	it("lists the modules and which file wins", function()
		local mine = here:write("providers/static.lua", "return 1")
		here:write("policies/own.lua", "return 1")
		local result = call("modules", "--path", here.dir)
		assert.equal(0, result.status)
		assert.truthy(result.stdout:find("providers.static%s+" .. mine:gsub("%p", "%%%0") .. " %(differs"), result.stdout)
		assert.truthy(result.stdout:find("policies.own%s+/"))
		assert.truthy(result.stdout:find("policies.steady%s+%(binary%)\n"))
	end)

	for name, number in pairs { TERM = 15, INT = 2, HUP = 1 } do
		it("ends with 128 + n on " .. name .. " and lets go of what it held", function()
			local path = policy [[
				return {
					discover = function()
						local mine <close> = setmetatable({}, { __close = function() fs.write(args.dir .. "/closed", "") end })
						fs.write(args.dir .. "/asked", "")
						task.sleep(3600)
					end,
					etcd = { data_dir = args.dir .. "/data", version = "3.4.23" },
				}
			]]
			-- `nohup make test &` has its children ignore two of them.
			local child = assert(proc.spawn { "env", "--default-signal", BINARY, "run", path, "--set", "dir=" .. here.dir, stderr = "null" })
			while not fs.stat(here:path "asked") do task.sleep(0.01) end
			assert(child:kill(name))
			assert.equal(128 + number, child:wait().status)
			assert.truthy(fs.stat(here:path "closed"))
		end)
	end
end)

describe("examples", function()
	local NEEDED = { ["etcd-discovery.lua"] = { "--", "-environment-file=/x", "-etcd-client-schema=http", "-etcd-peer-scheme=http" } }

	local function loads(file)
		it(file .. " loads and is short", function()
			local path = "examples/" .. file
			local result = assert(proc.run { BINARY, "check", path, timeout = 20, table.unpack(NEEDED[file] or {}) })
			assert.same({ 0, path .. ": ok\n", "" }, { result.status, result.stdout, result.stderr })
			local text = assert(fs.read(path))
			local _, lines = text:gsub("\n", "")
			assert.truthy(lines <= (text:find "^%-%- Replaces " and 102 or 25), lines .. " lines")
		end)
	end

	for _, file in ipairs(assert(fs.list "examples")) do
		if file:find "%.lua$" and not file:find "_spec%.lua$" then loads(file) end
	end

	it("own-rule.lua evicts nobody in working hours but this machine's own slot", function()
		local policies = require "config.load"
		local p = assert(policies.load "examples/own-rule.lua")
		local steady, proposed = require "policies.steady", nil
		local real = steady.decide
		steady.decide = function() return proposed end
		local function action(hour, plan)
			proposed = plan
			return assert(policies.decide(p, { now = 1700006400 + hour * 3600 })).action
		end
		local evict = { action = "remove", reason = "dead", member = "7" }
		local own = { action = "remove", reason = "mine", member = "7", own = true }
		local got = { action(6, evict), action(7, evict), action(18, evict), action(19, evict), action(12, own) }
		steady.decide = real
		assert.same({ "remove", "wait", "wait", "remove", "remove" }, got)
	end)
end)
