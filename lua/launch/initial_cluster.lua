-- Builds the member list that etcd receives as ETCD_INITIAL_CLUSTER.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local guarded = require "script.guarded"
local tables = require "util.tables"
local template = require "config.template"

local initial_cluster = {}

---Returns a copy of a list, sorted by name.
---@param founders Founder[]
---@return Founder[]
function initial_cluster.sorted(founders)
	local list = guarded.copy(founders)
	table.sort(list, function(a, b) return a.name < b.name end)
	return list
end

---Whether every output format can hold this name or URL in the list NAME=URL,NAME=URL.
---@param text string
---@return boolean
function initial_cluster.writable(text)
	return text ~= "" and not text:find "," and template.plain("", text) ~= nil
end

-- A name made of a member's id, which no other member has.
local function name_by_id(id, taken)
	local name, n = "id-" .. etcd.hex(id), 1
	while taken[name] do
		n = n + 1
		name = ("id-%s-%d"):format(etcd.hex(id), n)
	end
	return name
end

-- The peer URLs as the member advertises them, because etcd compares a newcomer's list with its own.  URLs that no
-- output can hold are left out.
local function advertised(member)
	return tables.filter(member.advertised or member.peer_urls, initial_cluster.writable)
end

-- The members as etcd wants them listed, each with a name of its own.  etcd checks this machine's name alone, so
-- another member whose name is missing, used twice or cannot be written is listed by its id.
---@param members Member[]
---@param me Me
---@param my_id Id?
---@return Founder[]
function initial_cluster.of_members(members, me, my_id)
	local list, taken, mine = {}, { [me.name] = true }, nil
	for _, member in ipairs(members) do
		local candidate = my_id and member.id == my_id or not my_id and clusters.has_my_url(member, me)
		mine = mine or candidate and member
	end
	for _, member in ipairs(members) do
		local name = member == mine and me.name or member.name
		if member ~= mine and (taken[name] or name:find "=" or not initial_cluster.writable(name)) then
			name = name_by_id(member.id, taken)
		end
		taken[name] = true
		list[#list + 1] = { name = name, peer_urls = advertised(member) }
	end
	return initial_cluster.sorted(list)
end

-- Why a newcomer's etcd would refuse this list of members, nil where it would take it.
---@param members Member[]
---@return string?
function initial_cluster.unlistable(members)
	local taken = {}
	for _, member in ipairs(members) do
		local urls = advertised(member)
		if #urls < #(member.advertised or member.peer_urls) then
			return ("member %s advertises a peer URL with characters that cannot be written to ETCD_INITIAL_CLUSTER; fix the "
				.. 'URL as in "Changing addresses, ports or TLS" in docs/guides/tls.md'):format(etcd.hex(member.id))
		end
		for _, url in ipairs(urls) do
			if taken[url] then
				return ("members %s and %s both advertise the peer URL %s, so no new member can start; remove the stale member "
					.. "with `etcd-bootstrap evict --member ID --override not-proven-dead`"):format(
					etcd.hex(taken[url]), etcd.hex(member.id), url)
			end
			taken[url] = member.id
		end
	end
end

-- The initial cluster where no member could be asked.  etcd does not read it when it starts on existing data, but it
-- wants the variable to be valid.
---@param facts Facts
---@return Founder[]
function initial_cluster.of_data_dir(facts)
	local data = facts.data_dir
	local claimed, founders = data.claim and data.claim.list, data.founders
	if claimed and claimed[1] then return initial_cluster.sorted(claimed) end
	if founders and founders[1] then return initial_cluster.of_members(founders, facts.me, data.member_id) end
	return { { name = facts.me.name, peer_urls = facts.me.peer_urls } }
end

---Returns the value of ETCD_INITIAL_CLUSTER.
---@param list Founder[]
---@return string
function initial_cluster.format(list)
	local entries = {}
	for _, one in ipairs(list) do
		for _, peer in ipairs(one.peer_urls) do
			entries[#entries + 1] = one.name .. "=" .. peer
		end
	end
	return table.concat(entries, ",")
end

return initial_cluster
