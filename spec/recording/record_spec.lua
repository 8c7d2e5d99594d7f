-- What a recording, a timeline, the log and --facts tell of a look, and what they never do.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local etcd = require "core.etcd"
local http = require "core.http"
local json = require "core.json"
local proc = require "core.proc"
local record = require "recording.record"
local replay = require "recording.replay"
local report = require "report.plan"
local scratch = require "spec.support.scratch"
local seam = require "core.seam"
local serve = require "core.serve"
local task = require "core.task"
local testing = require "testing.kit"
local turns = require "reconcile.reconcile"

local BINARY <const> = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"
local HOST <const> = "127.0.0.1"

-- A policy whose provider meets secrets wherever it turns.  Each is S3cr3t- and a number.
local PLANTED <const> = [[
-- a comment with Kn0wn-S3cr3t, which the log knows
local base = "http://127.0.0.1:PORT"
local passwords = { password = "S3cr3t-2", api_key = "S3cr3t-3", Authorization = "Bearer S3cr3t-4" }
local function get(path, headers) return http.request { url = base .. path, headers = headers } end
local function discover()
	log.secret "Kn0wn-S3cr3t"
	get("/json", { Authorization = "Bearer S3cr3t-5", Cookie = "id=S3cr3t-6" })
	get "/xml"
	get "/plain"
	get "/json?X-Amz-Signature=S3cr3t-7&x=1"
	http.request { url = base:gsub("//", "//user:S3cr3t-8@") .. "/json" }
	fs.read(args.dir .. "/password")
	fs.read(args.dir .. "/account.json")
	command { "sh", "-c", "cat " .. args.dir .. "/account.json", "--password", "S3cr3t-9", "--api-key=S3cr3t-10" } {}
	return inventory { self = "a", instances = {
		{ id = "a", address = "127.0.0.1", tags = { password = "S3cr3t-11", token = "S3cr3t-12", role = "etcd" } },
		{ id = "b", address = "127.0.0.2", state = "unknown", why = "the cloud said Kn0wn-S3cr3t of it" },
	} }
end
local from_environment = os.getenv "MY_PASSWORD"
return { discover = discover, timeout = 1, etcd = { data_dir = args.dir .. "/data" } }
]]

local ACCOUNT <const> = json.encode {
	client_secret = "S3cr3t-13", private_key = "-----BEGIN PRIVATE KEY-----\nS3cr3t-14\n-----END PRIVATE KEY-----\n",
	Credentials = { SecretAccessKey = "S3cr3t-15", SessionToken = "S3cr3t-16" }, project = "visible",
}

local function everything(dir)
	return assert(proc.run { "sh", "-c", 'find "$0" -type f -exec cat {} +', dir, timeout = 20 }).stdout
end

