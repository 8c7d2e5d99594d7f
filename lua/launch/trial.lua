-- trial.lua - runs etcd just far enough to read its settings, without data and on free ports, to see if they work.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local etcd_version = require "etcd.version"
local tables = require "util.tables"
local told = require "etcd.overrides"

local trial = {}

local REHEARSAL = 10 -- seconds that etcd may take to read its settings

-- The kind of processor that a binary is made for -> two bytes | nil: the file is no binary
local function made_for(path)
	local file <close> = io.open(path or "", "rb")
	return (file and file:read(20) or ""):match "^\x7fELF.*(..)$"
end

-- etcd's last words, by its version and its logger, where what it was told is wrong.
local REFUSALS <const> = {
	'failed to verify flags","error":"(.-)"}', "error verifying flags, ([^\n]*)%. See",
	"flag provided but not defined: [^\n]*",
	'discovery failed","error":"(.-[^\\])"', " C | etcdmain: ([^\n]*)", "panic: (un%l+ level[^\n]*)",
}

local NOWHERE <const> = "/proc/self/fdinfo" -- a directory in which nobody can make a file

-- etcd looks at auth-token last, when its log is there already -> message | nil
local function bad_token(argv, env)
	local given = told.flag(argv, "auth-token") or env.ETCD_AUTH_TOKEN or os.getenv "ETCD_AUTH_TOKEN" or ""
	local kind = given:match "^[^,]*"
	if kind ~= "" and kind ~= "simple" and kind ~= "jwt" then
		return "the value of --auth-token or ETCD_AUTH_TOKEN must start with simple or jwt"
	end
	for key, path in given:gmatch "%f[%l](%l+%-key)=([^,]+)" do
		if not fs.stat(path, { follow = true }) then
			return ("the %s file %s, named in --auth-token or ETCD_AUTH_TOKEN, does not exist"):format(key, path)
		end
	end
	if kind == "jwt" and not given:find "sign%-method=" then
		return "JWT authentication needs a sign-method; add one, such as sign-method=RS256, to --auth-token or "
			.. "ETCD_AUTH_TOKEN"
	end
end

local function at_free_ports(urls) return (urls:gsub(":%d+%f[,\0]", ":0")) end

-- etcd deletes a Unix socket before it listens there, even that of a running etcd. A socket in a missing directory
-- stays in the list, so that etcd reports it.
local function without_sockets(urls)
	local kept = {}
	for url in urls:gmatch "[^,]+" do
		local dir = url:match "^unixs?://(/[^%%]*)/"
		if not url:lower():find "^%s*unix" or dir and not fs.stat(dir, { follow = true }) then table.insert(kept, url) end
	end
	return table.concat(kept, ",")
end

local function without_flag(argv, name)
	local words, pattern = {}, "^%-%-?" .. name:gsub("%-", "%%-")
	for i, word in ipairs(argv) do
		local is_value = i > 1 and argv[i - 1]:find(pattern .. "$")
		if not is_value and not word:find(pattern .. "%f[=\0]") then table.insert(words, word) end
	end
	return words
end

-- Returns the environment in which etcd reads its settings and exits before it creates a WAL. It listens on its own
-- addresses but on free ports, since the roll call or a running etcd may hold the real ones. It would open the metrics
-- URLs only later, so they are tried as client URLs.
local function for_rehearsal(env, metrics)
	local all = tables.copy(env)
	local function given(name) return all[name] or os.getenv(name) or "" end
	local peers = at_free_ports(given "ETCD_LISTEN_PEER_URLS")
	if given "ETCD_PEER_CERT_FILE" ~= "" then peers = peers:gsub("http:", "https:") end -- or it reads none yet
	all.ETCD_LISTEN_PEER_URLS = without_sockets(peers)
	all.ETCD_LISTEN_CLIENT_URLS = without_sockets(at_free_ports(given "ETCD_LISTEN_CLIENT_URLS") .. "," .. metrics)
	all.ETCD_LISTEN_CLIENT_HTTP_URLS, all.ETCD_DATA_DIR = false, NOWHERE
	return all
end

-- Settings by which etcd may end without a word where we read, and those with which it says why.
local ALOUD <const> = {
	["log-level"] = "warn", ["log-outputs"] = "stderr", ["log-format"] = "json", ["log-package-levels"] = "",
	["enable-log-rotation"] = "false",
}

