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

	for _, case in ipairs {
		{ 'p.lua:4: cannot assign global "plan"', decide "plan = p" },
		{ 'p.lua:4: unknown name "print"', decide 'if fs.read "/no/file" then print(p) end' },
		{ "write steady.decide with a dot", decide "p = steady:decide(f)" },
		{ "Lua error in decide: p.lua:4: http.request is not allowed in decide",
			decide 'http.request { url = "http://127.0.0.1:1/" .. f.me.name }' },
		{ "for a node that replaces a terminated one", decide 'assert(p.action ~= "remove" or p.own)' },
		{ "p.lua:1: http.request is not allowed",
			decide('if fs.read "/no/file" then ask() end', 'local function ask() return pcall(http.request, {}) end') },
		{ "`approve` never returns true", policy 'approve = function() assert(http.request { url = "" }) end' },
		{ "merge it with the one on line 2", policy("etcd = etcd", 'local etcd = { token = "t" }\nlocal etcd = {}') },
		{ "contains ${name}, which", output("ETCD_NAME=${name}\nURLS={{endpoints}}", EXEC) },
		{ "same text; write {{ETCD_NAME}}", output("ETCD_NAME=${NAME}\nURLS={{endpoints}}", EXEC) },
		{ "on Saturday at", decide 'assert(os.date("!%a", f.now) ~= "Sat")' },
		{ "`f` has no field `clustr`; did you mean cluster?", decide "if f.clustr then return p end" },
		{ "negates only a", decide 'if not p.action == "add" then return p end' },
		{ "a string is always true", decide 'if p.action == "add" or "remove" then return p end' },
		{ "`local` makes a second `p`", decide 'if f.paused then local p = { action = "wait", reason = "r" } end' },
		{ "os.execute is not available", policy 'on = function() os.execute "true" end' },
		{ "this value has no field `code`", policy 'approve = function() return http.request { url = "" }.code == 200 end' },
		{ "p.lua:3: the key `etcd` is set twice in one table, so its value on line 2",
			policy 'etcd = { peer_scheme = "https", tls = { peer_auto = true } },\n["etcd"] = { token = "t" }' },
		{ "p.lua:2: this table replaces the one from line 1",
			'local p = { discover = aws.asg(), etcd = { token = "t" } }\np.etcd = { peer_port = 1 }\nreturn p' },
		{ "`tls` is never used", policy("", "local tls = { auto = true }") },
		{ 'etcd refuses "1d"', policy 'etcd = { extra = { ETCD_CORRUPT_CHECK_TIME = "1d" } }' },
		{ 'etcd refuses "yes"', policy 'etcd = { extra = { ETCD_PRE_VOTE = "yes" } }' },
		{ "the result of this call is lost", provider("inventory { complete = true, " .. NODE .. " }") },
		{ "lacks `complete = true`", provider("return { " .. NODE .. " }") },
		{ "lists 0 instances", provider "return inventory { complete = true, instances = {} }" },
		{ "contains ${ETCD_NAME}, which is not filled in", output "ETCD_NAME=${ETCD_NAME}" },
		{ "contains $ETCD_NAME, which", output("ETCD_NAME=$ETCD_NAME", EXEC) },
		{ "contains {endpoints}, which", output("servers {endpoints}", EXEC) },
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

	for name, text in pairs {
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
