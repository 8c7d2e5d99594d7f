-- coordinator.lua - elects the one supervisor that performs cluster maintenance, normally the etcd leader's.
--
-- A coordinator resigns if its member has no quorum. If it cannot use the backup store or get the instance list, it
-- resigns only once a node that can offers to take over, so the role stays where it is during an outage of either.
-- Backups come first: a node that has a store, or would replace one that has, offers only if it can use it.
-- A scaled-away member is about to stop, and must be evicted before that, so any node with a list can replace it.
-- If it is paused too, it neither retires nor evicts, so it gives the role up.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local facts = require "facts.clusters"
local gateway = require "etcd.gateway"
local election = require "etcd.election"
local liveness = require "facts.liveness"
local origin = require "standing.origin"
local standing = require "standing.standing"
local store_access = require "supervisor.store_access"
local supervised = require "reconcile.supervised"
local once = require "util.once"
local tasks = require "util.task"
local token_record = require "etcd.token_record"

---@class Coordinator
---@field seat Seat  the lease, and the last backup that is published with it
---@field failed boolean?  the last request about the lease failed
---@field error string?  why, if the one before it failed too; a single failure may be a leader election
---@field private services Services
---@field private leader Id?  the etcd leader when this node acquired the lease
---@field private free_since number?  when the lease was first seen to be free, on the monotonic clock
---@field private unhealthy_since number?  likewise, of the local member
---@field private unlisted_since number?  likewise, since when the passes have had no instance list
---@field private recorded string?  the lease ID and the digest of the last token record
---@field private store StoreAccess
---@field private suspected boolean?  a job has had trouble with the store since the last test
local coordinator = {}
coordinator.__index = coordinator

local STEP = require "history.timelines.ancestry".STEP
local tables = require "util.tables"
local RESIGN_TIMEOUT = 2 -- seconds

---@param services Services
---@return Coordinator
function coordinator.new(services)
	return setmetatable({ services = services, seat = election.new(services.policy.keep), store = store_access.new() },
		coordinator)
end

---Returns whether this node is the coordinator.
---@return boolean
function coordinator:held()
	return election.held(self.seat)
end

---A follower's node takes a lease that has been free for a while: the leader may have no supervisor.
---@private
function coordinator:may_acquire(is_leader)
	self.free_since = self.free_since or task.now()
	return is_leader or task.now() - self.free_since > 2 * self.seat.seconds
end

-- The lease of a member that is both dead and unreachable is revoked without waiting for it to expire.
local function is_gone(f, name)
	local member = tables.find(f.cluster.members, "name", name)
	return member and liveness.dead(member, f.inventory, f.cluster) ~= nil and facts.silent(member, f.probes)
end

local function is_scaled_away(f, name)
	local member = tables.find(f.cluster.members, "name", name)
	return member and f.inventory and tables.contains(f.inventory.scaled_away, member.id)
end

local function blocks_scale_down(f)
	return f.paused and is_scaled_away(f, f.me.name)
end

