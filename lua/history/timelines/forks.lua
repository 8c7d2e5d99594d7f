-- Forks: what the store's records say of them, and what each side has that the other lacks. Pure.
--
-- The records are empty files whose names say all. Earlier releases ignore them.
--	OLD-NEW.fork         OLD had quorum after its successor NEW began
--	OLD-NEW.kept         OLD had quorum when NEW began, and keeps its name and marker
--	ONE-OTHER-N.ended    an operator gave up ONE for OTHER, when its newest backup had the sequence number N
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local backup_order = require "history.timelines.backup_order"
local check = require "util.check"
local tables = require "util.tables"

local forks = {}

---@class ForkRecords  Each field is a set of hexadecimal cluster IDs.
---@field forks table<string, true>  successors beside which the cluster had quorum
---@field kept table<string, true>  successors that must not take its name, or must give it back
---@field spared table<string, true>  ancestors whose name it must not take
---@field inherited table<string, true>  clusters that were given up for it
---@field yielded table<string, true>  clusters for which it was given up

---@class ForkSide
---@field id string  hexadecimal
---@field revision integer?
---@field record TimelineRecord?

---@class Fork
---@field cluster_id string  of the other side, hexadecimal
---@field writes integer?  about how many only this node's side has
---@field other_writes integer?
---@field keep string?  the side with more writes, if that is known
---@field command string?  that ends the fork on this node; only on the side with fewer writes
---@field text string
---@field advice string

local CLOCK_SKEW = 60 -- seconds
local ID = "([0-9a-f]+)"

local function ended(history)
	local list = {}
	for _, name in ipairs(history.files or {}) do
		local one, other, sequence = name:match("^" .. ID .. "%-" .. ID .. "%-(%d+)%.ended$")
		list[#list + 1] = one and { one = one, other = other, sequence = tonumber(sequence) }
	end
	return list
end

---Returns the name of the record that a cluster was given up for another.
---@param history History
---@param cluster_id string
---@param other string
---@return string
function forks.ended_name(history, cluster_id, other)
	return ("%s-%s-%d.ended"):format(cluster_id, other, backup_order.next_sequence(history, cluster_id) - 1)
end

---Returns whether an operator gave up a cluster, and it has taken no backup since.
---@param history History
---@param cluster_id string
---@return boolean
function forks.is_ended(history, cluster_id)
	for _, record in ipairs(ended(history)) do
		if record.one == cluster_id and backup_order.next_sequence(history, cluster_id) <= record.sequence + 1 then
			return true
		end
	end
	return false
end

---Returns when a successor began, as a time that compares with those of an older cluster. That is never, if the
---successor knew a backup of the older one that is dated later: then one of their clocks is wrong.
---@param history History
---@param successor_id string
---@param cluster_id string
---@return number?  Unix time; nil if there is no record of it
function forks.began(history, successor_id, cluster_id)
	local successor, cluster = history.clusters[successor_id], history.clusters[cluster_id]
	local record = successor and successor.record
	if not record or not record.began then return record and record.kind == "restore" and math.huge or nil end
	for _, backup in ipairs(cluster and cluster.backups or {}) do
		if backup.at > record.began + CLOCK_SKEW and ancestry.covers(successor, backup) then return math.huge end
	end
	return record.began
end

-- A backup proves quorum. The date keeps out one that the successor merely could not see.
local function backed_up_since(history, cluster, successor)
	local newest, began = backup_order.newest_of(cluster), forks.began(history, successor.id, cluster.id)
	return newest and began and newest.at > began and newest.at <= history.now and not ancestry.covers(successor, newest)
end

---Returns what the history knows of a cluster's forks.
---@param history History
---@param cluster_id string
---@return ForkRecords
function forks.records(history, cluster_id)
	local found = { forks = {}, kept = {}, spared = {}, inherited = {}, yielded = {} }
	local own = history.clusters[cluster_id]
	for _, name in ipairs(history.files or {}) do
		local old, new, kind = name:match("^" .. ID .. "%-" .. ID .. "%.(%l+)$")
		if old == cluster_id and kind == "fork" then found.forks[new] = true end
		if old == cluster_id and kind == "kept" then found.forks[new], found.kept[new] = true, true end
		if new == cluster_id and kind == "kept" then found.spared[old] = true end
	end
	for id, other in pairs(own and history.clusters or {}) do
		if other.spared[cluster_id] then found.forks[id], found.kept[id] = true, true end
		if other.replaces[cluster_id] and backed_up_since(history, own, other) then found.forks[id] = true end
		found.spared[id] = found.spared[id] or own.spared[id]
	end
	for _, record in ipairs(ended(history)) do
		if record.other == cluster_id and forks.is_ended(history, record.one) then found.inherited[record.one] = true end
		if record.one == cluster_id then found.yielded[record.other] = true end
	end
	return found
end

---Returns the names of the records that the store lacks.
---@param history History
---@param cluster_id string
---@param records ForkRecords
---@return string[]
function forks.unpublished(history, cluster_id, records)
	local names = {}
	for _, id in ipairs(check.sorted(records.forks)) do
		local name = ("%s-%s.%s"):format(cluster_id, id, records.kept[id] and "kept" or "fork")
		names[#names + 1] = not tables.contains(history.files, name) and name or nil
	end
	return names
end

-- Each timeline starts whole steps above its source, so revisions differ by writes only within a step.
local function ahead(revision, other)
	return (revision - other + ancestry.STEP // 2) % ancestry.STEP - ancestry.STEP // 2
end

local function common_revision(own, other)
	local child = own.record and own.record.parent == other.id and own.record
		or other.record and other.record.parent == own.id and other.record
	return child and not child.derived and child.first_revision or nil
end

---Compares the two sides of a fork.
---@param own ForkSide
---@param other ForkSide
---@param command string?  that makes this node rejoin; nil if it cannot reach the other side
---@return Fork
function forks.compare(own, other, command)
	local fork, base = { cluster_id = other.id }, common_revision(own, other)
	local lead = own.revision and other.revision and ahead(own.revision, other.revision) or 0
	fork.keep = lead > 0 and own.id or lead < 0 and other.id or nil
	fork.text = ("this node's cluster %s and cluster %s are a fork: two clusters with a common origin")
		:format(own.id, other.id)
	if base and own.revision and other.revision then
		fork.writes, fork.other_writes = math.max(0, ahead(own.revision, base)), math.max(0, ahead(other.revision, base))
		fork.text = ("%s. Writes that only one side has: about %d in %s, and %d in %s"):format(fork.text, fork.writes, own.id,
			fork.other_writes, other.id)
	elseif fork.keep then
		fork.text = ("%s. Cluster %s has taken about %d more writes"):format(fork.text, fork.keep, math.abs(lead))
	end
	if fork.keep == own.id then
		fork.advice = ("keep this node's cluster, which has more writes. Copy any keys that you need from cluster %s, then "
			.. "stop it, or follow `etcd-bootstrap diagnose` on its nodes"):format(other.id)
	elseif fork.keep then
		fork.command = command
		fork.advice = ("keep cluster %s, which has more writes. Copy any keys that you need from this node's cluster, then "
			.. "stop it%s"):format(other.id, command and (", or run `%s` on each of its nodes"):format(command) or "")
	else
		fork.advice = "find out which cluster the clients use, stop the other one and keep its data"
	end
	return fork
end

return forks
