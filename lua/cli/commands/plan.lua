-- plan.lua - the `plan` command: prints what `run` would do next, and exits as `run` would.
-- SPDX-License-Identifier: MIT
local boot = require "reconcile.boot"
local clusters = require "facts.clusters"
local config = require "launch.config"
local etcd_version = require "etcd.version"
local exit = require "reconcile.exit"
local gateway = require "etcd.gateway"
local handover = require "reconcile.handover"
local log = require "core.log"
local overrides = require "etcd.overrides"
local reconcile = require "reconcile.reconcile"
local report = require "report.plan"
local runs = require "reconcile.runs"
local v2_api = require "etcd.v2_api"
local lazy = require "util.lazy"
local auto_restore = lazy "restore.auto.extension"
local explain = lazy "recording.explain"

local function render(options, turn, made, decision)
	if options.facts then return report.facts_json(turn.facts) .. "\n" end
	if options.json then return report.plan_json(turn, made) end
	local explanation = options.explain and table.concat(explain.lines(decision), "\n") .. "\n" or ""
	return explanation .. report.plan_text(turn, made)
end

-- The probes of a quick pass have no client URL.
local function responding_urls(f, cluster)
	local urls = {}
	for _, key in ipairs(cluster.witnesses) do urls[#urls + 1] = f.probes[key].client_url end
	for _, member in ipairs(urls[1] and {} or cluster.members) do
		urls[#urls + 1] = clusters.probe_at(f, member.peer_urls[1]) and member.client_urls[1]
	end
	return urls
end

-- A policy that turns the v2 API off has made its choice too. `exec` may pass the setting through a wrapper.
local function mentions_v2_api(run)
	return overrides.setting(run.policy, "enable-v2") ~= nil
		or table.concat(run.words(run.policy) or {}, " "):lower():find "enable[_-]v2" ~= nil
end

-- (waits) An adopted member keeps none of its former settings. Before etcd 3.4, the v2 API is on by default.
local function warn_of_lost_v2_api(run, f)
	local cluster, minor = clusters.own(f), etcd_version.minor(f.me.etcd_version) or 4
	if not cluster or minor < 4 then return end
	local via = gateway.via(run, cluster)
	via.endpoints = responding_urls(f, cluster)
	local url = v2_api.find(via)
	if not url or mentions_v2_api(run) then return end
	log.warn(("etcd serves the v2 API at %s, but the policy does not set ETCD_ENABLE_V2, so this node's etcd will start "
		.. "without that API unless something else sets it. If clients use it, %s"):format(url,
		minor < 6 and 'add ETCD_ENABLE_V2 = "true" to the policy key `etcd.extra`'
			or "move them to the v3 API first, since etcd 3.6 has removed v2"))
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local decision
	options.observers = options.observers or {}
	table.insert(options.observers, { decided = function(latest) decision = latest end })
	local run, broken = runs.command(policy, options, { quick = not options.facts, extension = auto_restore })
	if boot.blocked_by_tls(run, broken) then return exit.FAILED end
	local turn, why, code = reconcile.take(run)
	if not turn then return exit.failed(why, code) end
	local made
	if turn.permit and (turn.action == "new" or turn.action == "start") then
		made = config.make(turn.permit, turn.action, turn.facts, policy, run.state)
	end
	io.stdout:write(render(options, turn, made, decision))
	local status = exit.status_of(turn)
	if status then return status end
	if not (run.replay or turn.plan.action == "standby") then warn_of_lost_v2_api(run, turn.facts) end
	local broken_output = handover.preview(run, turn, made)
	if broken_output and turn.facts.data_dir.state ~= "member" then return exit.failed(broken_output) end
	if broken_output then
		log.warn(broken_output .. " (`etcd-bootstrap run` would still start etcd, because this node's data is intact)")
	end
	return exit.OK
end
