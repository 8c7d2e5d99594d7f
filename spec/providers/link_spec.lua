-- provider.json and APIs that paginate with the Link header.
-- SPDX-License-Identifier: MIT
local http_mock = require "testing.http_mock"
local provider = require "providers.provider"

local API = "https://cmdb.example"
local A, B = '[{"name":"a","ip":"10.99.0.1"}]', '[{"name":"b","ip":"10.99.0.2"}]'

local function page(body, target)
	return { body = body, headers = { Link = ("<%s>; rel=next"):format(target) } }
end

-- Returns the inventory and the requests. The mock raises for a URL that is not in `pages`.
local function discover(pages, definition)
	local responses, o = {}, definition or {}
	for path, response in pairs(pages) do responses["GET " .. API .. path] = response end
	local mock = http_mock.start(responses)
	o.endpoint, o.path, o.machine, o.gone, o.self = API, "/hosts", { id = "name", private_v4 = "ip" }, "dead", "a"
	o.token = function() return { text = "link-token", where = "the spec" } end
	local list, message = provider.json(o) { missing = { { name = "b" }, { name = "c" } } }
	return assert(list, message), mock.calls
end

describe("provider.json with a Link header", function()
	after_each(http_mock.stop)

	it("reads every page, past an empty one and from any header line", function()
		local list, calls = discover {
			["/hosts"] = { body = A, headers = { LINK = "</hosts>; rel=first", Link = "<?page=2>; rel=next" } },
			["/hosts?page=2"] = page("[]", API .. "/more/3"), ["/more/3"] = page("[]", "4"), ["/more/4"] = B,
		}
		assert.same({ true, 2, { "c" } }, { list.complete, #list.instances, list.forgotten })
		assert.equal("Bearer link-token", calls[4].headers.Authorization)
	end)

	for reason, target in pairs {
		["another origin"] = "https://other.example/hosts", ["malformed"] = "a> <b", ["already read"] = "/hosts",
	} do
		it("reports an incomplete list and no deletion: " .. reason, function()
			local list, calls = discover { ["/hosts"] = page(A, "?page=2"), ["/hosts?page=2"] = page("[]", target) }
			assert.same({ false, {}, 2 }, { list.complete, list.forgotten, #calls })
			assert.matches(reason, list.why)
		end)

		it("does the same for an `also` list: " .. reason, function()
			local list = discover({ ["/hosts"] = A, ["/disks"] = page("[]", (target:gsub("hosts", "disks"))) },
				{ also = { disks = { path = "/disks", items = "" } } })
			assert.same({ false, {} }, { list.complete, list.forgotten })
			assert.matches("/disks.*" .. reason, list.why)
		end)
	end

	it("reads every page of an `also` list, with or without `items`", function()
		for _, request in ipairs { { path = "/disks", items = "" }, { path = "/disks" } } do
			local list = discover({ ["/hosts"] = A, ["/disks"] = page("[1]", "?page=2"), ["/disks?page=2"] = "[2,3]" },
				{ also = { disks = request }, desired = function(also) return #also.disks end })
			assert.same({ true, 3 }, { list.complete, list.desired })
		end
	end)

	for name, case in pairs {
		["an object"] = { '{"size":3,"disks":[1]}', { path = "/more" } },
		["an empty object"] = { "{}", { path = "/more" } },
		["the newest entry"] = { "[3]", { path = "/more", query = { n = 1 } }, "?n=1" },
		["the newest entry, with the query in its path"] = { "[3]", { path = "/more?n=1" }, "?n=1" },
		["the newest of `items`"] = { '{"all":[3]}', { path = "/more", query = { n = 1 }, items = "all" }, "?n=1" },
	} do
		it("sends one `also` request for " .. name, function()
			for _, target in ipairs { "?page=2", "https://other.example/" } do
				local list, calls = discover({ ["/hosts"] = A, ["/more" .. (case[3] or "")] = page(case[1], target) },
					{ also = { more = case[2] } })
				assert.same({ true, 2 }, { list.complete, #calls })
			end
		end)
	end

	it("pages the instances, and an `also` query with several entries", function()
		local list = discover({
			["/hosts?n=1"] = page(A, "/2"), ["/2"] = B,
			["/disks?n=2"] = page("[1,2]", "/3?n=2"), ["/3?n=2"] = page("[3]", "/4"), ["/4"] = "[4]",
		}, { query = { n = 1 }, also = { disks = { path = "/disks", query = { n = 2 } } },
			desired = function(also) return #also.disks end })
		assert.same({ 2, 4 }, { #list.instances, list.desired })
	end)

	-- Returns 40 pages that each link the next.
	local function endless(body_of)
		local pages = {}
		for i = 1, 40 do pages[i == 1 and "/hosts" or "/" .. i] = page(body_of(i), "/" .. i + 1) end
		return pages
	end

	it("ends a list after ten empty pages in a row", function()
		local list, calls = discover(endless(function(i) return i == 1 and A or i == 11 and B or "[]" end))
		assert.same({ true, 2, 21 }, { list.complete, #list.instances, #calls })
	end)

	it("counts a page as empty if its list is null or missing, although another value changes", function()
		for _, empty in ipairs { '{"hosts":null,"links":[%d]}', '{"links":[%d]}', '{"hosts":[],"links":[%d]}' } do
			for _, items in ipairs { "hosts", function(body) return body.hosts end } do
				local list, calls = discover(endless(function(i) return i == 1 and '{"links":[1],"hosts":' .. A .. "}" or empty:format(i) end),
					{ items = items })
				assert.same({ true, 1, 11 }, { list.complete, #list.instances, #calls })
			end
		end
	end)

	it("takes a last page with a null list for empty, but not an unreadable page", function()
		local function outcome(second)
			local ok, list = pcall(discover, { ["/hosts"] = page('{"ok":true,"hosts":' .. A .. "}", "/2"), ["/2"] = second,
				["/3"] = '{"hosts":[]}' }, { items = "hosts" })
			return ok and list.complete
		end
		assert.is_true(outcome '{"ok":true,"hosts":null}')
		for _, body in ipairs { '{"error":"shard down"}', '{"error":"shard down","hosts":null}', '{"ok":false,"hosts":null}', '{"hosts":{"b":{}}}',
			'{"error_count":1,"hosts":null}', '{"pagination":{"error":"expired"},"hosts":null}' } do
			assert.same({ false, false }, { outcome(body), outcome(page(body, "/3")) })
		end
	end)

	it("does not end a list with pages that have a new field instead of the list", function()
		assert.error_matches(function()
			discover(endless(function(i) return i == 1 and '{"error":null,"hosts":' .. A .. "}" or '{"error":"down"}' end),
				{ items = "hosts" })
		end, "no instance list")
	end)

	it("does not let `belongs` reject a member on the first page of an `also` object", function()
		for _, belongs in ipairs { true, false } do
			local list, calls = discover({ ["/hosts"] = A, ["/group"] = page('{"b":true}', "?page=2") },
				{ also = { group = { path = "/group" } }, belongs = function() return belongs end })
			assert.same({ belongs, 2 }, { list.complete, #calls })
		end
	end)

	it("does not count a page as empty if `items` has dropped its entries", function()
		local function with_address(body)
			local _, host = next(body.hosts)
			return { host and host.ip and host }
		end
		for _, other in ipairs { '[{"name":"x%d"}]', '{"x%d":{}}' } do
			local list, calls = discover(endless(function(i)
				return ('{"page":%d,"hosts":%s}'):format(i, i == 1 and A or i < 20 and other:format(i) or i == 20 and B or "[]")
			end), { items = with_address })
			assert.same({ 2, 30 }, { #list.instances, #calls })
		end
	end)

	it("follows `next` past any number of empty pages", function()
		local list = discover(endless(function(i)
			return i < 30 and ('{"hosts":[],"next":"/%d"}'):format(i + 1) or '{"hosts":' .. A .. "}"
		end), { items = "hosts", next = "next" })
		assert.equal(1, #list.instances)
	end)

	it("starts again after an expired cursor, which is no loop", function()
		local list = discover { ["/hosts"] = page(A, "?page=2"), ["/hosts?page=2"] = { { status = 410 }, B } }
		assert.same({ true, 2 }, { list.complete, #list.instances })
	end)

	it("fails if a later page does", function()
		assert.error_matches(function()
			discover { ["/hosts"] = page(A, "?page=2"), ["/hosts?page=2"] = { status = 404 } }
		end, "status 404")
	end)

	it("ignores the header if the definition has `next`", function()
		local list, calls = discover({ ["/hosts"] = page(A, "?page=2") }, { next = "next" })
		assert.same({ true, 1 }, { list.complete, #calls })
	end)
end)
