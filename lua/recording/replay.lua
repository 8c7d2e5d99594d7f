-- replay.lua - what a recording (record.lua) tells, judged once more: `--replay DIR`.  The commands
-- run as they always do; what they would see of this machine, the network and the time is what the recording has of
-- its last look. Nobody is asked anything.
-- SPDX-License-Identifier: MIT
local exchanges = require "recording.exchanges"
local format = require "util.format"
local fs = require "core.fs"
local json = require "core.json"
local policies = require "config.load"
local textfile = require "util.textfile"
local turns = require "reconcile.reconcile"

---What a command uses instead of examining this node and the cluster.
---@class Replay
---@field facts Facts  of the last recorded pass
---@field clock fun(): number  the monotonic time of that pass
---@field config table?  the configuration that etcd was last started with
---@field registered Registered[]
---@field launch_error string?
---@field findings fun(computed: table): table  substitutes the recorded results of `diagnose`, if there are any
---@field other_policy boolean  the command line names a policy to use instead of the recorded one
---@field handler seam.Handler

local replay = {}

local MOST <const> = 64 << 20 -- bytes of a file of a recording
local SILENT <const> = "this request is not available during a replay, which reads only the recording"
local LAUNCH_ERROR <const> = "the recorded plan found that etcd cannot be started, but the cause was not recorded; "
	.. "run etcd-bootstrap plan on that node"
local TERMINAL <const> = { TERM = true, NO_COLOR = true } -- describe where the replay is shown, not the recorded node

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

-- Returns a function that answers local reads from the recording. Another policy reads the real files and environment
-- instead, and the engine sees only the files that this policy has read.
local function local_reads(recording, other_policy)
	local known = exchanges.local_reads(recording, recording.texts)
	if other_policy then known = { ["fs.read"] = {}, ["fs.stat"] = {}, ["fs.list"] = {} } end
	return function(name, primitive, ...)
		local key, by_policy = exchanges.key(...), policies.is_running()
		if name == "os.getenv" then
			if other_policy or TERMINAL[key] and not by_policy then return primitive(...) end
			return known[name][key]
		end
		if known[name][key] ~= nil then return known[name][key] end
		if not (other_policy and by_policy) then return nil, ("%s: %s"):format(..., SILENT), "missing" end
		local value, message, code = primitive(...)
		known[name][key] = value
		return value, message, code
	end
end

-- Returns a seam handler that stops the clock at `now` and lets no request out.
local function handler(read, now)
	return function(name, primitive, ...)
		local first, second = ...
		if exchanges.LOCAL_READS[name] then return read(name, primitive, ...) end
		if name == "task.time" or name == "os.time" and not first then return now end
		if name == "os.date" then return primitive(first, second or now) end
		local kind = exchanges.kind(name, first)
		if kind == "etcd" then return {} end
		if kind and kind ~= "file" then return nil, SILENT, "missing" end
		return primitive(...)
	end
end

local function findings(recording, computed)
	local found = recording.diagnosis
	if not found then return computed end
	found.turn, found.facts, found.registered = computed.turn, computed.facts, recording.registered or {}
	found.facts.marker, found.facts.marker_unknown = found.marker, found.marker_unknown
	return found
end

---Opens a recording for a command, and completes the options with the recorded policy, arguments and overrides.
---@param dir string
---@param options cli.Options
---@param verb string
---@return Replay?, string?
function replay.open(dir, options, verb)
	local recording, why = replay.read(dir)
	if not recording then return nil, why end
	local last, given = recording.turns[#recording.turns], options.policy ~= nil
	if verb ~= "plan" and last.facts.quick and not last.facts.inventory then
		return nil, ("the recording %s has no cluster state, because it recorded a restart that skipped discovery. Only "
			.. "`etcd-bootstrap plan` can replay it. To record the cluster state, run `etcd-bootstrap %s --record DIR` on the "
			.. "node"):format(dir, verb)
	end
	for key, value in pairs(recording.args) do
		if options.args[key] == nil then options.args[key] = value end
	end
	for rule in pairs(recording.overrides) do options.overrides[rule] = true end
	if not given then options.policy, options.path = recording.path, recording.search end
	last.facts.quick = nil -- would make the command probe again
	return {
		facts = last.facts, config = recording.last, registered = recording.registered or {}, other_policy = given,
		launch_error = recording.verb == "plan" and recording.exit == 1 and LAUNCH_ERROR or nil,
		clock = function() return last.clock end,
		findings = function(computed) return findings(recording, computed) end,
		handler = handler(local_reads(recording, given), last.now),
	}
end

--- What a policy makes of each look of a recording, with the gate's word.
---@param recording Recording
---@param decide fun(f: Facts): Plan?, string?
---@param approve function?  is not called: its recorded results apply
---@return Turn[]
function replay.judge(recording, decide, approve)
	local list = {}
	for i, turn in ipairs(recording.turns) do
		local mode = { propose = decide, overrides = recording.overrides, clock = function() return turn.clock end }
		mode.needs_approval = approve ~= nil
		local judged, why = turns.judge(mode, turn.facts)
		if not judged then error(("the policy failed on decision %d of the recording: %s"):format(turn.turn, why), 0) end
		list[i] = judged
	end
	return list
end

return replay
