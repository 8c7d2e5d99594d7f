-- The secret that opens a service: where it is read, how often, and what is done with one that was refused.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local scratch = require "spec.support.scratch"
local token = require "cloud.rest.token"

describe("cloud.rest.token", function()
	local here, getenv, environment
	before_each(function()
		here, getenv, environment = scratch.new(), os.getenv, {}
		os.getenv = function(name) return environment[name] end -- luacheck: ignore 122
	end)
	after_each(function()
		os.getenv = getenv -- luacheck: ignore 122
		here:remove()
	end)

	it("is read once, and again when it was refused", function()
		local reads, deadlines = 0, {}
		local get = token.new(function(deadline)
			reads, deadlines[#deadlines + 1] = reads + 1, deadline
			return "token-" .. reads, "there"
		end)
		local first = get(nil, 10)
		assert.same({ text = "token-1", where = "there" }, first)
		assert.equal(first, get(nil, 20))
		local second = get(first, 30)
		assert.equal("token-2", second.text)
		assert.equal("[secret] [secret]", log.redact "token-1 token-2")
		assert.equal(second, get(first, 40)) -- by another who had the old one
		assert.same({ 10, 30 }, deadlines)
	end)

	it("is one word, or none", function()
		for _, text in ipairs { "", "a b", "a\n", "a\0" } do
			local fault = text == "" and "is empty" or "contains whitespace or a control character"
			assert.same({ nil, "the token from there " .. fault, "parse" }, { token.new(function() return text, "there" end)() })
		end
		assert.same({ nil, "no", "denied" }, { token.new(function() return nil, "no", "denied" end)() })
	end)

	it("is in a file, or in the first variable that is set", function()
		environment = { A = "", B = "b", C = "c" }
		assert.same({ "b", "the variable B" }, { token.find { variables = { "A", "B", "C" } } })
		local path = here:write("token", " secret\n")
		assert.same({ "secret", "the file " .. path }, { token.find { file = path, variables = { "B" } } })
		assert.equal("missing", (select(3, token.find { file = here:path "none", variables = { "B" } })))
		assert.same({ nil, "no API token; set the option `token_file` or the environment variable A or D", "auth" }, { token.find { variables = { "A", "D" } } })
		for _, source in ipairs { {}, { variables = {} } } do
			assert.same({ nil, "no API token; set the option `token_file`", "auth" }, { token.find(source) })
		end
	end)

	it("is not shown again for a while after it was refused, until it is another one", function()
		environment = { A = "old" }
		local get = token.given { variables = { "A" } }
		local held = assert(get())
		local again, why, code = get(held)
		assert.same({ nil, "auth" }, { again, code })
		assert.matches("the token from the variable A was rejected", why)
		assert.is_nil((get()))
		environment.A = "new"
		assert.equal("new", get().text)
	end)

	it("follows its file, and keeps the last token while the file is empty", function()
		local get = token.given { file = here:write("token", "first-token") }
		assert.equal("first-token", get().text)
		here:write("token", "")
		assert.equal("first-token", get().text)
		here:write("token", "second-token")
		assert.equal("second-token", get().text)
	end)
end)
