-- members.lua - asks etcd to add, remove, promote or update a member: one request for one permit.  After a timeout
-- the change may still have been made, so the caller reads the list of members again.  What differs between versions
-- and APIs of etcd is in one table here, `members.differs`.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local etcd_version = require "etcd.version"
local json = require "core.json"
local gateway = require "etcd.gateway"

local members = {}

local PATIENCE = 8 -- seconds; etcd itself gives up a change after 7 (5 s and two elections)

-- Each: method, path and body of a request; ids are decimal in v3, hex in v2.
local V3 = {
	add = function(o) return "POST", "/cluster/member/add", { peerURLs = o.peer_urls, isLearner = o.learner } end,
	remove = function(o) return "POST", "/cluster/member/remove", { ID = o.member_id } end,
	promote = function(o) return "POST", "/cluster/member/promote", { ID = o.member_id } end,
	update = function(o) return "POST", "/cluster/member/update", { ID = o.member_id, peerURLs = o.peer_urls } end,
}
local V2 = {
	add = function(o)
		if not o.learner then return "POST", "/members", { peerURLs = o.peer_urls } end
	end,
	remove = function(o) return "DELETE", "/members/" .. etcd.hex(o.member_id) end,
	update = function(o) return "PUT", "/members/" .. etcd.hex(o.member_id), { peerURLs = o.peer_urls } end,
}

local ALL <const> = "run: 3.4.23 (Debian), 3.5.35, 3.6.16, 3.7.3"
local V2_RUN <const> = "run: 3.4.23 and 3.5.35 with --enable-v2"
local SOURCE <const> = "source: 3.4.0 to 3.7.1"

-- Every entry says where it is from: "run" with the versions that were seen to do so, "source" with
-- the tags that were read.
--   apis     how a change is asked for, and since which version there are learners
--   answers  what a refusal begins with, the first that fits: "done" is so already, "exists" may be
--            ours from a request that timed out, "passes" goes away by itself, "here" is what this one
--            member finds of its own connections before it proposes anything, and another may find
--            otherwise: a peer that came back can count as lost there until etcd is started again (run:
--            3.7.3).  The text is the same in every version; status, code and shape of the body are not
--            (see below), nor is "error" always there beside "message".
members.differs = {
	apis = {
		["/v3"] = { change = V3, learners = "3.4", from = ALL },
		["/v3beta"] = { change = V3, from = "source: 3.3.27, which has no /v3; run: beside /v3 from 3.4.23 to 3.7.3" },
		["/v3alpha"] = { change = V3, from = "source: 3.0.17, 3.1.20, 3.2.32; run: 404 from 3.4.23 on" },
		["/v2"] = { change = V2, from = V2_RUN .. "; from 3.6.16 on the flag ends etcd with status 2" },
	},
	answers = {
		{ "remove", "etcdserver: member not found", "done", from = ALL },
		{ "remove", "Member permanently removed: ", "done", from = V2_RUN },
		{ "remove", "No such member: ", "done", from = V2_RUN },
		{ "promote", "etcdserver: can only promote a learner member which is in sync", "passes", from = ALL },
		{ "promote", "etcdserver: can only promote a learner member", "done", from = ALL },
		{ "add", "etcdserver: Peer URLs already exists", "exists", from = ALL },
		{ "add", "etcdserver: member ID already exist", "exists", from = "run: 3.4.23, added twice within a second" },
		{ "add", "membership: peerURL exists", "exists", from = V2_RUN },
		{ "add", "etcdserver: member not found", "passes", from = "run: 3.4.23, removed within the same second" },
		{ "add", "etcdserver: too many learner members in cluster", "passes", from = ALL },
		{ "any", "etcdserver: unhealthy cluster", "here", from = ALL },
		{ "any", "etcdserver: re-configuration failed due to not enough started", "passes", from = ALL },
		{ "any", "Internal Server Error", "passes", from = V2_RUN .. ", for both of the above" },
		{ "any", "etcdserver: no leader", "passes", from = ALL },
		{ "any", "etcdserver: request timed out", "passes", from = SOURCE .. ", longer texts begin so" },
		{ "any", "etcdserver: leader changed", "passes", from = SOURCE },
		{ "any", "etcdserver: server stopped", "passes", from = SOURCE },
	},
}
-- For whoever reads a log; nothing depends on these differences:
--   a refusal for what the cluster is like: status 412 on 3.4.23 (Debian), 400 on 3.5.35, 3.6.16, 3.7.3: run
--   a refusal's body: error and message to 3.5.35, message only from 3.6.16 on: run
--   a learner that is asked: status 503, code 14 to 3.5.35; 400, code 9 from 3.6.16 on: run
--   /health without a leader: false; with a reason from 3.5.35 on: run
--   add with one of five down: refused before 3.5.30, 3.6.11: source; run on 3.4.23, 3.5.35, 3.6.16, 3.7.3
--   update of a learner: makes it a voter before 3.5.31, 3.6.12: run on 3.4.23, source; never asked for
--   promote of a learner that never started: goes through before 3.4.24, 3.5.7: source; asked for when it answers
--   a promotion that is lost at a restart: 3.5.1 to 3.5.19: source; upgrade within 3.5 before 3.6

