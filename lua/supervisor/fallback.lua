-- fallback.lua - updates the record of launches as the supervised etcd starts, becomes healthy and exits, and carries
-- out what launch/chooser.lua chooses. Rollbacks are enabled by keep.rollout, `upgrade` and `etcd-bootstrap restart`,
-- and by a space quota that the data exceeds. Nothing here touches etcd's data or stops etcd.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local log = require "core.log"
local chooser = require "launch.chooser"
local database = require "etcd.storage.database"
local last_good = require "supervisor.last_good"
local launched = require "launch.launched"
local launches = require "launch.launches"
local minor = require "etcd.version".minor
local pending = require "launch.pending"
local privilege = require "core.privilege"
local program = require "launch.program"
local quota_change = require "operations.quota_change"
local redaction = require "launch.redaction"
local root_state = require "etcd.storage.root_state"
local tables = require "util.tables"

---@class Fallback
---@field reverted string?  why the running etcd has the previous command, if it does
---@field private services Services
---@field private running Launch?
---@field private wanted Launch?  the command that it was meant to have
---@field private binary file*?  its program, held open in case that is replaced
---@field private binary_stat table?
---@field private eligible boolean?  it was started on existing data or to join, and has not been healthy yet
---@field private proven boolean?  the running etcd has been healthy
---@field private outputs table[]?  the policy's, when that etcd was started
---@field private refused string?  the version of an etcd that has exited because it cannot use the data
---@field private bypassed {inputs: LaunchInputs, reason: string}?  if the previous binary replaces the installed one
---@field private exits integer  since etcd was last healthy
local fallback = {}
fallback.__index = fallback

local UNRELATED = tables.set "removed data disk-full hung" -- exits that no change of the command explains

---@param services Services
---@return Fallback
function fallback.new(services)
	return setmetatable({ services = services, exits = 0 }, fallback)
end

local function read(self)
	return launches.read(self.services.state_dir.store)
end

-- Returns the saved binaries that exist. Root may also find one in the state directory, from an earlier release.
local function copies(self)
	local dir = self.services.policy.state_dir
	return tables.filter({ root_state.directory(dir) .. launches.BINARY, dir .. launches.BINARY },
		function(path) return fs.stat(path) end)
end

-- Saves changes of the record, and deletes the copy of the binary once no launch needs it.
local function save(self, changes)
	local store = self.services.state_dir.store
	launches.update(store, changes)
	for _, copy in ipairs(store:save() and copies(self) or {}) do
		local function needs(good) return good and tables.contains(good.launch.argv, copy) end
		if not needs(read(self).confirmed) and not needs(read(self).last_good) then fs.remove(copy) end
	end
end

---Returns why etcd did not come up with this launch, if it was tried.
---@param wanted Launch?
---@return string?
function fallback:rejection(wanted)
	local bypassed = self.bypassed and self.bypassed.inputs.installed == self.services.history.facts.me.etcd_version
	local rejected = bypassed and self.wanted and { launch = self.wanted, reason = self.bypassed.reason }
	if self.reverted then rejected = read(self).rejected end
	return wanted and rejected and not pending.changes(rejected.launch, wanted).list[1] and rejected.reason or nil
end

---(waits) Returns whether a node without data could join with its previous command, if the given one fails.
---@param command EtcdCommand
---@param f Facts
---@return boolean
function fallback:can_replace(command, f)
	local record, wanted = read(self), pending.describe(command)
	record.rejected = { launch = wanted, reason = "assumed to fail" }
	local without_data = { cluster = f.cluster, data_dir = { state = "empty" } } ---@type table
	local choice = chooser.choose(record, without_data, { wanted = wanted })
	return choice.kind == "rollback" and not choice.author
		and not program.try(self.services.policy, choice.argv, choice.env)
end

