-- last_good.lua - the launch with which etcd was last healthy, and the policy that repeats it if the real one cannot be
-- used. launch/launches.lua stores it.
--
-- Invariant: that policy starts only the recorded member, on its data, through the safety gate, and changes neither
-- data nor membership.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local fs = require "core.fs"
local net = require "core.net"
local clusters = require "facts.clusters"
local datadir = require "etcd.storage.datadir"
local inventory = require "sdk.inventory"
local jobs = require "supervisor.jobs"
local journal = require "facts.journal"
local launched = require "launch.launched"
local launches = require "launch.launches"
local locator = require "launch.locator"
local modules = require "config.modules"
local observe = require "reconcile.observe.observe"
local paths = require "util.paths"
local plan = require "sdk.plan"
local policies = require "config.load"
local redaction = require "launch.redaction"
local root_state = require "etcd.storage.root_state"
local runs = require "reconcile.runs"
local schema = require "config.schema"
local states = require "etcd.storage.state"

---@class LastGood  the key "last_good" of the state directory. It has no secret, and nothing that a script made.
---@field launch Launch
---@field cluster_id Id
---@field member_id Id
---@field version string?  of the etcd that ran
---@field cluster_version string?
---@field self string  this node's key in `instances`
---@field instances table<string, {name: string, host: string}>  the listed ones, by ID
---@field desired integer?
---@field settings {etcd: table, tls: table, keep: table}  the policy keys that probes and the supervisor need
---@field outputs table<string, {text: string, mode: string?, owner: string?}>  by path
---@field jobs table<string, true>  those that need the rest of the policy

local last_good = {}

local LOOK_TIMEOUT = 20 -- seconds

local function is_storable(name, value)
	for key, entry in pairs(type(value) == "table" and value or {}) do
		if not is_storable(type(key) == "string" and key or name, entry) then return false end
	end
	return type(value) ~= "function" and not redaction.launch { argv = {}, env = { [name] = value } }.secret
end

-- Returns those values of a table of the policy that the schema declares as `saved`.
local function saved(values, path)
	local settings = {}
	for name, entry in pairs(schema.tables[path]) do
		local key = type(entry) == "table" and entry or {}
		local by_default = path == "keep" and key.saved == nil and not key.secret
		if key.saved or by_default and is_storable(name, values[name]) then settings[name] = values[name] end
	end
	return settings
end

local function instances_of(f, before)
	local listed, own = {}, f.me.id or f.me.name
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		local url = instance.state ~= "dead" and instance.peer_url and net.url(instance.peer_url)
		listed[instance.id] = url and { name = instance.etcd_name, host = url.host } or nil
	end
	if not f.inventory and before then listed = before.instances end
	for id, other in pairs(listed) do
		if other.name == f.me.name or other.host == f.me.address then listed[id] = nil end
	end
	listed[own] = { name = f.me.name, host = f.me.address }
	return listed, own
end

---Returns the record of a healthy etcd.
---@param policy Policy
---@param f Facts
---@param launch Launch
---@param specs table[]  the policy's outputs at that launch
---@param store State
---@return LastGood
function last_good.describe(policy, f, launch, specs, store)
	local before, outputs, texts, author = launches.read(store).last_good, {}, store:recall "outputs"
	texts = not author and texts or {}
	local instances, own = instances_of(f, before)
	for _, spec in ipairs(specs) do
		local text = launch.file and launch.file.path == spec.path and launch.file.text or texts[spec.path]
		outputs[spec.path] = spec.path ~= "-" and text and { text = text, mode = spec.mode, owner = spec.owner } or nil
	end
	return {
		launch = launch, cluster_id = f.data_dir.cluster_id, member_id = f.data_dir.member_id,
		version = (clusters.probe_at(f, f.me.peer_urls[1]) or {}).version, cluster_version = f.cluster and f.cluster.version,
		self = own, instances = instances, desired = f.desired, outputs = outputs, jobs = jobs.needing(policy, f),
		settings = {
			etcd = saved(policy.etcd, "etcd"), tls = saved(policy.etcd.tls, "etcd.tls"), keep = saved(policy.keep, "keep"),
		},
	}
end

-- Without the backup store and the marker, a cluster that has replaced this one looks like any other.
local function other_cluster(f)
	if f.successor or f.fork or f.cluster and f.cluster.id == f.data_dir.cluster_id then return nil end
	for _, cluster in ipairs(f.clusters) do
		if cluster.id ~= f.data_dir.cluster_id then
			return plan.wait(("not starting etcd, because cluster %s responds and may have replaced this node's cluster %s")
				:format(plan.hex(cluster.id), plan.hex(f.data_dir.cluster_id)),
				{ warn = true, advice = { "correct the policy" } })
		end
	end
end

local function decide(f)
	local wanted = other_cluster(f) or modules.require "policies.steady".decide(f)
	if wanted.action == "wait" or wanted.action == "fail" then return wanted end
	if f.data_dir.state ~= "member" then return plan.wait "the data of the last good launch is gone" end
	return wanted.action == "start" and wanted or plan.of("start", "starting etcd as it last ran")
end

-- A setting whose default is a number, or a list of numbers, must be one too.
local function fits(value, default)
	if type(default) == "number" then return type(value) == "number" and value > 0 end
	for i, entry in ipairs(type(default) == "table" and default or {}) do
		if type(value) ~= "table" or not fits(value[i], entry) then return false end
	end
	return true
