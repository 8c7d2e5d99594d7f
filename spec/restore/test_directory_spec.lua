-- The directory of a restore test never fills its disk, and never stays behind.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local task = require "core.task"

local MIB = 1 << 20

describe("the directory of a restore test", function()
	local here, free, test_directory
	before_each(function()
		here, free = scratch.new(), 1 << 40
		test_directory = fresh("restore.test_directory",
			{ ["core.fs"] = setmetatable({ available = function() return free end }, { __index = fs }) })
	end)
	after_each(function() here:remove() end)

	local function assert_gone() assert.same({ "restore-test.lock" }, fs.list(here.dir)) end

	it("needs room for three copies, the scratch etcd's WAL and a reserve", function()
		free = 3640 * MIB
		assert.is_true(test_directory.check_space(here.dir, 1000 * MIB))
		assert.matches("needs .* of free space in .*state_dir", select(2, test_directory.check_space(here.dir, 1001 * MIB)))
		assert.is_true(test_directory.check_space(here.dir, 1001 * MIB, 1001 * MIB))
	end)

	it("is deleted, and the test stopped, when the disk runs low", function()
		local result, message = test_directory.use({ state_dir = here.dir, etcd = {} }, function(dir)
			assert(fs.write(dir .. "/copy", "secret"))
			free = 511 * MIB
			task.event():wait()
		end)
		assert.is_nil(result)
		assert.matches("stopped because less than", message)
		assert_gone()
	end)

	it("is not swept while it is in use, and is deleted when the test is cancelled", function()
		local started, path = task.event(), nil
		local test = task.spawn(test_directory.use, { state_dir = here.dir, etcd = {} }, function(dir)
			path = dir .. "/copy"
			assert(fs.write(path, "secret"))
			started:set()
			task.event():wait()
		end)
		started:wait()
		test_directory.sweep(here.dir)
		assert.equal("conflict", select(3, test_directory.use({ state_dir = here.dir, etcd = {} }, error)))
		assert.equal("secret", fs.read(path))
		test:cancel()
		assert_gone()
	end)

	it("is deleted when the test raises an error", function()
		assert.matches("a custom store", select(2, test_directory.use({ state_dir = here.dir, etcd = {} }, function() error "a custom store" end)))
		assert_gone()
	end)
end)