---Returns the command line of the last good launch, if its binary is still the one that ran.
---@return string[]?
function fallback:previous_program()
	local record = read(self).last_good
	if not record or redaction.masked(record.launch.argv) then return nil end
	local argv, last = record.launch.argv, record.launch.programs[#record.launch.programs]
	for _, word in ipairs(argv) do
		if word:sub(-#launches.BINARY) == launches.BINARY then return pending.stat(word) and argv end
	end
	return last and pending.stat(last.path) == last.stat and argv or nil
end

-- Chooses, and takes on the rights of the choice's author.
local function choose(self, record, f, inputs)
	local choice = chooser.choose(record, f, inputs)
	if not choice.author then return choice end
	local permitted, refusal = root_state.become(choice.author, datadir.of(self.services.policy).wal)
	if permitted then return choice end
	log.error("cannot start etcd as it last ran: " .. refusal)
	return chooser.choose({ last_good = record.last_good }, f, { installed = inputs.installed, refused = inputs.refused })
end

---Checks the installed etcd against the data before the safety gate does. If it cannot use the data and the previous
---binary can, the next start uses that one, and `f` gets its version. Otherwise returns why etcd must not be started,
---if no running cluster lets the gate see that.
---@param f Facts
---@return string?
function fallback:review_version(f)
	if f.me.running then return nil end
	local record = read(self)
	local inputs = { installed = f.me.etcd_version, refused = self.refused, previous = self:previous_program() }
	local choice = choose(self, record, f, inputs)
	self.bypassed = choice.kind == "previous binary" and { inputs = inputs, reason = choice.reason } or nil
	if self.bypassed then f.me.etcd_version = record.last_good.version end
	return choice.kind == "none" and choice.reason .. ", or start the service with --override version" or nil
end

-- Rejects a lowered quota without trying it: the NOSPACE alarm of one member stops the writes of all.
local function review_quota(self, f, wanted)
	local good = read(self).last_good
	local path = good and self.services.run.place.database
	if not good or not path or not launched.matches(good, f.data_dir) then return end
	local reason = quota_change.refusal(good.launch, wanted, (database.size(path)))
	if reason then save(self, { confirmed = good, rejected = { launch = wanted, reason = reason } }) end
end

---Returns the chosen command. For a rollback, restores its configuration file first.
---@param command EtcdCommand  the policy's, as the jobs have modified it
---@param f Facts
---@return EtcdCommand
function fallback:prepare(command, f)
	-- If the policy's program is missing, the command is the previous one already, and the version was another etcd's.
	if self.bypassed and table.concat(self.bypassed.inputs.previous, "\0") == table.concat(command.argv, "\0") then
		self.bypassed = nil
	end
	self.wanted = pending.describe(command)
	review_quota(self, f, self.wanted)
	local record, inputs = read(self), self.bypassed and self.bypassed.inputs or {}
	inputs.wanted = self.wanted
	local choice = choose(self, record, f, inputs)
	if choice.file and not fs.write(choice.file.path, choice.file.text, { inherit = true,
		mode = ("%04o"):format((fs.stat(choice.file.path) or { mode = 384 }).mode & 511) }) then
		choice = choose(self, { last_good = record.last_good }, f, inputs) -- no rollback without its file
	end
	self.eligible = f.data_dir.state ~= "empty" or chooser.may_roll_back(record, f, self.wanted)
	self.reverted = choice.kind == "rollback" and choice.reason or nil
	if not choice.argv then return command end
	if not self.reverted then
		log.error(("%s. Starting the previous etcd binary instead"):format(choice.reason))
		return { argv = choice.argv, env = command.env }
	end
	log.warn(("starting etcd with its previous command and configuration, because it does not work with the current "
		.. "ones: %s"):format(choice.reason))
	return { argv = choice.argv, env = choice.env, fallback = command }
end

---Records what etcd has just been started with.
---@param command EtcdCommand
function fallback:started(command)
	self.running, self.proven, self.outputs = pending.describe(command), false, self.services.policy.output
	launches.update(self.services.state_dir.store, { running = self.running })
	if self.binary then self.binary:close() end
	local last = self.running.programs[#self.running.programs]
	self.binary = last and privilege.open(last.path)
	self.binary_stat = last and fs.stat(last.path, { follow = true })
end

---Returns the running launch. If its program has been replaced on disk, that is saved first.
---@private
function fallback:restartable()
	local running = assert(self.running)
	local last = running.programs[#running.programs]
	if not self.binary or pending.stat(last.path) == last.stat then return running end
	local saved, message = self.binary:read "a" ---@type any, string?
	self.binary:close()
	self.binary = nil
	local dir = root_state.create(self.services.policy.state_dir)
	local path, access, stat = dir .. launches.BINARY, { mode = "0700", inherit = true }, self.binary_stat
	if dir ~= self.services.policy.state_dir and stat then -- a wrapper may run it as etcd's user
		access = { mode = ("%04o"):format(stat.mode & tonumber("755", 8)), owner = { gid = stat.gid } }
	end
	if saved then saved, message = fs.write(path, saved, access) end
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
	local record = policy.last_good or last_good.describe(policy, f, launch, self.outputs, store)
	record.launch, self.proven = launch, true
	launches.update(store, { last_good = record })
	if copies(self)[1] then save(self, {}) end -- otherwise the end of the pass saves it
end

---Saves the binary of a healthy etcd if it has been replaced since the last pass. Called when that etcd ends.
function fallback:preserve()
	local good = self.proven and read(self).last_good
	if not good then return end
	good.launch = self:restartable()
	save(self, { last_good = good })
end

---Forgets the last good launch, because its member was removed.
function fallback:forget()
	launches.update(self.services.state_dir.store, { last_good = false })
	self.services.state_dir.store:save()
end

---Notes that etcd is healthy, and keeps its command to return to, or forgets that.
---@param version string?  of the running etcd
---@param wanted boolean?  whether a way back is wanted
function fallback:healthy(version, wanted)
	self.eligible, self.exits = false, 0
	local record = read(self)
	local old = record.confirmed and record.confirmed.launch
	if self.services.etcd.command.temporary or not wanted and not old then return end
	if not wanted and not self.reverted then return save(self, { confirmed = false }) end
	local good = redaction.launch(self:restartable())
	local same = old and not pending.changes(old, good).list[1] and table.concat(old.argv) == table.concat(good.argv)
	if same and (self.reverted or not record.rejected) then return end
	save(self, { confirmed = { launch = good, version = version }, rejected = self.reverted and record.rejected })
end

---Has the next start return to the previous command. Returns false if that is the same, or unknown.
---@param reason string
---@return boolean
function fallback:reject(reason)
	local confirmed = read(self).confirmed
	if not confirmed or not self.eligible or self.reverted then return false end
	local changes = pending.changes(confirmed.launch, assert(self.running))
	if not changes.list[1] or changes.identity then return false end
	save(self, { confirmed = confirmed, rejected = { launch = self.wanted, reason = reason } })
	return true
end

---Lets the next start try the policy's command again.
function fallback:retry()
	local record = read(self)
	if record.rejected then save(self, { confirmed = record.confirmed, rejected = false }) end
end

---Has the next start bypass the installed version. Returns false if there is no other to return to.
---@private
function fallback:refuse_version()
	local record, f = read(self).last_good, self.services.history.facts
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
	if self.reverted and self.eligible and exit.answer == "person" then save(self, { confirmed = false }) end -- failed too
	return (exit.answer == "person" or self.exits > 1) and self:reject(exit.why)
		or exit.class == "version" and self:refuse_version()
end

return fallback
