-- What a run becomes: whether its words, the policy and the environment agree.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local config = require "launch.config"
local farewell = require "util.cleanup"
local fs = require "core.fs"
local proc = require "core.proc"
local program = require "launch.program"
local scratch = require "spec.support.scratch"

local POLICY = {
	output = { { path = "/run/etcd.yaml", template = "yaml" }, { path = "/run/etcd.env", template = "env" } },
	etcd = { data_dir = "/d", token = "t", scheme = "http", peer_scheme = "http", client_port = 1, peer_port = 2,
		address = "private_v4", tls = {}, extra = { ETCD_X = "1" } },
}

describe("program", function()
	local getenv, inherited = os.getenv, {}

	setup(function() os.getenv = function(name) return inherited[name] end end) -- luacheck: ignore 122
	teardown(function() os.getenv = getenv end) -- luacheck: ignore 122

	local function why(argv, set)
		inherited = set or {}
		return program.disagrees(POLICY, argv, config.made_up(POLICY, "founder").env)
	end

	local twice = {
		{ { "etcd", "--name=a" }, {}, "`exec` has --name, and ETCD_NAME is set by this policy" },
		{ { "/usr/bin/etcd-3.5", "--log-level", "x", "-data-dir", "/d" }, {}, "`exec` has -data-dir, and ETCD_DATA_DIR is set" },
		{ { "etcd", "--discovery=https://d/1" }, {}, "`exec` has --discovery, which conflicts with the ETCD_INITIAL_CLUSTER" },
		{ { "etcd", "-discovery-srv", "d" }, {}, "`exec` has -discovery-srv, which conflicts" },
		{ { "etcd", "--proxy=on" }, {}, "`exec` has --proxy, which conflicts" },
		{ { "etcd", "--x" }, {}, "`exec` has --x, and ETCD_X is set by this policy" },
		{ { "etcd", "--auto-compaction-retention=1" }, { ETCD_AUTO_COMPACTION_RETENTION = "1" },
			"`exec` has --auto-compaction-retention, and ETCD_AUTO_COMPACTION_RETENTION is in the environment" },
		{ { "etcd", "--logger=zap" }, { ETCD_LOGGER = "" }, "ETCD_LOGGER is in the environment" },
		{ { "etcd", "--config-file=/etc/e.yml" }, {}, "etcd would read only its config file /etc/e.yml" },
		{ { "etcd", "--config-file", "/etc/e.yml" }, {}, "etcd would read only its config file /etc/e.yml" },
		{ { "etcd" }, { ETCD_CONFIG_FILE = "/etc/e.yml" }, "etcd would read only its config file /etc/e.yml" },
		{ { "etcd", "--config-file=/run/etcd.env" }, {}, "writes it with the env template; use the yaml template" },
		{ { "etcd", "--config-file=/run/etcd.yaml", "--log-level=debug" }, {},
			"`exec` has --log-level, but etcd ignores all other flags with --config-file. Remove the flag and set ETCD_LOG_LEVEL" },
		{ { "etcd", "--config-file=/run/etcd.yaml", "--name=a" }, {}, "Remove the flag; etcd-bootstrap generates that setting" },
	}
	for _, case in ipairs(twice) do
		it("says why etcd would not do its work: " .. table.concat(case[1], " "), function()
			local text = why(case[1], case[2])
			assert.truthy(text and text:find(case[3], 1, true), text)
		end)
	end

	local once = {
		{ { "etcd" }, { ETCD_NAME = "z", ETCD_CONFIG_FILE = "" } }, { { "etcd", "--logger=zap", "--cert-file=/c" }, {} },
		{ { "etcd", "--proxy=off" }, {} }, { { "etcd", "--proxy", "off" }, {} },
		{ { "etcd", "--config-file=/run/etcd.yaml" }, {} }, { { "etcd", "--config-file", "/run/etcd.yaml" }, {} },
		{ { "etcd", "gateway", "start", "--name=a" }, {} }, { { "docker", "run", "--name", "etcd" }, {} },
	}
	for _, case in ipairs(once) do
		it("has nothing against " .. table.concat(case[1], " "), function()
			assert.is_nil(why(case[1], case[2]))
		end)
	end

	it("wants to know where the log is before it calls a function", function()
		local policy = setmetatable({ exec = function() end }, { __index = POLICY })
		assert.matches("set ETCD_WAL_DIR in the policy key `etcd.extra`", program.disagrees(policy, { "etcd", "--wal-dir=/w" }, {}))
		assert.is_nil(why { "etcd", "--wal-dir=/w" })
	end)

	it("names the variables by which etcd would look for its cluster elsewhere", function()
		inherited = { ETCD_DISCOVERY = "http://d/1", ETCD_DISCOVERY_SRV = "", ETCD_PROXY = "on", ETCD_NAME = "a" }
		assert.matches("^the environment sets ETCD_DISCOVERY, ETCD_PROXY, ", program.contradicted())
		inherited = { ETCD_DISCOVERY = "", ETCD_PROXY = "off" }
		assert.is_nil(program.contradicted())
	end)

	it("warns of variables that etcd does not heed beside a file", function()
		inherited = { ETCD_LOG_LEVEL = "debug", ETCD_NAME = "a", ETCD_LOGGER = "" }
		local exec = proc.exec
		proc.exec = function() return nil, "noted" end
		local function lines(argv) return scratch.logged(program.become, argv, { ETCD_NAME = "a" }) end
		assert.same({ "warn: etcd ignores ETCD_LOG_LEVEL in the environment, because it reads only its --config-file /f; "
			.. "use the policy key etcd.extra instead",
			"info: starting etcd --config-file /f" }, lines { "etcd", "--config-file", "/f" })
		assert.same({ "info: starting etcd" }, lines { "etcd" })
		inherited = { ETCD_NAME = "z" }
		assert.matches("^warn: ignoring ETCD_NAME in the environment", lines { "etcd" }[1])
		proc.exec = exec
	end)

	it("leaves out the proxies through which etcd would ask the other members", function()
		inherited = { https_proxy = "http://10.0.0.1:3128", HTTP_PROXY = "http://10.0.0.1:3128", http_proxy = "" }
		local function env_of(argv)
			local env
			local lines = scratch.logged(program.become, argv, {}, function(_, given) env = given return true end)
			return env, lines[1]
		end
		local env, said = env_of { "etcd" }
		assert.same({ https_proxy = "", HTTP_PROXY = "" }, env)
		assert.equal("info: starting etcd without HTTP_PROXY, https_proxy so that peer traffic bypasses the proxy", said)
		assert.same({}, (env_of { "podman", "run", "etcd" }))
	end)

	it("starts no etcd that would throw the other members out", function()
		local argv, text = program.words({ exec = { "etcd", "--force-new-cluster" } }, {})
		assert.is_nil(argv)
		assert.matches("remove all other members", text)
		assert.is_nil((program.words({ exec = function() return { "sh", "-force-new-cluster=true" } end }, {})))
		assert.matches("force", program.unfit { exec = { "sh", "--force-new-cluster" }, output = {}, etcd = POLICY.etcd })
	end)

	it("knows the program that a function names, before there is a configuration", function()
		local function named(exec) return (program.expected(build.with(POLICY, { exec = exec })) or {})[1] end
		assert.equal("/opt/etcd-3.6", named(function(c) return { c.env.ETCD_NAME and "/opt/etcd-3.6", c.name } end))
		assert.equal("etcd", named { "etcd", "--x" })
		assert.is_nil(named(function() error "oh" end))
	end)

	it("asks a function for its words beforehand, once there is a configuration to tell it", function()
		local made = { env = { ETCD_NAME = "a" }, name = "a" }
		local function unfit(exec, config_)
			return program.unfit({ exec = exec, output = {}, etcd = POLICY.etcd }, config_)
		end
		assert.is_nil(unfit(function() error "oh" end))
		assert.matches("Lua error in exec: .*oh", unfit(function() error "oh" end, made))
		assert.matches("a list of strings", unfit(function() return {} end, made))
		assert.matches("the program no%-such%-etcd was not found", unfit(function() return { "no-such-etcd" } end, made))
		assert.is_nil(unfit(function(c) return { "sh", c.name } end, made))
	end)

	it("knows beforehand what the system would not start, or a shell in its place", function()
		local here = scratch.new()
		local made = { env = {}, name = "a" }
		local function unfit(name, text, mode)
			return program.unfit({ exec = { here:write(name, text, mode or "0755") }, output = {}, etcd = POLICY.etcd }, made)
		end
		local binary = assert(fs.read(proc.run { "readlink", "-f", "/bin/true" }.stdout:match "[^\n]+"))
		assert.is_nil(unfit("etcd", binary))
		assert.is_nil(unfit("starts", "#! /bin/sh\nexec etcd\n"))
		assert.matches("etcd%-1 is not an executable file", unfit("etcd-1", binary, "0644"))
		assert.matches("is not an executable file", unfit("etcd-2", ""))
		assert.matches("is a script for /no/bash, which was not found", unfit("starts-2", "#!/no/bash -e\n"))
		assert(os.execute("ln -s /no/bash " .. here:path "bash"))
		assert.matches("is a script for .*/bash, which was not found", unfit("starts-3", ("#!%s\n"):format(here:path "bash")))
		assert.matches("would not start: the binary is built for another CPU", unfit("etcd-3", binary:sub(1, 18) .. "\xff\xff" .. binary:sub(21)))
		assert.matches("would not start: ", unfit("etcd-4", binary:sub(1, 5000)))
		assert.matches("was not found", program.unusable { here:path "none/etcd" })
		here:remove()
	end)

	it("knows beforehand an etcd that would answer nobody who asks how it is", function()
		local here = scratch.new()
		local policy = { exec = { here:write("etcd", "#!/bin/sh\n", "0755") }, output = {}, etcd = POLICY.etcd }
		local function unfit(hosts, url)
			inherited = { ETCD_HOST_WHITELIST = hosts }
			return program.unfit(policy, { env = { ETCD_ADVERTISE_CLIENT_URLS = url or "http://10.0.0.1:2379,http://b:2379" } })
		end
		assert.matches("etcd would reject health checks to 10.0.0.1", unfit "etcd.example.com,10.0.0.12")
		for _, hosts in ipairs { "", "*", "b,10.0.0.1" } do assert.is_nil(unfit(hosts)) end
		assert.is_nil(unfit("b", "https://10.0.0.1:2379"))
		policy.exec[2] = "--host-whitelist=c"
		assert.matches("host%-whitelist is c, so etcd would reject", unfit())
		here:remove()
	end)

	it("tries beforehand what etcd says of its words, and never where it would find its data", function()
		local here = scratch.new()
		local shell = assert(fs.read(proc.run { "readlink", "-f", "/bin/sh" }.stdout:match "[^\n]+"))
		local etcd = here:write("etcd", shell, "0755") -- a binary that does what its words say
		local function unfit(script, ...)
			return program.unfit({ exec = { etcd, "-c", script, ... }, output = {}, etcd = POLICY.etcd }, { env = {} })
		end
		inherited = {}
		assert.matches("would not start: flag provided but not defined: %-x$", unfit "echo flag provided but not defined: -x")
		for _, passing in ipairs { "cannot access data directory: /proc/self/fdinfo", "listen tcp 10.0.0.1:2380: bind: address already in use" } do
			assert.is_nil(unfit(("echo '\"msg\":\"discovery failed\",\"error\":\"%s\"'"):format(passing)))
		end
		local note = "echo >" .. here:path "ran"
		for _, word in ipairs { "--data-dir=/d", "-data-dir", "--config-file=/d" } do
			unfit(note, word)
			assert.is_nil(fs.stat(here:path "ran"))
		end
		local policy = { exec = { etcd, here:write("script", note), "--config-file=/run/etcd.yaml" }, output = POLICY.output, etcd = POLICY.etcd }
		assert.is_nil(program.unfit(policy, { env = {} }) or fs.stat(here:path "ran"))
		unfit(note)
		assert.truthy(fs.stat(here:path "ran"))
		local run = proc.run
		local why_not = { nil, "Permission denied", "denied" }
		proc.run = function() return table.unpack(why_not, 1, 3) end
		assert.matches("would not start: Permission denied$", unfit(note))
		why_not = { nil, "timed out after 10 s", "timeout" }
		assert.is_nil(unfit(note), "a slow one may start")
		proc.run = run
		here:remove()
	end)

	it("tries etcd at its own addresses and free ports, and once more with the settings changed that keep it quiet", function()
		local here = scratch.new()
		local etcd = here:write("etcd", assert(fs.read(proc.run { "readlink", "-f", "/bin/sh" }.stdout:match "[^\n]+")), "0755")
		local script = 'echo "$*, $ETCD_LOG_OUTPUTS, $ETCD_LISTEN_PEER_URLS, $ETCD_LISTEN_CLIENT_URLS" >>' .. here:path "ran"
		local function tried(env, ...)
			assert.is_nil(program.unfit({ exec = { etcd, "-c", script, "etcd", ... }, output = {}, etcd = POLICY.etcd }, { env = build.with(env, {
				ETCD_LISTEN_PEER_URLS = "http://10.0.0.1:2380", ETCD_LISTEN_CLIENT_URLS = "http://10.0.0.1:2379,http://127.0.0.1:2379",
			}) }))
			local text = fs.read(here:path "ran")
			fs.remove(here:path "ran")
			return text
		end
		inherited = {}
		assert.equal(", , http://10.0.0.1:0, http://10.0.0.1:0,http://127.0.0.1:0\n", tried {})
		assert.matches(":0,http://127.0.0.1:0,http://10.0.0.1:9\n", tried { ETCD_LISTEN_METRICS_URLS = "http://10.0.0.1:9" }, 1, true)
		local sockets = ("unix://%s/m,unixs://m:0,unix:///missing/m"):format(here.dir)
		assert.matches("127.0.0.1:0,unix:///missing/m\n", tried { ETCD_LISTEN_METRICS_URLS = sockets }, 1, true)
		assert.matches("^%-a %-b, ", tried({}, "-a", "--listen-client-http-urls", sockets, "-listen-client-http-urls=x", "-b"))
		local said = tried({ ETCD_LOG_OUTPUTS = "/dev/null" }, "--log-level=error")
		assert.matches("^%-%-log%-level=error, /dev/null, .*\n%-%-log%-level=error %-%-log%-level=warn, stderr, ", said)
		here:remove()
	end)

	it("starts an etcd that nobody has named only as the user who owns the data", function()
		local here = scratch.new()
		assert(os.execute(("mkdir %s && ln -s data %s"):format(here:path "data", here:path "link")))
		assert.same({ true, false, false }, { program.may_own(here:path "link"), program.may_own(here:path "none"), program.may_own(false) })
		if fs.stat("/proc/self", { follow = true }).uid == 0 then
			assert(os.execute("chown 1 " .. here:path "data"))
			assert.is_false(program.may_own(here:path "link"))
		end
		here:remove()
	end)

	it("knows beforehand the tokens at which etcd ends when its log is there already", function()
		local here = scratch.new()
		local etcd, key = here:write("etcd", assert(fs.read(proc.run { "readlink", "-f", "/bin/true" }.stdout:match "[^\n]+")), "0755"), here:write("key", "")
		for token, reason in pairs {
			simple = false, [("jwt,sign-method=RS256,pub-key=%s"):format(key)] = false,
			["jwt,pub-key=" .. key] = "JWT authentication needs a sign-method; add one, such as sign-method=RS256, to --auth-token or ETCD_AUTH_TOKEN",
			["jwt,sign-method=RS256,pub-key=/none"] = "the pub-key file /none, named in --auth-token or ETCD_AUTH_TOKEN, does not exist",
			other = "the value of --auth-token or ETCD_AUTH_TOKEN must start with simple or jwt",
		} do
			for _, case in ipairs { { { etcd }, { ETCD_AUTH_TOKEN = token } }, { { etcd, "--auth-token=" .. token }, {} } } do
				local text = program.unfit({ exec = case[1], output = {}, etcd = POLICY.etcd }, { env = case[2] })
				assert.equal(reason and ("%s would not start: %s"):format(etcd, reason) or nil, text)
			end
		end
		here:remove()
	end)

	it("takes from etcd's environment what would lead it elsewhere, and from servers its leave", function()
		local closed, given = false, nil
		farewell.keep { close = function() closed = true end }
		inherited = { ETCD_DISCOVERY = "http://d/1", ETCD_FORCE_NEW_CLUSTER = "true" }
		scratch.logged(program.become, { "etcd" }, { ETCD_NAME = "a" }, function(_, env)
			given = { env, closed }
			return true
		end)
		assert.same({ { ETCD_NAME = "a", ETCD_DISCOVERY = "", ETCD_FORCE_NEW_CLUSTER = "false" }, true }, given)
	end)

	it("hands out what another way of starting it has started, or why not", function()
		inherited = {}
		local given
		local _, started = scratch.logged(program.become, { "etcd" }, { ETCD_NAME = "a" }, function(argv, env)
			given = { argv, env.ETCD_NAME }
			return "child"
		end)
		assert.same({ "child", { { "etcd" }, "a" } }, { started, given })
		local _, nothing, why_not = scratch.logged(program.become, { "etcd" }, {}, function() return nil, "no" end)
		assert.same({ nil, "no" }, { nothing, why_not })
	end)

	it("takes a list of words from a function, and nothing else", function()
		assert.same({ "etcd", "a" }, program.words({ exec = function(c) return { "etcd", c.name } end }, { name = "a" }))
		for _, bad in ipairs { function() return "etcd" end, function() return {} end, function() error "oh" end } do
			local argv, text = program.words({ exec = bad }, {})
			assert.is_nil(argv)
			assert.is_string(text)
		end
	end)
end)
