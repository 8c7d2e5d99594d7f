-- An etcd client for one node. It logs in when etcd asks for it, and has timeouts that suit a node without quorum.
-- If the node has a field `tls`, as for http.request, the client port is reached with TLS.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local http = require "core.http"
local json = require "core.json"
local lists = require "tools.chaos.lists"

local client = {}

client.USER, client.PASSWORD = "root", "disaster"

---@alias Writes table<integer, true>  every write creates a new numbered key

local PREFIX = "write/"
local TIMEOUT = 1.5 -- seconds
local LOGIN_ERRORS = { "user name is empty", "invalid auth token", "revision of auth store is old" }
local ALL_KEYS = { key = crypto.base64(PREFIX), range_end = crypto.base64(PREFIX .. "~") }

local function request(endpoint, path, body)
	local base = endpoint.url or ("%s://%s:2379"):format(endpoint.tls and "https" or "http", endpoint.address)
	return { url = base .. "/v3/" .. path, tls = endpoint.tls, keep = endpoint.tls ~= nil, method = "POST", proxy = false,
		body = json.encode(body), headers = { ["Content-Type"] = "application/json", Authorization = endpoint.token },
		timeout = endpoint.timeout or TIMEOUT }
end

---(waits) Sends one request to the JSON gateway. Returns the response, or nil and the error.
---@param endpoint ChaosNode|{url: string, token: string?, timeout: number?}
---@param path string  below /v3/
---@param body table
---@return table?, string
function client.post(endpoint, path, body)
	local response, message = http.request(request(endpoint, path, body))
	if not response then return nil, message end
	return response.status == 200 and json.decode(response.body) or nil, response.body
end

---@param message string  an error of etcd
---@return boolean
function client.needs_login(message)
	return lists.any(LOGIN_ERRORS, function(text) return message:find(text, 1, true) end)
end

---(waits) Like `post`, but logs in if necessary.
---@param node ChaosNode
---@param path string  below /v3/
---@param body table
---@return table?, string
function client.call(node, path, body)
	local response, message = client.post(node, path, body)
	if response then return response, message end
	node.token = nil -- a token names a Raft index, and a new cluster would wait until it has reached that
	if not client.needs_login(message) then return nil, message end
	local login = client.post(node, "auth/authenticate", { name = client.USER, password = client.PASSWORD })
	node.token = login and login.token
	return client.post(node, path, body)
end

---(waits) Returns the ID of the cluster whose etcd runs on the node. The peer port responds even without quorum.
---@param node ChaosNode
---@return string? id
---@return boolean timed_out  etcd is paused or slow
function client.cluster(node)
	local response, _, code = http.request { url = ("http://%s:2380/members"):format(node.address), timeout = TIMEOUT,
		proxy = false }
	return response and response.status == 200 and response.headers["x-etcd-cluster-id"] or nil, code == "timeout"
end

---(waits) Returns the ID of the cluster that acknowledged the write, or nil and the error.
---@param node ChaosNode
---@param number integer
---@return string?, string
function client.put(node, number)
	local key = crypto.base64(("%s%06d"):format(PREFIX, number))
	local response, message = client.call(node, "kv/put", { key = key, value = "eA==" })
	return response and etcd.hex(response.header.cluster_id), message
end

---Returns the writes whose keys occur in a string, such as a database file.
---@param bytes string
---@return Writes
function client.writes_in(bytes)
	local writes = {}
	for digits in bytes:gmatch(PREFIX .. "(%d%d%d%d%d%d)") do writes[tonumber(digits)] = true end
	return writes
end

---(waits) Returns the writes that the node holds, or nil and the error.
---@param node ChaosNode
---@param options? {serializable: boolean}
---@return Writes?, string?
function client.writes(node, options)
	local response, message = client.call(node, "kv/range", { key = ALL_KEYS.key, range_end = ALL_KEYS.range_end,
		keys_only = true, serializable = options and options.serializable })
	if not response then return nil, message end
	local keys = {}
	for i, pair in ipairs(response.kvs or {}) do keys[i] = crypto.unbase64(pair.key) end
	return client.writes_in(table.concat(keys, " "))
end

---(waits) Returns the active alarms, or nil if the node does not respond.
---@param node ChaosNode
---@return {memberID: string, alarm: string}[]?
function client.alarms(node)
	local response = client.call(node, "maintenance/alarm", { action = "GET" })
	return response and (response.alarms or {})
end

---(waits) Enables etcd's authentication, with the user that this client logs in as.
---@param node ChaosNode
function client.enable_auth(node)
	client.call(node, "auth/user/add", { name = client.USER, password = client.PASSWORD })
	client.call(node, "auth/role/add", { name = "root" })
	client.call(node, "auth/user/grant", { user = client.USER, role = "root" })
	client.call(node, "auth/enable", {})
end

---(waits) Watches the writer's keys until `receive` returns a true value, and returns that. Returns nil if the stream
---ends or falls idle.
---@param node ChaosNode
---@param revision integer?  the first revision to report; by default the next
---@param receive fun(result: table): any  takes each WatchResponse
---@return any
function client.watch(node, revision, receive)
	local stream <close> = http.open(request(node, "watch", { create_request = { key = ALL_KEYS.key,
		range_end = ALL_KEYS.range_end, start_revision = revision and tostring(revision) } }))
	local buffer = ""
	while true do
		local bytes = stream:read()
		if not bytes or bytes == "" then return nil end
		buffer = buffer .. bytes
		for line in buffer:gmatch "([^\n]*)\n" do
			local message = json.decode(line)
			local outcome = message and message.result and receive(message.result)
			if outcome then return outcome end
		end
		buffer = buffer:match "[^\n]*$"
	end
end

return client
