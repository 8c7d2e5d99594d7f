-- Finds whether root refuses a path of the policy because of another user's link, and what to write instead.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local paths = require "util.paths"
local privilege = require "core.privilege"
local proc = require "core.proc"

local refused_link = {}

local ANYONE_WRITES = 2

local function denial(path)
	local pin <close>, message, code = privilege.pin(path)
	return not pin and code == "denied" and message or nil
end

-- Returns the error that root gets for a path, or for the directory in which it would be created or replaced.
local function refusal(path)
	local directory, stat = path, fs.stat(path, { follow = true })
	local message = stat and denial(path)
	if message or stat and stat.type ~= "file" then return message end
	repeat
		directory = directory:match "^(.*[^/])/+[^/]"
		stat = directory and fs.stat(directory, { follow = true })
	until stat or not directory
	return stat and stat.mode & ANYONE_WRITES == 0 and denial(directory) or nil
end

---Returns root's error for a path behind such a link. The advice is absent if the path has no equivalent outside /proc.
---@param policy Policy
---@param path string  need not exist
---@return string? message, string? advice
function refused_link.find(policy, path)
	local absolute = proc.uid() == 0 and paths.absolute(path)
	if not absolute then return nil end
	local real = paths.resolved(absolute)
	local message = real ~= absolute:gsub("/+$", "") and refusal(absolute) or nil
	if not message or absolute:find "^/proc/" then return message end
	local advice = ("to use that place, write %q in the policy instead of %q"):format(real, path)
	if path ~= policy.etcd.data_dir or policy.state_dir ~= path .. ".state" then return message, advice end
	return message, ("%s, and set state_dir = %q, whose default would change too"):format(advice, policy.state_dir)
end

return refused_link
