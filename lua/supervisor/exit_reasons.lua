-- exit_reasons.lua - why etcd has ended, by its exit status and its last lines, and what is to be done about it.  Pure.
--
-- The words are those of etcd 3.4.23, 3.5.35, 3.6.16 and 3.7.3, seen in runs; where a version says it in another way,
-- both stand here.  Most failures of a start are called "discovery failed", with the cause in the field `error`.
-- SPDX-License-Identifier: MIT
local textfile = require "util.textfile"

local endings = {}

-- The first row that fits: what it is called, the exit status (nil: any), what to do, and the words.
--	again   it is started again after a pause
--	person  nothing on this machine changes it, but a person
local ENDINGS = {
	{ "removed", 0, "again", "the member has been permanently removed from the cluster",
		"data-dir used by this member must be removed" },
	{ "removed", 2, "again", "failed to find local ID in cluster members" }, -- 3.4, asked at the wrong moment
	{ "disk-full", nil, "again", "no space left on device" },
	{ "port", 1, "again", "address already in use" },
	{ "port", 1, "again", "cannot assign requested address",
		advice = "This node does not have that IP address, so check the policy keys `etcd.address` and `etcd.listen`" },
	{ "flag", nil, "person", "flag provided but not defined", "invalid value [^\n]- for flag", "failed to verify flags",
		"error verifying flags", "conflicting environment variable", "should be at least %d+ times" },
	{ "certificate", 1, "person", "failed to find any PEM data", "TLS key/cert %(", "tls: private key does not match",
		"listener failed[^\n]-no such file or directory", "no such file or directory[^\n]-listener failed",
		"KeyFile and CertFile must both be present", "open [^\n]-%.pem: ", "open [^\n]-%.crt: ", "open [^\n]-%.key: " },
	{ "permission", nil, "person", "failed to list data directory", "cannot access data directory" },
	{ "permission", nil, "person", "/[^%s\"]*: permission denied",
		advice = "Give the user that runs etcd read and write access to that path" },
	{ "permission", nil, "person", "bind: permission denied",
		advice = "For a port below 1024, give the etcd service CAP_NET_BIND_SERVICE" },
	{ "permission", nil, "person", "failed to open database[^\n]-read%-only file system",
		advice = "Mount the volume that holds DATA_DIR for writing" },
	{ "crash", nil, "again", "failed to open database[^\n]-cannot allocate memory",
		"failed to open database[^\n]-too many open files", "failed to open database[^\n]-no locks available",
		"failed to open database[^\n]-input/output error", "failed to open database[^\n]-disk quota exceeded",
		advice = "Check this node's resource limits and the volume that holds DATA_DIR" },
	{ "data", nil, "person", "illegal tag" }, -- a zeroed record, whatever was being decoded
	{ "version", nil, "person", "panic: not implemented", "unmarshal should never fail",
		"server version is lower than determined cluster version", "version \\?\"[%d.]+\\?\" is not supported" },
	{ "version", nil, "person", "cluster version of remote member is not compatible", "the running cluster version%(",
		advice = "Install the etcd version that the other members run" },
	-- Without the warning above, no member reported a cluster version, as when the cluster has only just started.
	{ "members", nil, "again", "incompatible with current running cluster",
		advice = "The other members may still be starting. If this persists, install the etcd version that they run" },
	{ "version", nil, "person", "disallowed v2 WAL", "disallowed custom content in v2store", "illegal v2store content",
		advice = "Go back to etcd 3.5, then delete the v2 keys and remove --enable-v2 on all nodes" },
	{ "data", nil, "person", "walpb: crc mismatch", "max entry size limit exceeded", "cannot use none as id",
		"failed to open database", "panic: freepages", "Page expected to be", "fatal error: fault", "SIGBUS",
		"failed to recover v3 backend from snapshot", "tocommit%(%d+%) is out of range",
		"failed to unmarshal mvccpb%.KeyValue", "failed to unmarshal '?authpb%." },
	{ "members", 1, "again", "member count is unequal", "PeerURLs: no match found", "couldn't find local name",
		"has already been bootstrapped" },
}

local ADVICE = {
	removed = "Checking whether this node should rejoin as a new member",
	["disk-full"] = "Free up space on the volume that holds DATA_DIR",
	port = "Stop the process that uses that port (`ss -ltnp` shows it)",
	flag = "Fix that setting in the policy (`exec` or `etcd.extra`) or in the ETCD_* environment variables",
	certificate = "The policy key `etcd.tls` must name a readable PEM certificate and its matching key",
	permission = "Make the user that runs etcd the owner of DATA_DIR",
	version = "Reinstall the etcd version that wrote this node's data",
	data = "This node's data is damaged. If the other members have quorum, run `etcd-bootstrap repair`, or "
		.. "move `member/` out of DATA_DIR to rejoin",
	members = "--initial-cluster does not match the cluster's member list, and will be regenerated",
}

-- All that an ending may be called; the first three are for those that no row fits.
endings.CLASSES = { "crash", "killed", "ended", "hung" }
for name in pairs(ADVICE) do table.insert(endings.CLASSES, name) end

-- The line with the words, as far as a person reads it.
local function line_with(text, from)
	local line = ("\n" .. text:sub(1, from)):match "^.*\n(.*)" .. text:sub(from + 1):match "^[^\n]*"
	local cause = line:match '"error":"(.-[^\\])"' or line:match '"msg":"(.-[^\\])"' or line
	cause = cause:gsub("(error validating peerURLs) %b{}", "%1"):gsub("%s+", " ") -- the member dump hides the cause
	return #cause > 300 and cause:sub(1, 300) .. "..." or cause
end

local function last_line(text)
	local line = textfile.last_line(text)
	return line and (". Its last log line was \"%s\""):format(line_with(line, 1)) or " and wrote no output"
end

-- What the first line of a panic says, before the trace.
local function panic(text)
	local at = text:find "panic: " or text:find "fatal error: "
	return at and ": " .. line_with(text, at)
end

-- What keeps an etcd from starting shows at its start.  One that has worked is started once more, whatever its last
-- lines say: among them are those of requests that failed.
---@param how {status: integer?, signal: integer?}
---@param text string  its last lines
---@param worked boolean?  it was a voter with quorum
---@param data_dir string|false|nil  replaces DATA_DIR in the advice
---@return {class: string, answer: "again"|"person", why: string, cause: string?}  cause: without the advice
function endings.read(how, text, worked, data_dir)
	local ended = how.signal and "signal " .. how.signal or "status " .. how.status
	for _, row in ipairs(ENDINGS) do
		local fits = not how.signal and (not row[2] or row[2] == how.status) and not (worked and row[3] == "person")
		for i = 4, fits and #row or 0 do
			local at = text:find(row[i])
			if at then
				local directory = data_dir and "the data directory " .. data_dir or "etcd's data directory"
				local advice = (row.advice or ADVICE[row[1]]):gsub("DATA_DIR", { DATA_DIR = directory })
				local cause = ("etcd exited with %s: %s"):format(ended, line_with(text, at))
				return { class = row[1], answer = row[3], cause = cause, why = cause .. ". " .. advice }
			end
		end
	end
	local hint = how.signal == 9 and ". If nobody sent SIGKILL, look for the OOM killer in the kernel log (dmesg)" or ""
	return { class = how.signal == 9 and "killed" or how.status == 0 and "ended" or "crash", answer = "again",
		why = ("etcd exited with %s%s%s"):format(ended, panic(text) or last_line(text), hint) }
end

return endings
