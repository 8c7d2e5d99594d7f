-- Policy files: defaults, free names, and every way to get one wrong.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local modules = require "config.modules"
local policy = require "config.load"
local schema = require "config.schema"
local scratch = require "spec.support.scratch"

describe("policy", function()
	local here

	before_each(function() here = scratch.new() end)
	after_each(function()
		here:remove()
		modules.setup {}
		modules.env = nil
	end)

	local function load(text, options)
		return policy.load(here:write("p.lua", text), options)
	end

	local STATIC = "discover = static { '127.0.0.2', self = '127.0.0.2' }"

	it("fills in every default of the contract", function()
		local p = assert(load("return { " .. STATIC .. " }"))
		assert.same({ 300, 2, "rollcall", "/var/lib/etcd.state" }, { p.timeout, p.interval, p.found, p.state_dir })
		assert.same({ { path = "-", template = "env" } }, p.output)
		assert.same(build.with(schema.defaults "etcd", {
			data_dir = "/var/lib/etcd", token = "etcd-cluster", scheme = "http", peer_scheme = "http",
			client_port = 2379, peer_port = 2380, address = "private_v4", connect_timeout = 2,
			probe_timeout = 5, tls = build.with(schema.defaults "etcd.tls", { verify = true }), extra = {},
		}), p.etcd)
		assert.equal(require "policies.steady".decide, p.decide)
		assert.same(build.with(schema.defaults "keep", {
			interval = 10, house = true, lease = 30, prefix = "/etcd-bootstrap/", listen = { address = "127.0.0.1", port = 2382 },
			stop_timeout = 90, restart = { 1, 60 }, person = "wait",
		}), p.keep)
		assert.same({ p.backup, p.upgrade }, {})
		p = assert(load("return { " .. STATIC .. ", backup = { to = directory { path = '/b' } } }"))
		assert.same({ "/b", 3600, 48, true }, { p.backup.to.what, p.backup.every, p.backup.keep, p.backup.before_change })
	end)

	it("takes what supervise may do otherwise", function()
		local p = assert(load("return { " .. STATIC .. ", notice = false, upgrade = { from = '/x' }, keep = { "
			.. "listen = '[::1]:80', restart = { 5, 5 }, lease = 2 } }"))
		assert.same({ false, "/x", { address = "::1", port = 80 }, { 5, 5 }, 2 },
			{ p.notice, p.upgrade.from, p.keep.listen, p.keep.restart, p.keep.lease })
		assert.is_function(assert(load("return { " .. STATIC .. ", notice = next }")).notice)
		assert.is_false(assert(load("return { " .. STATIC .. ", keep = { listen = false } }")).keep.listen)
	end)

	it("keeps false apart from absent", function()
		local p = assert(load("return { " .. STATIC .. ", etcd = { data_dir = false, tls = { verify = false } } }"))
		assert.same({ false, false, "/var/lib/etcd-bootstrap" }, { p.etcd.data_dir, p.etcd.tls.verify, p.state_dir })
	end)

	local wrong = {
		{ "x = 1", ":1: .*cannot assign global \"x\"" },
		{ "string = 1", ":1: .*cannot assign global \"string\"" },
		{ "return", "must return a table, got nothing" },
		{ "return 7", "must return a table, got 7" },
		{ "return {", ":1: .*near <eof>$" },
		{ "return {\n S\n size = 3 }", ":3: .*near 'size'; a comma may be missing between two table entries$" },
		{ "return { S, exec = { 'etcd' .. args.me } }", ":1: .*; args.me is not set, so pass %-%-set me=VALUE$" },
		{ "local t = {} return { S, exec = { 'etcd' .. t.me } }", ":1: .*%(field 'me'%)$" },
		{ "while true do end", ":1: stopped after" },
		{ "return {}", "discover: expected a function or a provider such as .*, got nothing" },
		{ "return {\n\tdiscover = {},\n}", ":2: discover: expected a function or a provider .*, got a table" },
		{ "return { discover = static {} }", ":1: static: the list of instances is empty" },
		{ "return { discover = static }", "discover: expected a function or a provider .*, got a name without its options" },
		{ "return {\n S,\n\tdecid = 1 }", ":3: decid: unknown key; did you mean decide%?" },
		{ "return { S,\n etcd = {\n client_port = 70000 } }", ":3: etcd.client_port: .*1 to 65535.*70000" },
		{ "return { S, etcd = { client_port = '2379' } }", "etcd.client_port: expected a whole number" },
		{ "return { S, etcd = { client_prot = 1 } }", "etcd.client_prot: unknown key; did you mean client_port%?" },
		{ "return { S, etcd = { tls = { crt = 'x' } } }", "etcd.tls.crt: unknown key; did you mean cert%?" },
		{ "return { S, etcd = { tls = { cert = 'x' } } }", "etcd.tls.cert: etcd.tls.key is missing" },
		{ "return { S, etcd = { user = 'x' } }", "etcd.user: etcd.password_file is missing; .* must both be set" },
		{ "return { S, etcd = { password_file = '/x' } }", "etcd.password_file: .* must both be set" },
		{ "return { S, etcd = { user = 1, password_file = '/x' } }", "etcd.user: expected a non%-empty, single%-line string" },
		{ "return {\n S, etcd = {\n scheme = 'https' } }", ":3: etcd.scheme: https needs a certificate; set etcd.tls.cert and etcd.tls.key, or etcd.tls.auto" },
		{ "return { S, etcd = { peer_scheme = 'https', tls = { cert = '/c', key = '/k' } } }",
			"etcd.peer_scheme: https needs a certificate; set etcd.tls.peer_cert and etcd.tls.peer_key, or etcd.tls.peer_auto" },
		{ "return { S, etcd = { tls = { client_auth = true, peer_ca = '/c' } } }", "etcd.tls.client_auth: etcd.tls.ca is needed to verify certificates" },
		{ "return { S, etcd = { tls = { peer_auto = true, peer_cert = '/c', peer_key = '/k' } } }",
			"etcd.tls.peer_auto: this %a+ conflicts with etcd.tls.peer_cert" },
		{ "return { S, marker = 1 }", "marker: expected a bootstrap marker store, such as file .*, got 1" },
		{ "return { S, marker = { read = print } }", "unknown name \"print\"" },
		{ "return { S, marker = { read = next } }", "marker: expected a bootstrap marker store, such as file .*, got a table" },
		{ "return { S, marker = file }", "marker: expected a bootstrap marker store, such as file .*, got a name without its options; add { ... }" },
		{ "return { S, marker = file { path = 'x' } }", ":1: file: path: expected an absolute path, got \"x\"" },
		{ "return { S, marker = file { mount = '/x' } }", ":1: file: path: expected an absolute path, got nothing" },
		{ "return { S, marker = file { path = '/x', pth = '/x' } }", ":1: file: unknown option pth; did you mean path%?" },
		{ "return { S, marker = file '/x' }", ":1: file: expected a table of options, got \"/x\"" },
		{ "return { S, marker = s3 { bucket = 'b', ky = 'k' } }", ":1: s3: unknown option ky; did you mean key%?" },
		{ "return { S, marker = s3 { bucket = 'b' } }", ":1: s3: key: expected the bootstrap marker's object key .*`prefix`.*, got nothing" },
		{ "return { S, marker = s3 { bucket = 'a b', key = 'k' } }", ":1: s3: bucket: expected a bucket name .*" },
		{ "return { S, marker = s3 { bucket = 'b', key = 'k', region = 'x y' } }", ":1: s3: region: expected a region name" },
		{ "return { S, decide = steady { evict_afer = 600 } }", ":1: steady: unknown option evict_afer; did you mean evict_after%?" },
		{ "return { S, decide = steady { evict_after = -1 } }", ":1: steady: evict_after: expected a duration, .*, got %-1" },
		{ "return { S, decide = steady { evict_after = 0/0 } }", ":1: steady: evict_after: expected a duration" },
		{ "return { S, decide = steady { evict = 0 } }", ":1: steady: evict: expected true or false, got 0" },
		{ "return { S, decide = cautious(600) }", ":1: cautious: expected a table of options, got 600" },
		{ "return { discover = aws.asg }", ":1: discover: expected a function or a provider .*, got a name without its options; add { ... }" },
		{ "return { discover = aws.asgs() }", ":1: aws%.asgs does not exist; did you mean asg%?" },
		{ "return { discover = aws.asg { nmae = 'x' } }", ":1: aws.asg: unknown option nmae; did you mean name%?" },
		{ "return { S, register = hosts }", "register: expected a table, got a name without its options; add { ... }" },
		{ "return { S, register = 1 }", "register: expected a table, got 1" },
		{ "return {\n S, register = { static } }", ":2: register: entry 1: expected a function or a registrar .*, got a name without its options; add { ... }" },
		{ "return { S, register = { next, 'route53' } }", "register: entry 2: expected a function or a registrar .*, got \"route53\"" },
		{ "return { S, register = { dns = next } }", "register: expected a list .*, got the key \"dns\"" },
		{ "return { S, register = { rout53 {} } }", "unknown name \"rout53\"" },
		{ "return { S, timeout = -1 }", "timeout: expected a duration, .*, got %-1" },
		{ "return { S, timeout = 0/0 }", "timeout: expected a duration" },
		{ "return { S, interval = 0 }", "interval: expected a positive duration" },
		{ "return { S, size = 0 }", "size: expected a whole number" },
		{ "return { S, size = 2.5 }", "size: expected a whole number" },
		{ "return { S, found = 'refuse' }", "found: expected \"rollcall\" or \"refused\", got \"refuse\"" },
		{ "return { S, exec = 'etcd' }", "exec: expected a function or a list of strings" },
		{ "return { S, exec = {} }", "exec: expected a function or a list of strings .* got an empty list" },
		{ "return { S, exec = { 'etcd', 1 } }", "exec: expected a function or a list of strings .* got 1 as item 2" },
		{ "return { S, exec = { 'etcd', name = 'x' } }", "exec: expected a function or a list of strings .* got \"x\" as the key \"name\"" },
		{ "return { S, output = { ['/x'] = 'evn' } }", "output%[\"/x\"%]: no template \"evn\"; did you mean env%?" },
		{ "return { S, output = { ['/x'] = { mode = '999' } } }", "output%[\"/x\"%].mode: expected a file mode" },
		{ "return { S, output = {} }", "output: the table of outputs must not be empty" },
		{ "return { S, output = { 'env' } }", "output: expected a path or \"%-\" .*, got \"env\" without a key" },
		{ "return { S, etcd = { 'https' } }", ":1: etcd: a key is missing before \"https\"" },
		{ "return { S, etcd = { address = 'private' } }", "etcd.address: expected one of \"private_v4\", .*" },
		{ "return { S, etcd = { address = '10.0.0.0/99' } }", "etcd.address: " },
		{ "return { S, etcd = { listen = 'a b' } }", "etcd.listen: " },
		{ "return { S, etcd = { listen = { client = {'x'} } } }", 'etcd.listen: expected `client` to be .* got "x"$' },
		{ "return { S, etcd = { listen = { clients = {'http://10.0.0.1:1'} } } }", 'etcd.listen: .* got the key "clients"$' },
		{ "return { S, etcd = { extra = { ETCD_NAME = 'x' } } }", "extra.ETCD_NAME: .*remove it from etcd.extra" },
		{ "return { S, etcd = { extra = { ETCD_FORCE_NEW_CLUSTER = true } } }", "extra.ETCD_FORCE_NEW_CLUSTER: this variable would remove all other members" },
		{ "return { S, etcd = { extra = { FOO = 'x' } } }", "etcd.extra: expected a table of ETCD_.*, got FOO = \"x\"" },
		{ "return { S, etcd = { extra = { 'x' } } }", "etcd.extra: expected .*, got %[1%] = \"x\"" },
		{ "return { S, etcd = { name = 'a,b' } }", "etcd.name: expected a function or a single%-line name without \",\" or \"=\", got \"a,b\"" },
		{ "return { S, etcd = { name = 'a=b' } }", "etcd.name: .* got \"a=b\"" },
		{ "return { S, etcd = { peer_port = 2379 } }", "are both 2379" },
		{ "return { S, etcd = { http_port = 2379 } }", "etcd.http_port: this port and etcd.client_port are both 2379" },
		{ "return { S, etcd = { http_port = 2380 } }", "etcd.http_port: this port and etcd.peer_port are both 2380" },
		{ "return { S, etcd = { http_port = 0 } }", "etcd.http_port: expected a whole number from 1 to 65535" },
		{ "return { S, etcd = { extra = { ETCD_DISCOVERY = 'http://x' } } }", "etcd.extra.ETCD_DISCOVERY: this %a+ conflicts with ETCD_INITIAL_CLUSTER" },
		{ "return { S, etcd = { extra = { ETCD_PROXY = 'on' } } }", "etcd.extra.ETCD_PROXY: this %a+ conflicts with ETCD_INITIAL_CLUSTER" },
		{ "return { S, notice = true }", "notice: expected a function or false, got true" },
		{ "return { S, keep = { listen = 'localhost:80' } }", "keep.listen: expected false or an IP:PORT .* got \"localhost:80\"" },
		{ "return { S, keep = { listen = '127.0.0.1' } }", "keep.listen: expected false or an IP:PORT" },
		{ "return { S, keep = { restart = { 60, 1 } } }", "keep.restart: expected two durations, the initial and maximum backoff" },
		{ "return { S, keep = { restart = { 1, 2, 3 } } }", "keep.restart: expected two durations, the initial and maximum backoff" },
		{ "return { S, keep = { restart = 5 } }", "keep.restart: expected two durations, the initial and maximum backoff" },
		{ "return { S, keep = { lease = 1 } }", "keep.lease: expected a duration of 2 to 3600 whole seconds" },
		{ "return { S, backup = {} }", "backup.to: expected a backup store, .* got nothing" },
		{ "return { S, backup = { to = directory { path = '/b' }, keep = 0 } }", "backup.keep: expected a number of backups %(1 or more%)" },
		{ "return { S, upgrade = {} }", "upgrade.from: expected a non%-empty, single%-line string" },
		{ "return { discover = statik {} }", ":1: unknown name \"statik\"; did you mean static%?" },
		{ "print 'x'", ":1: unknown name \"print\"; .*log.info" },
		{ "coroutine.yield()", ":1: unknown name \"coroutine\"; use task.spawn or task.all$" },
		{ "io.read()", ":1: unknown name \"io\"; use fs.read and fs.write$" },
		{ "return { discover = require 'mine' }", ":1: no module \"mine\"" },
		{ "error 'my own words'", ":1: my own words" },
		{ "error {}", "p.lua: a table was raised" },
	}
	for _, case in ipairs(wrong) do
		it("refuses " .. case[1]:gsub("%s+", " "), function()
			local text = case[1]:gsub("%f[%w]S%f[%W]", STATIC)
			local p, why, code = load(text)
			assert.is_nil(p)
			assert.equal("usage", code)
			assert.truthy(why:find(here:path "p.lua", 1, true), why)
			assert.truthy(why:find(case[2]), why)
		end)
	end

	it("takes what Lua's own loader takes before the first line", function()
		for _, head in ipairs { "\xEF\xBB\xBF", "#!/usr/bin/etcd-bootstrap run", "\xEF\xBB\xBF#!/x" } do
			assert(load(head .. "\nreturn { " .. STATIC .. " }"))
			local _, why = load(head .. "\nreturn { " .. STATIC .. ",\n decid = 1 }")
			assert.truthy(why:find("p.lua:3: decid", 1, true), why)
		end
	end)

	it("does not take a comment for the key", function()
		local _, why = load("-- timeout = 3\nreturn { " .. STATIC .. ",\ntimeout = -1 }")
		assert.truthy(why:find(":3: timeout", 1, true), why)
	end)

	it("names a missing file and a directory", function()
		local _, why, code = policy.load(here:path "none.lua")
		assert.truthy(why:find("none.lua", 1, true))
		assert.equal("usage", code)
		_, why, code = policy.load(here.dir)
		assert.truthy(why:find("is a directory", 1, true), why)
		assert.equal("usage", code)
	end)

	it("refuses a policy that everybody may write, and says what to do", function()
		local path = here:write("p.lua", "return { " .. STATIC .. " }", "0646")
		local p, why = policy.load(path)
		assert.is_nil(p)
		assert.truthy(why:find("chmod o-w " .. path, 1, true), why)
	end)

	it("warns of a policy that a group may write", function()
		local path = here:write("p.lua", "return { " .. STATIC .. " }", "0664")
		local lines, p = scratch.logged(policy.load, path)
		assert.truthy(p)
		assert.truthy(lines[1]:find("^warn: .*p.lua is group%-writable"), lines[1])
	end)

	it("gives the arguments as args, the library by name and the time", function()
		local p = assert(load([[
			assert(json.encode { 1 } == "[1]" and task.sleep and net.url and fs.read and log.info)
			assert(http and inventory and template and os.getenv "HOME" ~= 1 and os.time() > 0)
			assert(not pcall(function() return os.exit() end))
			return { discover = static { args[1], self = args.me } }
		]], { args = { "127.0.0.9", me = "127.0.0.9" } }))
		assert.equal("127.0.0.9", assert(p.discover()).self)
	end)

	it("finds the user's modules before the binary's, in the order of the path", function()
		here:write("first/providers/static.lua", "return function() return function() return 'first' end end")
		here:write("second/providers/static.lua", "return function() return function() return 'second' end end")
		local text = "return { discover = static { '127.0.0.2' } }"
		local p = assert(load(text, { path = { here:path "first", here:path "second" } }))
		assert.equal("first", p.discover())
		p = assert(load(text, { path = { here:path "second" } }))
		assert.equal("second", p.discover())
		here:write("providers/static.lua", "return function() return function() return 'beside' end end")
		assert.equal("beside", assert(load(text)).discover())
	end)

	it("does not take what decides from a user's directory, nor gives it away", function()
		here:write("reconcile/reconcile.lua", "return 'mine'")
		here:write("mine.lua", "return { v = require 'reconcile.reconcile' }")
		local p = assert(load("return { discover = function() return require 'mine'.v end }"))
		assert.equal("mine", p.discover())
		assert.equal("function", type(require "reconcile.reconcile".settle))
	end)

	it("refuses a module that everybody may write", function()
		here:write("mine.lua", "return 1", "0666")
		local _, why = load "return { discover = require 'mine' }"
		assert.truthy(why:find("world%-writable %S*mine.lua"), why)
	end)

	it("ends on modules that require one another", function()
		here:write("a.lua", "return require 'b'")
		here:write("b.lua", "return require 'a'")
		local _, why = load "return { discover = require 'a' }"
		assert.truthy(why:find("requires itself", 1, true), why)
	end)

	it("replaces all outputs by those of the command line", function()
		local p = assert(load("return { " .. STATIC .. ", output = { ['/x'] = 'json' } }", {
			output = { ["-"] = "env" }, timeout = 0,
		}))
		assert.same({ { path = "-", template = "env" } }, p.output)
		assert.equal(0, p.timeout)
	end)

	describe("decide", function()
		local function decide(body)
			local p = assert(load("return { " .. STATIC .. ",\ndecide = function(facts) " .. body .. " end }"))
			return policy.decide(p, { now = 1, me = { name = "a" } })
		end

		it("gives the plan", function()
			assert.same({ action = "wait", reason = "a" }, decide "return { action = 'wait', reason = facts.me.name }")
		end)

		it("gives the plan alone, whatever hangs on it", function()
			assert.same({
				action = "wait", reason = "x", exit = 7, row = 15, waiting_for = { { instance = "b", why = "c" } },
			}, decide [[
				local odd = { __index = function() error "asked" end, __len = function() return 9 end }
				local w = setmetatable({ setmetatable({ instance = "b", why = "c", more = 1 }, odd) }, odd)
				return setmetatable({ action = "wait", reason = "x", exit = 7.0, row = 15, more = w, waiting_for = w }, odd)]])
		end)

		it("leaves out what a policy adds for itself", function()
			for name in ("region text number version owner when now next cluster time state zone"):gmatch "%l+" do
				assert.same({ action = "wait", reason = "x" }, decide(("return { action = 'wait', reason = 'x', %s = 'eu' }"):format(name)))
			end
		end)

		local bad = {
			{ "return { action = 'wait', reason = 'x', exti = 7 }", "unknown key exti; did you mean exit%?" },
			{ "return { action = 'wait', reason = 'x', waitng_fr = {} }", "unknown key waitng_fr; did you mean waiting_for%?" },
			{ "return { action = 'add', reason = 'x', lerner = true }", "unknown key lerner; did you mean learner%?" },
			{ "return nil, {}", "returned nil and a table; the second value must be an error message" },
			{ "return setmetatable({}, { __index = function() error 'asked' end })", "action: expected one of .* got nothing" },
			{ "return setmetatable({}, { __metatable = 7 })", "action: expected one of .* got nothing" },
			{ "return { action = setmetatable({}, { __tostring = error }), reason = 'x' }", "action: expected one of .* got a table" },
			{ "return { action = 'wait', reason = 'x', waiting_for = 'b' }", "waiting_for: expected a list .* got \"b\"" },
			{ "return { action = 'wait', reason = 'x', waiting_for = { 'b' } }", "waiting_for: expected a list" },
			{ "return { action = 'wait', reason = 'x', waiting_for = { { instance = 'b' } } }", "waiting_for: expected a list" },
			{ "return { action = 'wait', reason = 'x', waiting_for = { { instance = 'b', why = {} } } }", "waiting_for: expected a list" },
			{ "return { action = 'wait', reason = 'x', waiting_for = { b = { instance = 'b', why = 'c' } } }", "waiting_for" },
			{ "return { action = 'wait', reason = 'x', exit = 0 }", "exit: expected an exit status from 1 to 255, got 0" },
			{ "return { action = 'fail', reason = 'x', exit = 0 }", "exit: expected an exit status" },
			{ "return { action = 'fail', reason = 'x', exit = 300 }", "exit: expected an exit status" },
			{ "return { action = 'fail', reason = 'x', exit = 4.5 }", "exit: expected an exit status" },
			{ "return { action = 'fail', reason = 'x', exit = '5' }", "exit: expected an exit status" },
			{ "return { action = 'start', reason = 'x', exit = 5 }", "exit: this field is allowed only with action = \"wait\" or \"fail\"" },
			{ "return { action = 'remove', reason = 'x', member = '0' }", "expected a member ID as a decimal string, got the string \"0\"" },
			{ "return { action = 'remove', reason = 'x', member = '99999999999999999999' }", "a member ID as a decimal string" },
			{ "return { action = 'add', reason = 'x', learner = 1 }", "learner: expected true or false, got 1" },
			{ "return { action = 'add', reason = 'x', warn = 'y' }", "warn: expected true or false" },
			{ "return { action = 'remove', member = '7', reason = 'x', own = 0 }", "own: expected true or false" },
			{ "return { action = 'wait', reason = 'x', row = 1.5 }", "row: expected a rule number" },
			{ "return { action = 'wait', reason = 'x', advice = {} }", "advice: expected a non%-empty string" },
			{ "return { action = 'claim', reason = 'x', members = { 'a' } }", "members: expected a list of { name = NAME, peer_urls" },
			{ "return { action = 'claim', reason = 'x', members = { { name = 'a', peer_urls = { 1 } } } }", "members: expected a list" },
			{ "return { action = 'standby', reason = 'x', exec = { 'etcd', 1 } }", "exec: expected a list of strings" },
			{ "error {}", "a table was raised" },
			{ "error(setmetatable({}, { __tostring = function() error 'asked' end }))", "a table was raised" },
			{ "return nil", "returned nothing" },
			{ "return 'wait'", "expected a result such as { action = .*, got \"wait\"" },
			{ "return { action = 'wiat', reason = 'x' }", "action: .*, got \"wiat\"; did you mean wait%?" },
			{ "return { action = 'wait' }", "reason: expected a non%-empty string, got nothing" },
			{ "return { action = 'leave', reason = 'x', member = '7' }", "action: .* got \"leave\"" },
			{ "return { action = 'remove', reason = 'x' }", "member: .* \"remove\" requires a member ID" },
			{ "return { action = 'remove', reason = 'x', member = 7 }", "expected a member ID as a decimal string, got 7" },
			{ "return { action = 'start', reason = 'x', exec = { 'etcd' } }", "exec: this field is allowed only with action = \"standby\"" },
			{ "return { action = 'standby', reason = 'x', exec = {} }", "exec: expected a list of strings .*, got an empty list" },
			{ "while true do end", "stopped after" },
			{ "local x = nil; return x.y", "attempt to index" },
		}
		for _, case in ipairs(bad) do
			it("refuses " .. case[1], function()
				local plan, why, code = decide(case[1])
				assert.is_nil(plan)
				assert.equal("usage", code)
				assert.truthy(why:find(case[2]), why)
				assert.truthy(why:find("p.lua:2", 1, true), why)
			end)
		end

		it("keeps what it was given from being changed", function()
			local f = { now = 1, me = { name = "a" } }
			local p = assert(load("return { " .. STATIC .. ", decide = function(f) f.me.name = 'z'; "
				.. "return { action = 'wait', reason = 'x' } end }"))
			assert(policy.decide(p, f))
			assert.equal("a", f.me.name)
		end)
	end)
end)
