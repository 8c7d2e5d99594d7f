-- The start guard of a generated job, which keeps etcd from starting as a member whose disk was lost.
--
-- With the state "existing" and no peers, etcd starts only on a WAL, whatever its paths and its user are. So the guard
-- never refuses a start. It withholds the peers, unless this is the member's first start.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local quote = require "util.template.quote"
local tables = require "util.tables"

---@class StartGuard
---@field script string  shell commands on one line, which export the variables that withhold the peers
---@field record string  the path of a file in which `script` also saves those variables. If it cannot, $record is empty
---@field test string  a shell command on one line, which succeeds if it finds a WAL or this member's claim
---@field refusal string  the message for a failed test, quoted for a shell
---@field member string  the member ID in hexadecimal

local guard = {}

-- A restore claim is not accepted, because its data is not installed yet. JSON escapes the quotes in a string, so a
-- token or a name cannot match these patterns.
local TEST = [[(cd -P %s 2>/dev/null || exit 1; for file in *.wal; do test -f "$file" && exit 0; done; ]]
	.. [[grep -Eqs '"kind": *"(founding|join)"' claim.json && grep -qs '"member_id": *"%s"' claim.json)]]

local REFUSAL = "refusing to start etcd as member %s: found no WAL, and no claim for that member, in %s. Mount the "
	.. "volume and check its permissions. If the data is lost, run etcd-bootstrap run --no-exec with the policy again, "
	.. "and load the new job"

-- Like the job itself, and unlike the state directory, this is not lost with the data volume.
local RECORDS = "/etc/etcd-start-guard"

-- A claim shows a first start. So does another member's claim to join, because the job that `run` wrote for that member
-- may not be loaded. A claim that is older than a WAL was only hidden by a mount.
--
-- A job that finds nothing may have lost its disk, or may not see what etcd sees. The record decides: it exists once
-- any job has found the claim, or this one a WAL. A user who cannot keep a record, but may write to the data directory,
-- is taken to see it. A claim that remains after etcd's exit, when systemd sets SERVICE_RESULT, cancels the record.
--
-- A job without a record may also be ahead of a late mount. So it puts a fence (see etcd/storage/fence.lua) into an
-- unmounted data directory that is empty, or has only the database of a failed start. That stops etcd only if it sees
-- the same directory. Another user's link must not lead the fence into a directory of root's.
local SCRIPT = ([[
data=@data; wal=@wal; claim=$wal/claim.json; record=@record; found=; state=existing; peers=@peers;
create() { test -e "$1" || { touch "$1" && sync "$1" @records; } 2>/dev/null || true; };
mkdir -p @records 2>/dev/null || true;
test -e "$wal" && grep -qsx 'no data' "$data"/proxy && rm -f "$data"/proxy || true;
for file in "$wal"/*.wal "/proc/${MAINPID:-0}/root$wal"/*.wal; do test -f "$file" && found=wal; done;
if test -n "$found"; then touch "$record.wal" 2>/dev/null || true;
elif test -f "$claim" && ! test "$record.wal" -nt "$claim"; then
	member=$(sed -n 's/.*"member_id": *"\([0-9a-f]*\)".*/\1/p' "$claim") || true;
	create "@records/$member-$(stat -c %Y "$claim")";
	if grep -qs '"kind": *"join"' "$claim"; then peers=;
	elif grep -qs '"kind": *"founding"' "$claim" && test "$member" = @member; then state=; peers=; fi;
	if test -n "${SERVICE_RESULT:-}" && test "$member$peers" = @member; then rm -f "$record"; record=/dev/null; fi;
elif @first && ! test -e "$record" && { test -w @records/. || ! { test -w "$data" || test -w @parent; }; }; then
	state=; peers=; record=/dev/null; printf '%s\n' @blind >&2;
	(test "$wal" = "$data/member/wal" && cd "$data" && ! mountpoint -q . && ! ls -d member/wal && ! ls -d proxy &&
		{ test "$(pwd -P)" = "$data" || test -O @parent || test "$(stat -c %u .)" != 0; } &&
		{ ! ls -d member || test -e member/snap/db; } && set -C && echo no data >proxy) >/dev/null 2>&1 || true;
else printf '%s\n' @lost >&2; fi;
create "$record";
test -z "$found" || ! test -f "$data"/proxy || printf '%s\n' @fenced >&2;
test -z "$state" || export ETCD_INITIAL_CLUSTER_STATE="$state";
test -z "$peers" || export ETCD_INITIAL_CLUSTER="$peers";
printf '%s\n' "${state:+ETCD_INITIAL_CLUSTER_STATE=$state}" "${peers:+ETCD_INITIAL_CLUSTER=$peers}"
	2>/dev/null >"$record" || record=]]):gsub("\n\t*", " ")

