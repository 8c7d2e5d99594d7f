-- STATE_DIR/order.json.
-- SPDX-License-Identifier: MIT
local order_file = require "standing.order_file"
local scratch = require "spec.support.scratch"

describe("order.json", function()
	local FORMAT_1 = [[{"cancelled":["1f"],"issued":"2a","order":{"cluster_id":"a0","command":"restore","committed":true,
		"id":"2a","limits":{"a0":{"index":9,"term":2}},"node":"a","peer_url":"http://10.0.0.1:2380","successor":"b2"}}]]
	local DATA = { state = "member", cluster_id = "160" }
	local here, state

	before_each(function()
		here = scratch.new()
		state = { dir = here.dir }
	end)

	after_each(function() here:remove() end)

	it("keeps the data of its cluster stopped, and no other", function()
		here:write("order.json", "\239\187\191" .. FORMAT_1 .. "\r\n")
		assert.equal("b2", order_file.binding(state, DATA).successor)
		assert.is_nil(order_file.binding(state, { state = "member", cluster_id = "178" }))
	end)

	it("is reported once if it is damaged", function()
		for _, text in ipairs { FORMAT_1:sub(1, 50), (FORMAT_1:gsub('"b2"', "null")) } do
			here:write("order.json", text)
			local logged = scratch.logged(function()
				for _ = 1, 2 do assert.is_nil(order_file.binding(state, DATA)) end
			end)
			assert.equal(1, #logged)
			assert.matches("damaged", logged[1])
		end
	end)

	it("is reported once if it cannot be read", function()
		here:write("order.json/file", "")
		local logged = scratch.logged(function()
			for _ = 1, 2 do assert.is_nil(order_file.binding(state, DATA)) end
		end)
		assert.equal(1, #logged)
		assert.matches("order.json: it is a directory", logged[1])
	end)

	it("is not overwritten if it has a newer format", function()
		here:write("order.json", '{"format":2}')
		assert.matches("format 2", select(2, order_file.write(state, { cancelled = {} })))
	end)
end)
