-- Every fsync of the C core, as strace sees it. A killed process cannot reveal a missing one, since the page cache
-- outlives it.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"

local TRACED = "trace=/^(write|fsync|(rename|link|unlink|mkdir|rmdir)(at2?)?)$"
local DIRECTORIES = { a = true, b = true, ["b/c"] = true, ["."] = true }
local EIO = "I%l*/[Oo]%l* error" -- glibc says "Input/output error", and musl "I/O error"
local SCRIPT = 'local fs, pipe = require "core.fs", require "core.pipe"; assert(%s)'

-- Each call finds the file a/old, the empty directory b, and the symlink `link` to a/old.
local CASES = {
	{ 'fs.write("a/old", "x")', "write a/TEMPORARY, fsync a/TEMPORARY, rename, fsync a" },
	{ 'fs.write("link", "x")', "write a/TEMPORARY, fsync a/TEMPORARY, rename, fsync a" },
	{ 'fs.create("a/new", "x")', "write a/TEMPORARY, fsync a/TEMPORARY, link, unlink, fsync a" },
	{ 'fs.rehearse("a/new", "x")', "write a/TEMPORARY, fsync a/TEMPORARY, unlink" },
	{ 'fs.append("a/old", "x")', "write a/old, fsync a/old" },
	{ 'fs.rename("a/old", "b/new")', "rename, fsync b, fsync a" },
	{ 'fs.mkdir("b/c/d")', "mkdir, fsync b, mkdir, fsync b/c" },
	{ 'fs.remove("a/old")', "unlink, fsync a" },
	{ 'fs.rmdir("b")', "unlink, fsync ." },
	{ 'fs.sync("a/old")', "fsync a/old" },
	{ 'fs.sync("a")', "fsync a" },
	{ 'pipe.from_stdin("a/new")', "write a/new, fsync a/new" },
}

-- Returns a line of the trace in the words of CASES. arm64 has only the *at calls, and no rmdir.
local function describe_call(line, root)
	local name, path = line:match "^%w+":gsub("at2?$", ""):gsub("rmdir", "unlink"), line:match "^%w+%(%d+<(.-)>"
	if not path then return name end
	return name .. " " .. (path == root and "." or path:sub(#root + 2):gsub("%.etcd%-bootstrap%..*", "TEMPORARY"))
end

-- Runs a call under strace with further options. Returns the result of the process, and its system calls.
local function trace(call, ...)
	local here, calls = scratch.new { in_memory = true }, {}
	local _ <close> = setmetatable({}, { __close = function() here:remove() end })
	here:write("call.lua", SCRIPT:format(call))
	here:write("a/old", "old")
	local result = assert(proc.run {
		"sh", "-ec", 'cd "$1"; shift; mkdir b; ln -s a/old link; exec strace -qq -y -o trace "$@" "$0" lua call.lua <a/old',
		fs.realpath(scripts.binary), here.dir, "-e", TRACED, timeout = 60,
		env = { ASAN_OPTIONS = "detect_leaks=0" }, -- LeakSanitizer does not work under ptrace
		... })
	result.trace = assert(fs.read(here:path "trace"), result.stderr)
	for line in result.trace:gmatch "[^\n]+" do
		calls[#calls + 1] = describe_call(line, fs.realpath(here.dir))
	end
	return result, table.concat(calls, ", ")
end

local function failing(nth, errno)
	return "-e", ("inject=fsync:error=%s:when=%d"):format(errno, nth)
end

for _, case in ipairs(CASES) do
	local call, expected, nth = case[1], case[2], 0

	describe(call, function()
		it("makes the system calls: " .. expected, function()
			local result, calls = trace(call)
			assert.same({ 0, expected }, { result.status, calls }, result.stderr)
		end)

		for path in expected:gmatch "fsync ([^,]+)" do
			nth = nth + 1
			local position = nth

			it(("fails if the fsync of %s fails, unless it is a directory without fsync"):format(path), function()
				assert.matches(EIO, trace(call, failing(position, "EIO")).stderr)
				assert.equal(DIRECTORIES[path] and 0 or 1, trace(call, failing(position, "EINVAL")).status)
			end)
		end
	end)
end

describe("fsync", function()
	it("is repeated after a signal", function()
		local result, calls = trace('fs.sync("a/old")', failing(1, "EINTR"))
		assert.same({ 0, "fsync a/old, fsync a/old" }, { result.status, calls })
	end)

	it("must succeed before a new file replaces the old one", function()
		local _, calls = trace('not fs.write("a/old", "x")', failing(1, "EIO"))
		assert.equal("write a/TEMPORARY, fsync a/TEMPORARY, unlink", calls)
	end)
end)

describe("fs.test_write", function()
	for errno, lacking in pairs { EOPNOTSUPP = "file system", EISDIR = "kernel" } do
		it(("makes no test if the %s lacks O_TMPFILE"):format(lacking), function()
			local before, name = trace('fs.test_write "a"', "-e", "trace=/^open").trace:match "^(.*\n(%w+)%()[^\n]*O_TMPFILE"
			local nth = select(2, ("\n" .. before):gsub("\n" .. name .. "%(", ""))
			local result = trace('fs.test_write "a" == false', "-e", "trace=" .. name,
				"-e", ("inject=%s:error=%s:when=%d"):format(name, errno, nth))
			assert.equal(0, result.status, result.stderr)
		end)
	end
end)
