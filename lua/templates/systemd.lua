-- Renders a drop-in for an existing etcd unit, such as /etc/systemd/system/etcd.service.d/cluster.conf.
-- SPDX-License-Identifier: MIT
local template = require "sdk.template"

---@param config Config
---@return string|nil text, string?, Code?
local function render(config)
	local text, why, code = template.each(config, function(key, value)
		local word, wrong, kind = template.quote.systemd(key .. "=" .. value)
		return word and ("Environment=%s\n"):format(word), wrong, kind
	end)
	if not text or text == "" then return text, why, code end
	return "[Service]\n" .. text
end

return template.with_absolute_paths(render)