local BLIND = "this job has never seen etcd's WAL directory. If etcd exits, mount the volume. If it starts, the job "
	.. "may be unguarded against a lost disk: run etcd-bootstrap run --no-exec with the policy again, and load the new job"
local LOST = "found no WAL in %s, so etcd gets no peers, and exits unless it finds its data. If it exits, mount the "
	.. "volume. If the data is lost, run etcd-bootstrap run --no-exec with the policy again, and load the new job"
local FENCED = "etcd will exit, because its cluster was replaced. etcd-bootstrap run --no-exec names the next step"

-- Returns an initial cluster that lists only this member.
---@param env table<string, string>
local function without_peers(env)
	local urls = env.ETCD_INITIAL_ADVERTISE_PEER_URLS or "http://localhost:2380"
	return (urls:gsub("[^,]+", function(url) return (env.ETCD_NAME or "default") .. "=" .. url end))
end

---Returns whether a text has a guard's script.
---@param text string
---@return boolean
function guard.has_script(text)
	return type(text) == "string" and text:find(RECORDS, 1, true) ~= nil
end

---Returns whether a text has a guard of any form, which makes it a job.
---@param text string
---@return boolean
function guard.is_in(text)
	return type(text) == "string" and text:find("claim.json", 1, true) ~= nil
end

-- Adds a WAL directory that only etcd-bootstrap's environment names. Without it, etcd would put its WAL elsewhere and
-- never remove the claim, which would then pass the test after the data is lost.
---@param config Config
---@return Config
local function with_wal_variable(config)
	if not config.wal_dir or config.env.ETCD_WAL_DIR or table.concat(config.exec or {}, " "):find "%-wal%-dir" then
		return config
	end
	local copy = tables.copy(config)
	copy.pairs, copy.env = tables.copy(config.pairs), tables.copy(config.env)
	copy.env.ETCD_WAL_DIR = config.wal_dir
	table.insert(copy.pairs, { "ETCD_WAL_DIR", config.wal_dir })
	return copy
end

---Calls `render` with the configuration and its guard. There is no guard without a data directory or a member ID.
---@param config Config  with absolute paths
---@param render fun(config: Config, guard: StartGuard?): string?, string?, Code?
---@return string? text, string? message, Code? code
function guard.render(config, render)
	if not config.env.ETCD_DATA_DIR or not config.member_id then return render(config) end
	local directory = config.wal_dir or config.env.ETCD_WAL_DIR or config.env.ETCD_DATA_DIR .. "/member/wal"
	local data, member = config.env.ETCD_DATA_DIR, etcd.hex(config.member_id)
	local values = { wal = directory, data = data, parent = data:match "^(.*/)[^/]" or "/", blind = BLIND, fenced = FENCED,
		lost = LOST:format(directory), refusal = REFUSAL:format(member, directory), peers = without_peers(config.env) }
	for key, value in pairs(values) do
		local quoted, message, code = quote.sh(value)
		if not quoted then return nil, "the start guard: " .. message, code end
		values[key] = quoted
	end
	-- A later bootstrap can have the same member ID, but not the same claim.
	values.record = ("%s/%s%s"):format(RECORDS, member, config.claimed and "-" .. math.floor(config.claimed) or "")
	values.records, values.first, values.member = RECORDS, tostring(config.claimed ~= nil), member
	return render(with_wal_variable(config), { script = (SCRIPT:gsub("@(%l+)", values)), record = values.record,
		test = TEST:format(values.wal, member), refusal = values.refusal, member = member })
end

return guard
