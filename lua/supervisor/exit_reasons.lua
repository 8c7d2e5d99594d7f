-- Classifies an exit of etcd by its status and its last output, and gives the next step.
--
-- Invariant: intact data is never classed `data`, because keep.repair moves such data aside. So only the fatal message
-- counts as evidence of damage, and an error of the operating system takes precedence over it.
-- spec/integration/supervisor/exits_spec.lua provokes each class on etcd 3.4 to 3.7, with each logger.
-- external text: etcd
-- SPDX-License-Identifier: MIT
local auto_tls = require "etcd.auto_tls"
local database = require "etcd.storage.database"
local textfile = require "util.textfile"

local exit_reasons = {}

---@class ExitRule
---@field [integer] string  patterns, of which one must match the fatal message
---@field class string
---@field status integer?  the exit status, if only one fits
---@field anywhere boolean?  the patterns may match any line, because etcd logs the cause as a warning or as plain text
---@field inside string[]?  patterns, of which one must match the function that panicked
---@field advice string?  replaces that of the class

-- The first rule that matches applies. capnslog, the default logger of etcd 3.4, words many messages differently.
---@type ExitRule[]
local RULES = {
	{ class = "removed", anywhere = true, "the member has been permanently removed from the cluster",
		"data%-dir used by this member must be removed" },
	{ class = "removed", status = 2, "failed to find local ID in cluster members", "failed to find local ID %x+ in" },
	{ class = "disk-full", anywhere = true, "no space left on device" },
	{ class = "port", status = 1, anywhere = true, "address already in use" },
	{ class = "port", status = 1, anywhere = true, "bind: cannot assign requested address",
		advice = "This node does not have that IP address, so check the policy keys `etcd.address` and `etcd.listen`" },
	{ class = "flag", anywhere = true, "conflicting environment variable",
		advice = "Remove that flag from etcd's command line (the unit's `ExecStart=`, or the policy key `exec`), and any "
			.. "other for which there is such a variable. Settings belong in the policy" },
	{ class = "flag", anywhere = true, "flag provided but not defined", "flag needs an argument",
		"invalid value [^\n]- for flag", "invalid boolean value", "failed to verify flags", "error verifying flags",
		"should be at least %d+ times" },
	{ class = "flag", "unexpected TLS cipher suite", "error parsing CompactionRetention", "panic: unknown level",
		"panic: unrecognized level" },
	{ class = "permission", "read%-only file system",
		advice = "Mount the volume that holds that path for writing, and restart the service" },
	{ class = "permission", "/fixtures[%w/.]*: permission denied",
		advice = "Make the user that runs etcd the owner of everything in DATA_DIR, and restart the service" },
	{ class = "certificate", status = 1, "%f[%w]tls: ", "x509: ", "TLS key/cert %(", "KeyFile and CertFile",
		"etcdmain: open [^\n]-: no such file or directory", 'discovery failed","error":"open [^\n]-: no such file' },
	{ class = "certificate", status = 1, anywhere = true, "listener failed[^\n]-no such file or directory",
		"open [^\n]-%.pem: ", "open [^\n]-%.crt: ", "open [^\n]-%.key: " },
	{ class = "permission", "failed to list data directory", "error listing data dir", "cannot access data directory" },
	{ class = "permission", anywhere = true, "/[^%s\"]*: permission denied", "/[^%s\"]*: operation not permitted",
		advice = "Check that the path's volume is mounted. Then give the user that runs etcd read and write access to that "
			.. "path" },
	{ class = "permission", "bind: permission denied",
		advice = "For a port below 1024, give the etcd service CAP_NET_BIND_SERVICE" },
	{ class = "crash", "cannot allocate memory", "too many open files", "file descriptor limit", "no locks available",
		"input/output error", "disk quota exceeded", "file too large",
		advice = "Check this node's resource limits and the volume that holds DATA_DIR" },
	{ class = "crash", anywhere = true, "runtime/cgo: pthread_create failed", "runtime: failed to create new OS thread",
		advice = "etcd cannot create a thread, so raise its limit on tasks (TasksMax= and LimitNPROC= in the unit, or its "
			.. "cgroup's pids.max)" },
	{ class = "data", "illegal tag" }, -- a zeroed record, whatever was being decoded
	{ class = "version", "panic: not implemented", "unmarshal should never fail",
		"is lower than determined cluster version", "version \\?\"[%d.]+\\?\" is not supported" },
	{ class = "version", anywhere = true, "cluster version of remote member is not compatible",
		"the running cluster version%(", advice = "Install the etcd version that the other members run" },
	-- Without the warning above, no member reported a cluster version, as when the cluster has only just started.
	{ class = "members", "incompatible with current running cluster",
		advice = "The other members may still be starting. If this persists, install the etcd version that they run" },
	{ class = "version", anywhere = true, "disallowed v2 WAL", "disallowed custom content in v2store",
		"illegal v2store content",
		advice = "Go back to etcd 3.5, then delete the v2 keys and remove --enable-v2 on all nodes" },
	-- The WAL and the snapshots
	{ class = "data", "walp?b?: crc mismatch", "max entry size limit exceeded", "cannot use none as id",
		"wal: file not found", "proto: Record: ", "tocommit%(%d+%) is out of range", "snapshot file doesn't exist",
		"^panic: failed to recover v3 backend from snapshot", "wal: slice bounds out of range" },
	{ class = "data", status = 1, "illegal wireType", "wrong wireType", "invalid wire%-format data" },
	-- The database
	{ class = "data", "open database.*invalid database", "open database.*checksum error",
		"open database.*version mismatch", "open database.*file size too small", "panic: freepages", "Page expected to be",
		"has unexpected type/flags", "failed to unmarshal mvccpb%.KeyValue", "cannot unmarshal event",
		"failed to unmarshal '?authpb%.", "failed to [uU]nmarshal lease", "members from backend.*invalid character",
		"fatal error: fault" }, -- an access outside the mapped file
	{ class = "data", "index out of range", "slice bounds out of range",
		inside = { "/bbolt[./]", "/mvccpb%.", "/mvcc%.[bB]ytesTo" } },
	-- One differing peer suffices, so an intact member gets this too.
	{ class = "inconsistent", "found data inconsistency with peers" },
	{ class = "members", status = 1, "member count is unequal", "PeerURLs: no match found", "couldn't find local name",
		"has already been bootstrapped", "but missing from %-%-initial" },
}

