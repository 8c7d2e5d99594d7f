-- The list of problems, and the advice for each.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local grace = require "report.grace"
local problems = require "report.problems"
local steady = require "policies.steady"

local function facts(more)
	return build.with({ me = { name = "a", peer_urls = { "http://127.9.0.1:2380" } }, inventory = { instances = {} }, probes = {}, clusters = {},
		data_dir = { state = "member", path = "/data", why = "" }, desired = 3 }, more)
end

local WAIT <const> = { action = "wait", reason = "" }

local function member(id, more)
	return build.with({ id = id, name = "m" .. id, peer_urls = { "http://127.9.0.9:2380" }, learner = false, started = true }, more)
end

-- A cluster of n members, by default three, with an alarm.
local function raised(alarm, n)
	local cluster = { id = "255", quorum = true, alarms = { alarm }, members = {} }
	for i = 1, n or 3 do cluster.members[i] = member(tostring(8 - i)) end
	return facts { cluster = cluster, clusters = { cluster } }
end

-- Node a, with these verdicts or probes for the members of one cluster.
local function seen(names, verdicts, more)
	local f = build.facts("a", names)
	f.data_dir = { state = "member", path = "/data", why = "", cluster_id = build.CLUSTER, member_id = build.id "a" }
	for name in names:gmatch "." do
		local verdict = verdicts[name] or "quorum"
		f.probes["i-" .. name] = type(verdict) == "table" and verdict or verdict == "refused" and build.probe(name, verdict)
			or build.etcd(name, verdict, build.members(names))
	end
	return build.with(conclude.facts(f), more)
end

local START <const> = { action = "start", reason = "" }
local STOPPED <const> = { verdict = "refused", peer_url = "http://127.9.0.9:2380" }

