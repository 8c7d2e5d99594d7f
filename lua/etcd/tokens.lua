-- Cluster tokens. That of a restore or recovery names the data and the revision step, so nodes that disagree on either
-- compute different cluster IDs. The formats are part of the protocol between releases.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"

local tokens = {}

tokens.DEFAULT = "etcd-cluster" -- of the policy key etcd.token

local BACKUP = "%-((%x+)%-" .. ("%d"):rep(20) .. "%-%d+T%d+Z)%-%x+$"

---Returns the token of a bootstrap. With the names in it, other nodes at the same addresses form another cluster.
---@param prefix string
---@param names string[]  of the initial members, sorted
---@return string
function tokens.bootstrap(prefix, names)
	return prefix .. "-" .. crypto.hex(crypto.sha256(table.concat(names, ","))):sub(1, 8)
end

---Returns the token of a restore. With one step it is that of the releases which knew no other, so that both can
---restore one cluster together.
---@param prefix string
---@param steps integer?
---@param contents string  identifies the snapshot
---@return string
function tokens.restore(prefix, steps, contents)
	return ("%s%s-%s"):format(prefix, (steps or 1) > 1 and "-x" .. steps or "", contents)
end

---Returns the revision steps that a token names.
---@param token string
---@return integer
function tokens.steps(token)
	local rest = token:gsub(BACKUP, "")
	local digits = rest:match "%-x(%d+)$" or rest:match "%-x(%d+)%-file%-%x+$" or rest:match "%-x(%d+)%-%x+[-%l]*$"
	return digits and #digits < 10 and math.tointeger(tonumber(digits)) or 1
end

---Returns whether this is the default token of a restore from a file.
---@param token string
---@return boolean
function tokens.of_file(token)
	return #(token:match "%-file%-(%x+)$" or "") == 64
end

---Returns the ID of the cluster whose data a token names, and the backup if it is a restore's.
---@param token string
---@return string? cluster_id  hexadecimal
---@return string? backup
function tokens.parent(token)
	local name, cluster_id = token:match(BACKUP)
	return cluster_id or token:match "^recovered%-(%x+)%-%d$", name
end

return tokens