end

local function policy_of(record, path, state_dir)
	local outputs, instances = { ["-"] = function() return "" end }, {}
	for file, output in pairs(record.outputs) do
		outputs[file] = { template = function() return output.text end, mode = output.mode, owner = output.owner }
	end
	for id, instance in pairs(record.instances) do
		local address = net.address(instance.host)
		local addresses = not address and { hostname = instance.host } or nil
		table.insert(instances, { id = id, name = instance.name, address = address, addresses = addresses })
	end
	local listing = { self = record.self, instances = instances, desired = record.desired, source = "last good launch" }
	local policy = launched.policy(assert(policies.of(path, {
		discover = function() return inventory.make(listing) end, decide = decide, exec = record.launch.argv,
		output = outputs, state_dir = state_dir, notice = false, keep = { house = false },
		etcd = { address = function(instance) return record.instances[instance.id].host end },
	})), record.launch)
	for name, target in pairs { etcd = policy.etcd, tls = policy.etcd.tls, keep = policy.keep } do
		for key, value in pairs(record.settings[name]) do
			assert(fits(value, target[key]) or not schema.tables[name][key][1](value)) -- its validator may allow 0 or false
			target[key] = value
		end
	end
	policy.last_good = record
	return policy
end

local function recorded_policy(path, entry, shared_only)
	local store = entry and states.open(entry.state_dir, { readonly = true, shared_only = shared_only })
	local record = store and launches.read(store).last_good
	if not entry or not store or not record then return nil end
	local built, policy = pcall(policy_of, record, path, entry.state_dir)
	if not built then return nil, ("the record in %s is damaged"):format(entry.state_dir) end
	if not launched.matches(record, datadir.read(datadir.of(policy))) then
		return nil, ("%s no longer holds the intact data of that member"):format(entry.data_dir)
	elseif journal.asked_remove(store:journal(), record.cluster_id, record.member_id) then
		return nil, "this node has asked for the removal of that member"
	elseif record.launch.secret then
		return nil, ("etcd needs a secret (%s), and secrets are not saved"):format(record.launch.secret)
	end
	return policy
end

---Returns the policy that repeats a node's last good launch, or nil and why there is none. If that is another user's
---record, root becomes that user.
---@param path string  of the policy file
---@param entry LocatorEntry?
---@param options {reports: boolean}?  reports: etcd will not be started
---@return Policy?, string?
function last_good.policy(path, entry, options)
	local policy, message = recorded_policy(path, entry)
	if entry and message and root_state.needed(entry.state_dir) then -- the service may have run as its user since
		policy = recorded_policy(path, entry, true)
	end
	if not policy then return nil, message end
	local author = policy.last_good.launch.author
	local wal = author and not (options and options.reports) and datadir.of(policy).wal or nil
	local permitted, refusal = root_state.become(author, wal)
	return permitted and policy, refusal
end

---Returns why the last good launch will never be started again, and whether that is because its member was removed.
---@param record LastGood?  nil while the real policy is in force
---@param f Facts
---@return string?, boolean?
function last_good.obsolete(record, f)
	if not record then return nil end
	local data, cluster = f.data_dir, f.cluster
	if data.state == "empty" or data.state == "member" and not launched.matches(record, data) then
		return ("%s no longer holds the data of member %s"):format(data.path, etcd.hex(record.member_id))
	end
	local confirmed = cluster and cluster.id == record.cluster_id and cluster.strong
	if confirmed and not clusters.listed(cluster, record.member_id) then
		return ("member %s was removed from the cluster"):format(etcd.hex(record.member_id)), true
	end
end

-- With etcd.tls.issue, the certificate follows the state directory, and etcd cannot start without it.
local function lost_certificate(policy)
	local tls = policy.etcd.tls
	local entry = tls.issue and not fs.stat(tls.key) and locator.find(policy.path, policy.args)
	if not entry or paths.identity(entry.state_dir) == paths.identity(policy.state_dir) then return nil end
	local store <close>, message, code = states.open(policy.state_dir, { policy = policy })
	if store or code == "conflict" then return nil end
	return ("%s: this node's certificate cannot be saved: %s. Correct the policy key state_dir, which was %s")
		:format(policy.path, message, entry.state_dir), entry
end

---(waits) Returns the error of a policy that names other directories than those with this node's data and certificate.
---@param policy Policy
---@param options table  of the command line
---@return string? message, LocatorEntry? entry
function last_good.misplaced(policy, options)
	local place = datadir.of(policy)
	local candidates = locator.misplaced(policy, datadir.read(place))
	if not next(candidates) then return lost_certificate(policy) end
	local store = assert(states.open(policy.state_dir, { readonly = true }))
	local run <close> = runs.observing(policy, store, { timeout = LOOK_TIMEOUT, overrides = options.overrides })
	local f = observe.look(run)
	local found = locator.obstacle(run)
	for _, candidate in pairs(not f.me.peer_urls[1] and candidates or {}) do -- discovery has failed as well
		found = locator.same_invocation(candidate.entry, policy.args) and candidate or found
	end
	return found and ("%s: %s"):format(policy.path, locator.explain(place, found)), found and found.entry
end

return last_good