local cases = {
	{ "etcd could be started", facts(), { plan = START }, "start the service (etcd-bootstrap run or supervise). If it has been started, read its log" },
	{ "two of five voters are down", seen("abcde", { d = "no-quorum", e = "refused" }), { plan = START, after = START },
		"find out why d (68), e (69) are unhealthy: run `etcd-bootstrap diagnose` on their nodes" },
	{ "my etcd runs in one of two clusters with quorum", facts { me = { running = {} },
		clusters = { { id = "1", witnesses = { "a" }, quorum = true, alarms = {}, members = {} },
		{ id = "2", witnesses = { "b" }, quorum = true, alarms = {} } } }, { plan = START, after = { action = "start" } },
		"split brain: two clusters have quorum, 1 (on a) and 2 (on b); find out" },
	{ "etcd could be started, and had better not", facts(), { plan = { action = "start", reason = "", advice = "look twice" } }, "look twice" },
	{ "a pause", facts { paused = true }, { plan = START, rule = "paused", host = { pause = "/s/pause" } }, "remove /s/pause" },
	{ "another rule refuses before previous-cluster", facts { previous_cluster = { evidence = "a backup", advice = "restore it" } },
		{ plan = { action = "claim", reason = "" }, rule = "incomplete-list" }, "existed before: a backup; restore it" },
	{ "a rule refuses", facts(), { plan = { action = "remove", reason = "" }, rule = "quorum-after" }, "[quorum-after]" },
	{ "no list of machines", { me = {}, probes = {}, clusters = {}, inventory_why = "no route", data_dir = {} }, { plan = WAIT },
		"discovery failed: no route; check the provider" },
	{ "my etcd is a learner", facts { me = { running = {} } }, { plan = START, after = { action = "promote" } }, "run etcd-bootstrap finish" },
	{ "my etcd was removed", facts { me = { running = {} } }, { plan = START, after = { action = "fail", reason = "stop it" } }, "stop it" },
	{ "my etcd waits for what a person can do", facts { me = { running = {} } },
		{ plan = START, after = { action = "wait", reason = "", advice = "put it back" } }, "put it back" },
	{ "no quorum", facts { probes = { STOPPED } }, { plan = WAIT, lost = { id = "255", members = { member "3", member "1", member "2" } } },
		"cluster ff needs 2 of its 3 voters for quorum; unreachable: m1 (1), m2 (2), m3 (3). Start etcd on the stopped members" },
	{ "no quorum, one member up and one on this machine", facts { me = { name = "a", peer_urls = { build.url "a" } },
		probes = { b = build.etcd("b", "no-quorum", {}) } }, { plan = WAIT, lost = { id = "255", members = build.members "abc" } },
		"needs 2 of its 3 voters for quorum; unreachable: c (67). Start etcd on the stopped members; no restore is needed" },
	{ "damaged data, where quorum is lost as well", facts { data_dir = { state = "damaged", path = "/data", why = "" } },
		{ plan = { action = "fail", reason = "", advice = "move it away" }, lost = { id = "255", members = {} } }, "move it away" },
	{ "no quorum, nobody saying who the members are", facts(), { plan = WAIT, lost = { id = "255", members = {} } },
		"cluster ff needs a majority of its voters for quorum. Start etcd on the stopped members; no restore is needed" },
	{ "no quorum of one", facts { probes = { STOPPED } }, { plan = WAIT, lost = { id = "255", members = { member "3" } } },
		"needs its only voter for quorum; unreachable: m3 (3). Start etcd on that node" },
	{ "a corrupt member", raised { alarm = "CORRUPT", member_id = "7" }, { plan = WAIT },
		"alarm CORRUPT on m7 (7): the member's data differs from the other members', so etcd rejects writes; compare the members with `" },
	{ "a corrupt member, and its repair", raised { alarm = "CORRUPT", member_id = "7" }, { plan = WAIT },
		" etcdctl endpoint hashkv`. On a node whose hash differs, run `etcd-bootstrap repair`" },
	{ "a corrupt member, and too few others", raised({ alarm = "CORRUPT", member_id = "7" }, 2), { plan = WAIT },
		"restore a snapshot from before the corruption" },
	{ "an alarm of a member that is gone", raised { alarm = "CORRUPT", member_id = "9" }, { plan = WAIT },
		"If it remains once the hashes match, clear the alarm" },
	{ "a cluster that wants a login", facts { clusters = { { id = "255", quorum = false, alarms = {}, members = {} } },
		probes = { b = { verdict = "unknown", cluster_id = "255", login = true, why = "login needed" } } }, { plan = WAIT },
		"cluster ff may have quorum, but this node cannot verify it. The probe failed: login needed" },
	{ "a full database", raised { alarm = "NOSPACE", member_id = "7" }, { plan = WAIT },
		"raise --quota-backend-bytes; then run etcd-bootstrap defrag, which also clears the alarm" },
	{ "an alarm of a later etcd", raised { alarm = "NEW" }, { plan = WAIT }, "find the cause in etcd's log and fix it, then clear the alarm" },
	{ "what holds the plan up", facts(), { plan = { action = "wait", reason = "", advice = "repair b" } }, "repair b" },
	{ "a lock, where quorum is lost as well", facts { data_dir = { state = "member", locked = true } },
		{ plan = { action = "wait", reason = "", advice = "find the process" }, lost = { id = "255", members = {} } }, "find the process" },
	{ "a policy's own wait", facts(), { plan = { action = "wait", reason = "needs approval" } },
		"needs approval" },
}

local function list_of(f, o)
	local s = build.with({ facts = f }, o)
	s.turn = s.plan and { facts = f, plan = s.plan, refusal = s.rule and { rule = s.rule, message = "" } }
	return problems.of(s)
end

local function text_of(f, o)
	local lines = {}
	for i, problem in ipairs(list_of(f, o)) do lines[i] = problems.line(problem) end
	return table.concat(lines, "\n")
end

local function causes_of(f, o)
	local list = {}
	for i, problem in ipairs(list_of(f, o)) do list[i] = problem.severity .. " " .. problem.cause end
	return list
end

-- What the empty node a makes of this probe of node b at first boot.
local function first_boot(probe, host)
	local f = build.with(build.facts("a", "ab"), { desired = 2, probes = { ["i-b"] = probe } })
	return text_of(conclude.facts(f), { plan = steady.decide(f), host = host })
end

local function failed(peer, client)
	return build.probe("b", "unknown", { code = peer or client, peer_connect_error = peer, client_connect_error = client })
end

