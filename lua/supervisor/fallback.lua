-- fallback.lua - keeps the last command with which etcd was healthy, and returns to it if etcd does not come up with a
-- change. It is in force with keep.rollout or `upgrade`, and during `etcd-bootstrap restart`. Without those, it only
-- keeps the last good launch (see last_good.lua), and returns to its binary if the installed one cannot use the data,
-- or to its command if the new one has a space quota that the data exceeds.
--
-- It never touches etcd's data. It goes back only for the same name and URLs, and never to a minor version below the
-- cluster's. Without data it goes back only to join, as after a repair, and never with an earlier member list.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local database = require "etcd.storage.database"
local last_good = require "supervisor.last_good"
local minor = require "etcd.version".minor
local pending = require "launch.pending"
local program = require "launch.program"
local quota_change = require "operations.quota_change"
local redaction = require "launch.redaction"
local tables = require "util.tables"

---@class FallbackRecord  the key "fallback" of the state directory
---@field good Launch?
---@field version string?  of the etcd that `good` ran
---@field rejected Launch?  the command with which etcd did not come up
---@field reason string?

---@class Fallback
---@field reverted string?  why the running etcd has the previous command, if it does
---@field private services Services
---@field private running Launch?
---@field private wanted Launch?  the command that it was meant to have
---@field private binary file*?  its program, held open in case that is replaced
---@field private eligible boolean?  it was started on existing data or to join, and has not been healthy yet
---@field private proven boolean?  the running etcd has been healthy
---@field private outputs table[]?  the policy's, when that etcd was started
---@field private refused string?  the version of an etcd that has exited because it cannot use the data
---@field private bypassed {argv: string[], version: string, reason: string}?  what replaces that version, and why
---@field private exits integer  since etcd was last healthy
local fallback = {}
fallback.__index = fallback

local COPY = "/etcd.previous"
local OLDEST = 4 -- the oldest supported minor version; a young cluster reports 3.0
local UNRELATED = tables.set "removed data disk-full hung" -- exits that no change of the command explains

---@param services Services
---@return Fallback
function fallback.new(services)
	return setmetatable({ services = services, exits = 0 }, fallback)
end

---@private
---@return FallbackRecord
function fallback:load()
	local record = self.services.state_dir.store:recall "fallback"
	if type(record) ~= "table" or not pending.valid(record.good) then return {} end
	record.rejected, record.reason = pending.valid(record.rejected), tostring(record.reason)
	return record
end

---Saves the state, and deletes the copy of the binary once no launch needs it.
---@private
function fallback:commit()
	local store, copy = self.services.state_dir.store, self.services.policy.state_dir .. COPY
	if not store:save() or not fs.stat(copy) then return end
	for _, launch in pairs { self:load().good, (last_good.read(store) or {}).launch } do
		if tables.contains(launch.argv, copy) then return end
	end
	fs.remove(copy)
end

---@private
---@param record FallbackRecord
function fallback:save(record)
	record.good = record.good and redaction.launch(record.good)
	record.rejected = record.rejected and redaction.launch(record.rejected) or nil
	self.services.state_dir.store:remember("fallback", record.good and record or nil)
	self:commit()
end

---Returns why etcd did not come up with this launch, if it was tried.
---@param wanted Launch?
---@return string?
function fallback:rejection(wanted)
	local bypassed = self.bypassed and self.bypassed.version == self.services.history.facts.me.etcd_version
	local record = self.reverted and wanted and self:load()
		or bypassed and wanted and { rejected = self.wanted, reason = self.bypassed.reason } or {}
	return record.rejected and not pending.changes(record.rejected, assert(wanted)).list[1] and record.reason or nil
end

local function may_return(record, wanted, f)
	if not record.good or pending.changes(record.good, wanted).identity then return false end
	local version = f.cluster and minor(f.cluster.version)
	return not version or version <= (minor(record.version) or 0)
end

local function may_join(record, wanted, f)
	return may_return(record, wanted, f) and wanted.env.ETCD_INITIAL_CLUSTER_STATE == "existing"
		and select(2, pending.with_membership(record.good, wanted))
end

---(waits) Returns whether a node without data could join with its previous command, if the given one fails.
---@param command EtcdCommand
---@param f Facts
---@return boolean
function fallback:can_replace(command, f)
	local record, wanted = self:load(), pending.describe(command)
	local good = may_join(record, wanted, f) and redaction.restore(record.good, wanted)
	return good and not program.try(self.services.policy, good.argv, (pending.with_membership(good, wanted))) or false
