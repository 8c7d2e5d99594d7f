-- Finds the put with which Kubernetes began a deletion: the one that set deletionTimestamp on the object, its
-- namespace, its definition, or an owner that was deleted in the foreground.
--
-- The archive holds requests, and any of them may have failed. So a mark stands until its key has been deleted and
-- created again without one. If values are encrypted, the earliest update that can be the mark is taken for it.
-- SPDX-License-Identifier: MIT
local kubernetes_objects = require "etcd.kubernetes_objects"

local deletion_mark = {}

---@class DeletionMark
---@field change ArchivedChange
---@field position integer  orders changes across timelines
---@field estimated boolean?  the value is encrypted, so the real mark is this update, a later one or none
---@field cascades boolean?  other objects were deleted with the marked one
---@field deleted boolean?  the archive has the delete of the marked object

local function earlier(a, b)
	return a and (not b or a.position <= b.position) and a or b
end

-- Follows the deleted object and its containers.
local function track(self, change)
	local key, mark = change.key, self.marks[change.key]
	local object = kubernetes_objects.decode(change.value)
	if key == self.key then self.unowned = object.owned == false end
	if not change.updates and not object.marked and (not mark or mark.deleted) then
		self.marks[key] = nil
		if key == self.key then self.owners = {} end -- it did not exist before their marks
		return
	end
	local estimated = object.opaque and change.updates and change.time >= self.since
	-- A marked namespace is being emptied, so one that has last gained an object was not marked before this put.
	local disproved = mark and mark.estimated and key == self.namespace and self.namespace_grew
	if (object.marked or estimated) and (not mark or disproved) then
		self.marks[key] = { change = change, position = self.position, estimated = estimated,
			cascades = object.foreground or kubernetes_objects.is_container(key) }
	end
	if key == self.namespace then self.namespace_grew = false end
end

-- The archive may hold no value of the deleted object, so any object in foreground deletion may be its owner.
local function track_owner(self, change)
	local object = change.value and change.value:find("foregroundDeletion", 1, true)
		and kubernetes_objects.decode(change.value) or {}
	if object.marked and object.foreground then
		self.owners[change.key] = self.owners[change.key] or { change = change, position = self.position, cascades = true }
	elseif not change.value then
		self.owners[change.key] = nil
	end
end

local function visit(self, change)
	local key, is_put = change.key, change.operation == "put"
	local mark = self.marks[key] or self.owners[key]
	if mark and not is_put then mark.deleted = true end
	if self.reached then return end
	local delete, namespace = self.delete, kubernetes_objects.namespace_key(key)
	self.position = self.position + 1
	self.reached = change.index == delete.index and change.cluster_id == delete.cluster_id
		and change.series.number == delete.series.number
	if namespace == self.namespace and not change.updates then self.namespace_grew = is_put end
	if key == self.key or key == self.namespace or key == self.definition then
		if is_put then track(self, change) end
	elseif namespace == self.namespace then
		track_owner(self, change)
	end
end

---Returns the earliest mark that may have led to a delete, if there is one.
---@param delete ArchivedChange  of one key under /registry/
---@param each fun(visit: fun(change: ArchivedChange))  visits all changes under /registry/ in order, with their values
---@param since number?  Unix time before which no encrypted update is taken for a mark
---@return DeletionMark?
function deletion_mark.find(delete, each, since)
	local key = assert(delete.key)
	local self = {
		delete = delete, key = key, since = since or 0, position = 0, marks = {}, owners = {},
		namespace = key:match "^/registry/namespaces/.*" or kubernetes_objects.namespace_key(key),
		definition = kubernetes_objects.definition_key(key),
	}
	each(function(change)
		if not change.discarded then visit(self, change) end
	end)
	local own, cause = self.marks[key], nil
	for _, mark in pairs(self.marks) do
		if mark.cascades and (mark.deleted or not mark.estimated) then cause = earlier(cause, mark) end
	end
	for _, mark in pairs(self.unowned and {} or self.owners) do cause = earlier(cause, mark) end
	if not cause then return own end
	local first = own and not own.estimated and earlier(own, cause) or cause
	first.cascades, first.deleted = true, cause.deleted
	return first
end

return deletion_mark
