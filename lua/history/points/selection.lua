-- Resolves a backup name or `latest`. If `latest` could lose data, an operator has to name the backup.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local archive = require "history.points.archive"
local backup_order = require "history.timelines.backup_order"
local backups = require "history.backups"
local choice = require "history.timelines.choice"
local log = require "core.log"
local points = require "history.points.points"
local rollback = require "history.points.rollback"
local tables = require "util.tables"

local selection = {}

local SHOWN = 5 -- names in one message

---@class NodeHistory
---@field clusters string[]  the clusters that this node has been a member of, oldest first
---@field last KnownBackup?

---@class SelectionOptions
---@field timeline any  the backup only stands for its timeline, so it may be damaged
---@field copy boolean?  keys are copied from it, and this node's data stays

---Returns the names of the newest few backups, for a message.
---@param list Stored[]  oldest first
---@return string
function selection.summary(list)
	local names = {}
	for i = #list, math.max(1, #list - SHOWN + 1), -1 do names[#names + 1] = list[i].name end
	return table.concat(names, ", ")
end

-- A name alone stands for a snapshot, so this adds how to restore all that each of these timelines holds.
local function with_archives(message, history, list)
	local arguments = {}
	for _, backup in ipairs(list) do
		local base, position = points.newest(history, backup)
		if base and position and base.cluster_id == backup.cluster_id then
			table.insert(arguments, ("`%s`"):format(points.arguments(base, position)))
		end
	end
	return arguments[1] and ("%s. To include the writes in the WAL archive, pass %s"):format(message,
		table.concat(arguments, " or ")) or message
end

