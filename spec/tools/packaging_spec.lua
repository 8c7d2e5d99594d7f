-- packaging_spec.lua - what is installed beside the program: the manual page and the completions know each verb,
-- option and rule, the units are those of the manual, and the package can be installed, used and removed.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"

local function read(path)
	local file <close> = assert(io.open(path))
	return file:read "a"
end

local function run(argv)
	argv.timeout = argv.timeout or 60
	local result = assert(proc.run(argv))
	assert.equal(0, result.status, result.stderr)
	return result.stdout
end

-- The words that a pattern finds, sorted and once each.
local function words(text, pattern)
	local list, seen = {}, {}
	for word in text:gmatch(pattern) do
		if not seen[word] then list[#list + 1] = word end
		seen[word] = true
	end
	table.sort(list)
	return list
end

local help = run { BINARY, "help" }
local verbs = words(help:match "\n\n(.-)\n\n", "%f[^\n\0]  (%l+) ")
local options = words(help, "\n +%-%-([%l-]+)")

describe("the manual page", function()
	local page = read "tools/packaging/etcd-bootstrap.1"

	it("names the verbs of the program, and no other", function()
		assert.truthy(#verbs > 5)
		assert.same(verbs, words(page:match "The verbs are:(.-)%.Sh", "\n%.It Cm (%l+)"))
	end)

	it("names the options of the program, and no other", function()
		assert.truthy(#options > 5)
		assert.same(options, words(page:match "%.Sh OPTIONS(.-)%.Sh", "\n%.It Fl %-([%l-]+)"))
	end)

	it("names the exit statuses of the README", function()
		assert.same(words(read "README.md":match "\n| exit |.-\n\n", "\n| (%d[%w+]*) |"),
			words(page:match "%.Sh EXIT STATUS(.-)%.El", "\n%.It (%d[%w+]*)"))
	end)

	it("is one that groff formats without a warning", function()
		if not proc.run { "groff", "--version", timeout = 20 } then pending "no groff here" end
		local result = assert(proc.run { "groff", "-mdoc", "-Tutf8", "-ww", "-z", "tools/packaging/etcd-bootstrap.1", timeout = 20 })
		assert.same({ 0, "" }, { result.status, result.stderr })
	end)
end)

describe("completion", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	-- What bash offers for these words, the last of which is being written.
	local function in_bash(...)
		local script = here:write("complete.sh", [[
			. tools/packaging/completion.bash
			compopt() { :; }
			COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
			_etcd_bootstrap
			printf '%s\n' "${COMPREPLY[@]}"
		]])
		return words(run { "bash", script, BINARY, ... }, "[^\n]+")
	end

	-- The same of zsh, whose own functions print what they are given.
	local function in_zsh(...)
		local script = here:write("complete.zsh", [[
			_call_program() { shift; "$@" }
			_describe() { print -l -- ${${(P)4}%%:*} }
			compadd() { shift; print -l -- "$@" }
			_files() { print files "$@" }
			words=("$@") CURRENT=$#
			. tools/packaging/completion.zsh
		]])
		return words(run { "zsh", "-f", script, BINARY, ... }, "[^\n]+")
	end

	for shell, offered in pairs { bash = in_bash, zsh = in_zsh } do
		local function it_offers(what, test)
			it(("of %s offers %s"):format(shell, what), function()
				if not proc.run { shell, "--version", timeout = 20 } then pending("no " .. shell .. " here") end
				test()
			end)
		end

		it_offers("the verbs", function()
			local list = {}
			for _, verb in ipairs(offered "") do
				if verb ~= "" then list[#list + 1] = verb end
			end
			assert.same(verbs, list)
		end)

		it_offers("the options", function()
			local list = {}
			for i, option in ipairs(options) do list[i] = "--" .. option end
			assert.same(list, offered("plan", "--"))
		end)

		it_offers("the rules that can be overridden", function()
			local names = {}
			for _, rule in ipairs(require "core.gate".rules()) do
				if rule.override then names[#names + 1] = rule.name end
			end
			table.sort(names)
			assert.same(names, offered("run", "--override", ""))
		end)
	end
end)

describe("modules --luarc", function()
	it("names the types that were installed beside the program, wherever that is", function()
		local here = scratch.new()
		run { "install", "-D", BINARY, here.dir .. "/opt/bin/etcd-bootstrap" }
		local printed = run { here.dir .. "/opt/bin/etcd-bootstrap", "modules", "--luarc" }
		run { "rm", "-r", here.dir .. "/opt" }
		here:remove()
		assert.truthy(printed:find(("%q"):format(here.dir .. "/opt/share/etcd-bootstrap"), 1, true), printed)
	end)
end)

describe("the unit that is installed", function()
	it("is the one of the manual", function()
		assert.equal(read "docs/manual.md":match "```ini\n(.-)```", read "examples/etcd.service")
		assert.equal(read "docs/keeping.md":match "```ini\n(.-)```", read "examples/etcd-supervised.service")
	end)
end)

-- Only where this system is one that is made for tests and thrown away.
if os.getenv "DISPOSABLE" then
	describe("the Debian package", function()
		it("is installed, runs an example, has its pages, and leaves nothing when it is removed", function()
			local package = run { "make", "--no-print-directory", "deb", timeout = 500 }:match "[^\n]+%.deb"
			run { "lintian", "--fail-on", "error", package }
			run { "dpkg", "-i", package }
			local files = run { "dpkg", "-L", "etcd-bootstrap" }
			run { "/usr/bin/etcd-bootstrap", "check", "/usr/share/doc/etcd-bootstrap/examples/static.lua" }
			for _, page in ipairs { "man/man1/etcd-bootstrap.1.gz", "etcd-bootstrap/types.lua", "doc/etcd-bootstrap/docs/manual.md",
				"bash-completion/completions/etcd-bootstrap", "doc/etcd-bootstrap/examples/etcd.service" } do
				assert.truthy(files:find("/usr/share/" .. page .. "\n", 1, true), page)
			end
			run { "dpkg", "--purge", "etcd-bootstrap" }
			for path in files:gmatch "[^\n]+etcd%-bootstrap[^\n]*" do assert.falsy(io.open(path), path) end
		end)
	end)
end
