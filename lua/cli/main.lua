-- main.lua - the entry point: parses the command line, loads the policy and runs the command until a signal arrives.
-- SPDX-License-Identifier: MIT
local arguments = require "cli.arguments"
local cleanup = require "util.cleanup"
local default_policy = require "config.default_policy"
local definitions = require "cli.definitions"
local exit = require "reconcile.exit"
local lazy = require "util.lazy"
local help = lazy "cli.help"
local instrument = lazy "cli.instrument"
local last_good = lazy "supervisor.last_good"
local locator = lazy "launch.locator"
local log = require "core.log"
local observers = require "reconcile.observers"
local policy_file = require "cli.policy_file"
local signals = require "util.signals"
local task = require "core.task"

local cli = {}

local EPIPE = 32 -- the reader of stdout, such as `head`, has exited
local SIGHUP = 1

-- Logs the error of an invalid policy. A command that only reports still runs, with the last good launch's settings.
local function reject_policy(command, options, why)
	local status = exit.usage(why)
	local policy = command.reports and not options.replay
		and last_good.policy(options.policy, locator.find(options.policy, options.args), { reports = true })
	if policy then require("cli.commands." .. command.name)(policy, options, why) end
	return status
end

local function execute(command, options)
	local policy, why
	if command.policy and command.policy ~= "path" then
		options.allow_io = command.policy == "load" and command.name ~= "plan" and not options.replay
		policy, why = policy_file.load(options, command.policy)
		if not policy and command.name ~= "supervise" then return reject_policy(command, options, why) end
	end
	if policy and command.moves_data and not policy.etcd.data_dir then
		return exit.usage(("%s: %s needs etcd.data_dir, which is false; set it to the path of etcd's data directory")
			:format(policy.path, command.name))
	end
	return require("cli.commands." .. command.name)(policy, options, why)
end

-- Runs the command as a task that TERM, INT and HUP cancel, which releases what it holds. A command that has set
-- options.signal receives the signals instead.
local function until_signal(command, options)
	local caught
	local next_signal = signals.receiver()
	local work = task.spawn(execute, command, options)
	local watcher = task.spawn(function()
		local number, name = next_signal()
		while options.signal do
			options.signal(name)
			number, name = next_signal()
		end
		caught = number
		log.warn(("received SIG%s; exiting"):format(name))
		work:cancel()
	end)
	local status, why = work:join()
	cleanup.wait()
	watcher:cancel()
	if caught then return command.name == "supervise" and caught ~= SIGHUP and exit.OK or 128 + caught end
	if math.type(status) == "integer" then return status end
	why = why or ("internal error: cli.commands.%s returned no exit status; report this as a bug"):format(command.name)
	return exit.failed(tostring(why))
end

local function dispatch(argv)
	local command, unknown = arguments.command((argv[1] == "--help" or argv[1] == "-h") and "help" or argv[1])
	if not command then return exit.usage(unknown) end
	local options, why = arguments.parse(command, argv)
	if not options then return exit.usage(("%s: %s"):format(command.name, why)) end
	if options.help then
		io.stdout:write(help.command(command))
		return exit.OK
	end
	if options.explain and options.json then
		return exit.usage(command.name .. ": --explain and --json cannot be combined; pass only one")
	end
	log.setup { level = options.log_level, format = options.log_format }
	if command.policy and not options.policy and not options.replay then
		options.policy, why = default_policy.find()
		if command.name == "supervise" then options.policy = options.policy or default_policy.PATH end
		if not options.policy and command.policy ~= "path" then return exit.usage(why) end
	end
	local instrumented = options.record or options.replay or options.trace or options.log_level == "debug"
	if instrumented and definitions.takes(command, "trace") then
		local ok, failure = instrument(command.name, options)
		if not ok then return exit.usage(("%s: %s"):format(command.name, failure)) end
	end
	local status = until_signal(command, options)
	observers.notify(options.observers, "ended", status)
	return status
end

---@param argv string[]  without the program's name
---@return integer status
function cli.main(argv)
	if not argv[1] then
		io.stderr:write(help.overview())
		return exit.USAGE
	end
	local status = dispatch(argv)
	local written, why, errno = io.stdout:flush()
	if written or errno == EPIPE then return status end
	return exit.failed("cannot write to stdout: " .. why)
end

return cli
