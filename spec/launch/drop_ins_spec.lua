-- Fuzzes the reader of systemd drop-ins. SEED= chooses other files.
-- SPDX-License-Identifier: MIT
local drop_ins = require "launch.drop_ins"
local scratch = require "spec.support.scratch"

local SEED = tonumber(os.getenv "SEED") or 1

local function pick(list) return list[math.random(#list)] end

local function noise()
	local bytes = {}
	for i = 1, math.random(0, 40) do bytes[i] = pick { "ExecStartPre=x", "\\", "%", string.char(math.random(14, 255)) } end
	return table.concat(bytes)
end

describe("launch.drop_ins", function()
	it("reads the commands in file order, through comments, continuations and resets", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		math.randomseed(SEED)
		for _ = 1, 100 do
			local expected = {}
			for _, name in ipairs { "10-a.conf", "b.conf" } do
				local lines = { pick { "", "\u{FEFF}" } .. "[Service]" }
				for i = 1, math.random(0, 6) do
					local key, clears, comment = pick { "ExecStartPre", "ExecStart" }, math.random(4) == 1, pick { "#", " ;" } .. noise()
					local value = clears and "" or name .. pick { " ", "\\\n", "\\\n" .. comment .. "\n" } .. i
					table.insert(lines, pick { "", comment, "Environment=" .. noise() .. "x" })
					table.insert(lines, pick { "", "\t " } .. key .. pick { "=", " = " } .. value)
					expected[key] = not clears and expected[key] or {}
					if not clears then table.insert(expected[key], name .. " " .. i) end
				end
				here:write("fuzzed.service.d/" .. name, (table.concat(lines, "\n"):gsub("\n", pick { "\n", "\r\n" })))
			end
			assert.same(expected, drop_ins.commands(here.dir .. "/fuzzed.service"), "seed " .. SEED)
		end
	end)
end)
