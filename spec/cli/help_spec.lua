-- help_spec.lua - the help, the man page and the completions agree with the command table.
-- SPDX-License-Identifier: MIT
local arguments = require "cli.arguments"
local definitions = require "cli.definitions"
local fs = require "core.fs"
local proc = require "core.proc"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"

local function run(...)
	local result = assert(proc.run { timeout = 60, ... })
	assert.same({ 0, "" }, { result.status, result.stderr })
	return result.stdout
end

local function matches(text, pattern)
	local list = {}
	for match in text:gmatch(pattern) do list[#list + 1] = match end
	return list
end

-- Returns a page's headings that end in "commands", each followed by the commands below it.
local function outline(text, heading_pattern, command_pattern)
	local lines, inside = {}, false
	for line in text:gmatch "[^\n]+" do
		local heading, command = line:match(heading_pattern), line:match(command_pattern)
		if heading then inside = heading:lower():find "commands$" ~= nil end
		if inside and heading then lines[#lines + 1] = heading:lower() .. ":" end
		if inside and command then lines[#lines] = lines[#lines] .. " " .. command end
	end
	return lines
end

describe("the groups of commands", function()
	local declared = {}
	for i, group in ipairs(definitions.groups) do declared[i] = group.title:lower() .. ": " .. group.names end

	it("are the same in the help, the man page and the reference", function()
		assert.same(declared, outline(run(BINARY, "--help"), "^(%u.*):$", "^  (%l+) "))
		assert.same(declared, outline(assert(fs.read "tools/packaging/etcd-bootstrap.1"), "^%.Sh (.*)", "^%.Ss \\&(%l+)"))
		assert.same(declared, outline(assert(fs.read "docs/reference/commands.md"), "^## (.*)", "^### (%l+)"))
	end)

	it("begin with run, and put the commands for scripts before those for operations", function()
		local names = table.concat(matches(run(BINARY, "--help"), "\n  (%l+) "), " ")
		assert.matches("^run .* check render test simulate modules export lua status ", names)
	end)

	for mistake, case in pairs {
		["omit a command"] = { "version", "must name the command help once" },
		["repeat a command"] = { "version help run", "must name the command run once" },
		["name an unknown command"] = { "version help halp", "names an unknown command: halp" },
	} do
		it("keep the table from loading if they " .. mistake, function()
			local source = assert(fs.read "lua/cli/definitions.lua"):gsub('"version help"', ("%q"):format(case[1]))
			assert.error_matches(assert(load(source)), case[2])
		end)
	end
end)

describe("help", function()
	it("lists every command", function()
		local text = run(BINARY, "help")
		assert.equal(text, run(BINARY, "--help"))
		assert.same(definitions.command_names(), matches(text, "\n  (%l+) "))
	end)

	for _, command in ipairs(definitions.commands) do
		it(("shows the purpose, the options and a valid example of %s"):format(command.name), function()
			local text = run(BINARY, "help", command.name)
			assert.equal(text, run(BINARY, command.name, "--help"))
			assert.equal(text, run(BINARY, command.name, "-h"))
			assert.matches(command.summary:sub(2), text:gsub("\n", " "), 1, true)
			assert.same(matches(command.options or "", "%S+"), matches(text:match "\nOptions:.-\n\n" or "", "\n  %-%-(%S+)"))
			local example = matches(text:match "Example:\n  etcd%-bootstrap ([^>|\n]+)", "%S+")
			assert.equal(command.name, example[1])
			assert(arguments.parse(command, example))
		end)
	end

	it("names exactly the safety rules that can be overridden", function()
		local listed = run(BINARY, "help", "run"):match "%(RULE:(.-)%)":gsub("[%s,]+", " ") .. " "
		for _, rule in ipairs(require "core.gate".rules()) do
			assert.equal(rule.override, listed:find(" " .. rule.name .. " ", 1, true) ~= nil, rule.name)
		end
	end)
end)

describe("the generated files", function()
	it("are up to date", function()
		assert.equal("", run(BINARY, "lua", "tools/cli-docs/generate.lua", "--check"))
	end)

	it("include a reference with the example of every command", function()
		local page = assert(fs.read "docs/reference/commands.md")
		for _, command in ipairs(definitions.commands) do
			local section = page:match("\n### " .. command.name .. "\n(.-)\n##")
			assert.matches("`etcd-bootstrap " .. command.example .. "`", section, 1, true)
		end
	end)

	it("include a man page that formats without warnings and has every command and option", function()
		if not proc.run { "groff", "--version", timeout = 20 } then pending "groff is not installed" end
		local page = run("groff", "-mdoc", "-Tascii", "-P-cbou", "-ww", "tools/packaging/etcd-bootstrap.1")
		page = page:gsub("%s+", " ") -- groff 1.23 justifies the lines
		for _, command in ipairs(definitions.commands) do assert.matches("etcd-bootstrap " .. command.name, page, 1, true) end
		for _, option in ipairs(definitions.options) do assert.matches(" --" .. option.name, page, 1, true) end
	end)
end)

-- Each script prints the completions of the last argument.
for shell, script in pairs {
	bash = [[
		. tools/packaging/completion.bash
		compopt() { :; }
		COMP_WORDS=("$0" "$@") COMP_CWORD=$#
		_etcd_bootstrap
		printf '%s\n' "${COMPREPLY[@]}"]],
	zsh = [[
		_describe() { print -l -- ${${(P)4}%%:*} }
		compadd() { shift; print -l -- "$@" }
		words=("$0" "$@") CURRENT=$(($# + 1))
		. tools/packaging/completion.zsh]],
} do
	it(shell .. " completes commands, their own options, and values", function()
		if not proc.run { shell, "--version", timeout = 20 } then pending(shell .. " is not installed") end
		local function offered(...) return matches(run(shell, "-fc", script, "etcd-bootstrap", ...), "%S+") end
		assert.same(definitions.command_names(), offered "")
		assert.same(definitions.command_names(), offered("help", ""))
		assert.same({ "--output", "--strict", "--set", "--path", "--log-level", "--log-format", "--help" }, offered("check", "--"))
		assert.same(require "cli.values".overridable_rules(), offered("run", "--override", ""))
		assert.same(require "cli.starter_policies".providers(), offered("init", ""))
	end)
end
