-- Finds the cause behind a plan, a job's report or an error. No detector reads a message. This module does,
-- but only for evidence without a code: a user's script, an older supervisor, or an error of the operating
-- system, which reaches us as text through etcd, a store or a subprocess. Pure.
-- SPDX-License-Identifier: MIT
local causes = require "report.causes"
local tables = require "util.tables"

local attribution = {}

local function contains(text, part)
	return text:lower():find(part:lower(), 1, true) ~= nil
end

---Returns the errno that a message quotes, if it is one that has a cause of its own.
---@param text string
---@return "ENOSPC"|"EACCES"|"EROFS"|nil
function attribution.errno(text)
	return contains(text, "no space left") and "ENOSPC" or contains(text, "permission denied") and "EACCES"
		or contains(text, "read-only file system") and "EROFS" or nil
end

---Returns the cause of an error if that is a full disk, or a path that the host denies.
---@param host Host
---@param text string
---@return string?
function attribution.of_file_error(host, text)
	local errno = attribution.errno(text)
	if errno == "ENOSPC" then return host.full and "disk-full" end
	local denied = errno == "EACCES" and host.unreadable or tables.any(host.denied or {}, function(denial)
		return errno == (denial.read_only and "EROFS" or "EACCES") and contains(text, denial.directory or denial.path)
	end)
	return denied and "permission-denied" or nil
end

-- The class `permission` also covers ports and any path, so its message must name the path that is denied.
local EXIT_CAUSES = { ["disk-full"] = "disk-full", certificate = "certificate-invalid" }

---Returns the cause behind an exit of etcd.
---@param host Host
---@param exit {class: string?, reason: string}
---@return string?
function attribution.of_exit(host, exit)
	return attribution.of_file_error(host, exit.reason) or EXIT_CAUSES[exit.class]
end

local function quoted_cause(found, text)
	for _, problem in ipairs(found) do
		local quoted = problem.detail:find(text, 1, true) or (problem.advice or ""):find(text, 1, true)
		if quoted or problem.detail ~= "" and text:find(problem.detail, 1, true) then return problem.cause end
	end
end

---Returns `code` if it is a cause's. Otherwise returns the cause that the message shows: a file error, the pause, or a
---problem already found that it quotes or that quotes it.
---@param s Evidence
---@param code string?
---@param text string?
---@param advice string?  if given, a problem must have this in common with the message instead
---@return string?
function attribution.of(s, code, text, advice)
	if causes.TABLE[code] then return code end
	if not text then return nil end
	return contains(text, "etcd-bootstrap resume") and "paused" or attribution.of_file_error(s.host, text)
		or quoted_cause(s.found, advice or text)
end

return attribution
