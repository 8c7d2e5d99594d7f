-- Stops etcd when `restore --cluster` or `recover --cluster` on another node orders that.
-- SPDX-License-Identifier: MIT
local exchange = require "restore.order.exchange"
local follower = require "restore.order.follower"
local job = require "supervisor.job"
local join_check = require "restore.order.join_check"
local order_file = require "standing.order_file"
local orders = require "standing.orders"
local task = require "util.task"
local worker = require "supervisor.worker"

---@class OrderJob : Job
---@field private watcher Worker  follows a command more closely than the passes do
---@field private shared Id?  the cluster that has been told what this node knows
local order = job.class(function()
	return { watcher = worker.new "order" }
end)

local WATCH_INTERVAL = 0.2 -- seconds

-- Returns the latest facts, and this node's cluster if it has quorum in them.
---@private
function order:current()
	local f = assert(self.services.history.facts)
	return f, f.cluster and f.cluster.id == f.data_dir.cluster_id and f.cluster or nil
end

---@private
function order:can_take_part(f)
	return not f.paused and not self.services.run.overrides.superseded
end

---@private
function order:watch()
	local run = self.services.run
	local f, cluster = self:current()
	while cluster and self:can_take_part(f) do
		if not exchange.announced(run, cluster) then return end
		exchange.announce(run, cluster, f.data_dir.member_id, function() return join_check.obstacle(self.services) end)
		local heard = exchange.read(run, cluster, "order")
		if heard and follower.record(run, f, heard, true) then return self.services.etcd:stop_for_order() end
		task.sleep(WATCH_INTERVAL)
		f, cluster = self:current()
	end
end

function order:step(f)
	local run, _, cluster = self.services.run, self:current()
	if cluster then self.watcher:start(self.watch, self) end
	if follower.must_stop(run, f) then return self.services.etcd:stop_for_order() end
	if cluster and self.shared ~= cluster.id and exchange.share(run, cluster, (order_file.read(run.state))) then
		self.shared = cluster.id
		order_file.reserve(run.state)
	end
end

function order:stop()
	self.watcher:cancel()
	self.shared = nil
end
order.reload = order.stop

function order.report(_, f)
	local held = f and f.order
	if not held then return { condition = "ok" } end
	if held.limit and held.log and not orders.within(held.log, held.limit) then
		return { condition = "failed", error = "this node may have writes that were not known when its cluster was replaced",
			advice = "to give them up and join, run `etcd-bootstrap recover --rejoin --yes`" }
	end
	return { condition = "waiting",
		detail = ("etcd is stopped for `%s --cluster` on node %s"):format(held.command, held.node) }
end

return order
