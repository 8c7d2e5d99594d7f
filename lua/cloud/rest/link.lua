-- Finds the next page of a list in a Link header (RFC 8288).  No I/O.
-- SPDX-License-Identifier: MIT
local link = {}

local DEFAULT_PORTS = { http = "80", https = "443" }
local MALFORMED = "the Link header is malformed"

-- Returns the parameter value at `start`, quoted or not, and the position after it.
local function read_value(header, start)
	if header:sub(start, start) ~= '"' then return header:match('^([^;,<"]*)()', start) end
	local at = header:find('["\\]', start + 1)
	while at and header:sub(at, at) == "\\" do at = header:find('["\\]', at + 2) end
	if not at then return nil end
	return header:sub(start + 1, at - 1):gsub("\\(.)", "%1"), at + 1
end

-- Returns one link's parameters and the position after them.  The first of a repeated parameter counts.
local function read_parameters(header, at)
	local parameters = {}
	while header:find("^%s*;", at) do
		local name, value
		name, at = header:match('^%s*;%s*([^%s=;,<"]*)%s*()', at)
		local start = header:match("^=%s*()", at)
		if start then value, at = read_value(header, start) end
		if not at then return nil end
		parameters[name:lower()] = parameters[name:lower()] or value
	end
	return parameters, at
end

-- Returns the links with the relation type "next", or nil if the header is malformed.
local function next_links(header)
	local links, at = {}, 1
	while header:find("[^%s,]", at) do
		local target, after = header:match("^[%s,]*<([^<>]*)>()", at)
		if not target then return nil end
		local parameters, stop = read_parameters(header, after)
		if not (parameters and stop and parameters.rel) or header:find("^%s*[^%s,]", stop) then return nil end
		if (" " .. parameters.rel:lower() .. " "):find "[%s,']next[%s,']" then
			table.insert(links, { target = target, anchor = parameters.anchor })
		end
		at = stop
	end
	return links
end

-- Splits a URI reference, and drops its fragment.
local function split(reference)
	local scheme, after_scheme = reference:match "^(%a[%w+.-]*):()"
	local authority, after_authority = reference:match("^//([^/?#]*)()", after_scheme)
	local path, query = reference:match("^([^?#]*)([^#]*)", after_authority or after_scheme)
	return { scheme = scheme and scheme:lower(), authority = authority, path = path, query = query }
end

local function origin(scheme, authority)
	local host = authority:lower():gsub("^.*@", ""):gsub(":" .. (DEFAULT_PORTS[scheme] or "") .. "$", "")
	return scheme .. "://" .. host
end

local function remove_dot_segments(path)
	local segments = {}
	for segment, after in path:gmatch "/([^/]*)()" do
		if segment == ".." then table.remove(segments) end
		if segment ~= "." and segment ~= ".." then
			table.insert(segments, segment)
		elseif after > #path then
			table.insert(segments, "")
		end
	end
	return "/" .. table.concat(segments, "/")
end

-- Resolves a reference (RFC 3986, section 5.2); nil for another origin.  The result's scheme and authority are copied
-- from `url`, so that it does not matter how libcurl would have read those of the reference.
local function resolve(url, reference)
	local base, target = split(url), split(reference)
	local path, query = target.path, target.query
	if target.scheme or target.authority then
		local own = origin(base.scheme, base.authority)
		if origin(target.scheme or base.scheme, target.authority or "") ~= own then return nil end
	elseif path == "" then
		path, query = base.path, query == "" and base.query or query
	elseif not path:find "^/" then
		path = (base.path:match "^.*/" or "/") .. path
	end
	path = remove_dot_segments(path):gsub("@", "%%40") -- rest.request takes "@" for the end of a mistyped password
	return base.scheme .. "://" .. base.authority .. path .. query
end

---Returns the URL of the next page, or nil after the last.  Fails if there may be one that cannot be requested.
---@param url string  of the request
---@param header string?  the response's Link lines, joined with commas
---@return string?, string?, Code?
function link.next(url, header)
	if not header or not header:lower():gsub("\\", ""):find "next" then return nil end -- however malformed it is
	local links, found = next_links(header), nil
	if not links then return nil, MALFORMED, "parse" end
	for _, candidate in ipairs(links) do
		if candidate.target:find "[%s%c]" then return nil, MALFORMED, "parse" end
		local target = resolve(url, candidate.target)
		if not target then
			return nil, "the Link header points to another origin (scheme, host or port) than the endpoint", "parse"
		end
		if found and found ~= target or candidate.anchor and resolve(url, candidate.anchor) ~= resolve(url, "") then
			return nil, "the Link header is ambiguous about the next page", "parse"
		end
		found = target
	end
	return found
end

return link
