-- pending.lua - describes what etcd is started with, and finds what a restart would change.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local etcd_version = require "etcd.version"
local launches = require "launch.launches"
local output = require "launch.output"
local overrides = require "etcd.overrides"
local paths = require "util.paths"
local program = require "launch.program"
local redaction = require "launch.redaction"
local tables = require "util.tables"
local variables = require "launch.variables"

---@class Launch : EtcdCommand  a command, and the files that etcd reads only when it starts
---@field programs {name: string, path: string, stat: string}[]  the executables in `argv`
---@field ca table<string, string>  the SHA-256 of each CA file, by path
---@field file {path: string, text: string}?  etcd's configuration file
---@field config Config?  of this start, if `run` made it: a second `run` replaces the one in the state directory
---@field author User?  of a saved launch that root must not trust; see etcd/storage/root_state.lua
---@field secret string?  in a saved launch, the name of a secret that is masked

---@class LaunchChanges
---@field list string[]  what differs, for an operator
---@field program boolean?  the etcd binary does
---@field ca boolean?  a CA file does
---@field identity boolean?  the member's name, URLs or directories do
---@field http_port boolean?  the port at which the other nodes probe this member does

local pending = {}

local EXECUTABLE = tonumber("111", 8)
-- etcd ignores these once it has data.
local MEMBERSHIP = tables.set("INITIAL_CLUSTER INITIAL_CLUSTER_STATE INITIAL_CLUSTER_TOKEN FORCE_NEW_CLUSTER", "ETCD_")
local IDENTITY = tables.set("NAME INITIAL_ADVERTISE_PEER_URLS ADVERTISE_CLIENT_URLS DATA_DIR WAL_DIR", "ETCD_")

---Returns a string that changes when an executable is replaced; nil for anything else.
---@param path string?
---@return string?
function pending.stat(path)
	local stat = path and fs.stat(path, { follow = true })
	if not stat or stat.type ~= "file" or stat.mode & EXECUTABLE == 0 then return nil end
	return ("%d %d %.6f"):format(stat.size, stat.inode, stat.mtime)
end

-- A name is looked up where it was found before, because a command may have another PATH than the service.
local function programs(argv, before)
	local list = {}
	for i, name in ipairs(argv) do
		local known = tables.find(before, "name", name)
		local path = (i == 1 or name:find "/.*etcd[^/]*$") and (known and known.path or etcd_version.path(name)) or nil
		local stat = pending.stat(path)
		list[#list + 1] = stat and { name = name, path = path, stat = stat }
	end
	return list
end

---Describes a command with the files as they are now.
---@param command EtcdCommand
---@param before Launch?  of the running etcd
---@return Launch
function pending.describe(command, before)
	local argv, env, ca = command.argv, command.env, {}
	for _, flag in ipairs { "trusted-ca-file", "peer-trusted-ca-file" } do
		local path = overrides.flag(argv, flag) or env["ETCD_" .. flag:upper():gsub("-", "_")]
		if path then ca[path] = ca[path] or crypto.hex(crypto.sha256(fs.read(path) or "")) end
	end
	local path = program.config_file(argv, env)
	return {
		argv = argv, env = env, programs = programs(argv, before and before.programs), ca = ca,
		file = path and { path = path, text = fs.read(path) or "" },
	}
end

local function configured_me(run, running)
	local me = tables.copy(run.configured_me)
	me.addresses, me.etcd_version = running.addresses, running.etcd_version
	return me
end

---Returns what the policy would start now. The member list stays that of the last start.
---@param run Run
---@param f Facts
---@param before Launch?
---@return Launch?, string?
function pending.wanted(run, f, before)
	local made = before and before.config and tables.copy(before.config) or run.state:last()
	local policy = run.configured or run.policy
	if run.configured_me then -- `f.me` is the running etcd's
		f = tables.copy(f)
		f.me = configured_me(run, f.me)
	end
	if not made then return nil, "the configuration of the last start is unknown" end
	if not f.me.name or not f.me.address then return nil, "cannot determine the name and the address of this node" end
	local token = made.env.ETCD_INITIAL_CLUSTER_TOKEN
	made.pairs, made.env, made.version = {}, {}, f.me.etcd_version
	variables.fill(made, policy, f, token)
	local argv, message = program.words(policy.exec and policy or { exec = { "etcd" } }, made)
	if not argv then return nil, tostring(message) end
	made.exec = argv
	local launch = pending.describe({ argv = argv, env = made.env }, before)
	local spec
	for _, one in ipairs(launch.file and policy.output or {}) do -- the last one that writes the file wins
		if paths.identity(one.path) == paths.identity(launch.file.path) then spec = one end
	end
	local texts, render_error = output.render(made, { spec })
	if not texts then return nil, tostring(render_error) end
	if spec then launch.file.text = texts[1].text end
	return launch
end

-- Returns what matters of a launch, as strings by the name under which an operator sees a change.
local function settings(launch)
	launch = redaction.launch(launch)
	local all, stats = { ["command line"] = table.concat(launch.argv, "\0", 2) }, {}
	for name, value in pairs(launch.env) do all[name] = not MEMBERSHIP[name] and value ~= "" and value or nil end
	for i, entry in ipairs(launch.programs) do stats[i] = entry.stat end
	all["etcd binary"], all["configuration file"] = table.concat(stats, ","), launch.file and launch.file.text
	for path, digest in pairs(launch.ca) do all["CA file " .. path] = digest end
	return all
end

local function http_port(launch)
	return (launch.env.ETCD_LISTEN_CLIENT_HTTP_URLS or ""):match "^[^,]*:(%d+)"
end

---@param old Launch
---@param new Launch
---@return LaunchChanges
function pending.changes(old, new)
	local before, after, changed = settings(old), settings(new), {}
	for _, side in ipairs { before, after } do
		for name in pairs(side) do changed[name] = before[name] ~= after[name] or nil end
	end
	local changes = { list = tables.sorted(changed), program = changed["etcd binary"] }
	for name in pairs(IDENTITY) do changes.identity = changes.identity or changed[name] end
	changes.http_port = http_port(old) ~= http_port(new) or nil
	for path, digest in pairs(new.ca) do changes.ca = changes.ca or old.ca[path] ~= digest or nil end
	return changes
end

---Returns the variables of an earlier launch with the member list of a new one. The second result is false if the
---earlier command line or configuration file may have a member list too.
---@param old Launch
---@param new Launch
---@return table<string, string|false>, boolean
function pending.with_membership(old, new)
	local env, line, list = tables.copy(old.env), table.concat(old.argv, " "), old.env.ETCD_INITIAL_CLUSTER
	for name in pairs(MEMBERSHIP) do env[name] = new.env[name] end
	return env, not (old.file or line:lower():find "initial.cluster" or list and line:find(list, 1, true))
end

---Returns what a restart of the local etcd would change; nil if it is not running, or was not started by this program.
---@param run Run
---@param f Facts
---@return LaunchChanges?, Launch? wanted, string? message  why the policy gives no command
function pending.of(run, f)
	local running = (f.me.running or f.data_dir.locked) and launches.read(run.state).running
	if not running then return nil end
	local wanted, message = pending.wanted(run, f, running)
	return wanted and pending.changes(running, wanted), wanted, message
end

return pending
