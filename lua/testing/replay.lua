-- replay.lua - what a recording (testing/record.lua) tells, judged once more: `--replay DIR`.  The commands
-- run as they always do; what they would see of this machine, the network and the time is what the recording has of
-- its last look. Nobody is asked anything.
-- SPDX-License-Identifier: MIT
local certificates = require "etcd.certificates"
local exchanges = require "testing.exchanges"
local format = require "util.format"
local fs = require "core.fs"
local handover = require "cluster.launch.handover"
local json = require "core.json"
local look = require "cluster.observe.observe"
local register = require "cluster.registration"
local sandbox = require "config.sandbox"
local task = require "core.task"
local textfile = require "util.textfile"
local turns = require "cluster.reconcile"

local replay = {}

local MOST <const> = 64 << 20 -- bytes of a file of a recording
local SILENT <const> = "this request is not available during a replay, which reads only the recording"

-- Reading -----------------------------------------------------------------------------------------

-- What was printed as [secret] then is printed so again.
local function decoded(text)
	return json.decode((text:gsub("%*%*%*", "[secret]")))
end

-- The looks of a recording; a last line that was cut when the program was killed is left out.
local function turns_of(text)
	local list = {}
	for line in text:gmatch "([^\n]+)\n" do
		local turn = decoded(line)
		if type(turn) == "table" and type(turn.facts) == "table" then list[#list + 1] = turn end
		for _, key in ipairs { "plan", "rule", "message" } do
			if type(turn) == "table" and turn[key] == json.null then turn[key] = nil end
		end
	end
	return list
end

-- The arguments of the policy, and which of them followed --.
local function args_of(object)
	local args = {}
	for key, value in pairs(object) do args[math.tointeger(tonumber(key)) or key] = value end
	return args
end

-- Returns the first field of recording.json that is missing or has the wrong type.
local function invalid_field(about)
	for _, key in ipairs { "files", "args", "overrides", "search", "environment", "stats", "lists" } do
		if type(about[key]) ~= "table" then return key end
	end
	for _, one in ipairs(about.files) do
		if type(one) ~= "table" or type(one.file) ~= "string" or type(one.path) ~= "string" then return "files" end
	end
	return type(about.path) ~= "string" and "path" or nil
end

local function read_manifest(path)
	local text, why = textfile.read(path, MOST)
	if not text then return nil, ("cannot replay: %s; give a directory written by --record"):format(why) end
	local about, malformed = decoded(text)
	if type(about) ~= "table" then
		return nil, ("the recording %s is corrupt: %s; make a new one with --record"):format(path,
			malformed or "the file is not a JSON object")
	end
	local supported, newer = format.check(about, path)
	if not supported then return nil, newer end
	local field = invalid_field(about)
	if field then
		return nil, ("the recording %s is corrupt: missing or invalid field `%s`; make a new one with --record"):format(path,
			field)
	end
	return about
end

--- What lies in a recording's directory.
---@param dir string
---@return Recording|nil, string?
function replay.read(dir)
	local about, why = read_manifest(dir .. "/recording.json")
	if not about then return nil, why end
	local lines, unreadable, code = textfile.read(dir .. "/turns.jsonl", MOST)
	if not lines and code ~= "missing" then return nil, ("cannot replay: %s"):format(unreadable) end
	about.turns = turns_of(lines or "")
	if not about.turns[1] then
		local outcome = about.exit and ("exited with status %s before probing the cluster"):format(about.exit)
			or "was killed before probing the cluster, or is still running"
		return nil, ("nothing to replay in %s: the recorded `etcd-bootstrap %s` %s"):format(dir, about.verb, outcome)
	end
	about.args, about.texts = args_of(about.args), {}
	for _, one in ipairs(about.files) do
		if ("/" .. one.file .. "/"):find("/../", 1, true) then
			return nil, ("cannot replay %s: its recording.json lists the file %s, which is outside the recording"):format(dir,
				one.file)
		end
		about.texts[one.path], why = fs.read(dir .. "/" .. one.file)
		if not about.texts[one.path] then return nil, ("cannot replay the recorded policy: %s"):format(why) end
	end
	return about
end

-- Answering ---------------------------------------------------------------------------------------

local function instead(module, name, f)
	exchanges.before(module, name, function() return f end)
end

-- What the policy reads of this machine is what it read then.  A policy that is given reads what there is now, and
-- nothing but that is there for anybody else.
local function files(recording, given)
	local known = given and { read = {}, stat = {}, list = {}, getenv = {} } or {
		read = recording.texts, stat = recording.stats, list = recording.lists, getenv = recording.environment,
	}
	local function note(what, key, value) known[what][key] = value end
	local computing = given and exchanges.local_reads(note) or function() return false end
	for _, name in ipairs { "read", "stat", "list" } do
		exchanges.before(fs, name, function(real)
			return function(path, o)
				local found = known[name][exchanges.key(path, o)]
				if found ~= nil then return found end
				if computing() then return real(path, o) end
				return nil, ("%s: %s"):format(path, SILENT), "missing"
			end
		end)
	end
	if not given then instead(os, "getenv", function(name) return known.getenv[name] end) end
end

-- The time is that of the look.
local function clocks(now)
	instead(task, "time", function() return now end)
	exchanges.before(os, "time", function(real) return function(t) return t and real(t) or now end end)
	exchanges.before(os, "date", function(real) return function(pattern, t) return real(pattern, t or now) end end)
end

-- What the verbs see.
local function world(recording, last, diagnosis)
	exchanges.before(look, "begin", function(real)
		return function(policy, state, mode)
			state.memory.config = recording.last
			mode.clock = function() return last.clock end
			local run = real(policy, state, mode)
			run.deadline = task.now() -- nothing comes of looking again
			return run
		end
	end)
	instead(look, "look", function()
		last.facts.quick = nil
		return last.facts
	end)
	instead(certificates, "tell", function() return false end)
	instead(handover, "lacking", function()
		return recording.verb == "plan" and recording.exit == 1
			and "the recorded plan found that etcd cannot be started, but the cause was not recorded; run etcd-bootstrap plan "
				.. "on that node" or nil
	end)
	instead(register, "all", function() return recording.registered or {} end)
	for _, name in ipairs(diagnosis and { "text", "json" } or {}) do
		exchanges.before(diagnosis, name, function(real)
			return function(d)
				local found = recording.diagnosis
				if not found then return real(d) end
				found.turn, found.facts, found.registered = d.turn, d.facts, recording.registered or {}
				d.facts.marker, d.facts.marker_unknown = found.marker, found.marker_unknown
				return real(found)
			end
		end)
	end
end

--- Has the verb that follows see what was recorded.  Without a policy in the options it is the recorded one, with its
--- arguments.
---@param dir string
---@param options table  of the command line; is completed
---@param verb string
---@param diagnosis table?  the module that prints a diagnosis, for `diagnose`
---@return true|nil, string?
function replay.start(dir, options, verb, diagnosis)
	local recording, why = replay.read(dir)
	if not recording then return nil, why end
	local last, given = recording.turns[#recording.turns], options.policy ~= nil
	if verb ~= "plan" and last.facts.quick and not last.facts.inventory then
		return nil, ("the recording %s has no cluster state, because it recorded a restart that skipped discovery. Only "
			.. "`etcd-bootstrap plan` can replay it. To record the cluster state, run `etcd-bootstrap %s --record DIR` on the "
			.. "node"):format(dir, verb)
	end
	exchanges.silence(SILENT)
	files(recording, given)
	clocks(last.now)
	world(recording, last, diagnosis)
	for key, value in pairs(recording.args) do
		if options.args[key] == nil then options.args[key] = value end
	end
	for rule in pairs(recording.overrides) do options.overrides[rule] = true end
	if given then
		instead(sandbox, "unread", function() return {} end) -- the arguments were another policy's
		return true
	end
	options.policy, options.path = recording.path, recording.search
	return true
end

--- What a policy makes of each look of a recording, with the gate's word.
---@param recording Recording
---@param decide fun(f: Facts): Plan?, string?
---@return Turn[]
function replay.judge(recording, decide)
	local list = {}
	for i, turn in ipairs(recording.turns) do
		local mode = { propose = decide, overrides = recording.overrides, clock = function() return turn.clock end }
		local judged, why = turns.judge(mode, turn.facts)
		if not judged then error(("the policy failed on decision %d of the recording: %s"):format(turn.turn, why), 0) end
		list[i] = judged
	end
	return list
end

return replay
