-- peer_urls.lua - peer URLs that etcd accepts but that cause trouble: a URL that cannot be asked, and one that two
-- members share.  These members still count.  Pure: members -> sentences.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local net = require "core.net"

local oddities = {}

-- A URL for a message, without the parts that may contain a secret.
local function shown(url)
	local text = url:gsub("^([%a]*://).*@", "%1[secret]@"):gsub("[?#].*", "?..."):gsub("[%c]", "?")
	return #text > 100 and text:sub(1, 97) .. "..." or text
end

local function who(member)
	local name = member.name:gsub("[%c]", "?")
	return ("member %s%s"):format(etcd.hex(member.id), name ~= "" and (" (%s)"):format(name) or "")
end

local function unusable(member)
	local list = {}
	for _, url in ipairs(member.advertised or {}) do
		if not net.url(url) then list[#list + 1] = shown(url) end
	end
	if not list[1] then return nil end
	return ("%s advertises the peer URL %s, which is invalid; correct it as in \"Changing addresses, ports or TLS\" "
		.. "in docs/guides/tls.md"):format(who(member), table.concat(list, " and "))
end

---@param members Member[]
---@return string[]
function oddities.of(members)
	local found, at = {}, {}
	for _, member in ipairs(members) do
		found[#found + 1] = unusable(member)
		for _, url in ipairs(member.peer_urls) do
			local other = at[url]
			if other and other ~= member then
				found[#found + 1] = ("%s and %s have the same peer URL %s, which blocks changes to both; remove the stale member "
					.. "with `etcd-bootstrap evict --member ID --override not-proven-dead`"):format(who(other), who(member), url)
			end
			at[url] = other or member
		end
	end
	return found
end

return oddities
