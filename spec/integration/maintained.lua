-- maintained.lua - a supervised cluster of three with a continuous writer, for the maintenance specs and benchmarks.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local crypto = require "core.crypto"
local cluster = require "spec.integration.cluster"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local world = require "spec.integration.world"
local writer = require "tools.chaos.writer"

local maintained = { NAMES = { "a", "b", "c" }, QUOTA = 8000000 }

-- Seconds between the writes of each of the three clients. The benchmarks shorten it, to measure pauses.
maintained.WRITE_INTERVAL = 0.15

local VALUE = crypto.base64(("x"):rep(250000))

---Starts the cluster.
---@param w table  a world
---@param settings string  Lua source of further fields of `keep`
---@param quota integer?
function maintained.start(w, settings, quota)
	w.etcd.extra = ("{ ETCD_QUOTA_BACKEND_BYTES = '%d' }"):format(quota or maintained.QUOTA)
	w:list(maintained.NAMES)
	for _, name in ipairs(maintained.NAMES) do
		kept.keep(w, name, { keep = ("{ interval = 0.5, listen = '%s:2382', %s }"):format(w:address(name), settings) })
	end
	kept.settle(w, "a b c", w.policy.backup)
end

---Overwrites one key with 250 kB, `count` times or until the quota is exceeded.
---@param count integer?
function maintained.fill(w, count)
	world.wait(function()
		local ok, message = cluster.call(w:client "a", "/v3/kv/put", { key = crypto.base64 "big", value = VALUE }, w.tls)
		count = count and count - (ok and 1 or 0)
		return count == 0 or not ok and tostring(message):find "space exceeded", message
	end, 60, "the database is filled", 0.02)
end

function maintained.compact(w)
	local revision = assert(cluster.status(w:client "a", w.tls)).header.revision
	assert(cluster.call(w:client "a", "/v3/kv/compaction", { revision = revision, physical = true }, w.tls, 60))
end

---Returns how many operations of a kind a node's metrics count as done.
---@return number?
function maintained.done(w, name, kind)
	local body = assert(kept.get(w, name, "/metrics")).body
	return tonumber(body:match(('operations_total{operation="%s",result="done"} (%%d+)'):format(kind)))
end

---Waits until a node has done an operation of a kind.
function maintained.await(w, name, kind)
	world.wait(function() return maintained.done(w, name, kind) > 0 end, 60, ("%s has done a %s"):format(name, kind))
end

local function await_writes(writing)
	local count = writing.count
	world.wait(function() return writing.count > count + 10 end, 60, "writes are acknowledged")
end

---Calls `body` under a continuous writer, waits for writes to resume, and checks that every member has all of them.
---@param body fun()
---@param targets string[]?  the client URLs to write to; by default all
---@return number seconds  the longest write pause
function maintained.while_writing(w, body, targets)
	local clients = { w:client "a", w:client "b", w:client "c" }
	local writing = writer.start(function() return targets or clients end, w.tls, maintained.WRITE_INTERVAL)
	local _ <close> = setmetatable({}, { __close = function() writing:stop() end })
	await_writes(writing)
	body()
	await_writes(writing)
	for _, client in ipairs(clients) do
		world.invariant(assert.same, {}, world.wait(function() return writing:missing(client) end, 20, client .. " serves reads"))
	end
	return writing:longest_pause()
end

---Bootstraps with issued certificates, and writes until every node has renewed three times without a restart.
---@param lifetime integer  seconds
---@return number seconds  the longest write pause
function maintained.renew_three_times(w, lifetime)
	pki.self_issuing(w, "lifetime = " .. lifetime)
	maintained.start(w, "")
	local before = {}
	for _, name in ipairs(maintained.NAMES) do
		before[name] = { pid = kept.child(w, name), count = maintained.done(w, name, "certificate") }
	end
	local pause = maintained.while_writing(w, function()
		for name, node in pairs(before) do
			world.wait(function() return maintained.done(w, name, "certificate") >= node.count + 3 end, 3 * lifetime + 20,
				name .. " has renewed three times")
		end
	end)
	for name, node in pairs(before) do
		assert.equal(node.pid, kept.child(w, name))
		assert.not_matches("does not match public key", w.machines[name].run:log())
	end
	return pause
end

return maintained
