-- main.lua - the command line: verbs, options, exit statuses, and the signals that end a run.
-- SPDX-License-Identifier: MIT
local gate = require "core.gate"
local json = require "core.json"
local log = require "core.log"
local task = require "core.task"
local later = require "util.lazy"
local boot = later "cluster.boot"
local sandbox = require "config.sandbox"
local check = require "util.check"
local farewell = require "util.cleanup"
local handover = later "cluster.launch.handover"
local modules = require "config.modules"
local datadir = require "etcd.storage.datadir"
local nearest = later "util.nearest"
local policies = require "config.load"
local prompt = later "testing.repl"
local source = require "util.source"
local supervise = later "supervisor.supervise"
local template = require "config.template"
local watch = later "cli.instrument"

local cli = {}

local DONE, FAILED, USAGE = 0, 1, 2

local EPIPE = 32 -- who reads stdout, as `head` does, has enough of it

local HELP = [[
usage: etcd-bootstrap VERB [OPTIONS] POLICY [OPTIONS] [-- ARG...]

  run       look, decide, change, write the configuration, start etcd
  plan      what run would do now and why, changing nothing
  status    the machines, the clusters and the registrations that are seen
  finish    after etcd's start: wait until it answers, promote it, register the healthy members
  supervise run, and then keep etcd as a child and see to its cluster; for a service or a container
  leave     take this machine's member out of its cluster, etcd running or not
  backup    take a snapshot of the cluster now, and print its name
  restore   make a lost cluster's data anew on this machine: restore POLICY NAME|latest --token TOKEN
  diagnose  why nothing happens, what a person can do, and how to restore what is lost
  check     load the policy file, offline, and render its outputs
  render    print the outputs for a machine that is made up, asking nobody and writing nothing
  modules   which file each replaceable Lua module comes from (POLICY may be left out)
  test      run the specs of policies: etcd-bootstrap test [FILE|DIR...] [-- BUSTED OPTIONS]
  lua FILE  run a Lua file with the same primitives; without FILE a prompt to try a policy in
  version   print the version
  help      print this

  --timeout S               seconds for the whole run
  --output PATH[=TEMPLATE]  write this instead of the policy's outputs; - is stdout; repeatable
  --record DIR              write down all that is seen, decided and asked, without secrets
  --replay DIR              plan, status, diagnose, lua: see what was recorded; POLICY may be left out, or another one
  --explain                 plan: first, which rows and rules were asked, and what each said
  --facts                   plan: print what the policy gets, as JSON, and no plan
  --trace FILE.svg          draw when what was asked, changed and waited for
  --json                    plan, status, diagnose, render: one JSON object
  --override RULE           do not heed this safety rule; repeatable; RULE is one of those below
  --no-exec                 write the configuration, start nothing
  --gate                    finish: wait, too, until the next machine may be replaced
  --token TOKEN             restore: a word that makes the new cluster another than the lost one
  --aside                   restore: move the data that is here to member.aside-TIME
  --path DIR                look for Lua modules here first; repeatable
  --set K=V                 args.K == "V" in the policy; ARG... are args[1], args[2] ...
  --luarc                   modules: print a .luarc.json, by which editors know what a policy file sees
  --as founder|joiner|restarted|standby  render: what that machine does
  --log-level debug|info|warn|error
  --log-format text|json|journald

exit: 0 done  1 failed  2 usage or policy file  3 deadline while waiting  4 refused or given up
      5 two clusters with quorum  128+n ended by signal n
]]

