-- Runs the command `diagnose` on a described situation. The survey, the tools and the HTTP responses are models.
--
-- A situation has the options of testing.facts, which default to node a of the healthy cluster a, b, c, and these:
--   host        fields of the Host that the survey finds
--   supervisor  fields of the status of a supervisor, which by default is in the state "run"
--   policy      keys of the policy
--   default_policy  the path of the default policy, if that is another
--   http        JSON responses by URL. A serving etcd also reports its status, and all else refuses the connection
--   json, all   pass --json or --all
--   registered  by name, the former address at which a member is still registered, and at which nothing responds
--   measured    by test module, what replaces its measurements, which by default agree with the probes
--   files       the contents of further files, by their path in the data directory
-- SPDX-License-Identifier: MIT
local bolt = require "spec.support.bolt"
local checks = require "diagnose.checks"
local default_policy = require "config.default_policy"
local etcdctl = require "etcd.etcdctl"
local etcdutl = require "restore.etcdutl"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local http = require "core.http"
local json = require "core.json"
local policies = require "config.load"
local rebuild = require "restore.recovery.rebuild"
local runs = require "reconcile.runs"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"
local tables = require "util.tables"
local takeover = require "operations.takeover"
local testing = require "testing.facts"
local wal_log = require "spec.support.wal_log"

local diagnosis = {}

local OWN_OPTIONS = tables.set "host supervisor policy default_policy http json all files measured registered"
local APPLIED, REVISION = 10, 7

local function overlay(defaults, given)
	for key, value in pairs(given or {}) do defaults[key] = value end
	return defaults
end

local function register_at(f, name, address)
	local url, lists = ("http://%s:2380"):format(address), {}
	for _, group in ipairs { f.probes, f.clusters } do
		for _, holder in pairs(group) do table.insert(lists, holder.members or {}) end
	end
	for _, list in ipairs(lists) do (tables.find(list, "name", name) or {}).peer_urls = { url } end
	f.probes[url] = { key = url, former = true, name = name, peer_url = url, client_url = ("http://%s:2379"):format(address),
		verdict = "unknown", code = "timeout", why = "request timed out" }
end

local function facts_of(situation)
	local options = { me = "a", members = { "a", "b", "c" }, disk = "member", desired = 3, electing = false }
	for key, value in pairs(situation) do
		if not OWN_OPTIONS[key] then options[key] = value end
	end
	options.machines = overlay({ a = "live", b = "live", c = "live" }, situation.machines)
	options.answers = overlay({ a = not situation.disk and "quorum" or nil }, situation.answers)
	local f = testing.facts(options)
	for name, address in pairs(situation.registered or {}) do register_at(f, name, address) end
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

local ERRORS = { refused = "Connection refused", timeout = "Connection timed out" }

-- Connections end as the probe's have. Of the rest, `lost` time out. They take `seconds`, and the clock is `ahead`.
-- `large` is the outcome of the large request. With `burst`, none of the connections is paced. The small request
-- times out after `late` seconds.
local function peer_like(probe, given)
	local code = probe.verdict == "refused" and "refused" or probe.peer_connect_error
		or probe.verdict == "unknown" and not probe.cluster_id and probe.code
	local outcome = ({ refused = "refused", timeout = "dropped", dns = "broken", tls = "broken" })[code] or "responded"
	local ahead, seconds = given.ahead or 0, given.seconds or 0.002
	local peer = { name = probe.name, url = probe.peer_url, samples = {}, unresolved = code == "dns" and probe.why or nil,
		election_timeout = given.election_timeout, large = { outcome = given.large or outcome, seconds = 2 },
		request = { outcome = given.late and "silent" or outcome, seconds = given.late or seconds, error = given.late and "no response",
			offset = outcome == "responded" and { least = ahead - 0.1, most = ahead + 0.9 } or nil } }
	for i = 1, peer.unresolved and 0 or 20 do
		local failure = i <= (given.lost or 0) and "timeout" or ERRORS[code] and code
		peer.samples[i] = failure and { code = failure, error = ERRORS[failure] } or { seconds = seconds }
		peer.samples[i].paced = not given.burst
	end
	return peer
end

