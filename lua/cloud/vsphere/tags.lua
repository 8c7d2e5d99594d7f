-- tags.lua - the objects that bear tags of vSphere's.  SOAP does not know them: the Automation API does, by JSON,
-- with a session of its own.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local farewell = require "util.cleanup"
local json = require "core.json"
local log = require "core.log"
local tasks = require "util.task"

local tags = {}

-- /rest exists since 6.5 and is deprecated; /api, since 7.0 U2, is used if the server no longer has it.
local REST = {
	session = "/rest/com/vmware/cis/session", tagging = "/rest/com/vmware/cis/tagging/", id = "/id:", action = "?~action=",
}
local API = { session = "/api/session", tagging = "/api/cis/tagging/", id = "/", action = "?action=" }

local AT_ONCE = 8 -- questions

local CODES = {
	[401] = "auth", [403] = "denied", [404] = "missing", [410] = "missing", [501] = "missing", [429] = "throttled",
	[503] = "throttled", -- the vAPI endpoint's response to too many requests or sessions
}

-- -> the answer's value | nil, message, code
local function ask(rest, method, path, body)
	local url = rest.base .. (path == "session" and rest.api.session or rest.api.tagging .. path)
	local response, why, code = rest.session:request {
		url = url, method = method, body = body, timeout = rest.timeout, headers = {
			Authorization = rest.login, ["vmware-api-session-id"] = rest.id,
			["Content-Type"] = body and "application/json",
		},
	}
	if not response then return nil, why, code end
	local answer = response.status // 100 == 2 and json.decode(response.body)
	if rest.api == REST then answer = type(answer) == "table" and answer.value end
	if not answer then
		code = CODES[response.status] or "http"
		-- Both sessions are then replaced. The SOAP login comes first, and guards against account lockout.
		if code == "auth" and rest.id then rest.session.fault = "NotAuthenticated" end
		local advice = code == "denied" and "; grant the vSphere user the Read-only role as a global permission"
			or code == "missing" and "; tags require vCenter (not ESXi) and a user with a global Read-only permission"
			or code == "auth" and "; check the user name and password" or "; "
				.. "if this persists, check vCenter's vAPI Endpoint service"
		return nil, ("cannot read vSphere tags: %s %s: status %d%s"):format(method, url, response.status, advice), code
	end
	return answer
end

-- vcsim encodes an empty list as null.
local function list_of(value)
	return value == json.null and {} or value
end

-- The id of what has this name among those of a kind.
local function by_name(rest, kind, ids, name)
	local found, why, code = tasks.map(list_of(ids), function(id)
		return ask(rest, "GET", kind .. rest.api.id .. id)
	end, AT_ONCE)
	if not found then return nil, why, code end
	for i, one in ipairs(found) do
		if one.name == name then return ids[i] end
	end
	return nil, ("%s: %s %q not found; check the provider option `tags`, and that %s has a global Read-only permission")
		:format(rest.base, kind, name, rest.session.o.user), "missing"
end

-- Returns the IDs { category, tag }. The API has no search by name, so this takes a request per category and tag.
local function find_tag(rest, category, name)
	local ids, why, code = ask(rest, "GET", "category")
	if not ids then return nil, why, code end
	local id
	id, why, code = by_name(rest, "category", ids, category)
	if not id then return nil, why, code end
	local path, body = "tag", json.encode { category_id = id }
	if rest.api == REST then path, body = "tag/id:" .. id, "{}" end
	ids, why, code = ask(rest, "POST", path .. rest.api.action .. "list-tags-for-category", body)
	if not ids then return nil, why, code end
	local tag
	tag, why, code = by_name(rest, "tag", ids, name)
	return tag and { category = id, tag = tag }, why, code
end

-- The references of all that have a tag, as a set.
local function attached(rest, id)
	local body = json.encode { tag_ids = json.list { id } }
	local path = "tag-association" .. rest.api.action .. "list-attached-objects-on-tags"
	local list, why, code = ask(rest, "POST", path, body)
	if not list then return nil, why, code end
	local set = {}
	for _, one in ipairs(list_of(list)) do
		for _, object in ipairs(list_of(one.object_ids)) do set[object.id] = true end
	end
	return set
end

-- Like attached, but fails unless the IDs still have these names afterwards: a renamed tag keeps its objects, and a
-- deleted one may just seem to have none.
local function attached_if_named(rest, ids, category, name)
	local set, why, code = attached(rest, ids.tag)
	if not set then return nil, why, code end
	local named
	named, why, code = tasks.all(
		function() return by_name(rest, "category", { ids.category }, category) end,
		function() return by_name(rest, "tag", { ids.tag }, name) end)
	return named and set, why, code
end

-- Returns the set of objects with a tag. Its IDs are cached in the client's options, which outlive a session.
local function tagged(rest, category, name)
	local o = rest.session.o
	o.tag_ids = o.tag_ids or {}
	if o.tag_ids[category] then
		local set, why, code = attached_if_named(rest, o.tag_ids[category], category, name)
		if code ~= "missing" and code ~= "denied" then return set, why, code end
	end
	local ids, why, code = find_tag(rest, category, name)
	o.tag_ids[category] = ids
	if not ids then return nil, why, code end
	return attached_if_named(rest, ids, category, name)
end

local function login(rest)
	local id, why, code = ask(rest, "POST", "session")
	if code == "missing" then
		rest.api = API
		id, why, code = ask(rest, "POST", "session")
	end
	if not id then return nil, why, code end
	rest.id, rest.login = id, nil
	log.secret(id)
	return rest
end

local function close(rest)
	farewell.let_go(rest)
	rest.session.tagging = nil
	farewell.task(function()
		if not rest.opening:join() then return end
		rest.timeout = 5
		ask(rest, "DELETE", "session")
	end)
end

-- Starts the login. The result is closed with the SOAP session, or when the process exits.
local function open(session)
	local rest = {
		session = session, api = REST, base = session.o.url:match "^https?://[^/]+", close = close,
		login = "Basic " .. crypto.base64(session.o.user .. ":" .. session.o.login),
	}
	log.secret(rest.login:sub(7))
	rest.opening = farewell.task(function() return login(rest) end)
	farewell.keep(rest)
	return rest
end

-- (waits) Who has all of these tags -> a set of references | nil, message, code
---@param wanted table<string, string>  name by category
function tags.bearers(session, wanted)
	session.tagging = session.tagging or open(session)
	local rest, why, code = session.tagging.opening:join()
	if not rest then return nil, why, code end
	local all -- those who have the tags up to here
	for category, name in pairs(wanted) do
		local set
		set, why, code = tagged(rest, category, name)
		if not set then return nil, why, code end
		for ref in pairs(set) do set[ref] = not all or all[ref] end
		all = set
	end
	return all
end

return tags
