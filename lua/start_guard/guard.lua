-- Builds the start guard of a generated job from start_guard.sh, which explains how it works.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local lazy = require "util.lazy"
local quote = require "script.template.quote"
local tables = require "util.tables"
local shell_program = lazy "start_guard.shell_program"

---@class StartGuard
---@field service string  the lines for a unit's [Service] section
---@field upstart string  the stanzas for an upstart job. The last is a `script`, which lacks `exec` and `end script`
---@field script string  shell commands on one line, for the shell that then starts etcd
---@field record string  the file in which `script` saves the variables that it exports. If it cannot, $record is empty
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

local COMMENT = [[
# The start guard keeps a member from voting with an empty disk: after its first start, etcd starts only on its data.
# Without that, etcd exits and is retried until you mount the volume, or rejoin as report_missing_data below says.
]]

-- The guard runs as root, and reaches etcd through its record, so a drop-in may change the user and the command.
local SERVICE = [[
ExecStartPre=-+/bin/sh -c ${START_GUARD} choose_peers
ExecStartPre=-+/bin/sh -c ${START_GUARD} update_fence
ExecStartPost=-+/bin/sh -c ${START_GUARD} record_state
ExecStopPost=-+/bin/sh -c ${START_GUARD} after_stop
EnvironmentFile=-%s
]]
local PROGRAM = [[
Environment='START_GUARD=\
  %s \
  PATH=$PATH:/usr/bin:/bin; \
  "$0" "$@"'
]]

-- An override may replace the pre-start or the script, so each updates the fence.
local UPSTART = COMMENT .. [[
pre-start script
%s
end script

post-stop script
%s
end script

script
%s
]]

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

-- Returns the conditions of start_guard.sh. A fence could hold back data that the job has yet to mount. So it needs
-- evidence that the data is lost, or that etcd would get its peers.
---@param config Config
---@param form GuardForm
---@return table<string, any>
local function conditions(config, form)
	-- No condition may be nil, which stands for a misspelt name.
	local job = setmetatable(tables.copy(config.job or {}), { __index = function() return false end })
	local claimed = config.claimed or false
	local awaits_volume = job.volume and not job.in_fstab
	-- A restore that fails can leave a database without a WAL.
	local spares_database = not (job.own_peers or job.wal_volume or job.drop_in_restores)
	local fences_again = form == "unit" and job.fences_again
	local awaits_drop_ins = fences_again and job.drop_in_mounts_data
	local expects_data_volume = job.data_in_fstab and form ~= "script" -- the commands after guard.script are unknown
	local always = job.own_peers and not job.mounts_unfenced or not (awaits_volume or spares_database)
	return {
		unit = form == "unit",
		upstart = form == "upstart",
		systemd = form ~= "upstart",
		claimed = claimed,
		reads_variables = not job.own_peers,
		fences_first_start = claimed and not job.mounts_unfenced,
		spares_first_start = claimed and job.mounts_unfenced,
		requires_mount = job.requires_volume or job.requires_link,
		requires_volume = job.requires_volume,
		requires_link = job.requires_link,
		fence_suffices = claimed and job.in_fstab and not job.requires_link,
		fences_again = fences_again,
		lifts_fence = fences_again and job.drop_in_restores,
		always_fences = always,
		fences_lost_data = not always and (job.mounts_unfenced or not job.copies),
		checks_peers = not always and not job.mounts_unfenced,
		one_volume = not job.wal_volume,
		awaits_volume = awaits_volume,
		spares_database = spares_database,
		may_be_link = not job.plain_directory and not job.link_volume,
		link_on_volume = job.link_volume and (job.copies or not job.own_peers and job.link_volume ~= job.volume),
		link_beside_wal = job.link_volume and job.link_volume == job.volume and not (job.copies or job.own_peers),
		awaits_link = job.awaits_link,
		needs_database = job.needs_database,
		awaits_data_volume = job.data_volume and not (expects_data_volume or awaits_drop_ins),
		awaits_drop_ins = awaits_drop_ins,
	}
