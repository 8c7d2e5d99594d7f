-- The start guard of a generated job: a shell test that keeps etcd from starting as a member whose disk was lost.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local quote = require "util.template.quote"
local tables = require "util.tables"

---@class StartGuard
---@field test string  a shell command on one line, which succeeds if etcd may start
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
	local quoted, message, code = quote.sh(directory)
	if not quoted then return nil, "the WAL directory: " .. message, code end
	local member = etcd.hex(config.member_id)
	return render(with_wal_variable(config), {
		test = TEST:format(quoted, member), refusal = assert(quote.sh(REFUSAL:format(member, directory))), member = member,
	})
end

return guard