---A restored or recovered cluster inherits the key of the old one's coordinator, whose lease nobody renews.
---@private
function coordinator:is_inherited(via, cluster)
	local record = origin.of(self.services.state_dir.store, cluster.id)
	return record and election.predates(self.seat, via, record.first_revision - STEP // 2) -- it may be an estimate
end

---Has the coordinator test its access to the backup store. A job calls this when a request to the store fails.
function coordinator:suspect_store()
	self.suspected = self.seat.id ~= nil
end

---Calls `suspect_store` unless the returned value is closed within one lease time, in case a request hangs.
---@return table
function coordinator:watch_store()
	local timer = task.spawn(function()
		task.sleep(self.seat.seconds)
		self:suspect_store()
	end)
	return setmetatable({}, { __close = function() timer:cancel() end })
end

---Invites offers while this node lacks the store or the instance list. Returns the name of a node that offers.
---@private
function coordinator:find_replacement(via, cluster)
	local seat, backup = self.seat, self.services.policy.backup
	local testable = backup and cluster.members[2] and not standing.current().read_only
	local due = self.suspected or self.store.failure
	if backup and testable and due and self.store:refresh(backup.to, seat.seconds) then
		self.suspected = false
	end
	local unlisted = cluster.members[2] and self.unlisted_since and task.now() - self.unlisted_since >= seat.seconds / 3
	local lost = testable and self.store.failure and "store" or unlisted and "list" or nil
	if not cluster.alarms[1] then election.invite(seat, via, lost, backup and true or false) end
	local name = lost and election.offered(seat, via)
	return name ~= seat.name and name or nil
end

---@private
function coordinator:reason_to_resign(f, via)
	local cluster = f.cluster
	if not self.services.policy.keep.house then return "the policy key keep.house is false" end
	if blocks_scale_down(f) then return "it is paused, and its instance was scaled away" end
	if cluster.leader ~= f.me.running.member_id and cluster.leader ~= self.leader then return "the etcd leader changed" end
	if self.unhealthy_since and task.now() - self.unhealthy_since >= self.seat.seconds / 2 then
		return "the local etcd has no quorum, so it receives no writes"
	end
	local replacement = self:find_replacement(via, cluster)
	if not replacement or is_scaled_away(f, replacement) then return nil end
	return ("%s offers to take over, and this node cannot reach the %s (%s)"):format(replacement,
		self.store.failure and "backup store" or "provider", self.store.failure or f.inventory_why)
end

---@private
function coordinator:offer_to_replace(f, via)
	local seat, backup = self.seat, self.services.policy.backup
	local departs = seat.lost and is_scaled_away(f, seat.holder)
	local has_it = seat.lost == "store" and backup or seat.lost == "list" and f.inventory
	if not (has_it or departs) or election.offered(seat, via) then return end
	if backup then self.store:refresh(backup.to, seat.seconds) end
	local keeps_backups = backup and self.store:confirmed(seat.seconds) or not backup and not seat.backs_up
	if keeps_backups or departs then election.offer(seat, via) end
end

---A failure is left for the next renewal of the lease.
---@private
function coordinator:record_token(f)
	local digest, keep = token_record.digest(f.me), self.services.policy.keep
	local record = digest and self.seat.id and self.seat.id .. digest
	if not digest or not record or record == self.recorded or f.cluster.alarms[1] then return end
	local via = gateway.via(self.services.run, f.cluster)
	if token_record.write(self.seat, via, keep, f.cluster.id, digest) then self.recorded = record end
end

---Acquires, renews or releases the lease. Returns nil and a message if a request fails.
---@private
function coordinator:update_lease(f)
	local seat, cluster = self.seat, f.cluster
	local via, is_leader = gateway.via(self.services.run, cluster), cluster.leader == f.me.running.member_id
	seat.name = f.me.name or ""
	self.unhealthy_since = not supervised.healthy(f) and (self.unhealthy_since or task.now()) or nil
	self.unlisted_since = not f.inventory and (self.unlisted_since or task.now()) or nil
	if seat.id then
		local reason = self:reason_to_resign(f, via)
		if not reason then return seat.id ~= nil and election.renew(seat, via) end
		log.info("this node is no longer the coordinator of cluster maintenance: " .. reason)
		election.leave(seat, via)
		return true
	end
	local eligible = self.services.policy.keep.house and not self.unhealthy_since and not blocks_scale_down(f)
	local ok, holder = election.look(seat, via)
	if not ok then return nil, holder end
	if holder and eligible and is_leader and (is_gone(f, holder) or self:is_inherited(via, cluster)) then
		election.resign({ key = seat.key, name = holder }, via)
		holder = nil
	end
	if holder then self.free_since = nil end
	if holder and eligible then self:offer_to_replace(f, via) end
	if holder or not eligible then return true end
	local offered = election.offered(seat, via)
	if offered ~= seat.name and (offered or not self:may_acquire(is_leader)) then return true end
	local acquired, message = election.take(seat, via)
	if acquired then
		self.leader, self.free_since = cluster.leader, nil
		log.info "this node is now the coordinator of cluster maintenance"
		election.leave(seat.offer, via)
	end
	return acquired, message
end

---Takes part in the election until the task is cancelled.
function coordinator:campaign()
	local level_of = once.levels()
	while true do
		local f = assert(self.services.history.facts)
		local own = f.me.running
		if f.cluster and own and own.member_id and own.cluster_id == f.cluster.id then
			local ok, message = tasks.within(self.seat.seconds, self.update_lease, self, f)
			local repeated = ok == nil and self.failed and message or nil
			if repeated and repeated ~= self.error then
				local level = level_of("lease", task.now())
				log[level](("cannot get the etcd lease for maintenance: %s. This node keeps trying%s"):format(message,
					facts.out_of_space(f.cluster) and "" or ", and cannot remove failed members meanwhile"))
			end
			self.failed, self.error = ok == nil, repeated
			if ok then tasks.within(self.seat.seconds / 3, self.record_token, self, f) end
		end
		task.sleep(math.min(self.seat.seconds / 3, self.services.policy.keep.interval))
	end
end

---Returns nil unless this node should take backups although it cannot get the lease, as under NOSPACE. Otherwise
---returns how many seconds late it should take them: followers act only if the leader's node does not.
---@param f Facts
---@return number?
function coordinator:stand_in_delay(f)
	if not self.failed or not self.services.policy.keep.house or not f.cluster or not f.me.running then return nil end
	if standing.current().withheld then return nil end
	if tables.find(f.cluster.alarms, "alarm", "CORRUPT") then return nil end -- corrupt backups would displace good ones
	if f.cluster.leader == f.me.running.member_id then return 0 end
	return self:may_acquire(false) and 2 * self.seat.seconds or nil
end

---Returns whether this node acts as the coordinator without the lease: under NOSPACE etcd grants none, so the leader's
---node does while nobody holds one.
---@param f Facts
---@return boolean
function coordinator:stands_in(f)
	local cluster, own = f.cluster, f.me.running
	if not cluster or not own or cluster.leader ~= own.member_id or not facts.out_of_space(cluster) then return false end
	return self.services.policy.keep.house and self.failed == true and not self.seat.holder
end

---Returns whether this node does the coordinator's work.
---@param f Facts
---@return boolean
function coordinator:acts(f)
	return not standing.current().withheld and (self:held() or self:stands_in(f))
end

---Releases the lease, so that the next coordinator need not wait for it to expire.
function coordinator:resign()
	local cluster = self.seat.id and self.services.history.facts.cluster
	if cluster then tasks.within(RESIGN_TIMEOUT, election.leave, self.seat, gateway.via(self.services.run, cluster)) end
end

return coordinator