-- A restart does not help with these classes.
local NEEDS_OPERATOR = { flag = true, certificate = true, permission = true, version = true, data = true }

-- A fatal line of zap as JSON, of zap's console format, of capnslog, and of the Go runtime.
local FATAL = { '"level":"fatal"', '"level":"panic"', "^%S+\tfatal\t", "^%S+\tpanic\t", "^%S+ %S+ C | ", "^panic: ",
	"^fatal error: " }
-- An error that need not be fatal. etcd logs some reasons not to start as warnings.
local ERROR = { '"level":"error"', "^%S+\terror\t", "^%S+ %S+ E | ", "^SIG%u+: ", "failed to verify flags",
	"failed to start etcd" }
local LOG_RECORD = { '"level":"', "^%d%d%d%d%-" }

local ADVICE = {
	removed = "Checking whether this node should rejoin as a new member",
	["disk-full"] = "Free up space or inodes: `df` and `df -i` show which has run out, for that path or for DATA_DIR. "
		.. "Do not delete anything in `member`",
	port = "See with `ss -ltnp` which process uses that port. Stop it if it is not needed, or give etcd another port",
	flag = "Fix that setting where it is made: in the policy (`exec` or `etcd.extra`), in the unit's `ExecStart=`, or "
		.. "in the ETCD_* environment variables",
	certificate = "The policy key `etcd.tls` must name a readable PEM certificate and its matching key",
	permission = "Check that the path is a directory on a mounted and working volume, and that the user that runs etcd "
		.. "is the owner of DATA_DIR",
	version = "If etcd's version has changed, reinstall the one that wrote this node's data",
	data = "This node's data is damaged. If the other members have quorum, run `etcd-bootstrap repair`, or "
		.. "move `member/` out of DATA_DIR to rejoin",
	inconsistent = "This does not show which member's data is wrong. Run `etcd-bootstrap repair` to compare the others. "
		.. "If it refuses, see \"etcd finds a data inconsistency\" in docs/runbooks/damaged-data.md",
	members = "--initial-cluster does not match the cluster's member list, and will be regenerated",
}

-- With etcd.data_dir = false, `repair` does not work, and an empty node does not replace its member.
local HIDDEN_DATA = "This node's data is lost or damaged. Its member must be evicted before you move `member/` out of "
	.. "DATA_DIR"

-- The first three are for exits that no rule matches.
exit_reasons.CLASSES = { "crash", "killed", "ended", "hung" }
for name in pairs(ADVICE) do table.insert(exit_reasons.CLASSES, name) end

local function find_any(text, patterns)
	for _, pattern in ipairs(patterns) do
		local at = text:find(pattern)
		if at then return at end
	end
end

