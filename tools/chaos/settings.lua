-- The settings in the environment. The header of tools/chaos/run describes them.
-- SPDX-License-Identifier: MIT
local settings = {}

settings.BUILD = os.getenv "BUILD" or "build"

---Prints what is wrong with the settings, and exits with status 2.
---@param format string
function settings.reject(format, ...)
	io.stderr:write("tools/chaos/run: ", format:format(...), "\n")
	os.exit(2)
end

for name, least in pairs { SEED = 0, RUNS = 1, JOBS = 1, STEPS = 0, SIZE = 1, SHRINK = 0 } do
	local text = os.getenv(name)
	settings[name] = math.tointeger(tonumber(text))
	if text and (settings[name] or -1) < least then
		settings.reject("%s must be an integer of at least %d, not %q", name, least, text)
	end
end

for _, name in ipairs { "SCENARIO", "KEEP", "SEQUENCE", "ETCD", "BINARY", "BREAK", "LOSE" } do
	settings[name] = os.getenv(name)
end

return settings
