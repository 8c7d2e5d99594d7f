-- readme_spec.lua - the README is true: its blocks are taken from the file and run, in order, as a
-- reader would, in one shell and one empty directory.
--
--	```lua   a file of the name in its first line, "-- NAME.lua - ..."; it is written there first
--	```sh    run; its last command must succeed.  Lines of `make` are looked up, not run.  The README's `run` and
--	         `supervise` need other nodes, so they become `check`; spec/integration/examples/readme_spec.lua runs them
--	```text  what the block before it printed
--
-- A block that begins with `etcd-bootstrap status` or `plan` only looks, so it is asked again until it says
-- what the README says.  Compared are texts in which blanks count once, our own addresses stand for
-- 127.71.0.x, ids (8 or more hex digits) are told apart but need not be the same ones, any member
-- may lead, the version is that of the etcd here, and lines come in any order, for etcd sorts
-- members by id.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"
local task = require "core.task"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"
local ADDRESSES = "127.71.0."

-- The fenced blocks of a document: {kind, text, line}[]
local function blocks(path)
	local list, open, n = {}, nil, 0
	for line in io.lines(path) do
		n = n + 1
		local fence = line:match "^%s*```(.*)$"
		if fence and open then
			open = nil
		elseif fence then
			open = { kind = fence, line = n, text = "" }
			list[#list + 1] = open
		elseif open then
			open.text = open.text .. line .. "\n"
		end
	end
	return list
end

local function file_name(block)
	return block.kind == "lua" and block.text:match "^%-%- ([%w_/-]+%.lua)%f[%W]"
end

local function makes(block)
	return block.kind == "sh" and block.text:find "^make"
end

-- One shell for all blocks, as a reader has one terminal.
local Shell = {}
Shell.__index = Shell

local function shell(dir, path)
	local self = setmetatable({ dir = dir, count = 0 }, Shell)
	self.pipe = assert(io.popen(("cd %s && PATH=%s:$PATH exec bash 2>.shell"):format(dir, path), "w"))
	return self
end

local function read(path)
	local file <close> = io.open(path, "rb")
	return file and file:read "a"
end

-- Runs a block -> its exit status, what it printed
function Shell:run(text)
	self.count = self.count + 1
	local base = ("%s/.block%d"):format(self.dir, self.count)
	assert(fs.write(base .. ".sh", text))
	self.pipe:write((". %s.sh >%s.out 2>&1; echo $? >%s.new; mv %s.new %s.status\n"):format(base, base, base, base, base))
	self.pipe:flush()
	local limit = task.now() + 180
	while not read(base .. ".status") do
		if task.now() > limit then error("this block does not end:\n" .. text) end
		task.sleep(0.02)
	end
	return tonumber(read(base .. ".status")), read(base .. ".out")
end

function Shell:close()
	self.pipe:write "kill -9 $(jobs -p); wait\n"
	self.pipe:close()
end

local ID = "%f[%w]%x%x%x%x%x%x%x%x+%f[%W]"

-- What need not be the same from run to run, and `of` for each id.
local function plain(text, of)
	local lines = {}
	text = text:gsub("leader +healthy", "follower healthy"):gsub("%d+ kB", "SIZE"):gsub("[%d.]+ seconds", "TIME")
	text = text:gsub(" +origin: bootstrap[^\n]*", "") -- a node that starts after the others have quorum lacks it
	for line in text:gsub("leader %x+", "leader SOMEBODY"):gsub(" +", " "):gmatch "[^\n]+" do
		lines[#lines + 1] = line
	end
	local function without_ids(line) return (line:gsub(ID, "")) end
	table.sort(lines, function(a, b) return without_ids(a) < without_ids(b) end)
	return (table.concat(lines, "\n"):gsub(ID, of))
end

local function ids(text)
	local list = {}
	plain(text, function(id) list[#list + 1] = id end)
	return list
end

-- compare(said, written) -> both with their ids named alike: a pair of ids that once stood at one
-- place of two equal texts is one id from then on.
local function comparer()
	local said_names, written_names, count = {}, {}, 0
	return function(said, written)
		local ours = setmetatable({}, { __index = said_names })
		local theirs = setmetatable({}, { __index = written_names })
		local n, here = count, ids(said)
		for i, id in ipairs(ids(written)) do
			if not theirs[id] and here[i] and not ours[here[i]] then
				n = n + 1
				ours[here[i]], theirs[id] = "ID" .. n, "ID" .. n
			end
		end
		local a = plain(said, function(id) return ours[id] end)
		local b = plain(written, function(id) return theirs[id] end)
		if a == b then said_names, written_names, count = ours, theirs, n end
		return a, b
	end
end

describe("the README", function()
	local all = blocks "README.md"

	it("is made of blocks that this spec knows, with a policy and commands", function()
		local seen = {}
		for _, block in ipairs(all) do
			assert.truthy(({ lua = true, sh = true, text = true })[block.kind], "line " .. block.line)
			assert.truthy(block.kind ~= "lua" or file_name(block), "line " .. block.line)
			seen[block.kind] = (seen[block.kind] or 0) + 1
		end
		assert.truthy(seen.lua and seen.sh)
	end)

	it("names targets of the Makefile only", function()
		local named = {}
		for _, block in ipairs(all) do
			for line in (makes(block) and block.text or ""):gmatch "[^\n]+" do
				local target = line:match "^make%s+([%l-]+)"
				named[target or "all"] = true
				local result = assert(proc.run { "make", "-n", target or "all", timeout = 60 })
				assert.equal(0, result.status, line .. "\n" .. result.stderr)
			end
		end
		assert.truthy(named.demo and named.test)
	end)

	it("shows a spec that fails without the policy's rule", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		for _, block in ipairs(all) do
			if file_name(block) then here:write(file_name(block), (block.text:gsub(", decide = decide", ""))) end
		end
		assert.matches("0 successes / 1 failure / 0 errors", scripts.run_in(here.dir, "test").stdout, 1, true)
	end)

	local function does_what_it_says(document)
		if not os.execute "command -v etcd >/dev/null" then return pending "no etcd here" end
		local here = scratch.new()
		local version = assert(proc.run { "etcd", "--version", timeout = 20 }).stdout:match "etcd Version: (%S+)"
		local prefix = ("127.%d.%d."):format(224 + proc.pid() // 250 % 30, proc.pid() % 250)
		local function replaced(text, from, to) return (text:gsub(from:gsub("%.", "%%."), to)) end
		local compare = comparer()
		local sh = shell(here.dir, assert(proc.run { "realpath", BINARY }).stdout:match "^(.*)/")
		local looks, status, said, replaced_by_check

		local function run(block)
			local text = replaced(block.text, ADDRESSES, prefix)
			if document == "README.md" then
				text = text:gsub("^(etcd%-bootstrap) supervise", "%1 run")
					:gsub("^(etcd%-bootstrap) run ([^&]*).*", "%1 check --strict %2")
			end
			replaced_by_check = text:find "^etcd%-bootstrap check"
			local command = text:match "^etcd%-bootstrap (%l+)"
			looks = (command == "status" or command == "plan") and text
			status, said = sh:run(text)
			assert.truthy(looks or status == 0, ("line %d: %s"):format(block.line, said))
		end

		local function compare_with(block)
			local limit = task.now() + 180
			local written = block.text:gsub("version %d+%.%d+%.%d+", "version " .. version):gsub("healthy +[%d.]+", "healthy " .. version)
			local a, b = compare(replaced(said, prefix, ADDRESSES), written)
			while looks and (a ~= b or status ~= 0) and task.now() < limit do
				task.sleep(0.2)
				status, said = sh:run(looks)
				a, b = compare(replaced(said, prefix, ADDRESSES), written)
			end
			assert.equal(b, a, "line " .. block.line)
			assert.equal(0, status, "line " .. block.line)
		end

		local ok, why = pcall(function()
			for _, block in ipairs(blocks(document)) do
				if block.kind == "lua" then here:write(file_name(block), replaced(block.text, ADDRESSES, prefix)) end
			end
			for _, block in ipairs(blocks(document)) do
				if block.kind == "text" then
					if not replaced_by_check then compare_with(block) end
				elseif block.kind ~= "lua" and not makes(block) then
					run(block)
				end
			end
		end)
		sh:close()
		here:remove()
		if not ok then error(why, 0) end
	end

	for _, document in ipairs { "README.md", "docs/guides/quick-start.md", "docs/guides/recording.md" } do
		it("does what it says: " .. document, function() return does_what_it_says(document) end)
	end
end)

-- The policies in a block: the whole of it, or each of its lines that is a key of one.
local function policies(text)
	if text:find "discover%s*=" and text:find "return {" then return { text } end
	local list = {}
	for line in text:gmatch "[^\n]+" do
		if line:find "^discover" then list[#list + 1] = ("return { %s\n}"):format(line) end
	end
	return list
end

describe("the manual", function()
	it("lists every page in docs/README.md, to which the README links", function()
		assert.matches("](docs/README.md)", read "README.md", 1, true)
		local pages = assert(proc.run { "find", "docs", "-name", "*.md", "!", "-name", "README.md", timeout = 60 }).stdout
		for page in pages:gmatch "docs/([^\n]+)" do assert.matches("](" .. page .. ")", read "docs/README.md", 1, true) end
	end)

	for _, document in ipairs { "docs/reference/providers.md", "docs/guides/providers.md", "docs/guides/supervisor.md",
		"docs/runbooks/upgrade.md", "docs/guides/backups.md", "docs/guides/point-in-time.md", "docs/guides/vsphere.md",
		"docs/guides/maintenance.md", "docs/guides/resizing.md" } do
		it("has only Lua that loads, and policies that check: " .. document, function()
			local here, checked = scratch.new(), 0
			for _, block in ipairs(blocks(document)) do
				local lua = block.kind == "lua" and block.text or ""
				assert.truthy(load("return {" .. lua .. "}") or load(lua, ("@%s:%d"):format(document, block.line)))
				for _, text in ipairs(policies(lua)) do
					local path = here:write(file_name(block) or "p.lua", text)
					local result = assert(proc.run { BINARY, "check", path, timeout = 20 })
					assert.equal(0, result.status, ("%s:%d: %s"):format(document, block.line, result.stderr))
					checked = checked + 1
				end
			end
			assert.truthy(checked >= 1, checked)
			here:remove()
		end)
	end
end)
