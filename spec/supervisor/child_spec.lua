-- etcd as a child: what it is started with, and what is known of its end.
-- SPDX-License-Identifier: MIT
local child = require "supervisor.child"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local task = require "core.task"

describe("child", function()
	it("has a session of its own, and the service manager's variables are not for it", function()
		local script = "echo session $(cut -d' ' -f6 /proc/$$/stat), $ETCD_NAME, ${NOTIFY_SOCKET-none} ${WATCHDOG_USEC-none}"
		local etcd = assert(child.start({ "sh", "-c", script .. "; echo the last >&2; exit 3" }, { ETCD_NAME = "a", NOTIFY_SOCKET = "/x" }))
		local how, text = child.watch(etcd)
		assert.equal(3, how.status)
		assert.equal(("session %d, a, none none\nthe last\n"):format(etcd.pid), text)
		scratch.new():remove()
	end)

	it("has its words passed on while it runs, and after its end until all are, for two seconds at most", function()
		for taken, last in pairs { [0] = 1, [2.5] = 2.5, [60] = 3 } do -- when standard error has taken all; the last try
			local clock, over, tries = 0, task.event(), {}
			local quick = fresh("supervisor.child", { ["core.task"] = setmetatable({ now = function() return clock end, sleep = function(s)
				clock = clock + s
				if clock == 1 then over:set() end
				task.sleep(0)
			end }, { __index = task }) })
			quick.watch {
				wait = function() return over:wait() end, tail = function() end,
				pass = function()
					tries[#tries + 1] = clock
					return clock >= taken
				end,
			}
			assert.same({ 0, 0.5, last }, { tries[1], tries[2], tries[#tries] })
		end
	end)

	it("that cannot be started is no child", function()
		local etcd, _, code = child.start({ "/nonexistent/etcd" }, {})
		assert.same({ nil, "missing" }, { etcd, code })
	end)
end)