local function mount(point, given)
	return overlay({ point = point, type = "ext4", source = "/dev/sdb", read_only = false, failed = false }, given)
end

local function measurements(f, given)
	local measured = {
		service = overlay({ suspended = {} }, given.service),
		program = given.program or { path = "/usr/bin/etcd", version = "3.4.23" },
		disk = { overlay({ path = "/var/lib/etcd", holds = { data = true, state = true }, mount = mount("/var/lib/etcd", given.mount),
			bytes = f.host.full and 0 or 8e9, inodes = 500000, seconds = 0.003 }, given.disk), blocked = given.blocked,
			store = given.store and overlay({ mount = mount(given.store.path, given.mount) }, given.store) },
		cpu = overlay({ window = f.me.running and 0.3, ran = 0.005, waited = 0.001 }, given.cpu),
		port = {}, peer = {}, alert = given.alert or { scraped = true },
		inbound = overlay({ port = f.me.running and 2380, working = 4, stalled = 0, expected = true }, given.inbound),
		etcd = { metrics = f.me.running and { fsync = { count = 90, mean = 0.0031, p99 = 0.008 }, leader_changes = 1 } },
	}
	if given.etcd then overlay(measured.etcd.metrics, given.etcd) end
	measured.etcd.uptime = given.uptime
	for i, kind in ipairs { "peer", "client" } do
		measured.port[i] = overlay({ url = f.me[kind .. "_urls"][1], kind = kind, own = true, listens = f.me.running ~= nil, queued = 0,
			outcome = f.me.running and "responded" or "refused", seconds = 0.001 }, (given.port or {})[kind])
	end
	for _, key in ipairs(tables.sorted(f.probes)) do
		local probe = f.probes[key]
		local moved = tables.any(f.probes, function(other) return other.former and other.name == probe.name end)
		if probe.name ~= f.me.name and (probe.former or not moved) then
			table.insert(measured.peer, peer_like(probe, (given.peer or {})[key] or {}))
			local instance = tables.find(f.inventory and f.inventory.instances, "id", key) or {}
			measured.peer[#measured.peer].gone = instance.state == "dead" or instance.surplus
		end
	end
	return measured
end

local function replace(target, key, value)
	local original = target[key]
	target[key] = value
	return setmetatable({}, { __close = function() target[key] = original end })
end

---Returns the text that `diagnose` prints, its problems, and its findings as a recording has them.
function diagnosis.run(situation)
	local root, f, text, found = scratch.new { in_memory = true }, facts_of(situation), "", nil
	local _ <close> = setmetatable({}, { __close = function() root:remove() end })
	if f.data_dir.state == "member" then write_member(root) end
	for path, content in pairs(situation.files or {}) do root:write("var/lib/etcd/" .. path, content) end
	local keys = overlay({ discover = next, state_dir = root:path "var/lib/etcd-bootstrap" }, situation.policy)
	keys.etcd = overlay({ data_dir = root:path "var/lib/etcd" }, keys.etcd)
	local policy = assert(policies.of("/etc/etcd-bootstrap/policy.lua", keys))
	f.host.etcdctl = etcdctl.access(policy.etcd)
	local run <close> = runs.observing(policy, assert(states.open(policy.state_dir, { readonly = true })), {})
	function run.clock() return f.clock end
	local command = fresh("cli.commands.diagnose", { ["cli.survey"] = function() return run, f, {}, 0 end })
	local _ <close> = replace(http, "request", responder(f, situation.http))
	local _ <close> = replace(checks, "measure", function() return measurements(f, situation.measured or {}) end)
	local _ <close> = replace(takeover, "offered", function() return (f.supervisor or {}).running end)
	local _ <close> = replace(default_policy, "find", function() return situation.default_policy or policy.path end)
	local _ <close> = replace(rebuild, "tools", function() return "etcd" end)
	local _ <close> = replace(etcdutl, "find", function() return "etcdutl" end)
	local _ <close> = replace(io, "stdout", { write = function(_, more) text = text .. more end })
	command(policy, { json = situation.json, all = situation.all, overrides = {},
		observers = { { diagnosed = function(all) found = all end } } })
	return text:gsub(root.dir:gsub("%p", "%%%0"), ""), found.problems, found
end

return diagnosis
