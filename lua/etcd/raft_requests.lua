-- Classifies and describes the request in a Raft entry: an etcdserverpb.InternalRaftRequest of etcd 3.4 to 3.7.
--
-- Invariant: a request that can change the database has a kind, and a login has none. A description never contains a
-- password or a password hash, and contains values only on request.
-- SPDX-License-Identifier: MIT
local protobuf = require "etcd.protobuf"

local raft_requests = {}

---@alias RequestKind "put"|"delete"|"txn"|"compaction"|"lease_grant"|"lease_revoke"|"lease_checkpoint"|"alarm"
---| "password"|"auth"|"unknown"

---@class RequestChange
---@field operation string
---@field key string?  of a put or a delete
---@field range_end string?  of a delete; "\0" means all keys from `key` on
---@field conditional boolean?  a comparison in a transaction decides whether it happens
---@field value string?  of a put, with the option `values`
---@field updates boolean?  likewise: its transaction first compares a revision at which a key was modified
---@field detail string?

local ALARM, HEADER, FIRST_MEMBERSHIP_REQUEST = 10, 100, 1300 -- fields of InternalRaftRequest
local ALARM_ACTIONS, ALARM_TYPES = { "alarm-activate", "alarm-disarm" }, { "NOSPACE", "CORRUPT" }
local MOD_REVISION = 6 -- field of Compare
local MAX_DEPTH = 32 -- of nested transactions

local function text(value) return type(value) == "string" and value or "" end
local function integer(value) return type(value) == "number" and value or 0 end
local function non_empty(value) return text(value) ~= "" and value or nil end
local function decode(value) return protobuf.decode(text(value)) or {} end
local function hex(value) return ("%016x"):format(integer(value)) end

-- Each of these functions appends the changes of one request message to a list.

local function put(changes, message, conditional, compare)
	local fields = decode(message)
	local change = { operation = "put", key = text(fields[1]), conditional = conditional }
	if changes.with_values then
		change.value, change.updates = text(fields[2]), integer(decode(compare)[MOD_REVISION]) ~= 0
	end
	table.insert(changes, change)
end

local function delete(changes, message, conditional)
	local fields = decode(message)
	table.insert(changes,
		{ operation = "delete", key = text(fields[1]), range_end = non_empty(fields[2]), conditional = conditional })
end

local function txn(changes, message, conditional, depth)
	depth = depth or 1
	if depth > MAX_DEPTH then
		return table.insert(changes, { operation = "txn", conditional = conditional, detail = "nested too deeply to list" })
	end
	local compare = protobuf.repeated(message, 1)[1]
	conditional = conditional or compare ~= nil or nil
	for branch = 2, compare and 3 or 2 do -- without a comparison, the failure branch never runs
		for _, operation in ipairs(protobuf.repeated(message, branch)) do
			local fields = decode(operation)
			if fields[2] then put(changes, fields[2], conditional, compare) end
			if fields[3] then delete(changes, fields[3], conditional) end
			if fields[4] then txn(changes, text(fields[4]), conditional, depth + 1) end
		end
	end
end

local function checkpoint(changes, message)
	for _, lease in ipairs(protobuf.repeated(message, 1)) do
		table.insert(changes, { operation = "lease-checkpoint", detail = hex(decode(lease)[1]) })
	end
end

local function alarm(changes, message)
	local fields = decode(message)
	table.insert(changes, { operation = ALARM_ACTIONS[fields[1]] or "alarm",
		detail = ("%s on member %x"):format(ALARM_TYPES[fields[3]] or "unknown alarm", integer(fields[2])) })
end

-- Returns such a function for a request that is one change. `detail` takes the request's first two fields.
local function single(operation, detail)
	return function(changes, message)
		local fields = decode(message)
		table.insert(changes, { operation = operation, detail = detail and detail(fields[1], fields[2]) })
	end
end

local function revision(value) return ("%d"):format(integer(value)) end
local function granted_lease(_, id) return hex(id) end
local function user_and_role(user, role) return ("%s, role %s"):format(text(user), text(role)) end

local DROPPED, UNKNOWN = {}, { kind = "unknown" }

-- By field of InternalRaftRequest.
local REQUESTS = {
	[2] = DROPPED, -- a v2 request; also the method of a bare v2 Request, which has no InternalRaftRequest around it
	[3] = DROPPED, -- Range
	[4] = { kind = "put", list = put },
	[5] = { kind = "delete", list = delete },
	[6] = { kind = "txn", list = txn },
	[7] = { kind = "compaction", list = single("compact", revision) },
	[8] = { kind = "lease_grant", list = single("lease-grant", granted_lease) },
	[9] = { kind = "lease_revoke", list = single("lease-revoke", hex) },
	[ALARM] = { kind = "alarm", list = alarm },
	[11] = { kind = "lease_checkpoint", list = checkpoint },
	[1000] = { kind = "auth", list = single "auth-enable" },
	[1011] = { kind = "auth", list = single "auth-disable" },
	[1012] = DROPPED, -- Authenticate, which contains a token
	[1013] = DROPPED, -- AuthStatus
	[1100] = { kind = "password", list = single("user-add", text) },
	[1101] = { kind = "auth", list = single("user-delete", text) },
	[1102] = DROPPED, -- UserGet
	[1103] = { kind = "password", list = single("user-passwd", text) },
	[1104] = { kind = "auth", list = single("user-grant", user_and_role) },
	[1105] = { kind = "auth", list = single("user-revoke", user_and_role) },
	[1106] = DROPPED, -- UserList
	[1107] = DROPPED, -- RoleList
	[1200] = { kind = "auth", list = single("role-add", text) },
	[1201] = { kind = "auth", list = single("role-delete", text) },
	[1202] = DROPPED, -- RoleGet
	[1203] = { kind = "auth", list = single("role-grant", text) },
	[1204] = { kind = "auth", list = single("role-revoke", text) },
}

-- Returns the row of REQUESTS, and the field's number. A known request takes precedence over an unknown field.
---@return {kind: RequestKind?, list: function}, integer?
local function classify(data)
	local request, field, position, size = DROPPED, nil, 1, #data
	while position <= size do
		local number, after, start = protobuf.locate(data, position)
		if not after or number == 0 then return DROPPED end
		if start and number ~= HEADER and (not field or request == UNKNOWN) then
			request, field = REQUESTS[number] or number >= FIRST_MEMBERSHIP_REQUEST and DROPPED or UNKNOWN, number
			if number == ALARM and integer(decode(data:sub(start, after - 1))[1]) == 0 then request = DROPPED end -- GET
		end
		position = after
	end
	return request, field
end

---Returns the kind of a request, or nil if a replay does not need it: a login, a read, a v2 request, a membership or
---version change, or malformed data. "password" is a request with a password (etcd 3.4) or its hash.
---@param data string?  of a WalEntry
---@return RequestKind?
function raft_requests.kind(data)
	return classify(data or "").kind
end

---Returns the authenticated user, and the changes that a request asks for. etcd may have rejected them.
---A request without a kind has no changes.
---@param data string?  of a WalEntry
---@param options {values: boolean?}?
---@return {user: string?, changes: RequestChange[]}
function raft_requests.describe(data, options)
	local request, field = classify(data or "")
	if request == DROPPED then return { changes = {} } end
	local fields, changes = decode(data), { with_values = options and options.values }
	if request == UNKNOWN then
		changes[1] = { operation = "unknown", detail = ("request field %d"):format(field) }
	else
		request.list(changes, text(fields[field]))
	end
	changes.with_values = nil
	return { user = non_empty(decode(fields[HEADER])[2]), changes = changes }
end

return raft_requests