---Describes a fork.
---@param store BackupStore
---@param heads Stored[]  of forks.heads
---@return string
function selection.fork(store, heads)
	return ("%d clusters with a common origin have each written their own backups to %s (newest of each: %s)")
		:format(#heads, store.what, selection.summary(heads))
end

-- Returns advice to restore the newest point that is left in a backup's timeline, and that point's snapshot. The advice
-- is nil if restoring that point would neither replay the WAL archive nor undo an operator's rollback.
local function advice(history, backup, unusable)
	local base, position = points.newest(history, backup, unusable)
	if not base then return nil end
	return rollback.advice(history, base, position, unusable)
		or position and points.fallback(base, position, history.spell), base
end

---Adds to the error of a damaged backup the newest point that an operator could restore instead.
---@param history History
---@param name string  of the damaged backup
---@param message string?
---@return string
function selection.damaged(history, name, message)
	local damaged, fallback = tables.find(history.backups, "name", name), nil
	local instead, base
	if damaged then instead, base = advice(history, damaged, damaged) end
	if instead then return ("%s. %s"):format(message, instead) end
	for _, backup in ipairs(history.backups) do
		if backup.name == name then break end
		fallback = backup_order.is_good(backup) and backup.name or fallback
	end
	if not fallback and not base then
		return ("%s; no older backup exists; run `etcd-bootstrap restore` with a snapshot file"):format(message)
	end
	return ("%s; run `etcd-bootstrap restore` with the next newest backup, %s (loses newer writes)")
		:format(message, base and base.name or fallback)
end

local function none(store)
	return nil, ("there is no backup in %s; check that the policy key backup.to names the right store"):format(store.what),
		"missing"
end

-- The other side of a fork may be a practice restore, which says nothing about this node's cluster.
local function best_candidate(store, history, node)
	local latest = choice.latest(history, node.clusters)
	if latest.doubt ~= "fork" then return latest.backup end
	local backup = assert(tables.find(latest.others, "cluster_id", node.clusters[#node.clusters]) or latest.backup)
	log.warn(("%s; using %s"):format(selection.fork(store, latest.others), backup.name))
	return backup
end

local function incomplete(store, history, backup)
	local message = ("backup %s is incomplete: its .db or .json file is missing from %s"):format(backup.name, store.what)
	local known = backup.json and backup or choice.last_good(history, backup.cluster_id)
	local instead = known and advice(history, known, backup)
	if instead then return ("%s. %s"):format(message, instead) end
	return message .. "; choose another from `etcd-bootstrap backup --list`"
end

---Finds a complete backup by name. `latest` is the best candidate here, even if a restore would not accept it.
---@param store BackupStore
---@param history History
---@param wanted string
---@param node NodeHistory
---@param options SelectionOptions?
---@return Stored?, string?, Code?
function selection.find(store, history, wanted, node, options)
	local name, complete = wanted:gsub("%.%l+$", ""), backups.complete(history.backups)
	local latest = name == "latest" and (best_candidate(store, history, node) or complete[#complete])
	local backup = latest or tables.find(history.stored, "name", name)
	if backup and (backup.whole or backup.json and options and options.timeline) then return backup end
	if backup then return nil, incomplete(store, history, backup), "parse" end
	if not complete[1] then return none(store) end
	return nil, ("%s has no backup named \"%s\"; the newest are %s")
		:format(store.what, wanted, selection.summary(complete)), "missing"
end

local function foreign(backup, options)
	local remedy = options and options.copy and "To copy keys from it anyway, download it and pass the file"
		or "To restore it anyway, first move the state directory away (policy key `state_dir`, default DATA_DIR.state)"
	return ("%s is a backup of cluster %s, which this node was never a member of. %s")
		:format(backup.name, backup.cluster_id, remedy)
end

local DOUBTS = {
	foreign = function(_, latest, options) return foreign(latest.backup, options) end,
	unrelated = function(store, latest)
		return ("there are backups of %d clusters that are unrelated, so \"latest\" is ambiguous in %s; pass a backup's name "
			.. "to `etcd-bootstrap restore` (newest per cluster: %s)"):format(#latest.others, store.what,
			selection.summary(latest.others))
	end,
	fork = function(store, latest)
		return ("%s, so \"latest\" is ambiguous. Choose one, and pass its name to `etcd-bootstrap restore`")
			:format(selection.fork(store, latest.others))
	end,
	fell = function(_, latest)
		return ("the newest backup %s has a lower revision than the older %s or its WAL archive, so it may lack data. "
			.. "Choose one, and pass its name to `etcd-bootstrap restore`"):format(latest.backup.name, latest.others[1].name)
	end,
}

-- Returns whether the store has lost a backup that this node knows of, and has none as good.
local function lacks(history, backup, known)
	if tables.find(history.backups, "name", known.name) then return false end
	if ancestry.replaced(history, backup.cluster_id)[known.cluster_id] then return false end
	if ancestry.replaced(history, known.cluster_id)[backup.cluster_id] then return true end
	return backup_order.is_newer(known, { name = backup.name, taken = backup.at }, history.now)
end

local function lacking(store, history, backup, known)
	local message = ("%s lacks the newest backup that this node knows of (%s). Copy it back if you can"):format(store.what,
		known.name or os.date("!taken at %Y%m%dT%H%M%SZ", known.taken))
	local instead, base = advice(history, backup)
	if instead then return ("%s. %s"):format(message, instead) end
	return ("%s. Otherwise, restore %s by name, which loses the newer writes"):format(message, (base or backup).name)
end

-- An archive begins after a backup, so a successor that has only an archive has lost its backups.
local function warn_of_lost_backups(store, history, backup)
	for _, cluster in ipairs(ancestry.sorted_clusters(history)) do
		local revision = not cluster.backups[1] and ancestry.covers(cluster, backup) and archive.revision(history, cluster.id)
		if revision and revision > 0 then
			log.warn(("%s has the WAL archive of the newer cluster %s up to revision %d, but no complete backup of it, so "
				.. "`latest` lacks those writes. If you can, copy a backup of that cluster back and restore again")
				:format(store.what, cluster.id, revision))
		end
	end
end

---Returns the backup that `latest` stands for, unless an operator has to choose.
---@param store BackupStore
---@param history History
---@param node NodeHistory
---@param options SelectionOptions?
---@return Stored?, string?, Code? code  "conflict" if this node knows of a newer backup than the store has
function selection.latest(store, history, node, options)
	local unreadable = history.unreadable or history.denied
	if unreadable then
		return nil, ("%s. Repair access to the store, or pass a backup's name to `etcd-bootstrap restore`")
			:format(unreadable), "io"
	end
	local latest, known = choice.latest(history, node.clusters), node.last
	local backup = latest.backup
	if not backup and history.backups[1] then
		return nil, ("every backup in %s contains a CORRUPT alarm; to restore one anyway, pass its name to "
			.. "`etcd-bootstrap restore` (newest: %s)"):format(store.what, selection.summary(history.backups)), "usage"
	end
	if not backup then return none(store) end
	if latest.doubt then
		local sides = latest.doubt == "fell" and { backup, latest.others[1] } or latest.doubt ~= "foreign" and latest.others
		return nil, with_archives(DOUBTS[latest.doubt](store, latest, options), history, sides or {}), "usage"
	end
	if known and lacks(history, backup, known) then return nil, lacking(store, history, backup, known), "conflict" end
	local damage = not backup.meta and backup.problem
		or not backup.whole and ("backup %s is damaged: its .db file is missing from %s"):format(backup.name, store.what)
	if damage and not (backup.meta and options and options.timeline) then
		return nil, selection.damaged(history, backup.name, damage), "parse"
	end
	warn_of_lost_backups(store, history, backup)
	local final = history.backups[#history.backups]
	if not ancestry.related(history, final.cluster_id, backup.cluster_id) then
		log.warn(("ignoring the later backup %s, because its cluster is not known to be related to this node's")
			:format(final.name))
	end
	for _, earlier in ipairs(latest.others) do
		log.warn(("the latest backup may lack data, because the cluster may have been bootstrapped again before it was "
			.. "taken. If data is missing after this restore, restore the older backup %s"):format(earlier.name))
	end
	return backup
end

---Like find, but refuses an unrelated cluster's backup and a doubtful `latest`.
---@param store BackupStore
---@param history History
---@param wanted string
---@param node NodeHistory
---@param options SelectionOptions?
---@return Stored?, string?, Code?
function selection.for_restore(store, history, wanted, node, options)
	if wanted == "latest" then return selection.latest(store, history, node, options) end
	local backup, message, code = selection.find(store, history, wanted, node, options)
	if not backup or not node.clusters[1] then return backup, message, code end
	for _, id in ipairs(node.clusters) do
		if ancestry.related(history, id, backup.cluster_id) then return backup end
	end
	return nil, foreign(backup, options), "usage"
end

return selection
