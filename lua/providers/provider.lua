-- provider.json { ... } builds a provider from a description of a JSON API.  Most cloud providers in this directory
-- use it; docs/guides/writing-scripts.md lists the keys.
-- SPDX-License-Identifier: MIT
local http = require "http"
local inventory = require "sdk.inventory"
local options = require "sdk.options"
local rest = require "sdk.rest"
local task = require "task"

local MAX_EMPTY_PAGES = 10 -- in a row end a list, because some APIs always link a next page
local NO_ITEMS, NULL = {}, require "json".null

-- Options -----------------------------------------------------------------------------------------

local function place(value)
	if type(value) ~= "function" and not (type(value) == "string" and pcall(rest.get, {}, value)) then
		return "a JSON path such as \"meta.next\", or a function"
	end
end

local function size(value)
	if type(value) ~= "function" and options.size(value) then return "a whole number from 1 to 1000, or a function" end
end

local function variables(value)
	if type(value) ~= "string" and (type(value) ~= "table" or options.texts(value)) then
		return "an environment variable name"
	end
end

local function self_of(value)
	if type(value) ~= "string" and type(value) ~= "table" then return "an ID, an address, or { url = METADATA_URL }" end
end

-- What one question may say.
local ASKING = {
	path = options.text, method = options.text, query = options.table, body = options.table, items = place, next = place,
	page = options.text, optional = options.boolean,
}

local OPTIONS = {
	what = options.text, endpoint = { options.text_or_function, needed = true }, headers = options.table,
	header = options.table, token = options.func, token_file = options.text, token_variable = variables,
	select = options.table, machine = { options.table, needed = true }, states = options.table, self = self_of,
	here = options.func, also = options.table, belongs = options.func, expected = options.func, doubt = options.func,
	desired = size, gone = options.one_of("dead", "unknown"), lag = options.seconds_or_none, timeout = options.seconds,
	pause = options.seconds_or_none, ca = options.text, tls = options.table, busy = options.table,
	search = options.table, details = options.func, former_volumes = options.func, scaled_away = options.func,
}
for key, kind in pairs(ASKING) do OPTIONS[key] = kind end
OPTIONS.path = { options.text, needed = true }

local MACHINE = {
	id = place, name = place, state = place, zone = place, region = place, tags = place, launched = place,
	private_v4 = place, private_v6 = place, public_v4 = place, public_v6 = place, hostname = place,
}

local STATES = { booting = true, live = true, leaving = true, dead = true, unknown = true }

-- What is wrong in the tables of the options, nil when nothing is.
local function problem(o)
	if o.tls and o.ca and o.tls.ca ~= o.ca then
		return "provider.json: the option `ca` has no effect when `tls` is set; move the path to tls.ca"
	end
	for name, question in pairs(o.also or {}) do
		local _, wrong = options.validate("provider.json: also." .. tostring(name), question, ASKING)
		if wrong then return wrong end
	end
	for word, state in pairs(o.states or {}) do
		if not STATES[state] then
			return ("provider.json: states.%s: expected booting, live, leaving, dead or unknown, got %s"):format(tostring(word),
				options.shown(state))
		end
	end
	local _, wrong = options.validate("provider.json: machine", o.machine, MACHINE)
	return wrong
end

-- Asking ------------------------------------------------------------------------------------------

-- One question of a look: what all of them share, and its own.
local function ask(call, address, o)
	local said = call.o
	local body, result, code, refused = rest.request {
		what = said.what, url = address, method = o.method, body = o.body, headers = said.headers, token = said.token,
		header = said.header, deadline = call.deadline, timeout = said.timeout, pause = said.pause, busy = said.busy,
		ca = said.ca or call.here.ca, tls = said.tls or call.here.tls, quiet = said.quiet,
	}
	-- With a token, rest.request has already said which one to check.
	if refused and not said.token and (code == "auth" or code == "denied") then
		result = ("%s; give the provider credentials for this request, for example with the option `token_file`")
			:format(result)
	end
	return body, result, code, refused
end

local function items_of(q, answer, here, headers)
	if type(q.items) == "function" then return q.items(answer, here, headers) end
	local list = rest.get(answer, q.items or "")
	if type(list) ~= "table" or list[1] == nil and next(list) ~= nil then return nil end
	return list
end

-- What the answer says of the next page, nil after the last.
local function next_of(q, answer)
	local following
	if type(q.next) == "function" then
		following = q.next(answer)
	else
		following = rest.get(answer, q.next)
	end
	return following and tostring(following)
end

local function request_name(call, q)
	return ("%s %s"):format(call.o.what, rest.url("", { path = q.path }, { values = call.here }))
end

local function mark_truncated(call, q, listing, why)
	listing.incomplete = listing.incomplete or ("%s may have further pages, but %s"):format(request_name(call, q), why)
