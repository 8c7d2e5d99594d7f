-- Tests the program that the next start of etcd would run.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local privilege = require "core.privilege"
local proc = require "core.proc"
local chooser = require "launch.chooser"
local etcd_version = require "etcd.version"
local launch_program = require "launch.program"
local launches = require "launch.launches"
local shell = require "util.shell"
local tables = require "util.tables"
local trial = require "launch.trial"

---@class ProgramMeasurement
---@field path string?
---@field untested string?  why
---@field error string?  with its remedy
---@field version string?

local program = { name = "program" }

local ETCD = "%f[^/\0]etcd[-v%d.]*$"

-- Returns the command that `env` runs, with the PATH that it sets.
local function without_env(argv)
	local first, search = argv[1]:find "%f[^/\0]env$" and 2 or 1, nil
	while first > 1 and (argv[first] or ""):find "^[%a_][%w_]*=" do
		search, first = argv[first]:match "^PATH=(.*)" or search, first + 1
	end
	if not argv[first] or argv[first]:find "^%-" then return argv end
	return { table.unpack(argv, first) }, search
end

-- Returns the command line, and who names it. A unit that starts etcd itself ignores the policy's `exec`.
local function command(policy, unit, record)
	if unit and unit.started and unit.argv[1] and not table.concat(unit.argv, " "):find "etcd%-bootstrap" then
		return unit.argv, "unit"
	end
	local argv = policy.exec and not policy.last_good and launch_program.expected(policy)
	if argv then return argv, "policy" end
	return record.running and record.running.argv, "record"
end

-- Returns the path at which the service finds a program, and whether that is known. Its PATH may differ from ours.
local function locate(name, search, record)
	local recorded = tables.find((record.running or {}).programs, "name", name) or {}
	if name:find "/" then return name, recorded.path ~= nil end
	for directory in (search or ""):gmatch "[^:]+" do
		if fs.stat(directory .. "/" .. name, { follow = true }) then return directory .. "/" .. name, true end
	end
	if search then return search:match "^[^:]*" .. "/" .. name, true end
	local last = type(recorded.path) == "string" and recorded.path or nil
	return last and fs.stat(last, { follow = true }) and last or etcd_version.path(name) or last or name, last ~= nil
end

-- (waits) Runs etcd with --version. It then parses its flags, but opens no file and no port.
local function try(found, argv, input, record)
	local policy, path = input.run.policy, found.path
	found.error = argv[2] and trial.flags { path, table.unpack(argv, 2) }
	if found.error then
		found.error = found.error .. "; correct that flag in the policy key `exec`"
		return
	end
	found.version = etcd_version.of(path, etcd_version.environment(policy))
	if found.version then
		found.error = chooser.choose({ last_good = record.last_good }, input.facts,
			{ installed = found.version, previous = argv }).reason
		return
	end
	local file <close> = privilege.open(path)
	if file and file:read(2) ~= "#!" then -- a script may do anything with its arguments
		found.error = ("the program %s does not run: `%s --version` prints no version; reinstall etcd")
			:format(path, shell.word(path))
	end
end

---@param input CheckInput
---@return ProgramMeasurement
function program.measure(input)
	local f, policy, record = input.facts, input.run.policy, launches.read(input.run.state)
	local argv, source = command(policy, input.unit(), record)
	if not argv then return { untested = "neither the policy key `exec` nor a systemd unit names it" } end
	local search
	argv, search = without_env(argv)
	local path, known = locate(argv[1], search, record)
	local _, _, code = fs.stat(path, { follow = true })
	if path:find "^[^/].*/" or code == "denied" and proc.uid() ~= 0 then
		return { path = path, untested = "this command may not see the same file as the service" }
	end
	local found = { path = path, error = launch_program.uninstalled(path) }
	local elsewhere = f.me.running or f.data_dir.locked or policy.etcd.image or (f.supervisor or {}).running
	if code == "missing" and not known and source ~= "unit" and elsewhere then
		return { path = path, untested = "it is not found here, but the service may have another PATH or root directory" }
	end
	-- Root runs nothing on the word of a record, or of a file that another user can replace, unless the policy names it.
	local trusted = source == "policy" and path == etcd_version.path(argv[1])
		or (source == "unit" or path == etcd_version.path "etcd") and not privilege.writer(path)
	if not found.error and trusted and path:find(ETCD) then
		try(found, source == "policy" and argv or { path }, input, record)
	end
	return found
end

---@param measured ProgramMeasurement
---@param view CheckView
function program.judge(measured, view)
	if view.standby or measured.untested then
		return view.skip("program", measured.path, measured.untested or "this node is a standby")
	elseif not measured.error then
		return view.ok("program", measured.path, measured.version and "etcd " .. measured.version or "it is executable")
	end
	view.fail("program", measured.path, measured.error)
	view.blame { stage = view.running and "latent" or "node",
		detail = (view.running and "etcd is running, but its next start is at risk: " or "") .. measured.error }
end

return program
