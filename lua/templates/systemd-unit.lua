-- Renders a complete systemd unit for etcd, such as /etc/systemd/system/etcd.service.
-- SPDX-License-Identifier: MIT
local drop_in = require "templates.systemd"
local template = require "sdk.template"

local HEAD = [[
[Unit]
Description=etcd (configured by etcd-bootstrap)
Wants=network-online.target
After=network-online.target

]]

-- StartLimitInterval= in [Service] is the spelling that both systemd 219 and later versions read.
local TAIL = [[
OOMPolicy=continue
Restart=on-failure
RestartSec=5
StartLimitInterval=0
TimeoutStartSec=infinity
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
]]

-- Finds the program as systemd does, whatever the service's PATH is.
local EXEC = '; exec "$(PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin; command -v "$0")" "$@"'

-- A word of ExecStart=, where systemd also replaces $NAME, but in the first.
local function word(text, i)
	local quoted, why, code = template.quote.systemd(text)
	if quoted and text:find "^[%w/_.=:,@+-]+$" then quoted = text end
	return quoted and i > 1 and quoted:gsub("%$", "$$") or quoted, why, code
end

-- Returns whether a drop-in calls `run` before each start, and does not ignore its failure.
local function calls_run(config)
	for _, command in ipairs(config.drop_ins and config.drop_ins.ExecStartPre or {}) do
		if command:find "^[+!]*%f[%w/]%S*etcd%-bootstrap%s+run%f[%s\0]" then return true end
	end
	return false
end

-- Returns the lines that test the disk and start etcd. Restart= retries a failed command, but not a failed condition.
local function guarded_start(config, guard, words)
	local script = ("%s || { printf '%%s\\n' %s >&2; exit 1; }"):format(guard.test, guard.refusal)
	local drop_ins, command = config.drop_ins or {}, table.concat(words, " ")
	-- A drop-in's ExecStartPre= runs after the unit's own, and may be what mounts the volume.
	local wraps = drop_ins.ExecStartPre and not drop_ins.ExecStart
	local quoted, why, code = word(wraps and script .. EXEC or script, 3)
	if not quoted then return nil, why, code end
	if not wraps then return ("ExecStartPre=/bin/sh -c %s\nExecStart=%s\n"):format(quoted, command) end
	return ("SyslogIdentifier=%s\nExecStart=/bin/sh -c %s %s%s\n"):format(words[1]:match '([%w_.-]*)"?$', quoted,
		words[1]:gsub("%$", "$$"), command:sub(#words[1] + 1))
end

---@param config Config
---@param guard StartGuard?
---@return string|nil text, string?, Code?
local function render(config, guard)
	local service, why, code = drop_in(config)
	if not service or service == "" then return service, why, code end
	local words
	words, why, code = template.exec(config, word)
	if not words then return nil, why, code end
	local start = ("ExecStart=%s\n"):format(table.concat(words, " ")) ---@type string?
	-- systemd keeps the loaded variables although `run` rewrites them, and a node cannot rejoin with the state "new".
	local needs_guard = config.state == "new" or not calls_run(config)
	if guard and needs_guard then start, why, code = guarded_start(config, guard, words) end
	if not start then return nil, why, code end
	local kind = words[1]:find "etcd$" and "notify" or "exec" -- etcd tells when it is up
	return HEAD .. service .. ("Type=%s\n"):format(kind) .. start .. TAIL
end

return template.with_guard(render)