end

-- Returns whether an `also` or `details` request asks for one entry, such as the newest, and not for a list.
local function is_single_entry(call, q, url, items)
	return q ~= call.o and #items == 1 and url:find "%?." ~= nil
end

-- Returns whether two pages have the same keys and arrays. Links and values such as a page number may differ.
local function same_entries(a, b, in_array)
	if type(a) ~= "table" or type(b) ~= "table" then return a == b or not in_array and type(a) == type(b) end
	for key in pairs(b) do
		if a[key] == nil then return false end
	end
	for key, value in pairs(a) do
		local is_links = key == "links" or key == "_links"
		if not is_links and not same_entries(value, b[key], in_array or a[1] ~= nil) then return false end
	end
	return true
end

local function contains(value, part)
	for _, child in pairs(type(value) == "table" and value or {}) do
		if contains(child, part) then return true end
	end
	return value == part
end

local function has_changed(value, before)
	if type(value) ~= "table" or type(before) ~= "table" then return value ~= NULL and value ~= before end
	for key, field in pairs(value) do
		if has_changed(field, before[key]) then return true end
	end
	return false
end

-- Returns whether a later page counts as empty although its list is null or missing. It may report an error instead,
-- so it must have no new field. If a value has changed, only MAX_EMPTY_PAGES such pages can end the list.
local function omits_list(q, body, link, paging)
	local list = type(q.items) ~= "function" and rest.get(body, q.items or "") or NULL
	if list ~= NULL then return false end
	for key, value in pairs(body) do
		local before = paging.body[key]
		if value ~= NULL and (before == nil or before == NULL) then return false end
	end
	paging.changed = paging.changed or has_changed(body, paging.body)
	return link ~= nil or not paging.changed
end

-- Returns the number of empty pages in a row, up to this one. An `items` function may have dropped a page's entries.
local function count_empty(paging, body, items)
	local differs = items ~= NO_ITEMS and not contains(body, items) and not same_entries(body, paging.body)
	paging.empty, paging.body = #items > 0 and 0 or differs and 1 or paging.empty + 1, body
	return paging.empty
end

-- Returns the items of all pages.  Why some may be missing is stored in `listing`.
local function read(call, q, query, listing)
	local paging
	return rest.pages(call.o.what, function(next_page)
		local url = rest.url(call.o.endpoint, q, { values = call.here, query = query, next = next_page })
		local body, response, code = ask(call, url, q)
		if not body then return nil, response, code end
		local items, incomplete, inconclusive = items_of(q, body, call.here, response.headers)
		local link, why
		if not q.next then link, why = rest.next_link(url, response.headers) end
		if type(items) ~= "table" and next_page and not q.next and omits_list(q, body, link, paging) then
			items, paging.gap = NO_ITEMS, true
		elseif next_page and paging and paging.gap then
			mark_truncated(call, q, listing, "one in between had no list")
		end
		if not items then
			local field = type(q.items) == "string" and (" in its JSON field `%s`"):format(q.items) or ""
			return nil, ("%s: the response has no instance list%s; check the provider option `endpoint` "
				.. "(in a custom provider, also `path` and `items`)"):format(request_name(call, q), field), "parse"
		end
		listing.incomplete, listing.inconclusive = listing.incomplete or incomplete, listing.inconclusive or inconclusive
		if q.next then return items, next_of(q, body) end

		if not next_page and is_single_entry(call, q, url, items) then
			if link or why then listing.unpaged = q end
			return items
		end
		if not next_page then paging = { visited = {}, empty = 0 } end -- rest.pages may start again
		if count_empty(paging, body, items) == MAX_EMPTY_PAGES then return items end
		paging.visited[url] = true
		if paging.visited[link] then link, why = nil, "the Link header points to a page that was already read" end
		if why then mark_truncated(call, q, listing, why .. "; check the provider option `endpoint` and any proxy") end
		return items, link
	end)
end

-- Returns the response to a request without `items`.  If that turns out to be a page of an array, returns all pages.
local function read_document(call, q, listing)
	local url = rest.url(call.o.endpoint, q, { values = call.here })
	local body, response, code = ask(call, url, q)
	if not body then return nil, response, code end
	local link, why = rest.next_link(url, response.headers)
	local is_list = response.body:find "^%s*%[" and not is_single_entry(call, q, url, body)
	if is_list and not q.next and (link or why) then return read(call, q, nil, listing) end
	if not q.next and (link or why) then listing.unpaged = q end
	return body, response
end

-- (waits) The answer to a further question: without `items` it is the answer itself; false where it is optional, and we
-- may not know it.
local function learn(call, q, listing)
	local answer, why, code
	if q.items then
		answer, why, code = read(call, q, nil, listing)
	else
		answer, why, code = read_document(call, q, listing)
	end
	if not answer and q.optional and (code == "denied" or code == "missing") then return false end
	return answer, why, code
