-- program.lua - the program that `run` becomes at its end: checks that it is installed and that its words agree with
-- its environment, and starts it.  It inherits our whole environment, unknown ETCD_* variables included, but no proxy.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local net = require "core.net"
local proc = require "core.proc"
local shipped = require "config.shipped"
local tables = require "util.tables"
local task = require "core.task"
local etcd_version = require "etcd.version"
local later = require "util.lazy"
local settings = later "etcd.config_keys"
local told = require "etcd.overrides"
local check = require "script.check"
local farewell = require "util.cleanup"
local config = require "launch.config"
local guarded = require "script.guarded"
local paths = later "util.paths"
local sample_output = later "launch.sample_output"
local trial = later "launch.trial"
local user_switch = later "launch.user_switch"

local program = {}

local EXECUTABLE = tonumber("111", 8) -- bits of a file's mode

-- Whether these words start an etcd server.  Other programs may well have a flag --name that means something else.
local function is_etcd(argv)
	return argv[1]:match("[^/]*$"):find "etcd" and argv[2] ~= "gateway" and argv[2] ~= "grpc-proxy"
end

-- A wrapper such as run-etcd.sh may read a format of its own, which only a custom template writes.
local function may_have_own_format(argv, output)
	return not argv[1]:find "%f[^/\0]etcd[-v%d.]*$" and not shipped.names["templates." .. tostring(output.template)]
end

-- Why etcd would not do what is decided here when it reads this configuration file alone; nil where it would.
local function misread(policy, argv, file)
	local found
	for _, one in ipairs(policy.output) do -- if several outputs write the file, the last one wins
		if one.path ~= "-" and paths.identity(one.path) == paths.identity(file) then found = one end
	end
	if not found then
		return ("etcd would read only its config file %s, which etcd-bootstrap does not write; add that path to the policy "
			.. "key `output` with the yaml template"):format(file)
	elseif not may_have_own_format(argv, found) and not sample_output.may_be_config_file(policy, found) then
		return ("etcd's --config-file %s must have etcd's settings in YAML, but the policy writes it with the %s template; "
			.. "use the yaml template"):format(file, type(found.template) == "string" and found.template or "inline")
	end
	for i = 2, #argv do
		local flag = argv[i]:match "^%-%-?([%w-]+)"
		if flag and flag ~= "config-file" then
			local name = "ETCD_" .. flag:upper():gsub("-", "_")
			return ("the policy key `exec` has --%s, but etcd ignores all other flags with --config-file. Remove the flag%s")
				:format(flag, check.ours[name] and "; etcd-bootstrap generates that setting from other policy keys"
					or (" and set %s in the policy key `etcd.extra`"):format(name))
		end
	end
end

-- The configuration file that etcd is told to read, by a flag or by ETCD_CONFIG_FILE; nil where there is none.
function program.config_file(argv, env)
	local given = told.flag(argv, "config-file") or env.ETCD_CONFIG_FILE or os.getenv "ETCD_CONFIG_FILE"
	return given ~= "" and given or nil
end

-- The variables in our environment with which etcd would refuse our initial cluster, or run as a proxy.
local function contradicting()
	return tables.filter(tables.sorted(check.contradicts), function(name)
		return check.conflicts(name, os.getenv(name))
	end)
end

-- A warning for the case that somebody else starts etcd, perhaps with the same environment; nil where none is needed.
---@return string?
function program.contradicted()
	local names = contradicting()
	if not names[1] then return nil end
	local list = table.concat(names, ", ")
	return ("the environment sets %s, but etcd-bootstrap lists the members in ETCD_INITIAL_CLUSTER, and etcd cannot use "
		.. "both; remove %s from etcd's environment"):format(list, list)
end

-- Why etcd would not do what is decided here; nil where it would.  etcd does not start when a flag and its variable are
-- both set, even if the variable is empty.  With a configuration file it heeds neither flags nor variables.
---@param policy Policy
---@param argv string[]
---@param env table<string, any>  the variables that we set
---@return string?
function program.disagrees(policy, argv, env)
	if not is_etcd(argv) then return nil end
	local file = program.config_file(argv, env)
	if file then return misread(policy, argv, file) end
	for i = 2, #argv do
		local flag = argv[i]:match "^%-%-?([%w-]+)"
		if flag and (flag:find "^discovery" or flag == "proxy" and told.flag(argv, "proxy") ~= "off") then
			return ("the policy key `exec` has %s, which conflicts with the ETCD_INITIAL_CLUSTER that etcd-bootstrap sets; "
				.. "remove the flag"):format(argv[i]:match "^[^=]*")
		elseif flag == "wal-dir" and type(policy.exec) == "function" then
			return "the policy's `exec` function must not return --wal-dir; remove the flag and set ETCD_WAL_DIR in the "
				.. "policy key `etcd.extra`"
		end
		local name = flag and "ETCD_" .. flag:upper():gsub("-", "_")
		if name and (env[name] or os.getenv(name)) then
			return ("the policy key `exec` has %s, and %s is %s. Remove the flag, because etcd refuses a flag together with "
				.. "its variable"):format(
				argv[i]:match "^[^=]*", name, env[name] and "set by this policy" or "in the environment")
		end
	end
