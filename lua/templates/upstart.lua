-- Renders an Upstart job for etcd, such as /etc/init/etcd.conf.
-- SPDX-License-Identifier: MIT
local template = require "sdk.template"

local HEAD = [[
description "etcd (configured by etcd-bootstrap)"
limit nofile 65536 65536
start on runlevel [2345]
stop on runlevel [!2345]
respawn
]]

-- Upstart passes an exec line that contains quotes to a shell; quote.upstart is safe for both.
local function word(text)
	if text:find "^[%w/_.:,@%%+-]+$" then return text end
	return template.quote.upstart(text)
end

---@param config Config
---@param guard StartGuard?
---@return string|nil text, string?, Code?
local function render(config, guard)
	local text, why, code = template.each(config, function(key, value)
		local quoted, wrong, kind = template.quote.upstart(value)
		return quoted and ("env %s=%s\n"):format(key, quoted), wrong, kind
	end)
	if not text or text == "" then return text, why, code end
	local words
	words, why, code = template.exec(config, word)
	if not words then return nil, why, code end
	local exec = "exec " .. table.concat(words, " ") .. "\n"
	return HEAD .. text .. (guard and "\n" .. guard.upstart .. exec .. "end script\n" or exec)
end

return template.with_guard(render)
