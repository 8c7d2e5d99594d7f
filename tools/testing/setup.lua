-- Installs and builds what test tiers need.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local task = require "util.task"

local setup = {}

local COMMANDS = {
	deps = "tools/deps python", -- the other installers may need a virtual environment
	go = "tools/go/build",
	python = "tools/python/install",
	conda = "tools/conda/install",
	node = "tools/node/install",
	debian = "tools/debian",
	-- One target at a time: `dist` deletes and rebuilds what `deb` and `tar` write.
	make = 'each() { for target; do make --silent -j"$(nproc)" BUILD="$BUILD" "$target" || return; done; }; each',
}

-- Returns the words that the tiers list for one installer, each once.
local function arguments(needs, kind)
	local words, seen = {}, {}
	for _, need in ipairs(needs) do
		for _, word in ipairs(need[kind] or {}) do
			if not seen[word] then words[#words + 1], seen[word] = word, true end
		end
	end
	return table.concat(words, " ")
end

local function run(kind, words)
	local began = task.now()
	local succeeded = assert(proc.spawn { "bash", "-c", COMMANDS[kind] .. " " .. words }):wait().status == 0
	if task.now() - began > 1 then print(("%-48s %4.0f s"):format("set-up: " .. kind, task.now() - began)) end
	return succeeded
end

---(waits) Installs Debian's packages, and then everything else concurrently. Returns the number of failed builds. A
---server that cannot be installed is no failure here: the specs that need it are skipped.
---@param needs table<string, string[]>[]  as in TestTier
---@return integer
function setup.run(needs)
	local kinds, failed = {}, 0
	for kind in pairs(COMMANDS) do
		if kind ~= "deps" and arguments(needs, kind) ~= "" then kinds[#kinds + 1] = kind end
	end
	if kinds[1] or arguments(needs, "deps") ~= "" then run("deps", arguments(needs, "deps")) end
	task.map(kinds, function(kind)
		if not run(kind, arguments(needs, kind)) and kind == "make" then
			failed = 1
			print("failed: make " .. arguments(needs, kind))
		end
		return true
	end)
	return failed
end

return setup