end

-- (waits) The answers to the further questions, by name.
local function further(call, listing)
	local names, also = options.sorted(call.o.also or {}), {}
	local answers, why, code = task.map(names, function(name) return learn(call, call.o.also[name], listing) end)
	if not answers then return nil, why, code end
	for i, name in ipairs(names) do also[name] = answers[i] end
	return also
end

-- (waits) Who this machine is, as a person said or its metadata says -> text | false: by its address | nil, ...
local function myself(call)
	local mine = call.here.self or call.o.self or false
	if type(mine) ~= "table" then return mine end
	local id, why, code = rest.metadata(call.o.what, mine, call.deadline, { once = call.part })
	if not id and call.part then return false end -- it may be another cloud's
	return id, why, code
end

-- A look ------------------------------------------------------------------------------------------

-- Returns every instance of the account, selected or not.
local function search(call, listing)
	local all = {}
	for _, query in ipairs(call.o.search or { {} }) do
		local items, message, code = read(call, call.o, query, listing)
		if not items then return nil, message, code end
		table.move(items, 1, #items, #all + 1, all)
	end
	return all
end

-- Sends the requests of one discovery, concurrently if possible, and returns a rest.Listing.
local function look(call)
	local o, listing = call.o, { here = call.here, missing = call.missing }
	local results, message, code = task.all(
		function() return myself(call) end,
		function() return read(call, o, o.select, listing) end,
		function() return further(call, listing) end,
		function()
			if o.always_search or o.select and o.gone == "dead" and call.missing[1] then return search(call, listing) end
			return false
		end)
	if not results then return nil, message, code end
	listing.self, listing.selected, listing.also = results[1] or nil, results[2], results[3]
	listing.all = results[4] or nil
	local function fetch(q) return learn(call, q, listing) end
	local incomplete = o.details and o.details(listing.selected, listing.also, fetch)
	listing.incomplete = listing.incomplete or incomplete
	if o.select and not listing.all and rest.needs_search(o, listing) then
		listing.all, message, code = search(call, listing)
		if not listing.all then return nil, message, code end
	end
	return listing
end

local function count_belonging(instances)
	local count = 0
	for _, instance in ipairs(instances) do
		if not instance.why then count = count + 1 end
	end
	return count
end

local function discover(o, asked)
	local _ <close> = http.hold() -- one handshake serves the questions that follow one another
	local call = { o = o, deadline = asked.deadline or task.now() + 60, missing = asked.missing or {}, here = {},
		part = asked.part }
	local why, code, got, list
	if o.here then
		call.here, why, code = o.here(call.deadline, call.part)
		if not call.here then return nil, why, code end
	end
	got, why, code = look(call)
	if code == "conflict" then code = "http" end -- or it would say that the list lacks this machine
	if not got then return nil, why, code end
	list, why = rest.inventory(o, got)
	if list and o.belongs and got.unpaged and count_belonging(list.instances) < #list.instances then
		mark_truncated(call, got.unpaged, got, "only the first was read, and `belongs` has rejected a member's instance; "
			.. "set the request's `items` and `next`, or `next = function() end` if it has one page")
		list, why = rest.inventory(o, got)
	end
	if not list then return nil, ("%s: %s"):format(o.what, why), "parse" end
	list.self = inventory.own(list.self, asked)
	local empty = not list.instances[1]
	list, why, code = inventory(list)
	if not list then
		if empty and got.incomplete then return nil, ("%s found no instances: %s"):format(o.what, got.incomplete), code end
		return nil, ("%s: %s%s"):format(o.what, why, got.incomplete and ". Possible cause: " .. got.incomplete or ""), code
	end
	-- An instance that only `search` finds would otherwise drop out again as soon as its member is not missing.
	o.always_search = o.search and count_belonging(list.instances) > #got.selected
	return list
end

-- The maker ---------------------------------------------------------------------------------------

-- A provider of the machines that this API lists.
---@param given provider.json
---@return fun(ask: Ask): Inventory|nil, string?, Code?
local function json(given)
	local o = options.read("provider.json", given, OPTIONS)
	local wrong = problem(o)
	if wrong then error(wrong, 2) end
	o.quiet = {}
	local host = type(o.endpoint) == "string" and o.endpoint:match "^%a+://([^/]*)" or ""
	o.what = o.what or host:gsub("^.*@", ""):match "^[^:]+" or "provider.json"
	local names = type(o.token_variable) == "string" and { o.token_variable } or o.token_variable
	if not o.token and (o.token_file or names) then o.token = rest.token { file = o.token_file, variables = names } end
	return function(asked) return discover(o, asked or {}) end
end

return { json = json }