end

-- With this variable, or its flag, etcd removes every other member from the cluster at each start.  A person may do so
-- once, by hand; a policy may not.
local FORCE = "ETCD_FORCE_NEW_CLUSTER"

local function forces(argv)
	for _, word in ipairs(argv) do
		if word:find "^%-%-?force%-new%-cluster" then
			return ("the policy key `exec` has %s, a flag that can remove all other members on every start. Remove the "
				.. "flag. After a loss of quorum, use `etcd-bootstrap recover` instead"):format(word)
		end
	end
end

local function read_words(value)
	local wanted, _, got = check.argv(value)
	if wanted then
		return nil, ("the function must return a list of strings (program and arguments), got %s"):format(
			got or check.shown(value))
	end
	return value
end

-- The words of the policy's exec for this configuration -> argv | nil, message
function program.words(policy, made)
	local argv, why = policy.exec, nil
	if type(argv) == "function" then
		argv, why = guarded.read("exec", argv, read_words, guarded.pure("exec", argv, made))
	end
	if not argv then return nil, why end
	why = forces(argv)
	if why then return nil, why end
	return argv
end

-- The words of the policy's exec before anything is known: for a configuration that is made up -> argv | nil, message
---@param policy Policy
---@return string[]?, string?
function program.expected(policy)
	return program.words(policy, config.made_up(policy, "joiner"))
end

-- Why the system would not start this file as a program; nil where it would try.
local function unstartable(path)
	local stat = fs.stat(path, { follow = true })
	if stat.type ~= "file" or stat.size == 0 or stat.mode & EXECUTABLE == 0 then
		return ("the program %s is not an executable file; reinstall it or run chmod +x on it"):format(path)
	end
	local file <close> = io.open(path, "rb")
	local interpreter = file and (file:read(256) or ""):match "^#!%s*(%S+)"
	if interpreter and not fs.stat(interpreter, { follow = true }) then
		return ("the program %s is a script for %s, which was not found; install that interpreter"):format(path, interpreter)
	end
end

---Returns why a program cannot be executed, or nil.
---@param name string  a path, or a name on PATH
---@param key string?  the policy key to mention
---@return string?
function program.uninstalled(name, key)
	local path = etcd_version.path(name)
	if path then return unstartable(path) end
	local _, why, code = fs.stat(name, { follow = true })
	if code == "denied" and name:find "/" then return ("cannot run the program %s: %s"):format(name, why) end
	return ("the program %s was not found; install it, or give its full path%s")
		:format(name, key and (" in the policy key `%s`"):format(key) or "")
end

-- Why these words cannot start a program; nil where they can.
---@param argv any
---@return string?
function program.unusable(argv)
	if check.argv(argv) then
		return "the etcd command line saved in the state directory's memory.json is invalid: it is not a list of strings"
	end
	return program.uninstalled(argv[1], "exec") or forces(argv)
end

-- Whether we run as the user who owns this data.  An etcd started as root would make files that etcd's own user could
-- not write later.
---@return boolean
function program.may_own(data_dir)
	local data = data_dir and fs.stat(data_dir, { follow = true })
	return data and data.uid == proc.uid() or false
end

-- The variables that a program is started with, beside those that it inherits: what contradicts ours is emptied, which
-- etcd takes for unset.
local function complete(env)
	local all = tables.copy(env)
	if os.getenv(FORCE) then all[FORCE] = "false" end
	for _, name in ipairs(contradicting()) do all[name] = all[name] or "" end
	return all
end

-- Whether etcd would find its data without ETCD_DATA_DIR: tried with another directory, it would start all the same.
local function names_data(argv, env)
	return tables.any(argv, function(word) return word:find "^%-%-?data%-dir" end)
		or program.config_file(argv, env) ~= nil
end

-- Why nobody could ask this etcd how it is: without TLS it answers those alone who name a host of its list.
local function shuts_out(argv, env)
	local hosts = is_etcd(argv) and (told.flag(argv, "host-whitelist") or env.ETCD_HOST_WHITELIST
		or os.getenv "ETCD_HOST_WHITELIST") or ""
	local url = net.url((env.ETCD_ADVERTISE_CLIENT_URLS or ""):match "^[^,]*")
	if hosts == "" or not url or url.scheme == "https" then return nil end
	for host in hosts:gmatch "[^,]+" do
		if host == "*" or host == url.host then return nil end
	end
	return ("etcd's host-whitelist is %s, so etcd would reject health checks to %s; add %s to --host-whitelist or "
		.. "ETCD_HOST_WHITELIST"):format(hosts, url.host, url.host)