local function has_flag(argv, name)
	return tables.any(argv, function(word) return word:match "^%-%-?([%w-]+)" == name end)
end

-- The same words and variables, with those settings changed that are given -> argv, env | nil: none is
-- Of a flag that comes twice the last one counts.
local function aloud(argv, env)
	local words, all, given = table.move(argv, 1, #argv, 1, {}), tables.copy(env), false
	for name, value in pairs(ALOUD) do
		local variable = "ETCD_" .. name:upper():gsub("-", "_")
		local flag, set = has_flag(argv, name), (env[variable] or os.getenv(variable) or "") ~= ""
		if flag then words[#words + 1] = ("--%s=%s"):format(name, value) elseif set then all[variable] = value end
		given = given or flag or set
	end
	if given then return words, all end
end

-- (waits) What etcd says against these words and variables, or why it does not run here, as one that was cut
-- -> message | nil
local function verdict(argv, env)
	local result, why, code = proc.run(table.move(argv, 1, #argv, 1, { timeout = REHEARSAL, env = env }))
	if not result then return code ~= "timeout" and why or nil end
	for _, pattern in ipairs(REFUSALS) do
		why = (result.stderr .. result.stdout):match(pattern)
		if why then return why end
	end
	if result.status == 2 then -- Go's status for a malformed flag, and for a panic
		return result.stderr:match "panic: [^\n]*" or result.stderr:match "[^\n]+" or "it exited with status 2"
	end
	return result.signal and ("a trial run of etcd was killed by signal %d; check the binary with etcd --version, and the "
		.. "kernel log (dmesg)"):format(result.signal) or nil
end

-- (waits) Returns etcd's objection to its settings, if any, with these metrics URLs.
local function objection(argv, env, metrics)
	argv, env = without_flag(argv, "listen-client-http-urls"), for_rehearsal(env, metrics)
	local why, words, loud = verdict(argv, env), aloud(argv, env)
	return why or words and verdict(words, loud) or nil
end

-- (waits) Whether a binary is made for another kind of processor, which nothing here stands in for.
local function is_foreign(name, processor)
	if processor == made_for "/proc/self/exe" then return false end
	local result = proc.run { name, "--version", timeout = REHEARSAL }
	return not result or not result.stdout:find("Version", 1, true)
end

-- (waits) Why etcd itself refuses its flags and variables, those included that it inherits -> message | nil: it has
-- nothing against them.  A script in its place may do anything before it comes to etcd, so it is not tried.
---@param argv string[]
---@param env table<string, string|false>
---@return string?
function trial.run(argv, env) -- external text: etcd
	local processor = made_for(etcd_version.path(argv[1]))
	if not processor then return nil end
	local metrics = told.flag(argv, "listen-metrics-urls") or env.ETCD_LISTEN_METRICS_URLS
		or os.getenv "ETCD_LISTEN_METRICS_URLS" or ""
	---@type string?
	local why = bad_token(argv, env)
		or is_foreign(argv[1], processor) and "the binary is built for another CPU architecture; install one for this node"
		or objection(argv, env, metrics)
	-- The real metrics port comes first, because it may be privileged. etcd checks further settings once it listens.
	if why and why:find "address already in use" then why = objection(argv, env, at_free_ports(metrics)) end
	if why and (why:find(NOWHERE) or why:find "address already in use") then return nil end
	return why and ("%s would not start: %s"):format(argv[1], (why:gsub('\\"', '"')))
end

---(waits) Returns the error for a flag that this etcd does not know. Needs neither this node's addresses nor its files.
---@param argv string[]
---@return string? message, string? version
function trial.flags(argv)
	if not made_for(etcd_version.path(argv[1])) then return nil end
	local words = table.move(argv, 1, #argv, 1, { timeout = REHEARSAL, env = { ETCD_DATA_DIR = NOWHERE } })
	table.insert(words, "--version")
	local result = proc.run(words)
	local message = result and result.status ~= 0
		and ("\n" .. result.stderr .. result.stdout):match "\n([^\n]*flag[^\n]*)"
	if message then return ("%s would not start: %s"):format(argv[1], message) end
	return nil, result and result.stdout:match "etcd Version:%s*(%S+)"
end

return trial
