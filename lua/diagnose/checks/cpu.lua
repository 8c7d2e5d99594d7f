-- Tests whether etcd gets CPU time when it needs it. The scheduler's statistics show a quota and an overloaded node
-- alike.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local net = require "core.net"
local duration = require "util.duration"
local sockets = require "util.sockets"
local task = require "core.task"

---@class CpuMeasurement  All are seconds, and nil if etcd's process is not visible.
---@field window number?
---@field ran number?  summed over its threads
---@field waited number?  for a CPU, likewise

local cpu = { name = "cpu" }

local WINDOW = 0.3 -- seconds; three periods of a CPU quota
-- The requests of the other tests alone can use up a quota of 10 %. etcd then waits up to 30 times as long as it runs.
local MIN_SHARE = 0.05 -- of one CPU
local STARVED = 50 -- times as long waiting as running

local function statistics(pid)
	local ran, waited = 0, 0
	for _, thread in ipairs(fs.list(("/proc/%d/task"):format(pid)) or {}) do
		local on_cpu, queued = (fs.read(("/proc/%d/task/%s/schedstat"):format(pid, thread)) or ""):match "^(%d+) (%d+)"
		ran, waited = ran + (tonumber(on_cpu) or 0) / 1e9, waited + (tonumber(queued) or 0) / 1e9
	end
	return ran, waited
end

---@param input CheckInput
---@return CpuMeasurement
function cpu.measure(input)
	local me = input.facts.me
	local url = (me.running or input.facts.data_dir.locked) and me.peer_urls[1] and net.url(me.peer_urls[1])
	local pid = url and sockets.owner_at({ host = me.own or url.host, port = url.port }, "etcd")
	if not pid then return {} end
	local began, ran, waited = task.now(), statistics(pid)
	task.sleep(WINDOW)
	local ran_after, waited_after = statistics(pid)
	return ran > 0 and ran_after >= ran and { window = task.now() - began, ran = ran_after - ran,
		waited = math.max(0, waited_after - waited) } or {}
end

---@param measured CpuMeasurement
---@param view CheckView
function cpu.judge(measured, view)
	local window, ran, waited = measured.window, measured.ran, measured.waited
	if not (window and ran and waited) then
		return view.skip("cpu", nil, view.running and "etcd's process is not visible" or "no running etcd is visible")
	end
	local detail = ("in %s, etcd's threads ran for %s, and waited %s for a CPU"):format(duration.measured(window),
		duration.measured(ran), duration.measured(waited))
	-- Even an idle etcd runs for every heartbeat. The kernel counts a wait only once it is over.
	if ran > 0 and waited <= window then return view.ok("cpu", nil, detail) end
	if ran >= MIN_SHARE * window and waited <= STARVED * ran then return view.unusual("cpu", nil, detail) end
	view.fail("cpu", nil, detail)
	view.suspect("etcd is starved of CPU time: " .. detail,
		"raise its CPU limit (CPUQuota= in the unit, or its cgroup's), or stop what overloads this node (`top`)")
end

return cpu
