-- pages.lua - renders the command table as Markdown and as an mdoc man page.
-- SPDX-License-Identifier: MIT
local default_policy = require "config.default_policy"
local definitions = require "cli.definitions"
local help = require "cli.help"
local proc = require "core.proc"

local pages = {}

local GENERATED = "Generated from lua/cli/definitions.lua by make docs. Do not edit."

local STREAMS = "Results go to stdout and logs to stderr. A DURATION is a number of seconds or a value such as "
	.. "`500ms`, `30s`, `10m`, `1h30m` or `7d`."

local ENVIRONMENT = {
	{ "ETCD_BOOTSTRAP_POLICY", "policy file to use if POLICY is omitted" },
	{ "ETCD_BOOTSTRAP_PATH", "colon-separated directories to search for Lua modules, after `--path`" },
	{ "NO_COLOR", "if not empty, `status` prints no colour on a terminal" },
}

local FILES = {
	{ default_policy.PATH, "default policy" },
	{ "/etc/etcd-bootstrap/", "Lua modules that override the built-in scripts" },
	{ "/var/lib/etcd.state/", "default state directory, which holds the `pause` file" },
}

local function flags(options)
	local names = {}
	for i, option in ipairs(options) do names[i] = "`--" .. option.name .. "`" end
	return table.concat(names, ", ")
end

-- Returns the set of the options that several commands take.
local function shared_options()
	local seen, shared = {}, {}
	for _, option in ipairs(definitions.options_named(definitions.common)) do shared[option] = true end
	for _, command in ipairs(definitions.commands) do
		for _, option in ipairs(definitions.options_named(command.options, command)) do
			shared[option], seen[option] = shared[option] or seen[option], true
		end
	end
	return shared
end

-- Returns the options that are in the set, and the others.
local function split(options, set)
	local inside, outside = {}, {}
	for _, option in ipairs(options) do table.insert(set[option] and inside or outside, option) end
	return inside, outside
end

-- Returns the sections that both formats share. An option of a single command is described with that command.
local function body(format)
	local parts = { format.text(help.POLICY), format.text(STREAMS) }
	local function add(part) parts[#parts + 1] = part end
	local shared = shared_options()
	for _, group in ipairs(definitions.groups) do
		add(format.section(group.title))
		for _, command in ipairs(definitions.commands_of(group)) do
			local named, own = split(definitions.options_named(command.options, command), shared)
			add(format.command(command.name, help.synopsis(command)))
			add(format.text(help.purpose(command) .. (named[1] and " Takes " .. flags(named) .. "." or "")))
			if own[1] then add(format.options(help.option_rows(own))) end
			add(format.example("etcd-bootstrap " .. command.example))
		end
	end
	add(format.section "Options")
	local common = flags(definitions.options_named(definitions.common))
	add(format.text(("Several commands share these options. All that take a policy accept %s."):format(common)))
	add(format.options(help.option_rows((split(definitions.options, shared)))))
	add(format.section "Environment" .. format.list("Variable", ENVIRONMENT))
	add(format.section "Files" .. format.list("Path", FILES))
	add(format.section "Exit status" .. format.list("Status", definitions.exit_statuses))
	return table.concat(parts)
end

local markdown = {
	section = function(title) return ("\n## %s\n"):format(title) end,
	command = function(name, synopsis) return ("\n### %s\n\n`%s`\n"):format(name, synopsis) end,
	text = function(text) return ("\n%s\n"):format(text) end,
	example = function(line) return ("\nExample: `%s`\n"):format(line) end,
}

function markdown.options(rows)
	local lines = {}
	for i, row in ipairs(rows) do lines[i] = ("- `%s`: %s\n"):format(row[1], row[2]) end
	return "\n" .. table.concat(lines)
end

function markdown.list(heading, rows)
	local lines = {}
	for i, row in ipairs(rows) do lines[i] = ("| `%s` | %s |\n"):format(row[1]:gsub("|", "\\|"), row[2]) end
	return ("\n| %s | Meaning |\n|---|---|\n%s"):format(heading, table.concat(lines))
end

---@return string
function pages.markdown()
	return ("<!-- %s -->\n# Command line\n\n    etcd-bootstrap %s\n"):format(GENERATED, help.SYNOPSIS)
		.. body(markdown)
end

local function roff(text)
	return "\\&" .. text:gsub("\\", "\\e"):gsub("%-", "\\-"):gsub("`(.-)`", "\\fB%1\\fP")
end

local mdoc = {
	section = function(title) return (".Sh %s\n"):format(title:upper()) end,
	command = function(_, synopsis) return (".Ss %s\n"):format(roff(synopsis)) end,
	text = function(text) return (".Pp\n%s\n"):format((roff(text):gsub("%. ", ".\n"))) end,
	example = function(line) return ('.Pp\n.Dl "%s"\n'):format(roff(line)) end,
}

function mdoc.list(_, rows)
	local items = {}
	for i, row in ipairs(rows) do items[i] = ('.It Sy "%s"\n%s\n'):format(roff(row[1]), roff(row[2])) end
	return (".Bl -tag -width indent\n%s.El\n"):format(table.concat(items))
end

function mdoc.options(rows) return mdoc.list(nil, rows) end

local MAN_PAGE = [[
.\" %s
.Dd %s
.Dt ETCD-BOOTSTRAP 1
.Os etcd-bootstrap %s
.Sh NAME
.Nm etcd-bootstrap
.Nd bootstrap, join and maintain an etcd cluster
.Sh SYNOPSIS
.Nm
%s
.Sh DESCRIPTION
.Nm
discovers the nodes of an etcd cluster, bootstraps or joins it, writes etcd's configuration and starts etcd.
Run it on every node at every boot with the same policy, a Lua file.
%s.Sh SEE ALSO
.Xr etcd 1 ,
.Xr etcdctl 1
.Pp
Guides, runbooks and examples are installed in
.Pa /usr/local/share/doc/etcd-bootstrap .
]]

---@param date string
---@return string
function pages.man(date)
	local page = MAN_PAGE:format(GENERATED, date, proc.version():match "^[^+]*", roff(help.SYNOPSIS), body(mdoc))
	return (page:gsub("(\n%.S[hs] [^\n]*\n)%.Pp\n", "%1"))
end

return pages
