-- The option `scale_down` of kubernetes.endpoints on random StatefulSets. SEED=N repeats one case.
--
-- Invariant: a pod's member is removed only if the pod's StatefulSet has at least one replica, and the pod's ordinal
-- lies beyond them. That holds for a retirement, for `leave --if-surplus` and for the eviction of a pod that is down,
-- was deleted by force or does not retire, whichever pods are terminating.
-- SPDX-License-Identifier: MIT
local clouds = require "spec.providers.clouds"
local json = require "core.json"
local served = require "spec.providers.served"
local steady = require "policies.steady"
local surplus = require "reconcile.surplus"
local tables = require "util.tables"
local testing = require "testing"

local CLOUD = clouds["kubernetes.endpoints"]
local SEED = tonumber(os.getenv "SEED")
local SEEDS = 150

-- One set's name is a pod's name in the other.
local function random_cluster()
	local sets, pods = {}, {}
	for i, name in ipairs { "etcd", math.random(3) == 1 and "etcd-1" or nil } do
		local start, had = math.random(4) == 1 and math.random(9) or nil, math.random(4)
		local set = { name = name, start = start, replicas = math.random(0, had), deleted = math.random(8) == 1 }
		for index = 0, had - 1 do
			table.insert(pods, { name = ("%s-%d"):format(name, index + (start or 0)), address = "10.99.0." .. #pods + 1,
				word = math.random(2) == 1 and "terminating" or "ready", set = set, index = index })
		end
		sets[i] = set
	end
	return { sets = sets, pods = pods, denied = math.random(8) == 1 }
end

local function serve(s, cluster)
	local rules, items = CLOUD.others(cluster.pods), json.list {}
	for _, set in ipairs(cluster.sets) do
		items[#items + 1] = not set.deleted and { metadata = { name = set.name }, spec = { serviceName = "etcd",
			replicas = set.replicas, podManagementPolicy = "Parallel", ordinals = set.start and { start = set.start },
			volumeClaimTemplates = { { metadata = { name = "data" } } } } } or nil
	end
	-- Another Service's set may have any name.
	table.insert(items, { metadata = { name = "etc" }, spec = { serviceName = "web", replicas = 1 } })
	rules[2].answers = { cluster.denied and { status = 403 } or { body = json.encode { items = items } } }
	table.insert(rules, { path = "/api/v1/namespaces/db/persistentvolumeclaims",
		answers = { cluster.claims and { body = json.encode { items = cluster.claims } } or { status = 403 } } })
	s.server:say({ path = CLOUD.list, answers = { { body = CLOUD.page(cluster.pods) } } }, table.unpack(rules))
end

local function discover(s, options, missing)
	return assert(s:look(function(o)
		o.token_file = s.here:write("token", "t")
		for key, value in pairs(options) do o[key] = value end
		return CLOUD.make(o)
	end, nil, missing))
end

local function is_beyond(cluster, pod)
	local set = pod.set
	return not cluster.denied and not set.deleted and set.replicas > 0 and pod.index >= set.replicas
end

-- Returns the facts of a pod whose cluster is healthy.
local function facts_of(me, list, size)
	local given = { me = me, members = {}, machines = {}, answers = {}, desired = size or list.desired or 0,
		resize = true, supervised = true, disk = "member" }
	for i, one in ipairs(list.instances) do
		given.members[i], given.machines[one.id], given.answers[one.id] = one.id, { state = one.state, surplus = one.surplus }, "quorum"
	end
	local f = testing.facts(given)
	f.desired, f.inventory.desired = size or list.desired, list.desired
	return f
end