end

-- Why the policy's exec cannot start etcd; nil where it can.  It is asked before anything is changed.  Without a
-- configuration a function cannot be called, and nothing is said about it.
---@param policy Policy
---@param made Config?
---@return string?
function program.unfit(policy, made)
	local argv, why = policy.exec, nil
	if type(argv) == "function" and made then argv, why = program.words(policy, made) end
	if why or type(argv) ~= "table" then return why end
	if made then return program.try(policy, argv, made.env) end
	return program.unusable(argv) or program.disagrees(policy, argv, config.made_up(policy, "founder").env)
end

---(waits) Returns why etcd would not start with this command, as far as that shows without its data.
---@param policy Policy
---@param argv string[]
---@param env table<string, any>
---@return string?
function program.try(policy, argv, env)
	return program.unusable(argv) or program.disagrees(policy, argv, env) or shuts_out(argv, env)
		or is_etcd(argv) and not names_data(argv, env) and trial.run(argv, complete(env)) or nil
end

---Returns a warning for each variable that this version of etcd silently ignores.
---@param env table<string, any>
---@param version string?
---@return string[]
function program.ignored_variables(env, version)
	local list = {}
	for _, name in ipairs(etcd_version.at_least(version, "3.7") and tables.sorted(env) or {}) do
		list[#list + 1] = name:find "^ETCD_EXPERIMENTAL_" and ("etcd %s ignores %s; replace it in etcd.extra with the "
			.. "setting or feature gate that etcd's upgrade guide names"):format(version, name) or nil
	end
	return list
end

---(waits) Tries the policy's flags on the installed etcd, without this node's addresses or files.
---@param policy Policy
---@return string? message, string[] warnings
function program.try_flags(policy)
	local argv = policy.exec and program.expected(policy)
	if not argv or not is_etcd(argv) then return nil, {} end
	local message, version = trial.flags(argv)
	return message, program.ignored_variables(policy.etcd.extra, version)
end

-- Warns of settings in the environment that are lost, because etcd reads a configuration file alone.
local function warn_of_unheeded(argv, env)
	local file, names = is_etcd(argv) and program.config_file(argv, env), {}
	for _, name in ipairs(file and tables.sorted(settings) or {}) do
		if not env[name] and (os.getenv(name) or "") ~= "" then names[#names + 1] = name end
	end
	if names[1] then
		log.warn(("etcd ignores %s in the environment, because it reads only its --config-file %s; use the policy key "
			.. "etcd.extra instead"):format(table.concat(names, ", "), file))
	end
end

local function warn_of_overridden(env)
	local names = tables.filter(tables.sorted(env), function(name)
		return os.getenv(name) and os.getenv(name) ~= env[name]
	end)
	if names[1] then
		log.warn(("ignoring %s in the environment, because etcd-bootstrap's own values take precedence; configure etcd "
			.. "in the policy instead"):format(table.concat(names, ", ")))
	end
end

-- etcd would ask the other members through these, and a proxy for the cloud's API seldom leads there.  We have asked
-- them directly.  Nobody tells etcd beforehand who will join, so no_proxy cannot name them.
local PROXIES <const> = { "http_proxy", "HTTP_PROXY", "https_proxy", "HTTPS_PROXY" }

-- Empties them in what etcd is started with.
local function leave_proxies_out(argv, env)
	local names = {}
	for _, name in ipairs(is_etcd(argv) and PROXIES or {}) do
		if (os.getenv(name) or "") ~= "" then env[name], names[#names + 1] = "", name end
	end
	if names[1] then
		log.info(("starting etcd without %s so that peer traffic bypasses the proxy"):format(table.concat(names, ", ")))
	end
end

-- (waits) Replaces this process by the program, and returns only a failure: nil, message; or starts it by `start`,
-- which returns what it has started, or the same.
---@param argv string[]
---@param env table<string, string>
---@param start (fun(argv: string[], env: table<string, string>): any, string?)?
---@return any, string?
function program.become(argv, env, start)
	env = complete(env)
	warn_of_overridden(env)
	warn_of_unheeded(argv, env)
	leave_proxies_out(argv, env)
	farewell.wait()
	if start then return start(argv, env) end -- logs the command itself: during an upgrade it picks another binary
	argv = user_switch.strip(argv)
	log.info("starting " .. table.concat(argv, " "))
	while true do
		local started, why, code = proc.exec(argv, env)
		if code ~= "cancelled" then return started, why end
		task.sleep(0.01) -- a signal is pending, and its handler cancels this task
	end
end

return program
