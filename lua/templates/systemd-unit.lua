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
]]

local INSTALL = [[

[Install]
WantedBy=multi-user.target
]]

-- A drop-in's ExecStartPre= runs after the guard. If it may mount the volume, the guard has to look once more. The
-- `exec` is for a drop-in that clears Environment=.
local FENCE_AGAIN = [[
SyslogIdentifier=%s
ExecStart=/bin/sh -c 'eval "$$START_GUARD"; exec "$$@"' update_fence_and_exec %s
]]

-- A drop-in can restore a snapshot only into an empty directory.
local LIFT_FENCE = "ExecStartPre=-+/bin/sh -c ${START_GUARD} lift_fence %n\n"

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
	local kind = words[1]:find "etcd$" and "notify" or "exec" -- etcd tells when it is up
	local start = ("ExecStart=%s\n"):format(table.concat(words, " "))
	local guarded = guard and "\n" .. guard.service or ""
	if guard and config.job and config.job.fences_again then
		words[1] = words[1]:gsub("%$", "$$")
		start = FENCE_AGAIN:format(words[1]:match '([%w_.-]*)"?$', table.concat(words, " "))
		if config.job.drop_in_restores then guarded = guarded .. LIFT_FENCE end
	end
	return HEAD .. service .. ("Type=%s\n"):format(kind) .. start .. TAIL .. guarded .. INSTALL
end

return template.with_guard(render)
