-- Detects what is wrong with the cluster's data: discarded writes, alarms and divergence. Pure.
-- SPDX-License-Identifier: MIT
local alarms = require "report.alarms"
local divergence = require "report.divergence"
local health = require "report.health"

local data = {}

local DISPUTED_ALARM = "the alarm does not show whose data is wrong; follow \"No majority agrees\" in "
	.. "docs/runbooks/damaged-data.md"

---@type Detector
function data.detect(s, add)
	local f, status = s.probed, s.supervisor or {}
	local exit = status.running and status.last_exit
	if exit and exit.class == "inconsistent" and not exit.recovered and s.facts and s.facts.data_dir.used then
		add("data-diverged/exit", exit.reason)
	end
	if not f then return end
	if health.discards_writes(f) then
		add("writes-discarded", "stop client writes: etcd reports healthy but discards them",
			not f.cluster and "stop etcd on every node and run etcd-bootstrap recover"
				or { "run etcd-bootstrap status on the other nodes too",
					("If only this node discards writes, stop its etcd and move %s/member away so that it rejoins")
						:format(f.data_dir.path or "DATA_DIR"),
					"If several do, stop etcd on every node and run etcd-bootstrap recover on this one" })
	end
	for _, cluster in ipairs(f.clusters) do
		for _, alarm in ipairs(alarms.kinds(cluster)) do
			local serves = cluster.quorum or health.of(f).quorum
			local remedy = alarm.alarm == "CORRUPT" and cluster.disputed and DISPUTED_ALARM
				or alarms.remedy(f, cluster, alarm, s.etcdctl)
			add("alarm", alarms.line(cluster, alarm),
				serves and remedy or "the alarm can be cleared only after the cluster has regained quorum").leads =
				alarm.alarm == "CORRUPT"
		end
	end
	for _, line in ipairs(divergence.lines(f)) do add("data-diverged", line) end
end

return data
