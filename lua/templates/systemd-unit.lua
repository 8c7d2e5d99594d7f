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

-- StartLimitInterval= in [Service] and a timeout of 0 are the spellings that both systemd 219 and later versions read.
local TAIL = [[
OOMPolicy=continue
Restart=on-failure
RestartSec=5
StartLimitInterval=0
TimeoutStartSec=0
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
]]

-- The guard runs as root, and reaches etcd through its record, so a drop-in may change the user and the command. It
-- runs again after the start and the stop, because a drop-in or a wrapper may have mounted the volume by then.
local GUARD = [[
Environment=%s
EnvironmentFile=-%s
ExecStartPre=-+/bin/sh -c ${START_GUARD}
ExecStartPost=-+/bin/sh -c ${START_GUARD}
ExecStopPost=-+/bin/sh -c ${START_GUARD}
]]

local UNWRITABLE = [[; test -n "$record" || echo "cannot write to /etc, so this unit is unguarded" >&2]]

-- A word of ExecStart=, where systemd also replaces $NAME, but in the first.
local function word(text, i)
	local quoted, why, code = template.quote.systemd(text)
	if quoted and text:find "^[%w/_.=:,@+-]+$" then quoted = text end
	return quoted and i > 1 and quoted:gsub("%$", "$$") or quoted, why, code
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
	if guard then
		local script
		script, why, code = template.quote.systemd("START_GUARD=" .. guard.script .. UNWRITABLE)
		if not script then return nil, why, code end
		service = service .. GUARD:format(script, guard.record)
	end
	local kind = words[1]:find "etcd$" and "notify" or "exec" -- etcd tells when it is up
	return HEAD .. service .. ("Type=%s\nExecStart=%s\n"):format(kind, table.concat(words, " ")) .. TAIL
end

return template.with_guard(render)
