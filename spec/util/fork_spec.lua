-- What is asked of a disk whose server may be gone: the answer, exactly, or that there is none.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local task = require "util.task"

describe("a function called in a process of its own", function()
	local apart = require "util.fork"

	it("gives its results as they are, and changes nothing here", function()
		local seen = 0
		local function f(...)
			seen = seen + 1
			return ...
		end
		for _, one in ipairs { { "a\0\n\"\255" }, { false, 1 << 62, 0.1 }, { nil, "full", "io" } } do
			assert.same(one, { apart.call("/mnt", f, table.unpack(one, 1, 3)) })
		end
		assert.equal(0, seen)
	end)

	it("raises what was raised there", function()
		local _, why = pcall(apart.call, "/mnt", function() error "no such thing" end)
		assert.matches("^the child process accessing /mnt failed: spec/.*: no such thing$", why)
	end)

	it("names the signal that killed it", function()
		local _, why = pcall(apart.call, "/mnt", function() os.execute "kill -9 $PPID" end)
		assert.equal("the child process accessing /mnt failed: killed by signal 9; see the kernel log (dmesg)", why)
	end)

	it("holds nobody up while its disk does not answer", function()
		local here = scratch.new()
		local hurried = setmetatable({ within = function(_, ...) return task.within(0.2, ...) end }, { __index = task })
		apart = fresh("util.fork", { ["util.task"] = hurried })
		os.execute("mkfifo " .. here:path "hangs")
		local turns = 0
		local other = task.spawn(function()
			while true do
				turns = turns + 1
				task.sleep(0.01)
			end
		end)
		assert.same({ nil, "/mnt is unresponsive; check the mount and its server", "timeout" },
			{ apart.call("/mnt", function() io.open(here:path "hangs") end) })
		other:cancel()
		assert.is_true(turns > 3)
		while task.pending().children > 0 do task.sleep(0.001) end
		here:remove()
	end)
end)
