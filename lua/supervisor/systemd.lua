-- systemd.lua - the supervisor's side of a Type=notify unit: readiness, status, the watchdog and reloads.
--
-- sd_notify(3) cannot make a reload fail. So the supervisor writes each reload's result to the unit's runtime
-- directory, and the `reload` command, which is the unit's ExecReload=, exits with it.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local json = require "core.json"
local log = require "core.log"
local paths = require "util.paths"
local proc = require "core.proc"
local task = require "core.task"
local once = require "util.once"

---@class ReloadResult
---@field began integer  microseconds on the monotonic clock, before the policy file was read
---@field error string?  why the policy was rejected

---@class Systemd
---@field private once fun(key: string, text: any): boolean
---@field private unsent table<string, string>  the last notification of each kind, until systemd has taken it
---@field private started boolean?  the unit has been declared ready, so systemd delivers reloads
---@field private policy {path: string, loaded: string?, seen: string?}?  the watched file, and its fingerprints
---@field private reload ReloadResult?  the reload in progress
local systemd = {}
systemd.__index = systemd

local TICK = 1 -- seconds between retries, and between checks of the policy file

---Returns the monotonic clock in microseconds.
---@return integer
function systemd.clock()
	return math.floor(task.now() * 1e6)
end

local function result_path()
	local dir = (os.getenv "RUNTIME_DIRECTORY" or ""):match "^[^:]+"
	return dir and dir .. "/etcd-bootstrap.reload"
end

---Returns the result of the last reload. It is nil if the unit has no RuntimeDirectory=, or runs an older release.
---@return ReloadResult?
function systemd.last_reload()
	local path = result_path()
	local result = path and json.decode(fs.read(path) or "")
	return type(result) == "table" and math.type(result.began) and result or nil
end

local function write_result(result)
	local path = os.getenv "NOTIFY_SOCKET" and result_path()
	if not path then return end
	local ok, message = fs.write(path, json.encode(result), { mode = "0600" })
	if not ok then log.warn("systemctl reload cannot report whether the policy was accepted: " .. message) end
end

---@return Systemd
function systemd.new()
	return setmetatable({ once = once.new(), unsent = {} }, systemd)
end

-- The socket does not block, so a notification fails while systemd's queue is full.
---@private
function systemd:notify(kind, text)
	local ok, message = proc.notify(text)
	self.unsent[kind] = ok == nil and text or nil
	if self.once("notify", ok == nil and message or nil) then log.warn(message .. "; retrying") end
end

---Sets the line that `systemctl status` shows.
---@param text string
function systemd:status(text)
	if self.once("status", text) then self:notify("status", "STATUS=" .. text) end
end

---Ends `systemctl start`.
function systemd:ready()
	if self.started then return end
	self.started = true
	if self.policy then self.policy.seen = paths.fingerprint(self.policy.path) end
	write_result { began = 0 }
	self:notify("state", "READY=1")
end

---Begins a reload. The next report ends it.
function systemd:begin_reload()
	self.reload = { began = systemd.clock() }
	if self.started then self:notify("state", ("RELOADING=1\nMONOTONIC_USEC=%d"):format(self.reload.began)) end
end

---@param message string?  why the reload in progress has rejected the policy
function systemd:set_reload_error(message)
	if self.reload then self.reload.error = message end
end

---Ends the reload in progress, if any. etcd's health is irrelevant: until this, systemd delivers no further reload.
function systemd:end_reload()
	local result = self.reload
	self.reload = nil
	if not result or not self.started then return end
	self:notify("state", "READY=1")
	write_result(result)
end

function systemd:stopping()
	if self.once("stopping", true) then self:notify("state", "STOPPING=1") end
end

local function watchdog_period()
	local microseconds, pid = tonumber(os.getenv "WATCHDOG_USEC"), tonumber(os.getenv "WATCHDOG_PID")
	return microseconds and (not pid or pid == proc.pid()) and microseconds / 2e6 or nil
end

-- An edit counts once the file has been unchanged for a tick, and so is written completely. After the start, only an
-- edit that `ready` has seen counts.
---@private
function systemd:policy_edited()
	local policy = assert(self.policy)
	local previous = policy.seen
	if not self.started then policy.seen = paths.fingerprint(policy.path) end
	if policy.seen ~= previous or policy.seen == policy.loaded then return false end
	policy.loaded = policy.seen
	return true
end

---Feeds the watchdog and repeats failed notifications, until the task is cancelled. Returns at once without systemd.
---
---While a unit is starting, systemd merges `systemctl reload` into the start job and never runs ExecReload=. So until
---then, an edit of the policy file counts as a reload.
---@param policy_path string
---@param reload fun()
function systemd:attend(policy_path, reload)
	if not os.getenv "NOTIFY_SOCKET" then return end
	local period, loaded = watchdog_period(), paths.fingerprint(policy_path)
	self.policy = { path = policy_path, loaded = loaded, seen = loaded }
	while true do
		for kind, text in pairs(self.unsent) do self:notify(kind, text) end
		if period then self:notify("watchdog", "WATCHDOG=1") end -- on every tick, since its expiry kills etcd too
		task.sleep(math.min(TICK, period or TICK))
		if self:policy_edited() then
			log.info(policy_path .. " has changed while the service was starting; reloading it")
			reload()
		end
	end
end

return systemd
