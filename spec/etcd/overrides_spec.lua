-- What etcd is told beside the policy's keys.
-- SPDX-License-Identifier: MIT
local told = require "etcd.overrides"

describe("told.flag", function()
	it("finds a flag with one dash or two, and its value in the same word or the next", function()
		for _, argv in ipairs { { "etcd", "--wal-dir=/w" }, { "etcd", "-wal-dir=/w" }, { "etcd", "--wal-dir", "/w" }, { "etcd", "-wal-dir", "/w", "x" } } do
			assert.equal("/w", told.flag(argv, "wal-dir"))
		end
		for _, argv in ipairs { { "etcd", "--wal-dir" }, { "etcd", "--wal-dirs=/w" }, { "etcd", "--walXdir=/w" }, { "etcd", "x--wal-dir=/w" }, {} } do
			assert.is_nil(told.flag(argv, "wal-dir"))
		end
	end)
end)

describe("told.setting", function()
	local getenv, environment = os.getenv, nil
	before_each(function()
		environment = {}
		os.getenv = function(name) return environment[name] end -- luacheck: ignore 122
	end)
	after_each(function() os.getenv = getenv end) -- luacheck: ignore 122

	local function setting(extra, exec) return told.setting({ etcd = { extra = extra or {} }, exec = exec }, "wal-dir") end

	it("goes by etcd.extra, then by exec, then by the environment", function()
		environment.ETCD_WAL_DIR = "/env"
		local exec = { "etcd", "--wal-dir=/exec" }
		assert.equal("/extra", setting({ ETCD_WAL_DIR = "/extra" }, exec))
		assert.equal("/exec", setting({}, exec))
		assert.equal("/env", setting({}, { "etcd" }))
		assert.equal("/env", setting({}, function() end))
	end)

	it("is none where it is empty or not there", function()
		assert.is_nil(setting())
		environment.ETCD_WAL_DIR = ""
		assert.is_nil(setting())
		assert.is_nil(setting { ETCD_WAL_DIR = "" })
	end)
end)

describe("told.on", function()
	local function on(exec, value) return told.on({ exec = exec, etcd = { extra = { ETCD_ENABLE_V2 = value } } }, "enable-v2") end

	it("takes a word without a value for a setting that is on, wherever it stands", function()
		for _, exec in ipairs { { "etcd", "--enable-v2" }, { "etcd", "-enable-v2", "--name=a" }, { "etcd", "--enable-v2=true" } } do
			assert.is_true(on(exec), exec[2])
		end
		for _, exec in ipairs { { "etcd" }, { "etcd", "--enable-v2=false" }, { "etcd", "--enable-v2=0" }, { "etcd", "--enable-v2x" } } do
			assert.is_false(on(exec), exec[2])
		end
	end)

	it("heeds the environment", function()
		assert.same({ true, true, false, false }, { on({ "etcd" }, "true"), on(nil, "1"), on({ "etcd" }, "False"), on(nil, nil) })
	end)
end)
