-- Takes the examples, editable scripts and specs of each release from git, and runs the current binary on them.
-- SPDX-License-Identifier: MIT
local busted = require "busted"
local changes = require "spec.compatibility.changes"
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"
local tables = require "util.tables"

local releases = { FIRST = "381b993", FIRST_WITH_TEST = "71537d0", FIRST_WITH_EXPORT = "0c50a0bd" }

-- The first build, and 0.1.0 to 0.8.0. A release with a tag such as v1.2.3 needs no entry.
local COMMITS = { "381b993", "71537d0", "0c50a0bd", "536813d2", "72e3b77b", "3e816bb4", "274ba24a", "2cd1d6fc",
	"2af27ca2" }
local HANDLER = os.getenv "PWD" .. "/spec/support/handler.lua"
-- An old spec may mock a module that is no longer used. Its requests must not reach a real server then.
local OFFLINE = { "unshare", proc.uid() == 0 and "-n" or "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "-" }

local function append(list, more)
	return table.move(more, 1, #more, #list + 1, list)
end

-- Returns the lines that a shell command prints, or nil and its error message.
local function shell(command, ...)
	local result = assert(proc.run { "bash", "-o", "pipefail", "-ec", command, "-", timeout = 120, ... })
	if result.status ~= 0 then return nil, result.stderr end
	local lines = {}
	for line in result.stdout:gmatch "[^\n]+" do lines[#lines + 1] = line end
	return lines
end

local function names()
	local found, seen = {}, {}
	for _, name in ipairs(append(tables.copy(COMMITS), shell "git tag --list 'v[0-9]*' --merged HEAD" or {})) do
		local commit, message = shell('git rev-parse --verify "$1^{commit}"', name)
		if not commit then
			error(("cannot read release %s from git (%s). The group `compatibility` needs a clone with the full "
				.. "history, not a tarball; in a shallow clone, run `git fetch --unshallow --tags`")
				:format(name, message:match "[^\n]*"), 0)
		end
		if not seen[commit[1]] then found[#found + 1], seen[commit[1]] = name, true end
	end
	return found
end

local Release = {}
Release.__index = Release

---Returns the files below these paths of the release whose names match a glob. A path need not exist.
function Release:files(glob, ...)
	return assert(shell('cd "$1"; for path in "${@:3}"; do [ ! -e "$path" ] || find "$path" -name "$2"; done | sort',
		self.tree.dir, glob, ...))
end

-- `export` writes a script's source byte for byte, so exported/ gets a copy of each directory of scripts.
function Release:extract()
	self.tree = scratch.new()
	assert(shell([[git -c tar.umask=022 archive "$1" README.md docs examples lua spec | tar -xC "$2"; cd "$2"; mkdir exported
		for kind in markers policies providers registrars stores templates; do
			[ ! -d lua/$kind ] || cp -rp lua/$kind exported
		done]], self.name, self.tree.dir))
	for _, file in ipairs(self:files("*.lua", "spec")) do
		local original = assert(fs.read(self.tree:path(file)))
		local text = original
		for _, move in ipairs(changes.moves) do text = text:gsub(move[1], move[2]) end
		if text ~= original then self.tree:write(file, text) end
	end
end

---Runs the current binary in the release's directory. `arguments.env` adds to its environment.
function Release:run(arguments)
	local argv = append({ "env", "-C", self.tree.dir, env = arguments.env, timeout = 600 }, OFFLINE)
	return assert(proc.run(append(append(argv, { scripts.binary }), arguments)))
end

---Returns whether changes.lua lets a test of this release fail.
function Release:excuses(name)
	return tables.contains(changes.exceptions[name] or {}, self.name)
end

---Runs specs of the release with `etcd-bootstrap test`, and raises if one fails that changes.lua does not list.
---@param specs string[]
---@param overrides string?  a directory of scripts, relative to the release's
function Release:test(specs, overrides)
	local tally = os.tmpname()
	local env = { TALLY = tally, ETCD_BOOTSTRAP_PATH = overrides and self.tree:path(overrides) }
	local result = self:run(append(append({ "test", env = env }, specs), { "--", "-o", HANDLER }))
	local counts, unexpected = json.decode(fs.read(tally)), {}
	os.remove(tally)
	local what = ("%s with the scripts in %s"):format(table.concat(specs, " "), overrides or "the binary")
	assert(counts and counts.passed > 0 and counts.skipped == 0, what .. ":\n" .. result.stdout .. result.stderr)
	for _, failure in ipairs(counts.failures) do
		if not self:excuses(failure.name) then
			unexpected[#unexpected + 1] = ("%q: %s"):format(failure.name, failure.message)
		end
	end
	assert(not unexpected[1], what .. ":\n" .. table.concat(unexpected, "\n"))
end

---Calls `body` with the release `first` and with each later one, inside a `describe`.
function releases.describe(subject, first, body)
	local reached = false
	for _, name in ipairs(names()) do
		reached = reached or name == first
		if reached then
			busted.describe(subject .. " of " .. name, function()
				local release = setmetatable({ name = name }, Release)
				busted.lazy_setup(function() release:extract() end)
				busted.lazy_teardown(function() release.tree:remove() end)
				body(release)
			end)
		end
	end
end

return releases
