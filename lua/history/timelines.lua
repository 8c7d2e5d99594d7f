-- The history of a cluster across restores: which data is newest, what descends from what, and what the next revision
-- is. This file has the types and the interface of that pure model. See docs/reference/formats.md.
--
-- A bootstrap, a restore and a recovery each begin a timeline. The last two always get a new cluster ID, so ancestry is
-- a relation between cluster IDs, which are hexadecimal here. One ID has several timelines only if it was bootstrapped
-- again or all its disks were rolled back.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.ancestry"
local choice = require "history.choice"
local order = require "history.order"
local records = require "history.records"
local successor = require "history.successor"

---@class TimelinePoint  How far a replaced cluster was known to have come.
---@field revision integer
---@field life string?
---@field sequence integer?  of its newest backup

---@class TimelineRecord
---@field cluster_id string
---@field kind "bootstrap"|"restore"|"recovery"
---@field parent string?  the cluster whose data it started with
---@field source string?  the backup, file or node that held this data
---@field first_revision integer
---@field began integer?  Unix time
---@field replaces table<string, TimelinePoint>?  ancestors, and their other descendants
---@field steps integer?  of a restore
---@field member string?  the member ID that one node restored; each node stores a record of its own
---@field peer_urls string[]?  of the initial members
---@field previous_urls string[]?  peer URLs at which the replaced clusters last ran
---@field drill boolean?
---@field target RestoreTargetRecord?  if an operator restored it
---@field automatic boolean?  an automatic restore created it
---@field decided boolean?  the takeover of the name is decided; see name_takeover.lua
---@field spared string[]?  the replaced clusters that were found alive, and keep their names
---@field derived boolean?  reconstructed from a marker, or from what an earlier release stored
---@field backup_by string[]?  the initial members, if one of them must take a backup at once
---@field unpublished boolean?  the store does not have this node's record yet

---@class ClusterHistory
---@field id string
---@field backups Stored[]  those with a metadata file, oldest first
---@field record TimelineRecord?
---@field replaces table<string, TimelinePoint>
---@field members table<string, true>  the members that were restored
---@field decided boolean?  as in any of its records
---@field spared table<string, true>  likewise
---@field first_revision integer  the highest that a record gives
---@field start integer?  its revision before the first write, if that is known exactly
---@field family string  the same for all clusters that are related

---@class History
---@field clusters table<string, ClusterHistory>
---@field backups Stored[]  oldest first
---@field now number
---@field stored Stored[]  the arguments of timelines.build
---@field records TimelineRecord[]
---@field unreadable string?  why some file could not be read; set by catalog.read
---@field files string[]?  the store's other files, such as those of the WAL archive; likewise

return {
	next_sequence = order.next_sequence,
	derive = records.derive, of_marker = records.of_marker, build = records.build,
	STEP = ancestry.STEP, related = ancestry.related, replaced = ancestry.replaced,
	heads = choice.heads, forks = choice.forks, latest = choice.latest, last_good = choice.last_good,
	best_backup = choice.best_backup, ends = choice.ends,
	steps = successor.steps, peer_urls = successor.peer_urls, succeed = successor.succeed,
	record = successor.record,
}
