-- Runs the command `diagnose` on a described situation. The survey, the tools and the HTTP responses are models.
--
-- A situation has the options of testing.facts, which default to node a of the healthy cluster a, b, c, and these:
--   host        fields of the Host that the survey finds
--   supervisor  fields of the status of a supervisor, which by default is in the state "run"
--   policy      keys of the policy
--   default_policy  the path of the default policy, if that is another
--   http        JSON responses by URL. A serving etcd also reports its status, and all else refuses the connection
--   json        pass --json
--   files       the contents of further files, by their path in the data directory
-- SPDX-License-Identifier: MIT
local bolt = require "spec.support.bolt"
local etcdutl = require "restore.etcdutl"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local http = require "core.http"
local json = require "core.json"
local policies = require "config.load"
local policy_file = require "cli.policy_file"
local rebuild = require "restore.recovery.rebuild"
local runs = require "reconcile.runs"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"
local tables = require "util.tables"
local takeover = require "operations.takeover"
local testing = require "testing.facts"
local wal_log = require "spec.support.wal_log"

local diagnosis = {}

local OWN_OPTIONS = tables.set "host supervisor policy default_policy http json files"
local APPLIED, REVISION = 10, 7

local function overlay(defaults, given)
	for key, value in pairs(given or {}) do defaults[key] = value end
	return defaults
end

local function facts_of(situation)
	local options = { me = "a", members = { "a", "b", "c" }, disk = "member", desired = 3, electing = false }
	for key, value in pairs(situation) do
		if not OWN_OPTIONS[key] then options[key] = value end
	end
	options.machines = overlay({ a = "live", b = "live", c = "live" }, situation.machines)
	options.answers = overlay({ a = not situation.disk and "quorum" or nil }, situation.answers)
	local f = testing.facts(options)
	f.host = overlay({ pause = "/var/lib/etcd-bootstrap/pause" }, situation.host)
	f.supervisor = situation.supervisor and overlay({ running = true, state = "run", jobs = {} }, situation.supervisor)
	return f
end

local function write_member(root)
	root:write("var/lib/etcd/member/snap/db", bolt.meta(0, 2, 1) .. bolt.meta(1, 2, 0) .. bolt.leaf_page(2, {
		{ "alarm", bolt.inline {}, true },
		{ "key", bolt.inline { { string.pack(">i8c1i8", REVISION, "_", 0), "" } }, true },
		{ "meta", bolt.inline { { "consistent_index", string.pack(">i8", APPLIED) } }, true },
	}))
	assert(fs.mkdir(root:path "var/lib/etcd/member/wal"))
	local wal = wal_log.create(root:path "var/lib/etcd/member/wal")
	for index = 1, APPLIED do wal:append(wal_log.entry(1, index)) end
	wal:append(wal_log.commit(APPLIED))
end

local function responder(f, responses)
	local bodies = {}
	for _, probe in pairs(f.probes) do
		bodies[probe.client_url .. "/v3/maintenance/status"] = (probe.serving or probe.applied) and {
			header = { revision = tostring(REVISION) }, raftAppliedIndex = tostring(APPLIED), raftIndex = tostring(APPLIED),
			raftTerm = "1",
		}
	end
	for _, probe in pairs(f.probes) do
		bodies[probe.peer_url .. "/bootstrap"] = probe.verdict == "waiting" and { data = "empty" } or nil
	end
	overlay(bodies, responses)
	return function(request)
		if not bodies[request.url] and bodies[request.url:gsub("/%l+$", "/bootstrap")] then
			return { status = 404, headers = {}, body = "{}" }
		end
		if not bodies[request.url] then return nil, request.url .. ": connection refused", "refused" end
		return { status = 200, headers = {}, body = json.encode(bodies[request.url]) }
	end
end

local function replace(target, key, value)
	local original = target[key]
	target[key] = value
	return setmetatable({}, { __close = function() target[key] = original end })
end

---Returns the text that `diagnose` prints, and its problems.
function diagnosis.run(situation)
	local root, f, text, problems = scratch.new { in_memory = true }, facts_of(situation), "", nil
	local _ <close> = setmetatable({}, { __close = function() root:remove() end })
	if f.data_dir.state == "member" then write_member(root) end
	for path, content in pairs(situation.files or {}) do root:write("var/lib/etcd/" .. path, content) end
	local keys = overlay({ discover = next, state_dir = root:path "var/lib/etcd-bootstrap" }, situation.policy)
	keys.etcd = overlay({ data_dir = root:path "var/lib/etcd" }, keys.etcd)
	local policy = assert(policies.of("/etc/etcd-bootstrap/policy.lua", keys))
	local run <close> = runs.observing(policy, assert(states.open(policy.state_dir, { readonly = true })), {})
	function run.clock() return f.clock end
	local command = fresh("cli.commands.diagnose", { ["cli.survey"] = function() return run, f, {}, 0 end })
	local _ <close> = replace(http, "request", responder(f, situation.http))
	local _ <close> = replace(takeover, "offered", function() return (f.supervisor or {}).running end)
	local _ <close> = replace(policy_file, "default", function() return situation.default_policy or policy.path end)
	local _ <close> = replace(rebuild, "tools", function() return "etcd" end)
	local _ <close> = replace(etcdutl, "find", function() return "etcdutl" end)
	local _ <close> = replace(io, "stdout", { write = function(_, more) text = text .. more end })
	command(policy, { json = situation.json, overrides = {},
		observers = { { diagnosed = function(found) problems = found.problems end } } })
	return text:gsub(root.dir:gsub("%p", "%%%0"), ""), problems
end

return diagnosis
