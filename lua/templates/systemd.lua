-- systemd.lua - a drop-in for the unit that starts etcd, as /etc/systemd/system/etcd.service.d/cluster.conf.
-- SPDX-License-Identifier: MIT
local quote = require "sdk.template.quote"
local template = require "config.template"

---@param config Config
---@return string|nil text, string?, Code?
return function(config)
	local text, why, code = template.each(config, function(key, value)
		local word, wrong, kind = quote.systemd(key .. "=" .. value)
		return word and ("Environment=%s\n"):format(word), wrong, kind
	end)
	if not text or text == "" then return text, why, code end
	return "[Service]\n" .. text
end
