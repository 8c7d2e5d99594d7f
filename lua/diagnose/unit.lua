-- Asks systemd about the unit of this node's etcd, and why it has failed. Without a supervisor, nothing else sees etcd
-- exit.
-- SPDX-License-Identifier: MIT
local default_policy = require "config.default_policy"
local exit_reasons = require "supervisor.exit_reasons"
local fs = require "core.fs"
local plan = require "report.plan"
local proc = require "core.proc"
local tables = require "util.tables"

---@class FailedUnit
---@field name string
---@field retrying boolean?  systemd is about to start it again
---@field uid integer?  as which it runs etcd, if that is known
---@field exit {class: string, reason: string}?  of etcd, if the journal has its output
---@field error string?  otherwise etcd's last error, which may be from an earlier start

---@class Unit
---@field name string
---@field state string  systemd's ActiveState, or "masked" if it is also stopped, or "frozen"
---@field disabled boolean
---@field restarts integer  by systemd, since an operator last started it
---@field argv string[]  of its ExecStart=
---@field properties table<string, string>

local unit = {}

local TIMEOUT = 3 -- seconds
local START_TIME = 60e6 -- microseconds; an etcd that ran for longer has accepted its settings and its data
local EXITED = "1" -- CLD_EXITED in ExecMainCode; the higher codes stand for signals
local PROPERTIES = "Id,User,Result,NRestarts,SubState,InvocationID,FragmentPath,EnvironmentFiles,ExecStartPre,"
	.. "ExecStart,ExecMainCode,ExecMainStatus,ExecMainStartTimestampMonotonic,ExecMainExitTimestampMonotonic,"
	.. "InactiveExitTimestampMonotonic,ActiveState,LoadState,FreezerState,ProtectHome,ProtectSystem,PrivateTmp,"
	.. "InaccessiblePaths,ReadOnlyPaths,ReadWritePaths,BindPaths,BindReadOnlyPaths,StateDirectory,UnitFileState,"
	.. "RootDirectory,RootImage"
local PACKAGED, USUAL = "etcd-bootstrap.service", "etcd.service" -- systemd lists a disabled unit only if it is named

local function output(...)
	local result = proc.run { timeout = TIMEOUT, ... }
	return result and result.status == 0 and result.stdout or ""
end

local function number(text)
	return math.tointeger(tonumber(text)) or 0
end

-- Returns whether a unit is or reads one of the policy's outputs, or runs that policy.
local function belongs_to(policy, properties) -- external text: systemctl
	local function names(path) return properties:find("[= ]" .. path:gsub("%p", "%%%0") .. "%s") end
	if tables.any(policy.output, function(one) return one.path:find "^/" and names(one.path) end) then return true end
	if not (properties:find "bootstrap run " or properties:find "bootstrap supervise ") then return false end
	local path = policy.path and fs.realpath(policy.path)
	if path and (names(path) or names(policy.path)) then return true end
	return (not path or path == default_policy.PATH) and not properties:find "%.lua%s"
end

local function is_supervisor(properties) -- external text: systemctl
	return (properties.ExecStart or ""):find "bootstrap supervise " ~= nil
end

-- Returns the properties of the policy's unit that was started last. The package's unit exists even if something else
-- runs etcd, so one that has not been started counts only if it fits how etcd has run here.
local function find(policy, supervised)
	local found, latest = nil, -1
	local text = fs.stat "/run/systemd/system"
		and output("systemctl", "show", "--all", "--property", PROPERTIES, "*.service", PACKAGED, USUAL) or ""
	for block in (text .. "\n"):gmatch "(.-\n)\n" do
		local one = {}
		for key, value in block:gmatch "(%w+)=([^\n]*)" do one[key] = value end
		local started = number(one.InactiveExitTimestampMonotonic)
		local masked = one.Id == PACKAGED and one.LoadState == "masked" and policy.path == default_policy.PATH
		local fits = started > 0 or supervised == (masked or is_supervisor(one))
		if one.Id and started > latest and fits and (masked or belongs_to(policy, block)) then
			found, latest = one, started
		end
	end
	return found
end

---(waits) Returns the policy's unit, or nil if systemd shows none.
---@param policy Policy
---@param supervised boolean  a supervisor has run on this node
---@return Unit?
function unit.of(policy, supervised)
	local found, argv = find(policy, supervised), {}
	if not found then return nil end
	for word in ((found.ExecStart or ""):match "argv%[%]=(.-) ; " or ""):gmatch "%S+" do table.insert(argv, word) end
	argv[1] = (found.ExecStart or ""):match "path=(.-) ; " or argv[1]
	local stopped = found.ActiveState == "inactive" or found.ActiveState == "failed"
	return { name = found.Id, argv = argv, properties = found, restarts = number(found.NRestarts),
		disabled = found.UnitFileState == "disabled",
		state = found.FreezerState == "frozen" and "frozen" or stopped and found.LoadState == "masked" and "masked"
			or found.ActiveState or "unknown" }
end

-- Returns the last lines that match, without those that begin with this program's name.
local function etcd_output(match)
	local text = output("journalctl", "--quiet", "--boot", "--all", "--lines=300", "--output=cat", match)
	return (("\n" .. text):gsub("\netcd%-bootstrap: [^\n]*", ""))
end

local function read_exit(policy, found)
	local status = number(found.ExecMainStatus)
	local text = status ~= 0 and found.InvocationID and etcd_output("_SYSTEMD_INVOCATION_ID=" .. found.InvocationID)
	if is_supervisor(found) or not text or not text:find "%S" then return nil end
	local uptime = number(found.ExecMainExitTimestampMonotonic) - number(found.ExecMainStartTimestampMonotonic)
	local exit = exit_reasons.read({ [found.ExecMainCode == EXITED and "status" or "signal"] = status }, text,
		uptime > START_TIME, policy.etcd.data_dir)
	return { class = exit.class, reason = plan.clean(exit.class == "removed" and exit.cause or exit.why) }
end

-- A unit of root may still start etcd as another user, for example in a container.
local function uid_of(found, exit)
	if (found.User or "") == "" then return exit and exit.class ~= "permission" and 0 or nil end
	return math.tointeger(tonumber(found.User) or tonumber(output("id", "-u", "--", found.User)))
end

---(waits) Returns the policy's unit if its last start has failed, or nil if systemd shows no such unit.
---@param policy Policy
---@return FailedUnit?
function unit.failed(policy)
	local found = find(policy)
	local retrying = found and found.SubState == "start-pre" and number(found.NRestarts) > 0
	if not found or found.Result == "success" and not retrying then return nil end
	local exit = not retrying and read_exit(policy, found) or nil
	local line = not exit and exit_reasons.last_error(etcd_output("_SYSTEMD_UNIT=" .. found.Id))
	return { name = found.Id, uid = uid_of(found, exit), exit = exit, error = line and plan.clean(line) or nil,
		retrying = retrying or found.SubState == "auto-restart" or nil }
end

return unit
