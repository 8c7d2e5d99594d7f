-- url.lua - addresses of questions: {word} in them stands for what is known already.
-- SPDX-License-Identifier: MIT
local tables = require "util.tables"

local url = {}

-- Percent-encodes everything but letters, digits, - . _ ~ and the characters of `keep`, as AWS signatures require.
function url.encode(text, keep)
	return (text:gsub("[^%w%-._~" .. (keep or "") .. "]", function(byte) return ("%%%02X"):format(byte:byte()) end))
end

local function filled(text, here, encode)
	return (text:gsub("{([%w_]+)}", function(word)
		local value = here[word]
		if value == nil then
			error(("cannot build the request URL from %s: undefined placeholder {%s}; return a value for it from the "
				.. "provider's `here` function, or pass one to `rest.url`"):format(text, word), 0)
		end
		return encode and url.encode(tostring(value), "/") or tostring(value)
	end))
end

-- The beginning of every address of a service.
---@param endpoint string|fun(here: table): string
---@return string
function url.base(endpoint, here)
	local text = type(endpoint) == "function" and endpoint(here) or filled(endpoint, here)
	return (text:gsub("/+$", ""))
end

-- "?a=1&b=2", sorted, without those that are empty; "" where there is nothing.
---@param parts table[]  tables of values by name; a later one goes before an earlier
---@return string
function url.query(parts, here)
	local all, pairs_ = {}, {}
	for _, part in ipairs(parts) do
		for key, value in pairs(part) do
			local text = filled(tostring(value), here)
			all[key] = text ~= "" and text or nil
		end
	end
	for i, key in ipairs(tables.sorted(all)) do pairs_[i] = url.encode(key) .. "=" .. url.encode(all[key]) end
	return pairs_[1] and "?" .. table.concat(pairs_, "&") or ""
end

-- Where a question goes.  `following` is what the page before said of the next: an address, of which host and scheme
-- are not followed, since the token is for this service, or a text for the parameter `page`.
---@param q {path: string, query: table?, page: string?}
---@return string
function url.of(base, q, here, selected, following)
	local rest = following and (following:match "^%a+://[^/]*(/.*)$" or following:match "^/.*$")
	if rest then return base:match "^%a+://[^/]*" .. rest end
	local page = following and { [q.page or "page"] = following }
	return base .. filled(q.path, here, true) .. url.query({ q.query or {}, selected or {}, page or {} }, here)
end

return url
