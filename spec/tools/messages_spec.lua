-- tools/messages.lua, on small source trees.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

describe("tools/messages.lua", function()
	local here

	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	-- Returns the numbers of the lines that it reports.
	local function check(text, path)
		here:write(path or "lua/util/a.lua", text)
		local result = assert(proc.run { "sh", "-c", 'cd "$1" && exec lua5.4 "$OLDPWD/tools/messages.lua"', "sh", here.dir,
			timeout = 30 })
		local lines = {}
		for number in result.stdout:gmatch "%.lua:(%d+): " do table.insert(lines, tonumber(number)) end
		assert.same({ "", lines[1] and 1 or 0 }, { result.stderr, result.status })
		return lines
	end

	for _, text in ipairs {
		'local transient = NO_RESPONSE[code] or message and message:find "HTTP status 50[34]"',
		'return why:match "^cannot"', 'return plan.reason:match "^[^;]*"', 'return message:match "^(.-)%. (%u.*)$"',
		'return tostring(err):lower():find("timeout", 1, true)', 'return (job.error or ""):gsub("retry.*", "")',
		'return string.find(f.marker_unknown, "marker")', 'return string.match(string.lower(why), "%d%d%d")',
		'return advice:gmatch "`(.-)`"', 'local text = problem.detail; return text:find "503"',
		'return anything:find "does not reach"', 'local LATE = "timed " .. "out"; return anything:find(LATE)',
		"for _, one in ipairs(LIST) do if message:find(one) then return end end", "return message:find(PHRASES.late)",
		'return contains(message, "quorum")', 'return message == "timed out"', 'return "no leader" ~= turn.plan.reason',
		'return why:sub(1, 6) == "cannot"', 'return anything == "this node is paused"',
		'local LATE = "timed out"; return why == LATE', 'return why:find "x" -- external text:',
	} do
		it("reports " .. text, function() assert.same({ 1 }, check(text)) end)
	end

	for _, text in ipairs {
		'return code == "timeout" or problem == "damaged" or why == ""', 'return name:find "%.wal$"',
		'return message:gsub("%c+", " ")', 'return advice:gsub("DATA_DIR", dir)', "return why:find(store.what, 1, true)",
		'return result.stderr:find "no such file"', 'return tables.find(problem, "cause", "paused")',
		'local SPARE = "a spare node"; return { why = SPARE }, one.why == SPARE', '-- why:find "timed out"',
	} do
		it("accepts " .. text, function() assert.same({}, check(text)) end)
	end

	local SEARCH, MARK = 'x = why:find "no leader"', "-- external text: etcd"

	it("lets report/attribution.lua read messages", function()
		assert.same({}, check(SEARCH, "lua/report/attribution.lua"))
	end)

	it("applies a mark to one line, function or file", function()
		local function lines(...) return check(table.concat({ ... }, "\n")) end
		assert.same({ 2 }, lines(SEARCH .. MARK, SEARCH))
		assert.same({ 3 }, lines(MARK, SEARCH, SEARCH))
		assert.same({ 6 }, lines(MARK, "local function f()", SEARCH, SEARCH, "end", SEARCH))
		assert.same({}, lines(MARK, "-- SPDX", "", SEARCH, SEARCH))
	end)

	it("reports a mark that covers nothing", function() assert.same({ 1 }, check("x = 1 " .. MARK)) end)

	it("lets a listed store trim a prefix, and nothing else", function()
		assert.same({ 2 }, check('x = why:gsub("^s3 ", "")\n' .. SEARCH, "lua/stores/s3.lua"))
	end)
end)
