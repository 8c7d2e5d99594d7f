-- readers.lua - what the programs that the templates write for get out of a file: readers.NAME(path) -> values by key,
-- or nil and what is missing here.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"

local readers = {}

local function output_of(argv)
	argv.timeout = 120
	local result = assert(proc.run(argv))
	return result.status == 0 and result.stdout or error(argv[1] .. ": " .. result.stderr:sub(-300))
end

local function has(program)
	return proc.run { "sh", "-c", 'command -v "$0"', program, timeout = 20 }.status == 0
end

-- KEY=value, each ended by a NUL byte.
local function by_key(text)
	local found = {}
	for key, value in text:gmatch "([%w_]+)=([^\0]*)\0" do found[key] = value end
	return found
end

-- The shells, by how they are started; a script gets the file as $0.
local SHELLS = { bash = { "bash" }, dash = { "dash" }, busybox = { "busybox", "sh" } }

for name, argv in pairs(SHELLS) do
	readers[name] = function(path, script)
		if not has(argv[1]) then return nil, "no " .. name .. " here" end
		local words = table.move(argv, 1, #argv, 1, {})
		table.insert(words, "-c")
		table.insert(words, script or '. "$0" && exec env -0')
		table.insert(words, path)
		return by_key(output_of(words))
	end
end

-- The parsers of these programs themselves; tools/go/readers is made of them.
for _, name in ipairs { "docker", "podman", "etcd" } do
	readers[name] = function(path)
		if not has "readers" then return nil, "no readers here, which tools/go makes" end
		return by_key(output_of { "readers", name, path })
	end
end

-- What systemd has understood of a unit and its drop-ins: `systemd-analyze verify` shows it when it is to tell all.
-- -> values, the words of ExecStart=, once more in quotes
function readers.systemd(path)
	if not has "systemd-analyze" then return nil, "no systemd-analyze here" end
	local text, found = output_of { "systemd-analyze", "verify", path, env = { SYSTEMD_LOG_LEVEL = "debug" } }, {}
	for key, value in text:gmatch "\n\t+Environment: ([%w_]+)=([^\n]*)" do found[key] = value end
	return found, text:match "Command Line: ([^\n]*)"
end

local LOAD_ENV_FILE = [[
import ctypes, glob, sys
found = glob.glob("/usr/lib/*/systemd/libsystemd-shared-*.so") + glob.glob("/lib/*/systemd/libsystemd-shared-*.so")
lines = ctypes.POINTER(ctypes.c_char_p)()
if ctypes.CDLL(found[0]).load_env_file(None, sys.argv[1].encode(), ctypes.byref(lines)) < 0: sys.exit("not read")
i = 0
while lines[i]:
	sys.stdout.buffer.write(lines[i] + b"\0")
	i += 1
]]

-- systemd's own reader of EnvironmentFile=, out of its shared library.
function readers.environment_file(path)
	if not has "systemd-analyze" or not has "python3" then return nil, "no systemd or no python3 here" end
	return by_key(output_of { "python3", "-c", LOAD_ENV_FILE, path })
end

-- Models nih_config_token of libnih 1.0.3, since upstart is no longer packaged. Quotes of both kinds group. A backslash
-- protects the next character, also inside quotes, but is removed only before a backslash or a blank. Before any other
-- character it is kept, and libnih garbles the blanks in front of it: they shift by one byte, so `a \$` becomes `a\\$`.
-- A command keeps its quotes and backslashes, and does not end at a blank.
local function upstart_argument(text, at, is_command)
	local out, blanks, quoted = "", "", nil
	while at <= #text do
		local c, emitted = text:sub(at, at), nil
		if c == "\\" then
			at = at + 1
			c = text:sub(at, at)
			if c:find "[\\ \t\r]" then
				emitted = is_command and "\\" .. c or c
			else
				emitted, blanks = c, "\\" .. (blanks .. "\\"):sub(2)
			end
		elseif c == quoted or not quoted and c:find "['\"]" then
			emitted, quoted = is_command and c or "", not quoted and c or nil
		elseif not quoted and c:find(is_command and "[#\n]" or "[ \t\r#\n]") then break
		elseif c:find "[ \t\r]" then blanks = blanks .. c
		else emitted = c == "\n" and " " or c end
		if emitted then out, blanks = out .. blanks .. emitted, "" end
		at = at + 1
	end
	assert(not quoted, "a quote is not closed")
	return out, at
end

-- Returns the command that upstart passes to `/bin/sh -e -c "exec ..."`.
function readers.upstart_command(text)
	return (upstart_argument(text, text:match "\nexec ()", true))
end

-- The variables of a job: stanza_env in init/parse_job.c of upstart 1.13 takes one argument and expands nothing.
function readers.upstart(path)
	local text, found, at = assert(fs.read(path)), {}, 1
	while at <= #text do
		local word, after = upstart_argument(text, at)
		if word == "env" then
			word, after = upstart_argument(text, after + 1)
			found[word:match "^[^=]*"] = word:match "=(.*)$"
		end
		at = assert(text:find("\n", after, true)) + 1
	end
	return found
end

function readers.libyaml(path)
	local there, lyaml = pcall(require, "lyaml")
	if not there then return nil, "no lua-yaml here" end
	return lyaml.load(assert(fs.read(path)))
end

-- The variables of a Pod's first container, with two dollars for one as the kubelet has it.
function readers.kubelet(path)
	local found, pod = {}, readers.libyaml(path)
	if not pod then return nil, "no lua-yaml here" end
	for _, one in ipairs(pod.spec.containers[1].env) do found[one.name] = one.value:gsub("%$%$", "$") end
	return found
end

return readers
