-- upstart.lua - a job that starts etcd with these variables, as /etc/init/etcd.conf.
-- SPDX-License-Identifier: MIT
local quote = require "sdk.template.quote"
local template = require "config.template"

local HEAD = [[
description "etcd, as etcd-bootstrap has configured it"
start on runlevel [2345]
stop on runlevel [!2345]
respawn
]]

-- A word of exec.  Upstart looks for quotes in the line and hands it to a shell with them, so a word must mean the same
-- to both: in double quotes both heed the backslash.
local function word(text)
	if text:find "^[%w/_.:,@%%+-]+$" then return text end
	local quoted, why, code = quote.upstart(text)
	return quoted and quoted:gsub("[$`]", "\\%0"), why, code
end

---@param config Config
---@return string|nil text, string?, Code?
return function(config)
	local text, why, code = template.each(config, function(key, value)
		local quoted, wrong, kind = quote.upstart(value)
		return quoted and ("env %s=%s\n"):format(key, quoted), wrong, kind
	end)
	if not text or text == "" then return text, why, code end
	local words
	words, why, code = template.exec(config, word)
	if not words then return nil, why, code end
	return HEAD .. text .. "exec " .. table.concat(words, " ") .. "\n"
end