describe("the list of problems", function()
	for _, case in ipairs(cases) do
		it("advises for " .. case[1], function()
			assert.matches(case[4], text_of(case[2], case[3]), 1, true)
		end)
	end

	it("is empty for a healthy node", function()
		assert.same({}, list_of(seen("abc", {}), { plan = START, after = START }))
	end)

	it("does not advise starting members that lost each other by their addresses", function()
		local text = text_of(facts { me = { running = {} } }, { plan = START, lost = { id = "255", members = { member "3" } },
			after = { action = "wait", reason = "they moved", advice = "put them back" } })
		assert.matches("they moved; put them back$", text)
		assert.not_matches("tart etcd", text)
	end)

	it("names a failed discovery once", function()
		local f = { me = {}, probes = {}, clusters = {}, inventory_why = "no route", data_dir = {} }
		assert.same({ "warning discovery-failed" }, causes_of(f, { plan = { action = "wait", reason = "discovery failed: no route" } }))
	end)

	it("gives every view the same advice for a lost node, which does not bypass the safety gate", function()
		local f = seen("abc", { c = "refused" })
		local status = list_of(f, {})
		assert.matches("replace it: terminate its instance", status[1].advice)
		assert.not_matches("etcdctl", status[1].advice)
		assert.same(status, list_of(f, { plan = START, after = START }))
		assert.same(status, list_of(f, { plan = START, supervisor = { running = true, own = true, jobs = {} } }))
	end)

	for name, case in pairs {
		["rejects both ports"] = { build.probe("b", "refused"), "ports 2379 and 2380 of i-b are refused" },
		["drops both ports"] = { failed("timeout", "timeout"), "ports 2379 and 2380 of i-b do not get through" },
		["prohibits both ports"] = { failed("unreachable", "unreachable"), "ports 2379 and 2380 of i-b do not get through" },
		["drops the peer port"] = { failed("timeout", "refused"), "port 2380 of i-b do not get through" },
	} do
		it("names the ports if a firewall " .. name .. " at first boot", function()
			local text = first_boot(case[1])
			assert.matches("^connections to " .. case[2]:gsub("%-", "%%-") .. "; [^\n]*TCP ports 2379 and 2380 .* firewall[^\n]*$", text)
			assert.equal(case[1].verdict == "refused", text:find "; start the service" ~= nil)
		end)
	end

	it("names a client port that is blocked in a running cluster, but blames no firewall for a stopped member", function()
		for code, result in pairs { refused = "are refused", timeout = "do not get through" } do
			local f = seen("abc", { b = build.with(failed(nil, code), { cluster_id = build.CLUSTER }) })
			assert.matches("connections to port 2379 of i-b " .. result, text_of(f, {}), 1, true)
		end
		assert.same({ "warning member-down" }, causes_of(seen("abc", { b = "refused" }), {}))
	end)

	it("blames a firewall for one port only if that lasts", function()
		assert.is_true(list_of(seen("abc", { b = failed("unreachable", "refused") }), {})[1].expected)
	end)

	it("blames no firewall if this node cannot open a socket", function()
		assert.not_matches("firewall", first_boot(failed("io", "io")))
	end)

	it("names a blocked client port instead of its effect, also on this node", function()
		for name in ("ab"):gmatch "." do
			local probe = build.probe(name, "unknown", { cluster_id = build.CLUSTER, client_connect_error = "refused" })
			assert.same({ "warning port-filtered" }, causes_of(seen("abc", { [name] = probe }), {}))
		end
	end)

	it("does not report lost quorum if only the client ports are blocked", function()
		for verdict, code in pairs { unknown = "refused", ["no-quorum"] = "timeout" } do
			local probes = {}
			for name in ("abc"):gmatch "." do
				probes[name] = build.probe(name, verdict, { cluster_id = build.CLUSTER, members = build.members "abc",
					client_connect_error = code })
			end
			assert.same({ "critical port-filtered" }, causes_of(seen("abc", probes), {}))
			for _, change in ipairs { { a = "no-quorum", b = probes.b, c = probes.c }, { a = "refused", b = "refused", c = probes.c } } do
				assert.same({ "critical no-quorum", "warning port-filtered" }, causes_of(seen("abc", change), {}))
			end
		end
	end)

	it("does not advise starting members that are up without their data", function()
		local b, c = build.probe("b", "waiting"), build.probe("c", "waiting")
		local text = text_of(seen("abc", { a = "no-quorum", b = b, c = c }, { electing = true }), {})
		assert.matches("for quorum; without data: b (66), c (67). Too few members have their data", text, 1, true)
		assert.not_matches("stopped members", text)
		text = text_of(seen("abc", { a = "no-quorum", b = b, c = "refused" }), {})
		assert.matches("; unreachable: c (67); without data: b (66). Start etcd on the stopped members", text, 1, true)
	end)

	it("does not call an unlisted member terminated while its address refuses connections", function()
		local f = seen("abc", { a = "no-quorum", b = "refused", c = "refused" })
		f.inventory.instances = { f.inventory.instances[1] }
		assert.matches("Start etcd on the stopped members", text_of(f, {}))
	end)

	it("suggests an election only if a majority runs, and starting etcd only if a node refuses connections", function()
		local function advice(b, c) return list_of(seen("abc", { a = "no-quorum", b = b, c = c }, { electing = true }), {})[1].advice end
		assert.matches("^retry in a few seconds.*If this persists", advice("no-quorum", "refused"))
		assert.matches("^Start etcd on the stopped members", advice("refused", "refused"))
		assert.matches("^Check that the unreachable nodes", advice(failed("timeout", "timeout"), build.probe("c", "unknown")))
	end)

	it("names the listed nodes on which to start the service, as after a recovery", function()
		local f = build.facts("a", "abcd", { d = "dead" })
		f.probes = { ["i-a"] = build.etcd("a", "quorum", build.members "a"), ["i-b"] = build.probe("b", "refused") }
		assert.matches("only 1 of 3 desired voters[^;]*; start the service on i%-b, i%-c if",
			text_of(build.with(conclude.facts(f), { desired = 3 }), {}))
	end)

	for situation, names in pairs { ["too few voters"] = "ab", ["an unlisted member"] = "abd" } do
		it("advises no start on a node that answers without etcd, with " .. situation, function()
			local function text(code)
				local f, list = build.facts("a", "abc"), build.members(names)
				f.probes = { ["i-a"] = build.etcd("a", "quorum", list), ["i-b"] = build.etcd("b", "quorum", list),
					["i-c"] = build.probe("c", "unknown", { code = code }), [build.url "d"] = build.probe("d", "refused", { key = build.url "d" }) }
				return text_of(build.with(conclude.facts(f), { desired = 3 }), {})
			end
			assert.matches("start the service on i%-c", text "timeout")
			assert.not_matches("start the service", text "missing")
			assert.matches("run `etcd%-bootstrap diagnose` on i%-c", text "missing")
		end)
	end

	it("says that the cause of a unit's failure is unknown, and where its log is", function()
		local text = text_of(facts(), { plan = START, host = { unit = { name = "kv.service", error = "odd" } } })
		assert.matches('The cause is unknown; .*"odd".*`journalctl %-u kv.service`', text)
	end)

	it("names etcd.listen behind NAT, and does not blame the other nodes", function()
		local text = first_boot(build.probe("b", "refused"), { foreign = "192.0.2.1" })
		assert.matches("^this node cannot listen on 192.0.2.1[^\n]*`etcd.listen`", text)
		assert.not_matches("firewall", text)
		assert.not_matches("is running", text)
	end)

	it("names a path that the service cannot use, and its owner", function()
		local denial = { path = "/state/lock", wanted = "/state/lock", directory = "/state", user = "etcd", owner = "root", mode = "0600",
			remedy = "run `chown -R etcd /state`" }
		local text = text_of(facts(), { plan = START, host = { denied = { denial } } })
		assert.matches("^permission denied for user etcd at /state/lock, which belongs to root and has mode 0600; run `chown %-R etcd /state`", text)
		denial.remedy, denial.assumed = nil, "caller"
		assert.matches("if the service runs as etcd, give user etcd access to /state/lock; otherwise run this command as root",
			text_of(facts(), { host = { denied = { denial } } }), 1, true)
	end)

	it("begins with an invalid policy, even without quorum", function()
		assert.same({ "critical policy-invalid", "critical no-quorum" },
			causes_of(seen("ab", { a = "no-quorum", b = "refused" }), { supervisor = { running = true, jobs = {}, policy_error = "typo" } }))
	end)

	it("reports a pause as a notice until something waits for it", function()
		local f, job = seen("abc", {}, { paused = true }), { name = "renewal", condition = "ok" }
		local situation = { supervisor = { running = true, jobs = { job } } }
		assert.same({ "notice paused" }, causes_of(f, situation))
		assert.matches("does not renew certificates, repair", text_of(f, situation))
		job.condition, job.detail = "waiting", require "sdk.plan".paused(f)
		assert.same({ "warning paused" }, causes_of(f, situation))
		assert.matches("wait for it: renewal", text_of(f, situation))
		job.condition, job.error, job.advice = "failed", "the certificate has expired", "check the issuer"
		assert.matches("has expired; run `etcd%-bootstrap resume`$", text_of(f, situation))
	end)

	it("recognizes a wait for the pause by its code, whatever its wording", function()
		local f, job = seen("abc", {}, { paused = true }), { name = "defrag", condition = "waiting", detail = "resume it" }
		local situation = { supervisor = { running = true, jobs = { job } } }
		for _, code in ipairs { false, "a script's own code" } do
			job.waits_for = code or nil
			assert.same({ "notice paused", "notice job-waiting" }, causes_of(f, situation))
		end
		job.waits_for = "paused"
		assert.same({ "warning paused" }, causes_of(f, situation))
	end)

	it("leaves out a plan or a job only while the cause that it names is listed", function()
		local job = { name = "membership", condition = "failed", error = "no list", cause = "discovery-failed" }
		local situation = { plan = { action = "wait", reason = "later", cause = "discovery-failed" },
			supervisor = { running = true, state = "boot", jobs = { job } } }
		assert.same({ "warning discovery-failed" }, causes_of(facts { inventory = false }, situation))
		assert.same({ "warning not-ready", "warning job-failed" }, causes_of(facts(), situation))
	end)

	it("reports a detector that raises or adds nonsense, and still runs the others", function()
		for message, detector in pairs {
			["it broke"] = function() error "it broke" end,
			["does not declare typo"] = function(_, add) add("typo", "text") end,
			["has no detail"] = function(_, add) add "alarm" end,
		} do
			local f, situation = seen("abc", { c = "refused" }), { detectors = { detector } }
			assert.same({ "warning member-down", "warning internal-error" }, causes_of(f, situation))
			assert.matches(message, text_of(f, situation))
		end
	end)

	local function own(more) return build.with({ running = true, own = true, state = "run", jobs = {} }, more) end

	local function store_job(name) return { name = name, condition = "failed", error = name .. " timed out", part_of = "backup" } end

	it("blames no firewall for a node that has stopped etcd for an order or a rollout", function()
		assert.same({ "warning member-down" }, causes_of(seen("abc", { b = failed(nil, "refused") }), {}))
		local stopping = build.with(failed(nil, "refused"), { cluster_id = build.CLUSTER })
		assert.same({ "warning member-down" }, causes_of(seen("abc", { b = stopping }, { maintenance = "b restarts" }), {}))
	end)

	it("advises starting etcd if it is stopped on every node", function()
		assert.matches("^no quorum: [^.]*%. Start etcd", text_of(seen("abc", { a = "refused", b = "refused", c = "refused" }), {}))
	end)

	it("reports a stopped local member once, and says where to look if its etcd keeps exiting", function()
		local f = seen("abc", { a = "refused" })
		assert.same({ "warning member-down" }, causes_of(f, { plan = START }))
		assert.matches("start the service .* read its log", text_of(f, {}))
	end)

	it("recognizes the local member under a host name, with hidden data", function()
		local f = seen("abc", { a = "refused" }, { data_dir = { state = "hidden" } })
		f.cluster.members[1].peer_urls = { "http://a.example.com:2380" }
		assert.matches("^start the service %(etcd%-bootstrap run", list_of(f, {})[1].advice)
	end)

	it("reports a running voter that the instance list lacks, except on a copied disk", function()
		local f = build.facts("a", "ab")
		for name in ("abc"):gmatch "." do f.probes["i-" .. name] = build.etcd(name, "quorum", build.members "abc") end
		assert.matches("^this node's instance list lacks 1 running voter of cluster %x+: c;", text_of(conclude.facts(f), {}))
		f.twin = "http://10.0.0.9:2380"
		assert.same({}, causes_of(conclude.facts(f), {}))
	end)

	it("lists lost quorum without its effects on this node and its jobs", function()
		local jobs = { store_job "backup", { name = "defrag", condition = "waiting", detail = "no leader" } }
		assert.same({ "critical no-quorum" }, causes_of(seen("abc", { a = "no-quorum", b = "refused", c = "refused" }),
			{ plan = { action = "wait", reason = "lost it" }, supervisor = own { unready = { reason = "lost it", planned = true }, jobs = jobs } }))
	end)

	it("hides nothing behind a problem that is itself left out", function()
		local f = seen("abc", { a = build.probe("a", "unknown", { code = "timeout" }) })
		f.data_dir.locked = true
		assert.same({ "critical disk-full", "warning job-failed" },
			causes_of(f, { host = { full = "/data" }, supervisor = { running = true, state = "run", jobs = { store_job "backup" } } }))
		assert.same({ "critical address-not-local", "warning member-down" },
			causes_of(seen("abc", { c = failed "timeout" }), { host = { foreign = "192.0.2.1" } }))
	end)

	it("lists a denied eviction beside another wait", function()
		local job = { name = "membership", condition = "waiting", detail = "approve denied it", advice = "approve it" }
		assert.same({ "warning not-ready", "warning job-waiting" }, causes_of(facts(),
			{ plan = { action = "wait", reason = "the cluster is full" }, supervisor = { running = true, state = "boot", jobs = { job } } }))
	end)

	it("gives the advice of the plan for which the supervisor awaits an operator, once", function()
		local plan = { action = "fail", reason = "it is damaged", advice = "repair it" }
		for _, supervisor in ipairs { own { unready = { reason = plan.reason } }, { running = true, jobs = {} } } do
			build.with(supervisor, { state = "person", person = plan.reason })
			assert.matches("^[^\n]*it is damaged; repair it$", text_of(facts(), { plan = plan, supervisor = supervisor }))
		end
	end)

	it("replaces the outdated message of a waiting supervisor with the current plan's", function()
		local supervisor = { running = true, jobs = {}, state = "person", person = "rejoin it" }
		assert.equal("the supervisor is waiting for an operator: its successor is lost",
			text_of(facts(), { plan = { action = "fail", reason = "its successor is lost" }, supervisor = supervisor }))
	end)

	it("advises starting a stopped member before correcting another's host name", function()
		local f = seen("abc", { a = "no-quorum", b = "refused", c = build.probe("c", "unknown", { code = "dns" }) })
		assert.matches("^Start etcd on b %(66%);", list_of(f, {})[1].advice)
	end)

	describe("for a host name that does not resolve", function()
		local UNRESOLVED = "which does not resolve: "
		local GENERAL, PROVIDERS = UNRESOLVED .. "check the policy key `discover`", UNRESOLVED .. "set `domain`. Otherwise check the DNS zone"
		local function unresolved(name) return build.probe(name, "unknown", { code = "dns" }) end
		local function searching()
			return build.with(build.facts("a", "ab"), { probes = { ["i-b"] = unresolved "b" } })
		end
		-- The builder's URLs have addresses, which stand in for the names.
		local function advice_of(f, resolved, hostname)
			f.inventory.resolved = resolved
			for _, instance in ipairs(f.inventory.instances) do
				instance.addresses.hostname = hostname or build.address(instance.name)
				instance.address_advice = { hostname = "set `domain`" }
			end
			return text_of(f, {})
		end

		for situation, make in pairs {
			["before the bootstrap"] = searching,
			["without quorum"] = function() return seen("ab", { a = "no-quorum", b = unresolved "b" }) end,
			["with quorum"] = function() return seen("abc", { c = unresolved "c" }) end,
		} do
			it("gives the provider's advice only if it has any, " .. situation, function()
				assert.matches(PROVIDERS, advice_of(make(), {}), 1, true)
				assert.matches(GENERAL, text_of(make(), {}), 1, true)
			end)
		end

		it("omits the provider's advice if another of its names resolves", function()
			assert.matches(GENERAL, advice_of(searching(), { [build.address "a"] = { "10.0.0.1" } }), 1, true)
		end)

		it("omits the provider's advice if etcd.address selects other names", function()
			assert.matches(GENERAL, advice_of(searching(), {}, "unused.example"), 1, true)
		end)
	end)

	it("lists a failing store once, beside an unrelated failure", function()
		local jobs = { store_job "backup", store_job "archive", { name = "marker", condition = "failed", error = "denied" } }
		assert.equal("job backup: failed: backup timed out\njob marker: failed: denied", text_of(seen("abc", {}), { supervisor = own { jobs = jobs } }))
	end)

	it("lists a fork instead of the marker and the name that the other cluster holds", function()
		local jobs = {}
		for i, name in ipairs { "marker", "registration", "fork" } do
			jobs[i] = { name = name, condition = "failed", critical = true, error = name, part_of = name ~= "fork" and "fork" or nil }
		end
		assert.equal("fork", text_of(seen("abc", {}), { supervisor = own { jobs = jobs } }))
	end)

	it("does not call the supervisor's own hung etcd another process", function()
		local f = seen("abc", { a = build.probe("a", "unknown", { code = "timeout" }) })
		f.data_dir.locked = true
		assert.matches("^the supervisor's etcd is running, but does not respond;[^\n]*$",
			text_of(f, { plan = steady.decide(f), supervisor = { running = true, state = "run", jobs = {} } }))
	end)

	it("lists why the only member exits, instead of the lost quorum", function()
		local supervisor = { running = true, state = "pause", jobs = {}, last_exit = { reason = "etcd panicked" } }
		assert.same({ "critical etcd-down" }, causes_of(seen("a", { a = "refused" }, { desired = 1 }), { supervisor = supervisor }))
	end)

	it("says what to do if a single node has neither data nor a running etcd", function()
		assert.same({ "notice not-started" }, causes_of(seen("a", { a = "refused" }, { data_dir = { state = "empty" } }), {}))
	end)

	it("reports a supervisor that does not respond beside a healthy etcd", function()
		local supervisor = { running = true, state = "run", jobs = {}, unresponsive = true }
		assert.same({ "warning supervisor-unresponsive" }, causes_of(seen("abc", {}), { supervisor = supervisor }))
	end)

	it("does not take a read-only backup directory for the reason why the local member is down", function()
		local host = { denied = { { path = "/backups", read_only = true, backups = true } } }
		assert.matches("^backups fail: /backups [^\n]*\nonly 2 of 3", text_of(seen("abc", { a = "refused" }), { host = host }))
	end)

	it("lists a full disk instead of the errors that it causes", function()
		local supervisor = { running = true, state = "pause", jobs = {}, state_dir_error = "No space left on device",
			last_exit = { reason = "etcd exited: no space left on device" } }
		assert.same({ "critical disk-full" }, causes_of(seen("abc", { a = "refused" }), { host = { full = "/data" }, supervisor = supervisor }))
	end)

	it("attributes an exit of etcd by its class, whatever its wording", function()
		local invalid = { findings = { { kind = "invalid", path = "/key", remedy = "restore", text = "/key is empty" } } }
		for class, case in pairs { certificate = { "certificate-invalid", tls = invalid }, ["disk-full"] = { "disk-full", full = "/data" } } do
			local supervisor = { running = true, state = "person", person = "it exited", jobs = {}, last_exit = { class = class, reason = "it exited" } }
			assert.same({ "critical " .. case[1] }, causes_of(seen("abc", { a = "refused" }), { host = case, supervisor = supervisor }))
			assert.same({ "critical etcd-down" }, causes_of(seen("abc", { a = "refused" }), { supervisor = supervisor }))
		end
	end)

	it("reports an exit of etcd during each restart, but not once etcd has recovered from it", function()
		local f, exit = seen("abc", { a = "refused" }), { reason = "etcd panicked" }
		local situation = { plan = WAIT, supervisor = own { state = "start", unready = { reason = "not responding yet" }, last_exit = exit } }
		assert.equal("the supervisor is restarting etcd: etcd panicked", text_of(f, situation))
		assert.falsy(list_of(f, situation)[1].expected)
		exit.recovered = true
		assert.matches("^not responding yet;[^\n]*$", text_of(f, situation))
		assert.truthy(list_of(f, situation)[1].expected)
	end)

	it("lists a failing store beside a peer whose certificate is refused", function()
		local refused = build.probe("b", "unknown", { code = "tls", peer_tls = { kind = "untrusted", why = "untrusted" } })
		assert.same({ "warning probe-failed", "warning job-failed" },
			causes_of(seen("abc", { b = refused }), { supervisor = own { jobs = { store_job "backup" } } }))
	end)

	it("rates an unresponsive etcd as critical only if it is the only member", function()
		for names, severity in pairs { a = "critical", abc = "warning" } do
			local f = seen(names, { a = build.probe("a", "unknown", { code = "timeout" }) }, { desired = #names })
			f.data_dir.locked = true
			for _, supervisor in ipairs { own { unready = { reason = "no response" } }, { running = true, state = "run", jobs = {} } } do
				assert.same({ severity .. " not-ready" }, causes_of(f, { plan = WAIT, supervisor = supervisor }))
			end
		end
	end)

	it("lists data that was deleted under a running etcd once", function()
		local f = seen("abc", {}, { data_dir = { state = "empty", path = "/data" } })
		local jobs = { { name = "membership", condition = "failed", critical = true, error = "the data is gone" } }
		assert.same({ "critical job-failed" },
			causes_of(f, { plan = steady.decide(f), supervisor = { running = true, state = "run", jobs = jobs } }))
	end)

	it("lists diverged local data once", function()
		local detectors = { function(_, add) add("data-diverged", "a differs") end }
		assert.equal("a differs", text_of(seen("abc", {}), { detectors = detectors, plan = START,
			supervisor = own { unready = { reason = "mine differs", cause = "data-diverged" } } }))
	end)

	it("lists an unreadable key instead of the jobs that need it, on its node and on the others", function()
		local lease = { name = "membership", condition = "failed", error = "no lease", part_of = "cluster" }
		local host = { denied = { { path = "/key", wanted = "/key" } }, tls = { paths = { "/key" }, findings = {} } }
		assert.same({ "warning permission-denied" },
			causes_of(seen("abc", {}), { host = host, supervisor = own { jobs = { lease, store_job "backup" } } }))
		local aborted = build.probe("b", "unknown", { code = "tls", peer_tls = { kind = "failed", why = "aborted" } })
		assert.same({ "warning probe-failed" }, causes_of(seen("abc", { b = aborted }), { supervisor = own { jobs = { lease } } }))
		assert.same({ "warning job-failed" }, causes_of(seen("abc", {}), { supervisor = own { jobs = { lease } } }))
	end)

	it("reports a crash loop while etcd is up", function()
		local exit = { reason = "etcd panicked", recovered = true, crash_loop = true }
		assert.same({ "warning crash-loop" }, causes_of(seen("abc", {}), { supervisor = own { last_exit = exit } }))
	end)

	it("expects one member to be down during maintenance, and none otherwise", function()
		local function expected(verdicts, maintenance) return list_of(seen("abcde", verdicts, { maintenance = maintenance }), {})[1].expected end
		assert.truthy(expected({ e = "refused" }, "e restarts"))
		assert.falsy(expected({ e = "refused" }, nil))
		assert.falsy(expected({ d = "refused", e = "refused" }, "e restarts"))
	end)

	it("expects a voter to be unreachable while another has yet to start", function()
		local f = seen("abcde", { d = "refused", e = "refused" })
		f.cluster.members[5].started = false
		assert.truthy(list_of(f, {})[1].expected)
	end)

	it("expects the wait for an eviction while the member's etcd closes its ports one by one", function()
		local closing = build.with(build.etcd("c", "no-quorum", build.members "abc"), { client_connect_error = "refused" })
		local job = { name = "membership", condition = "waiting", detail = "c will be removed", advice = "no action needed" }
		local expected = {}
		for _, problem in ipairs(list_of(seen("abc", { c = closing }), { supervisor = own { jobs = { job } } })) do
			expected[problem.cause] = problem.expected or false
		end
		assert.same({ ["port-filtered"] = true, ["job-waiting"] = true }, expected)
	end)

	describe("on a node that has been waiting for a long time", function()
		-- Returns when the client port of c is first reported, if it is refused at these times.
		local function reported_at(is_refused)
			local closing = build.probe("c", "unknown", { cluster_id = build.CLUSTER, client_connect_error = "refused" })
			local refused = list_of(seen("abc", { c = closing }), {})
			local filter, waiting = grace.new(), { { subject = "node", cause = "not-ready", expected = true } }
			for now = 0, 300 do
				local first = filter(is_refused(now) and refused or waiting, nil, now)[1]
				if first and first.cause == "port-filtered" then return now end
			end
		end

		it("blames no firewall when another node's etcd stops", function()
			assert.is_nil(reported_at(function(now) return now == grace.PERIOD or now == 100 or now == 101 end))
		end)

		it("reports a port that stays blocked, even if only some passes show it", function()
			assert.equal(100 + grace.PERIOD, reported_at(function(now) return now >= 100 end))
			assert.equal(100 + grace.PERIOD, reported_at(function(now) return now >= 100 and now % 5 == 0 end))
		end)
	end)

	it("concludes nothing about quorum from the quick pass of a restart", function()
		assert.same({}, list_of(seen("abc", { a = "refused", b = "no-quorum", c = "refused" }, { quick = true }), {}))
	end)
end)
