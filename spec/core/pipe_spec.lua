-- core.pipe: streaming to and from a child process without blocking.
-- SPDX-License-Identifier: MIT
local pipe = require "core.pipe"
local proc = require "core.proc"
local task = require "util.task"

describe("core.pipe", function()
	it("distinguishes an empty pipe from its end", function()
		local p <close> = assert(pipe.open())
		assert.equal("", p:read())
		assert.equal(5, p:write("hello", 2))
		p:shutdown()
		assert.equal("llo", p:read())
		assert.is_nil(p:read())
		assert.error_matches(function() p:write("x", 0) end, "closed")
	end)

	it("does not block when full, and survives a cancelled wait", function()
		local p <close>, bytes = pipe.open(), ("x"):rep(4 << 20)
		local offset = p:write(bytes, 0)
		assert.is_true(offset > 0 and offset < #bytes)
		assert.equal(offset, p:write(bytes, offset))
		assert.equal("timeout", select(3, task.within(0.01, p.wait, p, "write")))
		assert.is_true(p:wait "read")
		assert.error_matches(function() p:write("x", 2) end, "out of range")
	end)

	it("reaches a child by its path", function()
		local p <close>, path = pipe.open()
		local child <close> = assert(proc.spawn { "cat", stdin = path, stdout = "pipe" })
		p:write("hello", 0)
		p:shutdown()
		assert.equal("hello", child:wait().stdout)
	end)
end)