-- Whether learners can be added to such a cluster; a version that is not known is taken for one of today.
function members.can_learn(cluster)
	local api = members.differs.apis[cluster.api or "/v3"]
	if not api.learners then return false end
	return etcd_version.at_least(cluster.version or "3.4", api.learners)
end

-- What a refusal of this action means -> "done" | "exists" | "passes" | "here" | nil
function members.meaning(action, text)
	for _, entry in ipairs(members.differs.answers) do
		if (entry[1] == action or entry[1] == "any") and text:sub(1, #entry[2]) == entry[2] then return entry[3] end
	end
end

local CODE = { passes = "quorum", here = "quorum", exists = "conflict" }

-- -> true: it is so already | nil, message, code, whether another member may answer otherwise
local function refusal(action, url, response)
	local text = gateway.said(response)
	local meaning = members.meaning(action, text)
	if meaning == "done" then return true end
	local code = (response.status == 401 or response.status == 403) and "auth" or CODE[meaning] or "http"
	return nil, ("etcd rejected the request to %s with HTTP status %d: %s")
		:format(url, response.status, text), code, meaning == "here"
end

-- The id of the member that was just added.
local function added(api, body)
	local answer = json.decode(body)
	if type(answer) ~= "table" then return end
	if api == "/v2" then return type(answer.id) == "string" and etcd.decimal(answer.id) or nil end
	return type(answer.member) == "table" and type(answer.member.ID) == "string" and answer.member.ID or nil
end

local function request_change(via, endpoint, url, method, body)
	return gateway.request(via, endpoint, { url = url, method = method, body = body, timeout = PATIENCE, once = true })
end

-- (waits) Asks the leader at this endpoint to transfer its leadership to another member -> true | nil, message, code
function members.transfer(via, endpoint, member_id)
	local url = endpoint .. via.api .. "/maintenance/transfer-leadership"
	local response, why, code = request_change(via, endpoint, url, "POST", json.encode { targetID = member_id })
	if not response then return nil, why, code end
	if response.status == 200 then return true end
	return nil, ("the etcd request to %s failed with HTTP status %d: %s")
		:format(url, response.status, gateway.said(response)), "http"
end

-- (waits) Make the change that the permit holds.
-- via: a Via, see gateway.lua
-- -> true, member id | nil, message, code; nothing is retried, but where a member certainly proposed nothing, since it
-- never got the request or sees too few of the others, the next one is asked.
function members.change(permit, action, via)
	local allowed = permit:take(action)
	if action == "leave" or action == "retire" then action = "remove" end -- only the gate judges them by other rules
	local request = members.differs.apis[via.api].change[action]
	local method, path, body
	if request then method, path, body = request(allowed) end
	if not method then
		return nil, ("this cluster offers only etcd's %s API, which cannot %s a learner; run etcd 3.4 or later, "
			.. "started with `--enable-grpc-gateway`"):format(via.api, action), "usage"
	end
	local why, code = "no cluster member is available for membership changes", "quorum"
	for _, endpoint in ipairs(via.endpoints) do
		local url = endpoint .. via.api .. path
		local response
		response, why, code = request_change(via, endpoint, url, method, body and json.encode(body))
		if response and response.status >= 200 and response.status < 300 then
			if action == "add" then return true, added(via.api, response.body) end
			return true, allowed.member_id
		elseif response then
			local done, elsewhere
			done, why, code, elsewhere = refusal(action, url, response)
			if done then return true, allowed.member_id end
			if not elsewhere then return nil, why, code end
		elseif not gateway.unsent(code) then
			return nil, why, code
		end
	end
	return nil, why, code
end

return members
