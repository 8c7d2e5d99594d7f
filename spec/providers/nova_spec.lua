-- The OpenStack provider against a Nova with an unreachable cell.
-- SPDX-License-Identifier: MIT
local clouds = require "spec.providers.clouds"
local json = require "core.json"
local served = require "spec.providers.served"

local CLOUD = clouds["openstack.tags"]

served.describe("openstack with a cell down", function(s)
	local first, second = { id = "1", name = "etcd-1", address = "10.99.0.1" }, { id = "2", name = "etcd-2", address = "10.99.0.2" }
	local missing = { { name = "etcd-3", peer_urls = { "http://10.99.0.3:2380" } } }

	local function discover(self, members)
		return s:look(function(o)
			o.self = self
			return CLOUD.make(o)
		end, CLOUD.environment(s.host), members)
	end

	-- Nova lists a stub for server 3 only if the request has no paging, sorting or filter parameter.
	local function serve_one_page()
		local page = CLOUD.page { first, second }
		local with_stub = assert(json.decode(page))
		table.insert(with_stub.servers, { id = "3", status = "UNKNOWN" })
		s.server:say({ path = CLOUD.list .. "?", answers = { { body = page } } },
			{ path = CLOUD.list, answers = { { body = json.encode(with_stub) } } }, table.unpack(CLOUD.others()))
	end

	it("reports an incomplete list and no deleted server", function()
		serve_one_page()
		local list = assert(discover("1", missing))
		assert.same({ "1 live, 2 live", false, {} }, { served.states(list), list.complete, list.forgotten })
		assert.matches("cell.*server 3", list.why)
	end)

	it("does not take a node in that cell for one that lost its tag", function()
		serve_one_page()
		local list, message, code = discover "3"
		assert.same({ nil, "parse" }, { list, code })
		assert.matches("cell.*server 3", message)
	end)

	it("does not conclude from several pages that a server was deleted", function()
		s.server:say({ path = CLOUD.list .. "?marker=1", answers = { { body = CLOUD.page { second } } } },
			{ path = CLOUD.list, answers = { { body = CLOUD.page({ first }, 1) } } }, table.unpack(CLOUD.others()))
		local list = assert(discover("1", missing))
		assert.same({ "1 live, 2 live", false, {} }, { served.states(list), list.complete, list.forgotten })
		assert.matches("etcd%-3.*paginated", list.why)
		assert.is_true(assert(discover "1").complete)
	end)
end)
