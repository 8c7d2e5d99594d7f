-- Our table of the keys of etcd's configuration file, against the latest release of each minor version.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local settings = require "etcd.config_keys"
local world = require "spec.integration.world"

-- A key of the wrong type is one that etcd names, with the type that it wants; a key that it does not know it passes
-- over, and then complains of the URL.
local function type_of(binary, path, setting)
	local text = ("%s: {}\n"):format(setting.key)
	if setting.section then text = ("%s:\n  %s"):format(setting.section, text) end
	world.write(path, text .. "listen-peer-urls: none\n")
	local said = proc.run { binary, "--config-file", path, timeout = 20 }
	local key, type = said.stderr:match "field [%w.-]*%.([%w-]+) of type ([%w.%[%]]+)"
	return key == setting.key and type:gsub("%.$", "") or nil
end

local KINDS = {
	text = "string config.V2DeprecationEnum", boolean = "bool", list = "[]string", duration = "time.Duration",
	number = "int uint int64 uint32 uint64",
}

describe("the settings of etcd's configuration file", function()
	local binaries = { "etcd-3.7", "etcd-3.4", "etcd-3.6", "etcd-3.5" }

	it("are known to some etcd, in the type in which they are written", function()
		for _, binary in ipairs(binaries) do
			if not proc.run { binary, "--version", timeout = 20 } then pending("no " .. binary .. " here") end
		end
		local path, wrong = os.tmpname(), {}
		for variable, setting in pairs(settings) do
			local type = variable == "ETCD_LISTEN_PEER_URLS" and "string" or nil -- the URL itself
			for _, binary in ipairs(binaries) do type = type or type_of(binary, path, setting) end
			if not type or not (" " .. KINDS[setting.kind] .. " "):find(" " .. type .. " ", 1, true) then
				wrong[#wrong + 1] = variable .. " " .. tostring(type)
			end
		end
		os.remove(path)
		assert.same({}, wrong)
	end)
end)
