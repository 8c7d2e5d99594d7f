-- core.yaml: values, error positions and limits.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local yaml = require "core.yaml"

describe("yaml.decode", function()
	for text, expected in pairs {
		[""] = "null", ["a:\nb: []\nc: {}"] = '{"a":null,"b":[],"c":{}}', ["007: 1\n~: 2"] = '{"007":1,"~":2}',
		["[010, -0b11, 1.5e+3, 1e3, 1.2.3, '1', no]"] = '[8,-3,1500.0,"1e3","1.2.3","1","no"]',
		["[&a {x: 1}, {<<: *a, x: 2}, {'<<': *a}]"] = '[{"x":1},{"x":2},{"<<":{"x":1}}]', ['"a\\0b"'] = [["a\u0000b"]],
	} do
		it("reads " .. json.encode(text), function() assert.equal(expected, json.encode(assert(yaml.decode(text)))) end)
	end

	local expansion = "- &n0 [x]\n"
	for i = 1, 40 do expansion = expansion .. ("- &n%d [*n%d, *n%d]\n"):format(i, i - 1, i - 1) end
	for problem, text in pairs {
		["line 2, column 4: undefined"] = "a: 1\nb: *c", ["recursive alias"] = "&a [*a]", ["single document"] = "a\n---\nb",
		["line 2, column 3: invalid leading UTF-8"] = "a:\n é\xFF", ["unsupported tag"] = "a: !vault b",
		["<< requires"] = "<<: [1]", ["key must be a string"] = "[a]: b", ["1000000 values"] = expansion,
		["64 levels"] = ("["):rep(65) .. ("]"):rep(65), ["16777216 bytes"] = (" "):rep(17 << 20),
	} do
		it("reports " .. problem, function()
			local value, message, code = yaml.decode(text)
			assert.same({ nil, "parse" }, { value, code })
			assert.matches(problem, message, 1, true)
		end)
	end
end)
