-- Reports a second cluster with the same origin. On the coordinator it also polls the backup store, to answer queries
-- and to learn of successors that no probe shows.
-- SPDX-License-Identifier: MIT
local backups = require "history.backups"
local catalog = require "history.catalog"
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local forks = require "history.timelines.forks"
local job = require "supervisor.job"
local log = require "core.log"
local name_takeover = require "standing.name_takeover"
local origin = require "standing.origin"
local plan = require "sdk.plan"
local probing = require "standing.probing"
local selection = require "history.points.selection"
local standing = require "standing.standing"
local step_list = require "util.step_list"
local store_query = require "standing.store_query"
local succession = require "standing.succession"
local task = require "util.task"
local worker = require "supervisor.worker"

---@class ForkJob : Job
---@field private poller Worker  keeps its own pace, because a pass may take longer than a query waits
---@field private cache table  see CatalogOptions
---@field private expiry table<string, number>  see store_query.answer
---@field private reviewed {key: string, due: number}?  the listing from which `stored` was derived
---@field private stored {text: string, advice: string}?  the fork that the store's backups show
---@field private visible string?  the forks that the last pass saw
---@field private settle_at number?  on the monotonic clock
---@field private error string?  why a query could not be answered
local fork = job.class(function()
	return { poller = worker.new "store queries", expiry = {},
		cache = setmetatable({}, { __mode = "k" }) }
end)

local STORE_TIMEOUT = 10 -- seconds
local REVIEW_INTERVAL = 600 -- seconds; other nodes than the coordinator list the store this often
local RETRY = 10 -- seconds

-- Returns the facts of the last pass if this node is a member with quorum that may write to the store.
---@private
function fork:member_facts()
	local services = self.services
	local f = services.history.facts
	local running = f and f.cluster and f.me.running
	if not f or not running or not running.member_id or running.cluster_id ~= f.cluster.id then return nil end
	return services.policy.backup and not standing.current().read_only and f or nil
end

-- Every node polls while none holds the lease, as under NOSPACE, or while its holder has lost the store.
---@private
function fork:polls()
	local coordinator = self.services.coordinator
	return coordinator:held() or not coordinator.seat.holder or coordinator.seat.lost == "store"
end

local function stored_fork(store, history, id)
	local heads = forks.heads(history, id, id)
	if not heads[2] then return nil end
	local sides = {}
	for _, head in ipairs(heads) do
		sides[head.cluster_id == id and 1 or 2] =
			{ id = head.cluster_id, revision = head.revision, record = history.clusters[head.cluster_id].record }
	end
	local compared = sides[1] and not heads[3] and forks.compare(sides[1], sides[2])
	return {
		text = ("%s. Automatic restore and `restore latest` are refused meanwhile%s"):format(selection.fork(store, heads),
			compared and ". By those backups, " .. compared.text or ""),
		advice = "list both sides with `etcd-bootstrap backup --list`. Stop the cluster that the clients do not use, if it "
			.. "still runs, and move its newer backups out of the store. Keep them: they may have writes that the other lacks",
	}
end

-- Reads the history again if the listing, apart from the WAL archive, or the visible forks have changed.
---@private
function fork:review(f, store, list, has_quorum)
	local id, run = etcd.hex(f.cluster.id), self.services.run
	local parts = { id, store.what, table.concat(f.forks or {}, " ") }
	for _, backup in ipairs(list) do parts[#parts + 1] = ("%s %s %s"):format(backup.name, backup.json, backup.corrupt) end
	for _, name in ipairs(list.others) do parts[#parts + 1] = not name:find "Z%.%l+$" and name or nil end
	local key, last = table.concat(parts, " "), self.reviewed
	if last and last.key == key and task.now() < last.due then return end
	local history = catalog.within(STORE_TIMEOUT, store,
		{ list = list, records = origin.records(run.state), cache = self.cache })
	if not history then return end
	if succession.successors(history, f.cluster.id)[1] and not has_quorum() then return end
	local ok = succession.review(run, f.cluster.id, history)
	self.stored = stored_fork(store, history, id)
	self.reviewed = { key = key, due = task.now() + (ok and not history.unreadable and REVIEW_INTERVAL or RETRY) }
end

---@private
function fork:poll(f)
	local run, store = self.services.run, self.services.policy.backup.to
	local list = task.within(STORE_TIMEOUT, backups.list, store) -- the backup job reports a failure
	if not list then return self.services.coordinator:suspect_store() end
	local function has_quorum() -- the facts may be older than a loss of quorum
		local url = f.me.peer_urls[1]
		local probe = probing.at(run, nil, { url })[url]
		return probe ~= nil and probe.cluster_id == f.cluster.id and clusters.proves_quorum(probe)
	end
	if self:polls() and not standing.current().refusal then
		self.error = select(2, store_query.answer(store, list.others, f, self.expiry, has_quorum))
		if self.error then self.services.coordinator:suspect_store() end
	end
	if self:member_facts() then self:review(f, store, list, has_quorum) end
end

-- Continues after a pass without quorum, because quorum may return long before the next pass.
---@private
function fork:watch_store(f)
	local due = 0
	while not standing.current().read_only do
		local began = task.now()
		if self:polls() or began >= due then
			self:poll(self:member_facts() or f)
			due = began + REVIEW_INTERVAL
		end
		task.sleep(math.max(1, began + store_query.POLL_INTERVAL - task.now()))
	end
end

function fork:step(f)
	local text = self:problem(f)
	local subject = text and text:gsub("%-%d+%-%w+Z", ""):gsub("%f[%w]%d+%f[%W]", "") -- without backups and counts
	if self.once("fork", subject) then log.warn(tostring(text)) end
	if not self:member_facts() then return end
	local visible = table.concat(f.forks or {}, " ")
	if visible ~= self.visible then self.poller:cancel() end -- a new fork is recorded in the store at once
	self.visible = visible
	self.poller:start(self.watch_store, self, f)
	local asks = self:polls() or standing.current().unverified or not self.settle_at
	if not asks or task.now() < (self.settle_at or 0) then return end
	name_takeover.settle(self.services.run, f)
	self.settle_at = task.now() + RETRY
end

function fork:stop()
	self.poller:cancel()
	self.reviewed, self.settle_at = nil, nil
end

function fork:reload()
	self:stop()
	self.stored, self.error = nil, nil
end

---Returns a description of the second cluster, if there is one, and what to do.
---@private
function fork:problem(f)
	if f.fork then return f.fork.text, f.fork.advice end
	local own = standing.current()
	if own.advice and own.read_only then return own.refusal, own.advice end
	if clusters.two_with_quorum(f) then
		local split = assert(plan.split_brain(f))
		return split.reason, step_list.from(split)
	end
	local stored = self:polls() and self.stored
	if stored then return stored.text, stored.advice end
end

function fork:report(f)
	local text, advice
	if f then text, advice = self:problem(f) end
	local forked, own = text ~= nil, standing.current()
	if not forked and own.problem then
		text, advice = own.problem, own.advice
	elseif not forked and self:polls() and self.error then
		text = "cannot tell a restoring node that this cluster is alive: " .. self.error
		advice = "fix that error, so that this node can write to the backup store"
	end
	return step_list.attach({
		condition = text and "failed" or "ok", critical = forked, error = text,
		cause = forked and "split-brain" or nil,
		part_of = text and not forked and "backup" or nil,
		metrics = { { "timeline_forked", "gauge",
			"1 if another cluster with the same origin has quorum, or writes backups to the store.",
			f and (forked and 1 or 0) } },
	}, advice)
end

return fork
