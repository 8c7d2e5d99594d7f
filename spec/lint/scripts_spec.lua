-- What `check --strict` reports about a user's functions and templates, and what it must let pass.
-- SPDX-License-Identifier: MIT
local scratch = require "spec.support.scratch"
local workdir = require "spec.support.workdir"

describe("check --strict", function()
	local here
	setup(function() here = scratch.new() end)
	teardown(function() here:remove() end)

	local function policy(keys, prelude)
		return ("%s\nreturn { %s%s }"):format(prelude or "", keys:find "discover =" and "" or "discover = aws.asg(), ", keys)
	end
	local function decide(body, prelude)
		return policy(("decide = function(f)\nlocal p = steady.decide(f)\n%s\nreturn p end"):format(body), prelude)
	end
	local function provider(body) return policy(("size = 1, discover = function() %s end"):format(body)) end
	local function output(text, keys)
		return policy(('output = { ["/out"] = template.text %q }, %s'):format(text, keys or ""))
	end
	local EXEC, NODE = 'exec = { "etcd" }', 'instances = { { id = "a", address = "192.0.2.1" } }'

	local function check(status, text)
		here:write("p.lua", text)
		return workdir.run(here.dir, status, "check", "--strict", "p.lua")
	end

	it('notes that found = "refused" cannot bootstrap without a marker', function()
		assert.matches('info: found = "refused" cannot bootstrap .*`marker`', check(0, policy 'found = "refused"'))
		assert.equal("p.lua: ok\n", check(0, policy 'found = "refused", marker = file { path = "/shared/marker" }'))
	end)

	for _, case in ipairs {
		{ 'p.lua:4: cannot assign global "plan"', decide "plan = p" },
		{ 'p.lua:4: unknown name "print"', decide 'if fs.read "/no/file" then print(p) end' },
		{ "write steady.decide with a dot", decide "p = steady:decide(f)" },
		{ "p.lua:4: http.request is not allowed in decide",
			decide 'http.request { url = "http://127.0.0.1:1/" .. f.me.name }' },
		{ "for a node that replaces a terminated one", decide 'assert(p.action ~= "remove" or p.own)' },
		{ "p.lua:1: http.request is not allowed",
			decide('if fs.read "/no/file" then ask() end', 'local function ask() return pcall(http.request, {}) end') },
		{ "`approve` never returns true", policy 'approve = function() assert(http.request { url = "" }) end' },
		{ "merge it with the one on line 2", policy("etcd = etcd", 'local etcd = { token = "t" }\nlocal etcd = {}') },
		{ "on Saturday at", decide 'assert(os.date("!%a", f.now) ~= "Sat")' },
		{ "`f` has no field `clustr`; did you mean cluster?", decide "if f.clustr then return p end" },
		{ "negates only a", decide 'if not p.action == "add" then return p end' },
		{ "a string is always true", decide 'if p.action == "add" or "remove" then return p end' },
		{ "`local` makes a second `p`", decide 'if f.paused then local p = { action = "wait", reason = "r" } end' },
		{ "os.execute is not available", policy 'on = function() os.execute "true" end' },
		{ "this value has no field `code`", policy 'approve = function() return http.request { url = "" }.code == 200 end' },
		{ "p.lua:3: the key `etcd` is set twice in one table, so its value on line 2",
			policy 'etcd = { peer_scheme = "https", tls = { peer_auto = true } },\n["etcd"] = { token = "t" }' },
		{ "`tls` is never used", policy("", "local tls = { auto = true }") },
		{ 'etcd refuses "1d"', policy 'etcd = { extra = { ETCD_CORRUPT_CHECK_TIME = "1d" } }' },
		{ 'etcd refuses "yes"', policy 'etcd = { extra = { ETCD_PRE_VOTE = "yes" } }' },
		{ "the result of this call is lost", provider("inventory { complete = true, " .. NODE .. " }") },
		{ "lacks `complete = true`", provider("return { gone = 'dead', " .. NODE .. " }") },
		{ "lists 0 instances", provider "return inventory { complete = true, instances = {} }" },
		{ "contains ${ETCD_NAME}, which is not filled in", output "ETCD_NAME=${ETCD_NAME}" },
		{ "contains $ETCD_NAME, which", output("ETCD_NAME=$ETCD_NAME", EXEC) },
		{ "contains $ETCD_DATA_DIR, which", output("echo ${state}\nETCD_DATA_DIR=$ETCD_DATA_DIR", EXEC) },
		{ "field 'cluster'", decide "log.info(f.me.name .. (args.x or '')) log.info(f.cluster.id)" },
		{ "returned nothing", decide "if f.me.name then return end" },
	} do
		it("warns: " .. case[1], function()
			assert.matches("warn: [^\n]*" .. case[1]:gsub("%p", "%%%0"), check(2, case[2]))
		end)
	end

	for _, case in ipairs {
		{ "this host has no /no/file", decide 'assert(fs.read "/no/file")' },
		{ "this host has no /no/limits", decide("assert(#text > 0)", 'local text = fs.read "/no/limits"') },
		{ "this host has no environment variable NO_SUCH_VARIABLE", decide 'log.info("x" .. os.getenv "NO_SUCH_VARIABLE")' },
		{ "/etc/passwd may differ on a node", provider 'assert(fs.read "/etc/passwd" == "")' },
		{ "a node has another network configuration", provider "assert(#net.interfaces() < 0)" },
		{ "the sample has no real `tags`", decide "assert(f.inventory.instances[1].tags.role)" },
		{ "the sample has no real `name`", decide 'assert(f.me.name:match "%d+" + 1)' },
		{ "that ends when the provider responds", decide "assert(#f.inventory.instances > 0)" },
	} do
		it("only notes an error if " .. case[1], function()
			assert.matches("^p.lua: ok\n[^\n]*info: [^\n]*because " .. case[1] .. "%)\n$", check(0, case[2]))
		end)
	end

	local function hosts(list, prelude)
		return policy(([[size = 1, discover = function()
			local instances = {}
			for ip in (%s):gmatch "[%%d.]+" do table.insert(instances, { address = ip }) end
			return inventory { instances = instances, complete = true }
		end]]):format(list), prelude)
	end
	local function env(from, to, keys)
		return policy(('output = { ["/out"] = function(c) return (template.render("env", c):gsub(%q, %q)) end }, %s')
			:format(from, to, keys or ""))
	end

	for name, text in pairs {
		["a shell's variable"] = output("#!/bin/sh\nread -r state\necho $state", EXEC),
		["nginx's variable"] = output("map $status $state { default up; }", EXEC),
		["a variable of the script that sources the output"] = output("ETCD_NAME=${NAME}\nURLS={{endpoints}}", EXEC),
		["another program's placeholder"] = output("servers {endpoints}", EXEC),
		["a makefile"] = output("export ETCD_NAME = {{name}}", EXEC),
		["a script that looks for a setting"] = output("grep ETCD_INITIAL_CLUSTER_STATE=new /env", EXEC),
		["a template for one node"] = env("ETCD_NAME=%S+", "ETCD_NAME=node1"),
		["a template for nodes that only join"] = env("STATE=%S+", "STATE=existing"),
		["a setting that the unit has"] = env("%S+SNAPSHOT%S+", "", 'etcd = { extra = { ETCD_SNAPSHOT_COUNT = "5" } }'),
		["an output that only has to exist"] = output "# ready",
		["a provider that needs --set"] = hosts "args.peers",
		["a provider that lists nothing without --set"] = hosts("peers", 'local peers = args.peers or ""'),
		["a provider that lists its arguments"] = hosts 'table.concat(args, " ")',
		["a provider whose file is filled in later"] = hosts 'fs.read "hosts"',
		["a provider for nodes that only join"] = provider("return inventory { " .. NODE .. " }"),
		["a provider without a size"] = policy("discover = function() return inventory { complete = true, " .. NODE .. " } end"),
		["a provider's own states"] = hosts('host.state == "live" and host.ip or ""',
			'local host = { ip = "192.0.2.1", state = args.old and "retired" or "live" }'),
		["a decide that needs --set"] = decide("assert(limit > 0)", "local limit = tonumber(args.limit)"),
		["a decide for five nodes"] = decide "assert(not f.inventory or f.inventory.instances[5])",
		["a decide that needs the tag `cluster`"] = decide "log.info(f.inventory.instances[1].tags.cluster:upper())",
		["a decide that returns an error"] = decide 'if not f.cluster then return nil, "only joins" end',
		["a test for a newer fact"] = decide "if f.weather then log.info(f.weather.wind) end",
		["a comparison with two spellings"] = decide 'if args.x == true or args.x == "true" then return p end',
		["a test for an optional hook"] = decide("if hook then hook() end", "local function hook() end"),
		["a test for a library"] = policy("", "pcall(function() return io end)"),
		["a library's unused function"] = policy("", 'require "shared"'),
		["a table that is an iterator"] = policy("", "local t = {} setmetatable(t, { __call = next }) for _ in t do end"),
		["a lazy repetition"] = decide 'log.info(f.me.name:match "^0-(.)$")',
		["a colon without arguments"] = policy("", "local _ = os:clock()"),
		["a loop from 0"] = policy("", 'local l = { "a" } for i = 0, 1 do assert(i == 0 or #l[i] > 0) end'),
		["a read that triggers a mount"] = policy("", 'fs.read "hosts"'),
		["an unused result"] = decide "local p, e = pcall(next, {}) assert(not e) local p = steady.decide(f)",
		["a counter's last step"] = policy("", "local n = 1 assert(n) n = n + 1"),
		["a table that is overridden"] =
			'local p = { discover = aws.asg(), etcd = { token = "t" } }\np.etcd = { token = "u" }\nreturn p',
	} do
		it("only guesses about " .. name, function()
			here:write("hosts", "# none yet\n")
			here:write("shared.lua", "return { dump = function(text) io.write(text) end }")
			assert.matches("info: [^\n]*only a guess", check(0, text))
		end)
	end

	for name, text in pairs {
		["a decide that reads a joiner's marker"] = policy [[marker = file { path = "/marker" }, decide = function(f)
			assert(f.data_dir.state ~= "empty" or not f.cluster or f.marker_configured and f.marker.confirmed and f.marker_tag)
			return steady.decide(f)
		end]],
		["defaults that are copied into args"] = policy("", "for k, v in pairs { n = 1 } do args[k] = v end assert(args.n > 0)"),
		["a value of either type"] = policy("", 'local n = args.n if type(n) == "number" then assert(n > 0) end'),
		["a decide that waits for an operator"] =
			decide 'if not fs.stat "/no/go" then p = { action = "wait", reason = "r" } end',
		["a helper that makes a request only for another caller"] = policy(
			"on = function() report(true) end,\ndecide = function(f) report(false) return steady.decide(f) end",
			'local function report(remote) if remote then http.request { url = "" } end end'),
		["a decide that logs a warning"] = decide "log.warn(p.reason)",
		["a field that the script adds"] = decide "f.mine = 1 assert(f.mine == 1)",
		["fields with computed names"] = decide "for k in pairs { mine = 1 } do f[k] = 1 end assert(f.mine)",
		["a fallback for an older Lua"] = policy("", "local _ = table.unpack or unpack"),
		["an approve that always denies"] = policy 'approve = function() return false, "frozen" end',
		["every spelling of a value that etcd takes"] = policy [[etcd = { extra = { ETCD_CORRUPT_CHECK_TIME = "1h0.5m",
			ETCD_GRPC_KEEPALIVE_TIMEOUT = "0", ETCD_PRE_VOTE = "True", ETCD_QUOTA_BACKEND_BYTES = "0x1_0000_0000" } }]],
		["a variable that a Python script sets and uses"] = output('ETCD_NAME = "{{name}}"\nprint(f"{ETCD_NAME}")', EXEC),
		["a default that another output overrides"] =
			policy 'output = { ["/env"] = "env", ["/defaults"] = template.text "ETCD_INITIAL_CLUSTER_STATE=new" }',
		["values that are encoded"] = policy [[output = { ["/out"] = function(config)
			return template.each(config, function(key, value) return key .. ": " .. value:reverse() .. "\n" end)
		end }]],
		["a method that the script adds"] = decide("p.reason = p.reason:trim()", "function string.trim(s) return s end"),
		["a test for a newer function"] = decide "if json.pretty then json.pretty(p) end",
		["an entry that is repeated exactly"] = policy "size = 3, size = 3",
		["a provider that does not list this host"] = provider("return inventory { complete = true, " .. NODE .. " }"),
		["a provider whose file is missing"] = provider 'return json.decode(assert(fs.read "/no/hosts"))',
		["only the member list beside exec"] = output("ETCD_INITIAL_CLUSTER={{ETCD_INITIAL_CLUSTER}}", EXEC),
		["a variable that the output sets and uses"] = output("ETCD_NAME={{name|sh}}\necho ${ETCD_NAME}", EXEC),
		["a variable from a unit's env file"] = output("EnvironmentFile=/env\nExecStart=/bin/run ${ETCD_NAME}", EXEC),
		["a variable from another output"] =
			policy 'output = { ["/env"] = "env", ["/unit"] = template.text "ExecStart=/bin/run ${ETCD_NAME}" }',
	} do
		it("accepts " .. name, function() assert.equal("p.lua: ok\n", check(0, text)) end)
	end

	it("lets a provider change nothing", function()
		check(0, provider 'assert(fs.write("written", "x"))')
		assert.is_nil((io.open(here:path "written")))
	end)
end)
