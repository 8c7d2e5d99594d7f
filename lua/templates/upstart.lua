-- Renders an Upstart job for etcd, such as /etc/init/etcd.conf.
-- SPDX-License-Identifier: MIT
local template = require "sdk.template"

local HEAD = [[
description "etcd (configured by etcd-bootstrap)"
start on runlevel [2345]
stop on runlevel [!2345]
respawn
]]

-- The guard waits, because upstart does not retry a failed pre-start. Upstart neither kills a pre-start nor rereads a
-- started job, so the wait ends when the job is stopped, or when `run` has rewritten the job for another member.
local PRE_START = [[
pre-start script
	may_start() { @test; }
	may_start && exit 0
	refusal=@refusal
	printf '%s\n' "$refusal" >&2
	logger -t etcd "$refusal" || true
	until may_start; do
		case $(initctl status "$UPSTART_JOB") in *" stop/"*) exit 1 ;; esac
		job=${UPSTART_CONFDIR:-/etc/init}/$UPSTART_JOB.conf
		if test -r "$job" && ! grep -q @member "$job"; then
			trap '' HUP
			(sleep 2; initctl start "$UPSTART_JOB") >/dev/null 2>&1 &
			exit 1
		fi
		sleep 1
	done
end script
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
	if guard then text = text .. PRE_START:gsub("@(%l+)", guard) end
	return HEAD .. text .. "exec " .. table.concat(words, " ") .. "\n"
end

return template.with_guard(render)