-- The help text, with the safety rules that may be overridden; completion in a shell reads it too.
local function help()
	local names = {}
	for _, rule in ipairs(gate.rules()) do
		if rule.override then names[#names + 1] = rule.name end
	end
	return HELP .. "\nRULE: " .. table.concat(names, "|") .. "\n"
end

-- Options ---------------------------------------------------------------------------------------

local function usage(fmt, ...)
	return nil, fmt:format(...)
end

local function one_of(name, ...)
	local allowed = { ... }
	return function(options, value)
		for _, one in ipairs(allowed) do
			if value == one then
				options[name] = value
				return true
			end
		end
		return usage("%s: expected %s%s", value, table.concat(allowed, ", "):gsub(", ([^,]*)$", " or %1"),
			nearest.name(value, allowed) and nearest.hint(value, allowed) or "")
	end
end

local function flag(name)
	return function(options)
		options[name] = true
		return true
	end
end

local TAKES_VALUE, OPTIONS = {}, {
	["--json"] = flag "json", ["--luarc"] = flag "luarc",
	["--no-exec"] = flag "no_exec", ["--help"] = flag "help", ["--explain"] = flag "explain",
	["--facts"] = flag "facts", ["--gate"] = flag "gate",
	["--aside"] = flag "aside",
}

function TAKES_VALUE.timeout(options, value)
	local seconds = tonumber(value)
	if not seconds or not (seconds >= 0 and seconds < math.huge) then
		return usage("%s: seconds expected, 0 or more", value)
	end
	options.timeout = seconds
	return true
end

function TAKES_VALUE.output(options, value)
	local path, name = value:match "^(.+)=([^=]+)$"
	path = path or value
	if path == "" or path:find "^=" or path:find "=$" then
		return usage("%s: PATH or PATH=TEMPLATE expected", value)
	end
	options.output = options.output or {}
	options.output[path] = name or "env"
	return true
end

function TAKES_VALUE.override(options, value)
	local known, waivable = {}, {}
	for _, rule in ipairs(gate.rules()) do
		known[rule.name] = rule
		if rule.override then waivable[#waivable + 1] = rule.name end
	end
	if not known[value] then return usage("no rule %s%s", value, nearest.hint(value, waivable)) end
	if not known[value].override then return usage("the rule %s has no override", value) end
	options.overrides[value] = true
	return true
end

function TAKES_VALUE.path(options, value)
	if value == "" then return usage("a directory expected") end
	table.insert(options.path, value)
	return true
end

local function path_of(name, what)
	return function(options, value)
		if value == "" then return usage("%s expected", what) end
		options[name] = value
		return true
	end
end

TAKES_VALUE.record = path_of("record", "a directory")
TAKES_VALUE.replay = path_of("replay", "the directory of a recording")
TAKES_VALUE.trace = path_of("trace", "a file")

function TAKES_VALUE.token(options, value)
	if not value:find "^[%w._-]+$" then return usage("%q: a word of letters, digits, dots and hyphens expected", value) end
	options.token = value
	return true
end

function TAKES_VALUE.set(options, value)
	local key, text = value:match "^([^=]+)=(.*)$"
	if not key then return usage("%s: K=V expected", value) end
	options.args[key] = text
	return true
end

TAKES_VALUE.as = one_of("as", "founder", "joiner", "restarted", "standby")
TAKES_VALUE["log-level"] = one_of("log_level", "debug", "info", "warn", "error")
TAKES_VALUE["log-format"] = one_of("log_format", "text", "json", "journald")

for name, take in pairs(TAKES_VALUE) do OPTIONS["--" .. name] = take end

local function option_names()
	local names = {}
	for name in pairs(OPTIONS) do names[#names + 1] = name end
	return names
end

-- Takes the option at argv[i] -> the next i | nil, message
local function take_option(options, argv, i)
	local name, value = argv[i]:match "^(%-%-[^=]+)=(.*)$"
	name = name or argv[i]
	local take = OPTIONS[name]
	if not take then
		return usage("unknown option %s%s", name, nearest.hint(name, option_names()))
	end
	if not TAKES_VALUE[name:sub(3)] then
		if value then return usage("%s takes no value", name) end
	elseif not value then
		i = i + 1
		value = argv[i]
		if not value then return usage("%s: a value is missing", name) end
	end
	local fine, why = take(options, value)
	if not fine then return usage("%s: %s", name, why) end
	return i + 1
end

-- argv after the verb -> options with the policy's path | nil, message
local function parse(argv)
	local options = { path = {}, args = {}, overrides = {} }
	local i = 2
	while i <= #argv and argv[i] ~= "--" do
		if argv[i]:find "^%-." then
			local after, why = take_option(options, argv, i)
			if not after then return nil, why end
			i = after
		elseif options.policy and argv[1] == "restore" and not options.backup then
			options.backup, i = argv[i], i + 1
		elseif options.policy then
			return usage("one policy file expected, got %s and %s; arguments for it follow --",
				options.policy, argv[i])
		else
			options.policy, i = argv[i], i + 1
		end
	end
	table.move(argv, i + 1, #argv, 1, options.args)
	return options
end

-- Verbs -----------------------------------------------------------------------------------------

-- Each fault of a policy file is an error of its own.
local function complain(message)
	for _, text in ipairs(source.faults(message)) do log.error(text) end
	return USAGE
end

-- Whether an output of the policy is a text that has to be filled.  The program's own templates are functions.
local function has_text(policy)
	for _, spec in ipairs(policy.output) do
		if template.unfillable(spec.template, {}) then return true end
	end
	return false
end

-- The policy -> Policy | nil, message
-- A text template is a file beside it, and one that is wrong keeps no intact data from starting: then it is told, and
-- the outputs stay as they were.  `strict`: it is an error all the same.
local function load(options, strict)
	if not options.policy then
		return nil, "a policy file is missing; see etcd-bootstrap help"
	end
	local policy, why = policies.load(options.policy, options)
	local unfillable = policy and has_text(policy) and handover.unfillable(policy)
	if unfillable then
		unfillable = options.policy .. ": " .. unfillable
		if strict or datadir.read(datadir.of(policy)).state ~= "member" then return nil, unfillable end
		log.error(unfillable .. "; this machine's data is intact, so etcd starts all the same")
	end
	for _, text in ipairs(policy and sandbox.unread() or {}) do log.warn(text) end
	return policy, why
end

-- A verb whose story is a function of that name in a module.
local function told_by(module, name)
	return function(options)
		local policy, why = load(options)
		if not policy then return complain(why) end
		return module[name](policy, options)
	end
end

local VERBS = {
	run = told_by(boot, "run"), plan = told_by(boot, "plan"), status = told_by(boot, "status"),
	finish = told_by(boot, "finish"), leave = told_by(boot, "leave"), diagnose = told_by(boot, "diagnose"),
	backup = told_by(later "cli.commands.backup", "backup"), restore = told_by(later "cli.commands.restore", "restore"),
}

function VERBS.supervise(options)
	if options.no_exec then return complain "supervise: it keeps etcd as a child, so leave --no-exec out" end
	local policy, why = load(options)
	if not policy then return complain(why) end
	return supervise.run(policy, options, load)
end

function VERBS.check(options)
	local policy, why = load(options, true)
	local fine = policy
	if policy then fine, why = handover.try(policy) end
	if not fine then return complain(policy and options.policy .. ": " .. why or why) end
	io.stdout:write(options.policy, ": ok\n")
	return DONE
end

function VERBS.render(options)
	local policy, why = load(options, true)
	if not policy then return complain(why) end
	local texts
	texts, why = handover.render(policy, options.as or "founder")
	if not texts then return complain(options.policy .. ": " .. why) end
	local by_path = {}
	for _, one in ipairs(texts) do
		by_path[one.path] = one.text
		if not options.json then io.stdout:write("== ", one.path, "\n", one.text, one.text:find "[^\n]$" and "\n" or "") end
	end
	if options.json then io.stdout:write(json.encode { outputs = by_path }, "\n") end
	return DONE
end

-- Settings of the Lua language server, which then knows what a policy file sees.
local function print_luarc()
	local _, share = require "core.proc".version()
	io.stdout:write(([[
{
	"runtime.version": "Lua 5.4",
	"workspace.library": ["%s"],
	"diagnostics.disable": ["lowercase-global"]
}
]]):format(share))
	return DONE
end

function VERBS.modules(options)
	if options.luarc then return print_luarc() end
	modules.setup { path = options.path, policy = options.policy }
	for _, row in ipairs(modules.list()) do
		io.stdout:write(("%-24s %s\n"):format(row.name, row.file))
	end
	return DONE
end

function VERBS.help()
	io.stdout:write(help())
	return DONE
end

function VERBS.version()
	return complain "version takes no arguments"
end

-- main.c runs a file, and the specs of `test`, where busted's own libraries are found.
function VERBS.lua(options)
	return prompt(options)
end

function VERBS.test()
	return complain "test comes first: etcd-bootstrap test [FILE|DIR...]"
end

-- The options that only some verbs take.
local LOOK, PLAN = { plan = true, status = true, diagnose = true, lua = true }, { plan = true }
local WORK = { run = true, finish = true, leave = true, supervise = true, plan = true, status = true, diagnose = true }
local ONLY = {
	record = WORK, trace = WORK, replay = LOOK, explain = PLAN, facts = PLAN,
	gate = { finish = true }, token = { restore = true }, aside = { restore = true },
}

-- Who looks on while the verb works -> a function to be called at its end | nil, message
local function watched(verb, options)
	for name, verbs in pairs(ONLY) do
		if options[name] and not verbs[verb] then
			return usage("--%s is for %s", name, table.concat(check.sorted(verbs), ", "))
		end
	end
	local wanted = options.record or options.trace or options.replay or options.explain or options.facts
		or options.log_level == "debug"
	if not wanted or not WORK[verb] or not (options.policy or options.replay) then return function() end end
	return watch(verb, options)
end

-- Runs a verb as a task that TERM, INT and HUP cancel, so that what it holds is let go; one that has set options.signal
-- is told of them instead.
local function until_signal(verb, options)
	local caught
	local work = task.spawn(verb, options)
	local signals = task.spawn(function()
		local number, name = task.signal()
		while options.signal do
			options.signal(name)
			number, name = task.signal()
		end
		caught = number
		log.warn(("ended by %s"):format(name))
		work:cancel()
	end)
	local status, why = work:join()
	farewell.wait()
	signals:cancel()
	if caught then return 128 + caught end
	if math.type(status) == "integer" then return status end
	log.error(tostring(why or "ended without a status"))
	return FAILED
end

local function verb_names()
	local names = {}
	for name in pairs(VERBS) do names[#names + 1] = name end
	return names
end

---@param argv string[]  without the program's name
---@return integer exit status
function cli.main(argv)
	local verb = argv[1]
	if not verb then
		io.stderr:write(help())
		return USAGE
	elseif verb == "--help" or verb == "-h" then
		return VERBS.help()
	elseif not VERBS[verb] then
		return complain(("unknown verb %s%s (etcd-bootstrap help lists them)")
			:format(verb, nearest.hint(verb, verb_names())))
	end
	local options, why = parse(argv)
	if not options then return complain(("%s: %s"):format(verb, why)) end
	if options.help then return VERBS.help() end
	log.setup { level = options.log_level, format = options.log_format }
	local over
	over, why = watched(verb, options)
	if not over then return complain(("%s: %s"):format(verb, why)) end
	local status = until_signal(VERBS[verb], options)
	over(status)
	local written, unwritten, errno = io.stdout:flush()
	if written or errno == EPIPE then return status end
	log.error("stdout cannot be written: " .. unwritten)
	return FAILED
end

return cli
