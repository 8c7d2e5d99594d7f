-- rollcall.lua - the roll call as it is held: this machine's answer on its own peer port, and the questions to the
-- others.  What the answers mean, facts/rollcall.lua says.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local etcd = require "core.etcd"
local json = require "core.json"
local log = require "core.log"
local net = require "core.net"
local serve = require "core.serve"
local facts = require "facts.clusters"
local identity = require "facts.identity"
local once = require "util.once"
local private = require "util.private"
local rollcall = require "facts.rollcall"

local calling = {}

calling.PATIENCE = 1 -- seconds that a question may be under way

-- `server` is the roll call's HTTP server. If its port is in use, `taken` has the error message instead.
local state_of = private(function() return { record = rollcall.new() } end)

---Returns what this run has heard and said.
---@return RollCall
function calling.record(run)
	return state_of(run).record
end

-- Whether this machine answers the roll call at the moment.
function calling.answers(run)
	return state_of(run).server ~= nil
end

---Returns why the roll call cannot listen, if another process has its port.
---@param run Run
---@return string?
function calling.port_conflict(run)
	return state_of(run).taken
end

---Forgets the responses that this run has received.
---@param run Run
function calling.forget(run)
	state_of(run).record = rollcall.new()
end

-- Nobody is answered from now on.
function calling.stop(run)
	local server = state_of(run).server
	if server then server:close() end
	state_of(run).server = nil
end

-- Publishes the response, also again after the facts have changed.
function calling.update(run, f, asking)
	if not calling.answers(run) then return end
	local a = rollcall.answer(state_of(run).record, f.me, f.data_dir.claim, asking or {})
	local permitted = f.rebootstrap or f.restore and not f.restore.blocked
	if f.previous_cluster and not permitted then a.ready = false end -- so one witness stops every node
	state_of(run).server:set("/bootstrap", json.encode {
		name = a.name, data = a.data, ready = a.ready, counts = json.list(a.counts),
		cluster_id = a.cluster_id and etcd.hex(a.cluster_id) or json.null,
		claim = a.claim and etcd.hex(a.claim) or json.null,
	})
end

-- How the peer port speaks before etcd does: where etcd would make a certificate of its own, so do we.
local function roll_call_tls(tls)
	if tls.peer_auto then return { auto = true } end
	return { cert = tls.peer_cert, key = tls.peer_key, ca = tls.peer_client_auth and tls.peer_ca or nil }
end

-- Serves these bodies, keyed by path, on this node's peer port.
function calling.listen(run, f, bodies)
	local url = net.url(identity.peer_listen(run.policy, f))
	return serve.listen {
		address = url.host, port = url.port, bodies = bodies,
		tls = url.scheme == "https" and roll_call_tls(run.policy.etcd.tls) or nil,
	}
end

local function start_answering(run, f)
	if not run.acts or not f.me.peer_urls[1] then return end
	local tls, url = run.policy.etcd.tls, net.url(identity.peer_listen(run.policy, f))
	if calling.answers(run) and state_of(run).url == url.url then return end
	calling.stop(run)
	state_of(run).url = url.url
	local secure = url.scheme == "https"
	if secure and not (tls.verify and not tls.peer_auto) and once.per_policy(run, "forged roll call", true) then
		log.warn("peer certificates are not verified, so any host on this network can impersonate a node during "
			.. "bootstrap. In the policy key `etcd.tls`, set `peer_ca`, and remove `peer_auto` and `verify = "
			.. "false` if present")
	end
	local server, why, code = calling.listen(run, f, {})
	state_of(run).server, state_of(run).taken = server, code == "conflict" and why or nil
	if once.per_policy(run, "deaf", not server and why or nil) then
		log.warn(("%s. A new cluster cannot form until this node can answer the other nodes on "
			.. "etcd's peer port"):format(why))
	end
end

-- Say what holds for this list, before anybody is asked anything.  A machine that joins would found no cluster: it
-- says that it is empty and whom it counts on, and names no list.
function calling.prepare(run, f, joins)
	local rc, claim = state_of(run).record, f.data_dir.claim
	rollcall.about(rc, not joins and f.founding and f.founding.cluster_id or nil, claim)
	start_answering(run, f)
	calling.update(run, f)
	if rollcall.withdraws(rc, claim) then rc.withdrawn = rc.withdrawn or task.now() end
end

-- (waits) Sends the roll call request to every other waiting node, and records the responses. `o` has the connection
-- options from probing.connection.
function calling.call(run, f, o)
	local waiting, asking = {}, {}
	for _, probe in pairs(f.probes) do
		if probe.verdict == "waiting" and probe.name ~= f.me.name then
			table.insert(waiting, { key = probe.key, name = probe.name, peer_url = probe.peer_url })
			asking[probe.name] = true
		end
		local claim = f.data_dir.claim
		if claim and facts.is_etcd(probe) and probe.cluster_id == claim.cluster_id and probe.name then
			rollcall.saw_running(state_of(run).record, probe.name)
		end
	end
	calling.update(run, f, asking)
	o.targets, o.timeout = waiting, calling.PATIENCE
	for _, heard in ipairs(waiting[1] and etcd.ask(o) or {}) do
		if heard.answer then rollcall.store(state_of(run).record, heard.answer, heard.sent, f.me) end
	end
	calling.update(run, f)
end

return calling