end

---Returns the command line of the last good launch, if its binary is still the one that ran.
---@return string[]?
function fallback:previous_program()
	local record = last_good.read(self.services.state_dir.store)
	if not record or redaction.masked(record.launch.argv) then return nil end
	local argv, last = record.launch.argv, record.launch.programs[#record.launch.programs]
	local copy = self.services.policy.state_dir .. COPY
	if tables.contains(argv, copy) then return pending.stat(copy) and argv end
	return last and pending.stat(last.path) == last.stat and argv or nil
end

local function minor_in_use(record, f)
	for _, version in ipairs { f.cluster and f.cluster.version or "", record.cluster_version or "" } do
		if (minor(version) or 0) >= OLDEST then return minor(version) end
	end
	return minor(record.version)
end

---Checks the installed etcd against the data before the safety gate does. If it cannot use the data and the previous
---binary can, the next start uses that one, and `f` gets its version. Otherwise returns why etcd must not be started,
---if no running cluster lets the gate see that.
---@param f Facts
---@return string?
function fallback:review_version(f)
	if f.me.running then return nil end
	self.bypassed = nil
	local record, installed = last_good.read(self.services.state_dir.store), minor(f.me.etcd_version)
	local in_use = record and last_good.matches(record, f.data_dir) and minor_in_use(record, f)
	if not record or not in_use or not installed then return nil end
	-- etcd 3.4 does not refuse the data of etcd 3.7, and lowers the cluster's version for good.
	local skips, refused = math.abs(installed - in_use) > 1, self.refused == f.me.etcd_version
	if not skips and not refused and not (f.cluster and installed < in_use) then return nil end
	local reason = ("etcd %s is installed, but this node's cluster runs version 3.%d; install etcd 3.%d or the next minor "
		.. "version"):format(f.me.etcd_version, in_use, in_use)
	local argv = (minor(record.version) or 0) >= in_use and self:previous_program()
	if argv then
		self.bypassed, f.me.etcd_version = { argv = argv, version = f.me.etcd_version, reason = reason }, record.version
	end
	return not argv and skips and not f.cluster and reason .. ", or start the service with --override version" or nil
end

---Rejects a lowered quota without trying it: the NOSPACE alarm of one member stops the writes of all.
---@private
function fallback:review_quota(f)
	local record = last_good.read(self.services.state_dir.store)
	local path = record and self.services.run.place.database
	if not record or not path or not last_good.matches(record, f.data_dir) then return end
	local reason = quota_change.refusal(record.launch, assert(self.wanted), (database.size(path)))
	if not reason then return end
	self:save { good = record.launch, version = record.version, rejected = self.wanted, reason = reason }
end

---Returns the command to start: the given one, or the previous one if the policy's has failed before.
---@param command EtcdCommand  the policy's, as the jobs have modified it
---@param f Facts
---@return EtcdCommand
function fallback:choose(command, f)
	self.wanted = pending.describe(command)
	self:review_quota(f)
	local record = self:load()
	self.eligible = f.data_dir.state ~= "empty" or may_join(record, self.wanted, f)
	local rejected = record.rejected and not pending.changes(record.rejected, self.wanted).list[1]
	local good = rejected and self.eligible and may_return(record, self.wanted, f)
		and redaction.restore(record.good, self.wanted)
	self.reverted = good and (not good.file or fs.write(good.file.path, good.file.text, { inherit = true,
		mode = ("%04o"):format((fs.stat(good.file.path) or { mode = 384 }).mode & 511) })) and record.reason or nil
	-- If the policy's program is missing, the command is the previous one already, and the version was another etcd's.
	if self.bypassed and table.concat(self.bypassed.argv, "\0") == table.concat(command.argv, "\0") then
		self.bypassed = nil
	end
	if self.bypassed and not self.reverted then
		log.error(("%s. Starting the previous etcd binary instead"):format(self.bypassed.reason))
		return { argv = self.bypassed.argv, env = command.env }
	end
	if not good or not self.reverted then return command end
	log.warn(("starting etcd with its previous command and configuration, because it does not work with the current "
		.. "ones: %s"):format(record.reason))
	return { argv = good.argv, env = pending.with_membership(good, self.wanted), fallback = command }
end

---Records what etcd has just been started with.
---@param command EtcdCommand
function fallback:started(command)
	self.running, self.proven, self.outputs = pending.describe(command), false, self.services.policy.output
	pending.remember(self.services.state_dir.store, self.running)
	if self.binary then self.binary:close() end
	local last = self.running.programs[#self.running.programs]
	self.binary = last and io.open(last.path, "rb")
end

---Returns the running launch. If its program has been replaced on disk, that is saved in the state directory first.
---@private
function fallback:restartable()
	local running, path = assert(self.running), self.services.policy.state_dir .. COPY
	local last = running.programs[#running.programs]
	if not self.binary or pending.stat(last.path) == last.stat then return running end
	local saved, message = self.binary:read "a" ---@type any, string?
	self.binary:close()
	self.binary = nil
	if saved then saved, message = fs.write(path, saved, { mode = "0700" }) end
	if not saved then
		log.warn(("cannot save the previous etcd binary: %s. If the new binary does not start, reinstall the old one")
			:format(message))
		return running
	end
	self.running = tables.copy(running)
	self.running.argv = tables.copy(running.argv)
	for i, word in ipairs(running.argv) do self.running.argv[i] = word == last.name and path or word end
	return self.running
end

---Records the running launch as the last good one. Called after each pass that finds etcd healthy.
---@param f Facts
function fallback:record(f)
	local store, policy = self.services.state_dir.store, self.services.policy
	if f.data_dir.state ~= "member" or self.services.etcd.command.temporary then return end
	local launch = redaction.launch(self:restartable())
	if not utf8.len(table.concat(launch.argv, " ")) then return end -- JSON cannot hold it
	local record = policy.last_good or last_good.describe(policy, f, launch, self.outputs, store)
	record.launch, self.proven = launch, true
	store:remember("last_good", record)
	if fs.stat(policy.state_dir .. COPY) then self:commit() end -- otherwise the end of the pass saves it
end

---Saves the binary of a healthy etcd if it has been replaced since the last pass. Called when that etcd ends.
function fallback:preserve()
	local store = self.services.state_dir.store
	local record = self.proven and last_good.read(store)
	if not record then return end
	record.launch = redaction.launch(self:restartable())
	store:remember("last_good", record)
	self:commit()
end

---Forgets the last good launch, because its member was removed.
function fallback:forget()
	local store = self.services.state_dir.store
	store:remember("last_good", nil)
	store:save()
end

---Notes that etcd is healthy, and keeps its command to return to, or forgets that.
---@param version string?  of the running etcd
---@param wanted boolean?  whether a way back is wanted
function fallback:healthy(version, wanted)
	self.eligible, self.exits = false, 0
	local record = self:load()
	if self.services.etcd.command.temporary or not wanted and not record.good then return end
	local good = (wanted or self.reverted) and redaction.launch(self:restartable()) or nil
	local same = good and record.good and not pending.changes(record.good, good).list[1]
		and table.concat(record.good.argv) == table.concat(good.argv)
	if same and (self.reverted or not record.rejected) then return end
	self:save { good = good, version = version, rejected = self.reverted and record.rejected, reason = self.reverted }
end

---Has the next start return to the previous command. Returns false if that is the same, or unknown.
---@param reason string
---@return boolean
function fallback:reject(reason)
	local record = self:load()
	if not record.good or not self.eligible or self.reverted then return false end
	local changes = pending.changes(record.good, assert(self.running))
	if not changes.list[1] or changes.identity then return false end
	record.rejected, record.reason = self.wanted, reason
	self:save(record)
	return true
end

---Lets the next start try the policy's command again.
function fallback:retry()
	local record = self:load()
	if record.rejected then self:save { good = record.good, version = record.version } end
end

---Has the next start bypass the installed version. Returns false if there is no other to return to.
---@private
function fallback:refuse_version()
	local record, f = last_good.read(self.services.state_dir.store), self.services.history.facts
	local version = f and f.me.etcd_version
	if not record or self.bypassed or self.reverted or self.services.policy.upgrade or self.refused == version
		or minor(version) == minor(record.version) or not self:previous_program() then
		return false
	end
	self.refused = version
	return true
end

---Returns whether the next start is a remedy for this exit. One that may be transient must happen twice.
---@param exit EtcdExit
---@return boolean
function fallback:exited(exit)
	self.exits = self.exits + 1
	if exit.class == "removed" then self:forget() else self:preserve() end
	if UNRELATED[exit.class] then return false end
	if self.reverted and self.eligible and exit.answer == "person" then self:save {} end -- it is no way back
	return (exit.answer == "person" or self.exits > 1) and self:reject(exit.why)
		or exit.class == "version" and self:refuse_version()
end

return fallback
