-- Reads the keys and values that kube-apiserver stores in etcd, as far as undoing a delete needs them.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local protobuf = require "etcd.protobuf"
local tables = require "util.tables"

local kubernetes_objects = {}

local PREFIX = "/registry/"
local RAW, METADATA = 2, 1 -- fields of runtime.Unknown, and of the object in it
local DELETION_TIMESTAMP, OWNER_REFERENCES, FINALIZERS = 9, 13, 14 -- fields of ObjectMeta
local FOREGROUND = "foregroundDeletion"

kubernetes_objects.PREFIX = PREFIX

kubernetes_objects.WARNING = "keys under /registry/ belong to Kubernetes. It deletes an object again that is restored "
	.. "with its deletion mark, and its garbage collector deletes one whose owner is missing. If an owner or a namespace "
	.. "was deleted, restore --prefix /registry/ from a point before `kubectl delete`. Keep kube-controller-manager "
	.. "stopped on every control plane node during the copy, and start it afterwards"

---@class KubernetesObject
---@field opaque boolean?  it is encrypted at rest or in CBOR, so the other fields are unknown
---@field marked boolean?  it has a deletionTimestamp
---@field foreground boolean?  once it is marked, its dependents are deleted before it
---@field owned boolean?

---@param key string
---@return boolean
function kubernetes_objects.is_key(key)
	return key:sub(1, #PREFIX) == PREFIX
end

---Returns the key of an object's namespace. For an object without one, returns nil or a key that is unlikely to exist.
---@param key string
---@return string?
function kubernetes_objects.namespace_key(key)
	local name = key:match "^/registry/.+/([^/]+)/[^/]+$"
	return name and PREFIX .. "namespaces/" .. name
end

---Returns the key of a custom resource's definition, likewise.
---@param key string
---@return string?
function kubernetes_objects.definition_key(key)
	local group, plural = key:match "^/registry/([^/]+%.[^/]+)/([^/]+)/"
	return group and ("%sapiextensions.k8s.io/customresourcedefinitions/%s.%s"):format(PREFIX, plural, group)
end

---Returns whether a key is that of a namespace or a definition, whose objects are deleted with it.
---@param key string
---@return boolean
function kubernetes_objects.is_container(key)
	local resource = key:match "^/registry/(.+)/"
	return resource == "namespaces" or resource == "apiextensions.k8s.io/customresourcedefinitions"
end

local function table_or_empty(value)
	return type(value) == "table" and value or {}
end

local function from_json(text)
	local metadata = table_or_empty(table_or_empty(json.decode(text)).metadata)
	return {
		marked = type(metadata.deletionTimestamp) == "string", owned = table_or_empty(metadata.ownerReferences)[1] ~= nil,
		foreground = tables.contains(table_or_empty(metadata.finalizers), FOREGROUND),
	}
end

local function from_protobuf(message)
	local metadata = protobuf.repeated(protobuf.repeated(message, RAW)[1] or "", METADATA)[1] or ""
	local fields = protobuf.decode(metadata) or {}
	return {
		marked = fields[DELETION_TIMESTAMP] ~= nil, owned = fields[OWNER_REFERENCES] ~= nil,
		foreground = tables.contains(protobuf.repeated(metadata, FINALIZERS), FOREGROUND),
	}
end

---A value that is not a Kubernetes object counts as unmarked.
---@param value string
---@return KubernetesObject
function kubernetes_objects.decode(value)
	if value:find "^k8s:enc:" or value:find "^\xd9\xd9\xf7" then return { opaque = true } end
	return value:find "^k8s\0" and from_protobuf(value:sub(5)) or from_json(value)
end

return kubernetes_objects