-- Returns the lines with which etcd gave up. Other lines may quote a client's keys, or an error that etcd survived.
-- Without such a line, the last one counts unless it is a log record.
local function fatal_message(text)
	local lines = {}
	for line in text:gmatch "[^\n]+" do
		if find_any(line, FATAL) then lines[#lines + 1] = line end
	end
	local last = textfile.last_line(text) or ""
	return lines[1] and table.concat(lines, "\n") or find_any(last, LOG_RECORD) and "" or last
end

-- Returns the innermost function of a panic's trace that is not in Go's standard library.
local function panicked_in(text)
	return text:match "\ngoroutine [^\n]*running[^\n]*:.-\n(%w+%.[%w.]+/[^\n]*)" or ""
end

-- Returns the line at a position, without the logger's decoration. Most failures of a start have the message
-- "discovery failed", and their cause in the field `error`.
local function line_with(text, from)
	local line = ("\n" .. text:sub(1, from)):match "^.*\n(.*)" .. text:sub(from + 1):match "^[^\n]*"
	local cause = line:match '"error": ?"(.-[^\\])"' or line:match '"msg":"(.-[^\\])"'
		or line:match "^%S+\t%l+\t%S+\t([^\t]+)" or line:match "^%S+ %S+ %u | (.+)" or line
	local variable = line:match '"environment%-variable": ?"([%w_]+)"'
	if variable then cause = ("%s: %s"):format(cause, variable) end
	cause = cause:gsub("(error validating peerURLs) %b{}", "%1"):gsub("%s+", " ") -- the member dump hides the cause
	return #cause > 300 and cause:sub(1, 300) .. "..." or cause
end

-- Returns the first rule that matches, and the line that it matches.
local function match(status, text, fatal, worked)
	for _, rule in ipairs(RULES) do
		local fits = (rule.status or status) == status and not (worked and NEEDS_OPERATOR[rule.class])
		local lines = rule.anywhere and text or fatal
		local at = fits and find_any(lines, rule)
		if at and (not rule.inside or find_any(panicked_in(text), rule.inside)) then return rule, line_with(lines, at) end
	end
end

-- Returns a rule and a cause from the data directory. etcd does not name the TLS file that it cannot parse, and if it
-- logs to a file or the journal, its panic does not say why it cannot open the database.
local function inspect(data_dir, rule, fatal)
	local path = data_dir .. "/member/snap/db"
	if rule and rule.class == "certificate" then
		local fault = auto_tls.fault(data_dir, "peer") or auto_tls.fault(data_dir, "client")
		if fault then return { class = "certificate", advice = auto_tls.ADVICE }, fault.text end
	elseif not rule and fatal:find "open database" and database.unopenable(path) then
		return { class = "data" }, path .. " is not a valid database"
	end
end

---Returns the last error or fatal message in etcd's output, without the logger's decoration.
---@param text string
---@return string?
function exit_reasons.last_error(text)
	local last
	for line in text:gmatch "[^\n]+" do
		if find_any(line, FATAL) or find_any(line, ERROR) then last = line end
	end
	return last and line_with(last, 1)
end

-- A wrapper, such as a shell or a container runtime, reports its error as plain text.
local function describe_unrecognised(text, fatal)
	local at = find_any(text, { "panic: ", "fatal error: " })
	local line = find_any(fatal, FATAL) and line_with(fatal, 1) or at and line_with(text, at)
	if line then return (": %s. The cause is unknown"):format(line) end
	line = exit_reasons.last_error(text)
	return ". The cause is unknown; " .. (line and ('its last error was "%s"'):format(line)
		or fatal ~= "" and ('its output ends with "%s"'):format(line_with(fatal, 1)) or "its last output has no error")
end

---Classifies an exit. An etcd that has worked is always restarted: a lasting fault shows again at that start.
---@param how {status: integer?, signal: integer?}
---@param text string  its last lines
---@param worked boolean?  it was a voter with quorum
---@param data_dir string|false|nil
---@return EtcdExit
function exit_reasons.read(how, text, worked, data_dir)
	local exited = "etcd exited with " .. (how.signal and "signal " .. how.signal or "status " .. how.status)
	local fatal, rule, line = fatal_message(text), nil, nil
	if not how.signal then rule, line = match(how.status, text, fatal, worked) end
	if data_dir and not worked then
		local found, evidence = inspect(data_dir, rule, fatal)
		rule, line = found or rule, evidence or line
	end
	if rule then
		local directory = data_dir and "the data directory " .. data_dir or "etcd's data directory"
		local hidden = data_dir == false and rule.class == "data" and HIDDEN_DATA
		local advice = (hidden or rule.advice or ADVICE[rule.class]):gsub("DATA_DIR", { DATA_DIR = directory })
		local cause = ("%s: %s"):format(exited, line)
		return { class = rule.class, answer = NEEDS_OPERATOR[rule.class] and "person" or "again", cause = cause,
			why = cause .. ". " .. advice }
	end
	local hint = how.signal == 9 and ". If nobody sent SIGKILL, look for the OOM killer in the kernel log (dmesg), and "
		.. "give etcd more memory (MemoryMax= in the unit, the container's limit, or a larger instance)" or ""
	return { class = how.signal == 9 and "killed" or how.status == 0 and "ended" or "crash", answer = "again",
		why = exited .. describe_unrecognised(text, fatal) .. hint }
end

return exit_reasons
