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
	if guard then -- Restart= retries a failed ExecStartPre=, but would not retry a failed condition
		local script
		script, why, code = word(("%s || { printf '%%s\\n' %s >&2; exit 1; }"):format(guard.test, guard.refusal), 3)
		if not script then return nil, why, code end
		service = ("%sExecStartPre=/bin/sh -c %s\n"):format(service, script)
	end
	local kind = words[1]:find "etcd$" and "notify" or "exec" -- etcd tells when it is up
	return HEAD .. service .. ("Type=%s\nExecStart=%s\n"):format(kind, table.concat(words, " ")) .. TAIL
end

return template.with_guard(render)