served.describe("kubernetes.endpoints with scale_down", function(s)
	it("removes a pod's member if and only if its ordinal lies beyond at least one replica", function()
		local removals = 0
		for seed = SEED or 1, SEED or SEEDS do
			math.randomseed(seed)
			local cluster = random_cluster()
			local size = math.random(4) == 1 and 1 or nil
			serve(s, cluster)
			local list = discover(s, { self = cluster.pods[1].name, scale_down = true })
			for _, pod in ipairs(cluster.pods) do
				local f, expected = facts_of(pod.name, list, size), is_beyond(cluster, pod)
				local plan = steady.decide(f)
				local retires = plan.action == "retire" and testing.judge(f, plan) == true
				assert.same({ expected, expected }, { retires, surplus.decide(f).action == "leave" },
					("SEED=%d, pod %s"):format(seed, pod.name))
				removals = removals + (retires and 1 or 0)
			end
		end
		assert.is_true(SEED ~= nil or removals > SEEDS / 5)
	end)

	it("evicts a member if and only if its pod is down and its host name lies beyond at least one replica", function()
		local removals = 0
		for seed = SEED or 1, SEED or SEEDS do
			math.randomseed(seed)
			local cluster = random_cluster()
			local pods, me, down = cluster.pods, cluster.pods[1].name, 0
			local given = { me = me, members = {}, machines = {}, answers = {}, list = { gone = "unknown" }, supervised = true,
				keeps = true, disk = "member" }
			for i, pod in ipairs(pods) do
				pod.down = i > 1 and down < (#pods - 1) // 2 and math.random(2) == 1
				pod.gone, down = pod.down and math.random(2) == 1, down + (pod.down and 1 or 0)
				pod.namespace = math.random(6) == 1 and "other" or "db"
				given.members[i], given.answers[pod.name] = pod.name, pod.down and "unknown" or "quorum"
				given.machines[pod.name] = pod.gone and "gone" or "leaving"
			end
			local f, missing, pod_of = testing.facts(given), {}, {}
			for i, member in ipairs(f.cluster.members) do
				local pod = tables.find(pods, "name", member.name)
				pod_of[member.id] = pod
				missing[i] = { id = member.id, name = "etcd-" .. math.random(0, 9), -- a policy can choose any name
					peer_urls = { ("http://%s.etcd.%s.svc.cluster.local:2380"):format(pod.name, pod.namespace) } }
			end
			cluster.pods = tables.filter(pods, function(pod) return not pod.gone end)
			serve(s, cluster)
			f.inventory.scaled_away = discover(s, { self = me, scale_down = true }, missing).scaled_away

			local plan, evictable = steady.decide(f), {}
			for id, pod in pairs(pod_of) do
				evictable[id] = pod.down and pod.namespace == "db" and is_beyond(cluster, pod) or nil
				local keeps_quorum = pod.down or #pods - down - 1 > (#pods - 1) // 2
				assert.equal(pod.namespace == "db" and is_beyond(cluster, pod) and keeps_quorum,
					testing.judge(f, { action = "remove", member = id, reason = "a test" }) == true,
					("SEED=%d, pod %s"):format(seed, pod.name))
			end
			assert.equal(next(evictable) ~= nil, plan.action == "remove", "SEED=" .. seed)
			assert.is_true(plan.action ~= "remove" or evictable[plan.member], "SEED=" .. seed)
			removals = removals + (plan.action == "remove" and 1 or 0)
		end
		assert.is_true(SEED ~= nil or removals > SEEDS / 15, removals)
	end)

	it("evicts the members of surplus pods that still vote but cannot retire, one by one, with quorum", function()
		local running, listed = 0, 0
		for seed = SEED or 1, SEED or SEEDS do
			math.randomseed(seed)
			local set, pods, down = { name = "etcd", replicas = math.random(4) }, {}, 0
			local count = math.random(set.replicas, 7)
			for i = 1, count do
				local pod = { name = "etcd-" .. i - 1, address = "10.99.0." .. i, word = "ready", stays = i <= set.replicas }
				pod.listed = not pod.stays and math.random(3) == 1 -- it cannot reach the API; the others were deleted by force
				pod.down = not pod.stays and down < (count - 1) // 2 and math.random(3) == 1
				pods[i], down = pod, down + (pod.down and 1 or 0)
			end
			serve(s, { sets = { set }, pods = { table.unpack(pods, 1, set.replicas) } })
			while true do
				local given = { me = "etcd-0", members = {}, machines = {}, answers = {}, list = { gone = "unknown" },
					supervised = true, keeps = true, disk = "member", desired = set.replicas }
				for i, pod in ipairs(pods) do
					given.members[i], given.answers[pod.name] = pod.name, pod.down and "unknown" or "quorum"
					given.machines[pod.name] = pod.stays and "live" or pod.listed and "leaving" or "gone"
				end
				local f, missing = testing.facts(given), {}
				for i, member in ipairs(f.cluster.members) do
					missing[i] = { id = member.id, name = member.name,
						peer_urls = { ("http://%s.etcd.db.svc.cluster.local:2380"):format(member.name) } }
				end
				f.inventory.scaled_away = discover(s, { self = "etcd-0", scale_down = true }, missing).scaled_away
				f.inventory.same_since = f.inventory.read - 30
				local up = tables.filter(pods, function(pod) return not pod.down end)
				f.cluster.leader = tables.find(f.cluster.members, "name", up[math.random(#up)].name).id
				local plan = steady.decide(f)
				local overdue = plan.action ~= "remove"
				if overdue then
					f.inventory.same_since = f.inventory.read - 45
					plan = steady.decide(f)
				end
				if plan.action ~= "remove" then break end
				local permitted, refusal = testing.judge(f, plan)
				assert.is_true(permitted, ("SEED=%d: %s"):format(seed, refusal))
				local removed = tables.find(pods, "name", tables.find(f.cluster.members, "id", plan.member).name)
				assert.equal(removed.listed and not removed.down, overdue, "SEED=" .. seed)
				listed = listed + (overdue and 1 or 0)
				assert.is_false(removed.stays, "SEED=" .. seed)
				pods = tables.filter(pods, function(pod) return pod ~= removed end)
				local has_unlisted = tables.any(pods, function(pod) return not pod.stays and not pod.listed end)
				assert.is_false(has_unlisted and plan.member == f.cluster.leader, "the leader does not go last; SEED=" .. seed)
				assert.is_true(#tables.filter(pods, function(pod) return not pod.down end) > #pods // 2, "SEED=" .. seed)
				running = running + (removed.down and 0 or 1)
			end
			assert.equal(set.replicas, #pods, "SEED=" .. seed)
		end
		assert.is_true(SEED ~= nil or running > SEEDS / 2 and listed > SEEDS / 5, running .. " " .. listed)
	end)

	it("leaves a surplus coordinator's own member to retire", function()
		local f = testing.facts { me = "c", members = { "a", "b", "c" }, machines = { a = "live", b = "live", c = "leaving" },
			answers = { c = "quorum" }, list = { gone = "unknown" }, supervised = true, keeps = true, disk = "member" }
		f.inventory.scaled_away, f.inventory.same_since = { f.data_dir.member_id }, f.inventory.read - 100
		assert.not_equal("remove", steady.decide(f).action)
	end)

	it("does not advise terminating a scaled-away pod while the list is settling", function()
		local f = testing.facts { me = "a", members = { "a", "b", "c" }, machines = { a = "live", b = "live", c = "gone" },
			answers = { a = "quorum", b = "quorum", c = "refused" }, list = { gone = "unknown", lag = 5 }, disk = "member" }
		local id = tables.find(f.cluster.members, "name", "c").id
		f.inventory.scaled_away, f.inventory.same_since = { id }, f.inventory.read
		local permitted, refusal = testing.judge(f, { action = "remove", member = id, reason = "a test" })
		assert.is_falsy(permitted)
		assert.matches("changed within the last 5 seconds", refusal)
	end)

	local set = { name = "etcd", replicas = 2 }
	local pods = { { name = "etcd-0", address = "10.99.0.1", word = "ready" },
		{ name = "etcd-1", address = "10.99.0.2", word = "terminating" }, { name = "etcd-2", address = "10.99.0.3", word = "ready" } }

	it("does not call a terminating pod live, so that no bootstrap counts on it", function()
		serve(s, { sets = { set }, pods = pods })
		assert.equal("etcd-0 live, etcd-1 unknown, etcd-2 leaving", served.states(discover(s, { self = "etcd-0", scale_down = true })))
	end)

	for what, case in pairs {
		["waits"] = { "wait", { name = "data-etcd-1" }, "Bound" },
		["goes on with `rebootstrap`"] = { "claim", { name = "data-etcd-1" }, "Bound", true },
		["goes on if it has no volume"] = { "claim", { name = "data-etcd-1" }, "Pending" },
		["goes on once it is deleted"] = { "claim", { name = "data-etcd-1", deletionTimestamp = "2027-01-01T10:00:00Z" }, "Bound" },
		["goes on if it is another set's"] = { "claim", { name = "data-etcd-other-1" }, "Bound" },
	} do
		it("before a bootstrap beside a claim beyond the replicas, " .. what, function()
			serve(s, { sets = { { name = "etcd", replicas = 1 } }, pods = { pods[1] }, claims = {
				{ metadata = { name = "data-etcd-0" }, status = { phase = "Bound" } }, { metadata = case[2], status = { phase = case[3] } } } })
			local list = discover(s, { self = "etcd-0", scale_down = true })
			local plan = steady.decide(testing.facts { me = "a", machines = { a = "live" }, rebootstrap = case[4],
				list = { former_volumes = list.former_volumes, size_setting = list.size_setting } })
			assert.equal(case[1], plan.action)
			assert.equal(case[1] == "wait", plan.reason:find "data%-etcd%-1; raise the StatefulSet's `replicas`" ~= nil)
		end)
	end

	it("changes nothing unless it is set", function()
		serve(s, { sets = { set }, pods = pods })
		local list = discover(s, { self = "etcd-1" }, { { id = "7", name = "etcd-3", peer_urls = { "http://etcd-3.etcd.db.svc.cluster.local:2380" } } })
		assert.is_nil(list.scaled_away)
		assert.equal("etcd-0 live, etcd-1 leaving, etcd-2 live", served.states(list))
		assert.equal("standby", surplus.decide(facts_of("etcd-1", list)).action) -- a rollout may be removing the option
	end)
end)
