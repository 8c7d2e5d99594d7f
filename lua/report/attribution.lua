-- Finds the cause behind a plan, a job's report or an error. No detector reads a message. This module does,
-- but only for evidence without a code: a user's script, an older supervisor, or an error of the operating
-- system, which reaches us as text through etcd, a store or a subprocess. `make check` keeps other modules from
-- reading messages. Pure.
-- SPDX-License-Identifier: MIT
local lazy = require "util.lazy"
local step_list = require "util.step_list"
local tables = require "util.tables"
local causes = lazy "report.causes"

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
	if host.foreign and contains(exit.reason, "cannot assign requested address") then return "address-not-local" end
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

---Returns whether a problem's detail already has its advice, as the reason of a script's plan may.
---@param problem Problem  with advice
---@return boolean
function attribution.repeats_advice(problem)
	return contains(problem.detail, problem.advice)
end

---Returns a supervisor's message without a last clause that advises `diagnose` on this node, or nil if that is all.
---@param text string?  from a supervisor of any release
---@return string?
function attribution.without_referral(text)
	local rest, clause = ("; " .. (text or "")):match "^(.*)[;.] ([^;.]*etcd%-bootstrap diagnose[^;.]*)$"
	if not rest or clause:find "diagnose`? on " and not clause:find " on this node" then return text end
	return rest ~= "" and rest:sub(3) or nil
end

local CONDITIONS = tables.set "Also If Once Only Otherwise To"

---Splits the advice of a script or an older supervisor into steps. A sentence begins a step only if it has its own
---condition, so that no step is separated from its precondition or its warning.
---@param text string
---@return string[]
function attribution.steps(text)
	local steps, from = {}, 1
	for stop, word in text:gmatch "()%. (%u%l+)" do
		local step = text:sub(from, stop - 1)
		local is_quoted = select(2, step:gsub("`", "")) % 2 == 1 or select(2, step:gsub('"', "")) % 2 == 1
		if CONDITIONS[word] and not is_quoted then steps[#steps + 1], from = step, stop + 2 end
	end
	steps[#steps + 1] = text:sub(from)
	return steps
end

---Returns the steps of a plan, or of a supervisor's job or problem. Only advice without a matching list is parsed.
---@param holder {advice: string?}
---@return string[]
function attribution.steps_of(holder)
	return step_list.of(step_list.attached(holder) or holder.advice and attribution.steps(holder.advice))
end

---Cuts a detail that quotes its advice between the steps of that advice. Any other detail stays in one piece.
---@param detail string
---@param steps string[]?
---@return string[]
function attribution.cut(detail, steps)
	local at = steps and detail:lower():find(step_list.text(steps):lower(), 1, true)
	if not (steps and at) then return { detail } end
	local parts = step_list.of(steps)
	parts[1] = detail:sub(1, at + #steps[1] - 1)
	return step_list.suffix(parts, detail:sub(at + #step_list.text(steps)))
end

---Replaces each command that a text tells the operator to run.
---@param text string
---@param replace fun(command: string): string?  returns nil to keep it
---@return string
function attribution.replace_commands(text, replace)
	return (text:gsub("()`([^`]*)`", function(at, quoted)
		local is_command = quoted:find "^etcd%-bootstrap " or text:sub(1, at - 1):find "%f[%a][Rr]un $"
		return is_command and replace(quoted) or nil
	end))
end

local PROGRAMS = tables.set "chmod chown etcd-bootstrap etcdctl etcdutl systemctl"

-- Returns the position at which the command ends that a word begins. Without backticks, it ends with its clause.
local function end_of_command(text, from)
	local after = text:match("^[^ `]*`[^`]*`()", from)
	if after or not PROGRAMS[text:match("^%(?(%S+) ", from)] then return after end
	return text:find("[,;.)] ", from) or #text
end

---Splits a text at the spaces where a line may be broken, which is never inside a command.
---@param text string
---@return string[]
function attribution.words(text)
	local words, from = {}, 1
	while from <= #text + 1 do
		local space = text:find(" ", end_of_command(text, from) or from, true) or #text + 1
		words[#words + 1], from = text:sub(from, space - 1), space + 1
	end
	return words
end

---Returns the commands that a text advises without naming the policy, which a script does not know.
---@param text string
---@param path string  of the policy, as a shell word
---@return string[]
function attribution.commands_without(text, path)
	local commands = {}
	for command, after in text:gmatch "etcd%-bootstrap (%l+)()" do
		if text:sub(after + 1, after + #path) ~= path then table.insert(commands, command) end
	end
	return commands
end

---Returns what identifies a script's plan from pass to pass: its text, apart from the times that it counts.
---@param text string
---@return string
function attribution.without_durations(text)
	return (text:gsub("%f[%w]%d[%d.dhm]* ?[hms]+%f[%W]", ""))
end

local RULE_FILES = tables.set "bootstrap data eviction join plan promotion resize restore"
local ROOM_RULES = tables.set "join.replace_self eviction.evict join.add"
local RELEASED_ROOM_ROWS = { [12] = true, [14] = true, [15] = true }

---Returns whether a `wait` plan waits for a place in the cluster. A shipped rule, exported or not, is known by its
---function's name. A user's own rule counts if it has taken the number that one of those has in the releases.
---@param plan Plan
---@param results RuleResult[]  of the rules that were tried
---@return boolean?
function attribution.waits_for_room(plan, results)
	local name = ""
	for _, result in ipairs(results) do
		if result.action and result.row[1] == plan.row then name = tostring(result.row.name) end
	end
	if RULE_FILES[name:match "^(%l+)%."] then return ROOM_RULES[name] end
	return RELEASED_ROOM_ROWS[plan.row]
end

return attribution
