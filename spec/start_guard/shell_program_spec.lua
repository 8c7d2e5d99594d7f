-- SPDX-License-Identifier: MIT
local shell_program = require "start_guard.shell_program"

describe("a shell program", function()
	local function extract(line)
		local source = "# if this is a comment\nused() {\n\techo $# ${#a}\n}\nunused() {\n\ttrue\n}\nother() {\n\t" .. line .. "\n}\n"
		return function(functions) return shell_program.extract(source, functions, { on = true, off = false }, {}) end
	end

	it("keeps a line only if its condition holds", function()
		assert.same({ "other() {", "\tdate", "}" }, extract "date # if on" "other")
		assert.same({ "other() {", "}" }, extract "date # if off" "other")
		assert.same({ "used() {", "\techo $# ${#a}", "}" }, extract "date" "used")
	end)

	for _, comment in ipairs { "# if of", "# if On", "# if on2", "# if not on", "#if on", "# fi on", "# if on ", "# if" } do
		it(("raises on `%s`, even in a function that the job does not use"):format(comment), function()
			assert.error_matches(function() extract("date " .. comment) "used" end, "date " .. comment, 1, true)
		end)
	end
end)