describe("a recording", function()
	local here, port
	before_each(function()
		here = scratch.new()
		port = 30000 + proc.pid() % 2700 -- nobody else's, and below the ports that connections take of themselves
	end)
	after_each(function() here:remove() end)

	local function call(...)
		return assert(proc.run { timeout = 30, env = { MY_PASSWORD = "S3cr3t-17" }, BINARY, ... })
	end

	it("has no secret in it, and neither have the log, a timeline and the facts", function()
		local server = assert(serve.listen { address = HOST, port = port, bodies = {
			["/json"] = ACCOUNT, ["/plain"] = "S3cr3t-18", ["/xml"] = "<A><SessionToken>S3cr3t-19</SessionToken><Zone>visible</Zone></A>",
		} })
		local policy = here:write("p.lua", (PLANTED:gsub("PORT", port)))
		here:write("password", "S3cr3t-20\n")
		here:write("account.json", ACCOUNT)
		local function asked(...)
			return call("plan", policy, "--set", "dir=" .. here.dir, "--set", "password=S3cr3t-21", "--log-level", "debug", ...)
		end
		local result = asked("--record", here:path "r", "--trace", here:path "t.svg", "--", "--token", "S3cr3t-22")
		local facts = asked "--facts"
		server:close()
		local written = everything(here:path "r")
		for what, text in pairs { recording = written, log = result.stderr, plan = result.stdout, timeline = assert(fs.read(here:path "t.svg")),
			facts = facts.stdout, ["the other log"] = facts.stderr } do
			local found = text:match "S3cr3t%-?%d*"
			assert.is_nil(found, ("%s in %s: %s"):format(found, what, (text:match("[^\n]*S3cr3t[^\n]*") or ""):sub(1, 400)))
		end
		for _, word in ipairs { "visible", '"role":"etcd"', "/account.json", '"kind":"command"', '"kind":"http"', '"kind":"etcd"' } do
			assert.truthy(written:find(word, 1, true), word)
		end
		assert.truthy(written:find("<Zone>visible", 1, true), "an answer in XML is told")
		assert.equal("a", json.decode(facts.stdout).inventory.self)
	end)

	local POLICY <const> = [[
		local pause = require "my.secret-pause"
		local here = args.dir:match "^(.*)/"
		local function flagged() return fs.stat(here .. "/flag") and fs.list(here)[1] .. fs.read(here .. "/sizes") end
		return {
			discover = static { "127.0.0.1", "127.0.0.2", self = "127.0.0.1" }, size = 2,
			decide = function(f)
				local plan = pause(f) or steady.decide(f)
				plan.reason = plan.reason .. flagged()
				return plan
			end,
			output = { ["/nowhere/etcd.conf"] = "words.txt" }, etcd = { data_dir = args.dir },
		}
	]]

	-- A plan that was recorded, in a directory that is gone by now.
	local function recorded()
		local away = scratch.new()
		away:write("my/secret-pause.lua", 'return function(f) if f.now % 2 == 2 then return { action = "wait", reason = "never" } end end')
		away:write("words.txt", "name={{ETCD_NAME}}\n")
		away:write("flag", "")
		away:write("sizes", '{"a":1}')
		local policy = away:write("p.lua", POLICY)
		local result = call("plan", policy, "--set", "dir=" .. away:path "data", "--record", here:path "r", "--override", "desired-size")
		away:remove()
		return result
	end

	it("is replayed with its own files, and says and ends as then", function()
		local then_ = recorded()
		assert.equal(3, then_.status, then_.stderr)
		assert.truthy(then_.stdout:find('flag{"a":1}', 1, true), then_.stdout)
		local now = call("plan", "--replay", here:path "r")
		assert.same({ then_.status, then_.stdout }, { now.status, now.stdout }, now.stderr)
		local about = json.decode(assert(fs.read(here:path "r/recording.json")))
		assert.same({ 1, "plan", "policy/p.lua", 3 }, { about.format, about.verb, about.policy, about.exit })
		local names = {}
		for i, one in ipairs(about.files) do names[i] = one.file end
		table.sort(names)
		assert.same({ "policy/my/secret-pause.lua", "policy/p.lua", "policy/sizes", "policy/words.txt" }, names)
		assert.equal(448, fs.stat(here:path "r").mode & 511)
	end)

	it("is all that a verb sees in its replay: the last look, at its time, of a machine as it was, and nobody is asked", function()
		recorded()
		local turns_file, about_file = here:path "r/turns.jsonl", here:path "r/recording.json"
		assert(fs.write(turns_file, (fs.read(turns_file):gsub('"facts":{', '"facts":{"quick":true,', 1):gsub('"now":%d+', '"now":1700000000'))))
		assert(fs.write(about_file, (fs.read(about_file):gsub('"exit":3', '"exit":1', 1))))
		local then_ = replay.read(here:path "r").turns[1]
		local options = { args = {}, overrides = {} }
		local replayed = assert(replay.open(here:path "r", options, "plan"))
		seam.handle(replayed.handler)
		local seen, times = replayed.facts, { replayed.clock(), task.time(), os.time(), os.date "!%T", os.time { year = 2000, month = 1, day = 1 } }
		local lacks, asked = replayed.launch_error, { http.request { url = "http://127.0.0.1:1" } }
		local others = { etcd.probe { targets = { { key = "a", peer_url = "http://127.0.0.1:1" } } }, (proc.run { "true" }), (fs.stat "/"), os.getenv "PATH" }
		seam.handle(nil)
		assert.same({ {} }, others)
		then_.facts.quick = nil
		assert.same(then_.facts, seen)
		assert.same({ then_.clock, then_.now, then_.now, os.date("!%T", then_.now), os.time { year = 2000, month = 1, day = 1 } }, times)
		assert.same({ nil, "this request is not available during a replay, which reads only the recording", "missing" }, asked)
		assert.matches("^the recorded plan found that etcd cannot be started", lacks)
		assert.same({ { ["desired-size"] = true }, "data" }, { options.overrides, options.args.dir:match "[^/]*$" })
	end)

	it("gives a replayed policy the recorded time and environment", function()
		local policy = here:write("p.lua", ([[return { discover = static { "127.0.0.1", self = "127.0.0.1" }, etcd = { data_dir = %q },
			decide = function() return { action = "wait", reason = os.time() .. os.date "! %%Y " .. os.getenv "ZONE" } end }]]):format(here:path "data"))
		assert(proc.run { BINARY, "plan", policy, "--record", here:path "r", env = { ZONE = "north" }, timeout = 30 })
		local file = here:path "r/turns.jsonl"
		assert(fs.write(file, (fs.read(file):gsub('"now":%d+', '"now":1700000000'))))
		assert.equal("wait: 1700000000 2023 north\n", call("plan", "--replay", here:path "r").stdout)
	end)

	it("of a restart, which asks for little, is replayed as a plan alone: it does not tell whether the cluster works", function()
		recorded()
		local file = here:path "r/turns.jsonl"
		local facts = '{"quick":true,"clusters":[],"probes":{},"me":{"peer_urls":[]},"data_dir":{"state":"member"}}'
		assert(fs.write(file, ('{"turn":1,"clock":1,"now":1,"facts":%s}\n'):format(facts)))
		for _, verb in ipairs { "status", "diagnose" } do
			local result = call(verb, "--replay", here:path "r")
			assert.same({ 2, "" }, { result.status, result.stdout })
			assert.matches("has no cluster state", result.stderr)
		end
	end)

	it("is diagnosed again as it was", function()
		local policy = here:write("p.lua", ('return { discover = static { "127.0.0.1", "127.0.0.2", self = "127.0.0.1" }, etcd = { data_dir = %q } }')
			:format(here:path "data"))
		assert(fs.mkdir(here:path "data/member.aside-1"))
		for _, how in ipairs { "--log-level=info", "--json" } do
			local dir = here:path("d" .. how)
			local then_ = call("diagnose", policy, how, "--record", dir)
			assert.equal(then_.stdout, call("diagnose", "--replay", dir, how).stdout)
		end
	end)

	it("is format 1 without a format field, and may have unknown keys", function()
		local original = recorded()
		local manifest, lines = here:path "r/recording.json", here:path "r/turns.jsonl"
		assert(fs.write(manifest, (fs.read(manifest):gsub('"format":1', '"future":[1]'))))
		assert(fs.write(lines, (fs.read(lines):gsub('"facts":{', '"future":1,"facts":{"future":{},'))))
		local replayed = call("plan", "--replay", here:path "r")
		assert.same({ original.status, original.stdout }, { replayed.status, replayed.stdout })
	end)

	it("is refused by name if its format is newer or it is corrupt", function()
		recorded()
		local path = here:path "r/recording.json"
		local valid = fs.read(path)
		for text, reason in pairs {
			['{"format":2}'] = "has format 2", ["7"] = "is corrupt", [valid:sub(1, 40)] = "is corrupt",
			[valid:gsub('"overrides"', '"x"')] = "is corrupt: missing or invalid field `overrides`",
			[valid:gsub('"file"', '"x"')] = "is corrupt: missing or invalid field `files`",
		} do
			assert(fs.write(path, text))
			local result = call("plan", "--replay", here:path "r")
			assert.equal(2, result.status)
			assert.matches(path .. " " .. reason, result.stderr, 1, true)
		end
	end)

	it("reads no file outside of its directory", function()
		recorded()
		local path = here:path "r/recording.json"
		assert(fs.write(path, (fs.read(path):gsub('policy/p.lua', 'policy/../../flag'))))
		assert.same({ nil, ("cannot replay %s: its recording.json lists the file policy/../../flag, which is outside the recording")
			:format(here:path "r") }, { replay.read(here:path "r") })
	end)

	it("is judged by another policy, and in a spec", function()
		recorded()
		local other = here:write("other.lua", 'return { discover = static { "10.0.0.1" }, decide = function(f) '
			.. 'return { action = "wait", reason = os.date("!%Y", f.now) .. os.date "!%Y" .. #f.inventory.instances } end }')
		local now = call("plan", "--replay", here:path "r", other)
		local year = os.date "!%Y"
		assert.same({ 3, ("wait: %s%s2\n"):format(year, year) }, { now.status, now.stdout }, now.stderr)
		local plans = testing.replay(here:path "r")
		assert.same({ 1, "wait" }, { #plans, plans[1].action })
		assert.equal("claim", testing.replay(here:path "r", { decide = function(f)
			return { action = "claim", members = f.founding.list, reason = "x" }
		end })[1].action)
	end)

	it("ends with the lines that were whole when the program was killed", function()
		local then_ = recorded()
		local file = assert(io.open(here:path "r/turns.jsonl", "a"))
		file:write '{"facts":{"now":1'
		file:close()
		assert.equal(then_.stdout, call("plan", "--replay", here:path "r").stdout)
	end)

	it("of a verb that saw nothing says so", function()
		assert.equal(2, call("plan", here:write("wrong.lua", "return 1"), "--record", here:path "r").status)
		local result = call("plan", "--replay", here:path "r")
		assert.equal(2, result.status)
		assert.truthy(result.stderr:find("`etcd-bootstrap plan` exited with status 2 before probing", 1, true), result.stderr)
	end)

	it("has the list of machines, which another process reads, as a file", function()
		local list = here:write("list.json", '{"instances":[{"id":"127.0.0.1","address":"127.0.0.1"}]}')
		local policy = here:write("p.lua", ('return { discover = static { file = %q, self = "127.0.0.1" }, etcd = { data_dir = %q } }')
			:format(list, here:path "data"))
		assert.equal(0, call("plan", policy, "--record", here:path "r").status)
		local found = {}
		for line in fs.read(here:path "r/exchanges.jsonl"):gmatch "[^\n]+" do
			local exchange = json.decode(line)
			if exchange.ask.path == list then found[#found + 1] = { exchange.kind, (exchange.answer.body:find('"instances"', 1, true)) } end
		end
		assert.same({ { "file", 2 } }, found)
	end)

	it("that cannot be made does not keep a machine from its work", function()
		local policy = here:write("p.lua", ('return { discover = static { "127.0.0.1", self = "127.0.0.1" }, etcd = { data_dir = %q } }')
			:format(here:path "data"))
		local result = call("run", policy, "--record", here.dir, "--timeout", "0")
		assert.truthy(result.stderr:find("run continues without recording: the --record directory " .. here.dir .. " is not empty", 1, true), result.stderr)
		assert.truthy(result.stderr:find("claim", 1, true), result.stderr)
	end)

	local wrong = {
		{ { "plan", "--replay", "/nowhere" }, "/nowhere/recording.json" }, { { "run", "--replay", "/x" }, "--replay is for" },
		{ { "check", "x.lua", "--record", "/x" }, "--record is for" }, { { "plan", "x.lua", "--record", "/usr" }, "/usr is not empty" },
		{ { "plan", "--replay=" }, "--replay: missing DIR" },
		{ { "plan", "--replay", "/x", "--record", "/y" }, "--record and --replay cannot" }, { { "plan", "x.lua", "--explain", "--json" }, "--explain and --json cannot" },
	}
	for _, case in ipairs(wrong) do
		it("cannot be made or used so: " .. table.concat(case[1], " "), function()
			local result = call(table.unpack(case[1]))
			assert.equal(2, result.status)
			assert.truthy(result.stderr:find(case[2], 1, true), result.stderr)
		end)
	end
end)

describe("facts that are written and read again", function()
	local LIVE <const> = { a = "live", b = "live", c = "live" }
	local worlds = {
		testing.facts { me = "a", machines = LIVE }, testing.facts { me = "a", machines = LIVE, answers = { b = "refused" } },
		testing.facts { me = "d", machines = { a = "live", b = "live", c = "dead", d = "live" }, members = { "a", "b", "c" } },
		testing.facts { me = "a", machines = LIVE, members = { "a", "b", "c" }, disk = "member" },
		testing.facts { me = "auth", members = { "auth", "session-1" }, etcd = { address = "hostname" }, machines = {
			auth = { state = "live", addresses = { hostname = "auth" } },
			["session-1"] = { state = "live", addresses = { hostname = "session-1.example.com" } },
		} },
	}
	for i, f in ipairs(worlds) do
		it(("are the same (%d)"):format(i), function()
			assert.same(f, json.decode(report.facts_json(f)))
		end)
	end
end)

describe("the files of a recording", function()
	local here, recorder
	before_each(function()
		here = scratch.new()
		recorder = assert(record.observer(here:path "r", "run", { policy = "p.lua", args = {}, path = {}, overrides = {} }))
	end)
	after_each(function() here:remove() end)

	-- Reports a pass that makes one request.
	local function probed(n, config)
		recorder.probing { memory = { turn = n - 1 }, state = { last = function() return config end } }
		recorder.exchanged { kind = "http", ask = { method = "GET", url = "http://a/x" }, answer = { status = 200, bytes = 2, body = "{}" },
			began = 1, ended = 2 }
		recorder.probed(testing.facts { me = "a", machines = { a = "live" } }, 1)
	end

	local function judged(n)
		local f = testing.facts { me = "a", machines = { a = "live", b = "live" }, members = { "a", "b" }, turn = n }
		turns.judge({ propose = function() return { action = "wait", reason = "x" } end, observers = { recorder } }, f)
	end

	local function exchanged()
		local list = {}
		for line in assert(fs.read(here:path "r/exchanges.jsonl")):gmatch "[^\n]+" do list[#list + 1] = json.decode(line) end
		return list
	end

	it("stay below their size: the first looks stay, and the last", function()
		local most, first, before = record.most, record.first, 0
		record.most, record.first = 200000, 20000
		for n = 1, 100 do
			judged(n)
			local size = fs.stat(here:path "r/turns.jsonl").size
			assert.is_true(size <= 200000 and size > before // 2)
			before = size
		end
		recorder.ended(0)
		record.most, record.first = most, first
		local seen = replay.read(here:path "r").turns
		assert.same({ 1, 2, 100 }, { seen[1].turn, seen[2].turn, seen[#seen].turn })
		assert.truthy(#seen < 100)
		for i = #seen - 10, #seen do assert.equal(100 - #seen + i, seen[i].turn) end
	end)

	it("have each exchange once, with its look and its times, as soon as the look is judged", function()
		probed(5)
		judged(5)
		judged(6)
		local one, other = table.unpack(exchanged())
		assert.is_nil(other)
		assert.is_true(one.began <= one.ended)
		one.began, one.ended = nil, nil
		assert.same({ turn = 5, kind = "http", ask = { method = "GET", url = "http://a/x" }, answer = { status = 200, bytes = 2, body = "{}" } }, one)
	end)

	it("are whole after each look, for the program may be killed: what was called, and which rule refused the plan", function()
		local f = testing.facts { me = "a", machines = { a = "live" }, paused = true }
		turns.judge({ propose = function() return { action = "claim", reason = "x" } end, observers = { recorder } }, f)
		turns.judge({ propose = function() return nil, "the policy is broken" end, observers = { recorder } }, f)
		local seen = replay.read(here:path "r")
		assert.same({ "run", nil, nil }, { seen.verb, seen.exit, seen.ended })
		assert.equal("paused", seen.turns[1].rule)
		assert.matches("the pause file", seen.turns[1].message)
		assert.equal("the policy is broken", seen.turns[2].message)
		recorder.ended(4)
		seen = replay.read(here:path "r")
		assert.equal(4, seen.exit)
		assert.is_true(seen.began <= seen.ended)
	end)

	it("have the configuration that the machine remembered as it began", function()
		probed(1, { env = { ETCD_NAME = "a" } })
		judged(1)
		assert.same({ env = { ETCD_NAME = "a" } }, replay.read(here:path "r").last)
	end)

	it("have a look on which nobody has decided, as that of status", function()
		probed(1)
		recorder.ended(0)
		local turn = replay.read(here:path "r").turns[1]
		assert.same({ "a", nil }, { turn.facts.me.name, turn.plan })
	end)

	it("are told to end where they cannot be written, and that once", function()
		here:remove()
		local lines = scratch.logged(function()
			judged(1)
			judged(2)
			recorder.ended(0)
		end)
		assert.equal(1, #lines)
		assert.matches("^warn: recording to .* stopped: ", lines[1])
		assert(fs.mkdir(here.dir))
	end)
end)

describe("plan --explain", function()
	it("tells each row before the one that decides, and each rule with what it saw", function()
		local here = scratch.new()
		local policy = here:write("p.lua", ('return { discover = static { "127.0.0.1", self = "127.0.0.1" }, etcd = { data_dir = %q } }')
			:format(here:path "data"))
		local result = assert(proc.run { BINARY, "plan", policy, "--explain", timeout = 20 })
		here:remove()
		local lines = {}
		for line in result.stdout:gmatch "[^\n]+" do lines[#lines + 1] = line end
		assert.matches("\nrow 7: plan.split_brain: two clusters have quorum, or the bootstrap marker names a different cluster: no\n", result.stdout, 1, true)
		assert.truthy(result.stdout:find("\nrow 20: bootstrap.new_cluster: no cluster was found: yes: claim\n", 1, true), result.stdout)
		assert.truthy(result.stdout:find("\nrule paused for claim: no pause file: passes\n", 1, true), result.stdout)
		assert.truthy(lines[#lines]:find "^claim: ", lines[#lines])
	end)

	it("has words for every rule of the gate", function()
		local explain = require "recording.explain"
		for _, rule in ipairs(require "core.gate".rules()) do assert.equal("function", type(explain.seen[rule.name]), rule.name) end
	end)
end)
