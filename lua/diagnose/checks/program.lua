-- Tests the program that the next start of etcd would run.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local privilege = require "core.privilege"
local proc = require "core.proc"
local chooser = require "launch.chooser"
local etcd_version = require "etcd.version"
local launch_program = require "launch.program"
local launches = require "launch.launches"
local pending = require "launch.pending"
local tables = require "util.tables"
local task = require "util.task"
local trial = require "launch.trial"

---@class ProgramMeasurement
---@field path string?
---@field untested string?  why
---@field error string?  with its remedy
---@field version string?

local program = { name = "program" }

local ETCD = "%f[^/\0]etcd[-v%d.]*$"

-- Returns the command that `env` runs, and the variables that it sets.
local function without_env(argv)
	local first, env = argv[1]:find "%f[^/\0]env$" and 2 or 1, {}
	while first > 1 and (argv[first] or ""):find "^[%a_][%w_]*=" do
		local name, value = argv[first]:match "^(.-)=(.*)$"
		env[name], first = value, first + 1
	end
	if not argv[first] or argv[first]:find "^%-" then return argv, {} end
	return { table.unpack(argv, first) }, env
end

-- A generated unit may start its command through the start guard's shell.
local function without_guard(argv)
	for i, word in ipairs(argv) do
		if word == "update_fence_and_exec" and argv[i + 1] then return { table.unpack(argv, i + 1) } end
	end
	return argv
end

-- Returns the command line, and who names it. A unit that starts etcd itself ignores the policy's `exec`. A function
-- there would need this node's configuration, so its last result stands in.
local function command(policy, unit, record)
	if unit and unit.argv[1] and not table.concat(unit.argv, " "):find "etcd%-bootstrap" then
		return without_guard(unit.argv), "unit"
	end
	if type(policy.exec) == "table" and not policy.last_good then return policy.exec, "policy" end
	return record.running and record.running.argv, "record"
end

-- Returns the path at which the service finds a program, and whether that is certain. Its PATH may differ from ours.
local function locate(name, search, source, record)
	local recorded = tables.find((record.running or {}).programs, "name", name) or {}
	if name:find "^/" then -- if the last program is visible here, this command sees the service's files
		local last = ((record.running or {}).programs or {})[1] or {}
		return name, recorded.path ~= nil or source == "unit" or type(last.path) == "string" and fs.stat(last.path) ~= nil
	end
	for directory in (search or ""):gmatch "[^:]+" do
		if fs.stat(directory .. "/" .. name, { follow = true }) then return directory .. "/" .. name, true end
	end
	if search then return search:match "^[^:]*" .. "/" .. name, true end
	local last = type(recorded.path) == "string" and recorded.path:find "^/" and recorded.path or nil
	return last and fs.stat(last, { follow = true }) and last or etcd_version.path(name) or last or name, last ~= nil
end

local function has_own_files(unit)
	return tables.any({ "RootDirectory", "RootImage", "BindPaths", "BindReadOnlyPaths" }, function(name)
		return (unit.properties[name] or "") ~= ""
	end)
end

-- (waits) Returns why a file cannot be etcd's binary. It may also fail for lack of the service's variables.
local function damage(path)
	local file <close> = privilege.open(path)
	local magic = file and file:read(4) or "#!"
	if magic:find "^#!" then return nil end
	local result, why = magic == "\x7fELF" and proc.run { path, "--version" }, nil
	if result == false then
		why = "it is not a binary"
	elseif result and (result.signal or result.status == 126) then
		why = result.signal and "it is killed by signal " .. result.signal or "it cannot be executed here"
	end
	return why and ("the program %s does not run: %s; reinstall etcd"):format(path, why)
end

-- (waits) Runs etcd with --version. It then parses its flags, but opens no file and no port.
local function try(path, flags, input, record)
	local version = etcd_version.of(path, etcd_version.environment(input.run.policy))
	if not version then return { path = path, error = damage(path) } end
	local refusal = flags[1] and flags[#flags] ~= "--" and trial.flags { path, table.unpack(flags) }
	local choice = chooser.choose({ last_good = record.last_good }, input.facts,
		{ installed = version, previous = { path } })
	return { path = path, version = version,
		error = refusal and refusal .. "; correct that flag in the policy key `exec`" or choice.reason }
end

---@param input CheckInput
---@return ProgramMeasurement
function program.measure(input)
	local f, policy, record, unit = input.facts, input.run.policy, launches.read(input.run.state), input.unit()
	local words, source = command(policy, unit, record)
	if not words then return { untested = "neither the policy key `exec` nor a systemd unit is known to name it" } end
	local argv, env = without_env(words)
	local path, certain = locate(argv[1], env.PATH, source, record)
	local stat, _, code = fs.stat(path, { follow = true })
	local may_be_elsewhere = f.me.running or f.data_dir.locked or policy.etcd.image or (f.supervisor or {}).running or unit
	local own_search = source == "unit" and not env.PATH and not argv[1]:find "/"
	if own_search or path:find "^[^/].*/" or path:find "%$" or unit and has_own_files(unit)
		or not stat and (code == "denied" or may_be_elsewhere and not certain) then
		return { path = path, untested = "the service may find it where this command does not" }
	end
	-- Root opens nothing that another user can replace, or has named in a record.
	local named = source == "unit" or path == etcd_version.path(source == "policy" and argv[1] or "etcd")
	if stat and (not named or privilege.writer(path)) then
		return { path = path, error = not pending.stat(path) and ("the program %s is not an executable file; reinstall it or "
			.. "run chmod +x on it"):format(path) or nil }
	end
	local found = { path = path, error = launch_program.uninstalled(path) }
	if found.error or not path:find(ETCD) then return found end
	return task.within(input.left(), try, path, source == "policy" and { table.unpack(argv, 2) } or {}, input, record)
		or found
end

---@param measured ProgramMeasurement
---@param view CheckView
function program.judge(measured, view)
	if view.standby or measured.untested then
		return view.skip("program", measured.path, measured.untested or "this node is a standby")
	elseif not measured.error then
		return view.ok("program", measured.path,
			measured.version and "etcd " .. measured.version or "it is executable, but was not run")
	end
	view.fail("program", measured.path, measured.error)
	view.blame { stage = view.running and "latent" or "node",
		detail = (view.running and "etcd is running, but its next start is at risk: " or "") .. measured.error }
end

return program