end

---@alias GuardForm "unit"|"upstart"|"script"
---@alias GuardProgram fun(form: GuardForm, functions: string): string[]

-- Returns the lines that define and call these functions, which `sh -e` must not interrupt.
---@param program GuardProgram
local function calling(program, form, functions)
	local lines = program(form, functions)
	for name in functions:gmatch "%S+" do table.insert(lines, name .. " || true") end
	return lines
end

---@param program GuardProgram
---@param job JobContext
local function service(program, job, record)
	local settings = SERVICE:format(record)
	local callers = settings .. (job.fences_again and "update_fence_and_exec" or "")
		.. (job.drop_in_restores and " lift_fence" or "")
	local lines = shell_program.terminate(program("unit", callers))
	for i, line in ipairs(lines) do
		lines[i] = line:gsub("^\t+", function(tabs) return ("  "):rep(#tabs) end):gsub("[\\']", "\\%0"):gsub("%%", "%%%%")
			:gsub("%c", function(character) return ("\\x%02x"):format(character:byte()) end)
	end
	return COMMENT .. settings .. PROGRAM:format(table.concat(lines, " \\\n  "))
end

---@param program GuardProgram
---@param job JobContext
local function upstart(program, job)
	local function stanza(functions) return "\t" .. table.concat(calling(program, "upstart", functions), "\n\t") end
	return UPSTART:format(stanza "stay_below_respawn_limit update_fence", stanza "record_wal remove_fence",
		stanza(job.requires_volume and job.own_peers and "choose_peers require_volume update_fence"
			or "choose_peers update_fence"))
end

---@param program GuardProgram
local function script(program)
	local lines = shell_program.terminate(calling(program, "script", "guard_etcd"))
	for i, line in ipairs(lines) do lines[i] = line:gsub("^\t+", "") end
	return table.concat(lines, " "):sub(1, -2)
end

---Calls `render` with the configuration and its guard. There is no guard without a data directory or a member ID.
---@param config Config  with absolute paths
---@param render fun(config: Config, guard: StartGuard?): string?, string?, Code?
---@return string? text, string? message, Code? code
function guard.render(config, render)
	if not config.env.ETCD_DATA_DIR or not config.member_id then return render(config) end
	local data, member, job = config.env.ETCD_DATA_DIR, etcd.hex(config.member_id), config.job or {}
	local wal = config.wal_dir or config.env.ETCD_WAL_DIR or data .. "/member/wal"
	-- A later bootstrap can have the same member ID, but not the same claim.
	local record = ("%s/%s%s"):format(RECORDS, member, config.claimed and "-" .. math.floor(config.claimed) or "")
	local values = { data = data, wal = wal, resolved = job.resolved_wal or wal, volume = job.volume or "/",
		holder = job.link_volume, data_volume = job.data_volume, member = member, record = record, records = RECORDS,
		self = without_peers(config.env) }
	for key, value in pairs(values) do
		local quoted, message, code = quote.sh(value)
		if not quoted then return nil, "the start guard: " .. message, code end
		values[key] = value:find "^[%w/_.=:,@+-]+$" and value or quoted
	end
	-- A restore rejects the path too. That must stay so if the member has peers, or it would become a second cluster.
	local restores_alone = job.restore_reads_peers and config.env.ETCD_INITIAL_CLUSTER == without_peers(config.env)
	local function program(form, functions)
		-- Users' scripts may read what guard.script exports.
		values.path = (form == "script" or restores_alone) and "" or "/no-data"
		return shell_program.extract(require "start_guard.start_guard", functions, conditions(config, form), values)
	end
	return render(with_wal_variable(config), {
		service = service(program, job, record), upstart = upstart(program, job), script = script(program),
		test = TEST:format(quote.sh(wal), member), refusal = assert(quote.sh(REFUSAL:format(member, wal))),
		record = record, member = member,
	})
end

return guard
