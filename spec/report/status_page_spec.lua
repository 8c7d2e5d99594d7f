-- The page for people, as it reads: one line of a table or a sentence after the other, colours in brackets.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local page = require "report.status_page"
local report = require "supervisor.report"
local supervisor = require "spec.support.supervisor"

local ENDS <const> = { h1 = true, h2 = true, p = true, li = true, tr = true, title = true, text = true, svg = true }

local function shown(html)
	local text = html:gsub("<style>.-</style>", ""):gsub("</t[dh]><t[dh]>", " | "):gsub("<path.-/>", "- ")
		:gsub("<%w+ class=(%l+)>", "[%1] "):gsub("<circle cx=(%d+) .- fill=(%l+).-/>", "%2 circle at %1\n")
		:gsub("</(%w+)>", function(tag) return ENDS[tag] and "\n" or "" end):gsub("<[^>]*>", "")
	return (text:gsub(" +", " "):gsub("[ \n]*\n *", "\n"):sub(2))
end

-- Machine a, whose etcd leads; b's is out of touch, c's a learner, and d is dead.
local function kept(more)
	local f = build.facts("a", "abcd", { d = "dead" })
	local members = build.members("abc", { c = { learner = true, name = "" } })
	f.cluster = { id = "255", leader = build.id "a", members = members, version = "3.4.0", quorum = true, alarms = {} }
	f.clusters = { f.cluster }
	build.with(f.inventory.instances[1], { member = build.id "a", zone = "z" })
	members[1].instance = "i-a"
	f.probes = { ["i-a"] = build.etcd("a", "quorum", members), ["i-b"] = build.etcd("b", "no-quorum", members),
		["i-c"] = build.etcd("c", "learner", members) }
	for _, probe in pairs(f.probes) do build.with(probe, { cluster_id = "255", leader = build.id "a" }).version = nil end
	build.with(f.probes["i-a"], { version = "3.4.23", db_size = 2100000, applied = 100 })
	f.probes["i-b"].serving, f.probes["i-b"].applied, f.probes["i-c"].applied = true, 10, 70
	f.me.running = { member_id = build.id "a" }
	local node = supervisor.node(f)
	node.services.coordinator.seat.till = math.huge
	return build.with(report.of(node), more)
end

-- The page for a report that the spec may have changed.
local function html_of(r)
	r.problems = report.problems(r)
	return page.html(r)
end

local CLUSTER <const> = [=[
Cluster ff
[dim] Version 3.4.23, has quorum
[wide] [good] current circle at 65
a
leader
- [bad] none circle at 195
b
unhealthy
- [good] none circle at 325
unnamed
learner
[wide] Name | ID | Role | Health | Version | DB size | Raft lag (entries) | Alarms | Peer URL
a | 65 | leader | [good] healthy | 3.4.23 | 2.1 MB | 0 | - | http://127.0.7.1:2380
b | 66 | - | [bad] unhealthy | - | - | 90 | - | http://127.0.7.2:2380
| 67 | learner | [good] healthy | - | - | 30 | - | http://127.0.7.3:2380
Instances
[wide] Instance | Instance state | Zone | Member ID | etcd probe
i-a [dim] (this node) | live | z | 65 | [good] etcd is healthy
i-b | live | | - | [bad] etcd has no quorum
i-c | live | | - | [wait] etcd is a learner that is not yet promoted to a voter
i-d | dead | | - | [dim] not probed
]=]

local MEMBER_DOWN <const> = "Next step: Find out why b (66) is unhealthy: run etcd-bootstrap diagnose on its node.\n"

describe("the page", function()
	it("shows the cluster, its members and the machines", function()
		assert.equal([=[
a: needs attention
a
[wait] Only 1 of 2 voters is healthy: b is unhealthy
]=] .. MEMBER_DOWN .. [=[
[box] This node: [good] running [dim] since 2001-09-09 01:46:40 UTC
Local etcd is a voter, and the cluster has quorum.
[dim] Client URLs: http://127.0.7.1:2379,http://127.0.7.2:2379
[dim] Coordinator of cluster maintenance: this node
[dim] Last backup: none
]=] .. CLUSTER, shown(html_of(kept())))
	end)

	it("shows the jobs that run, wait or have failed, escaped", function()
		assert.matches([=[
[wide] Job | State | Details | Next step
defrag | [good] running since 2001-09-09 01:46:40 UTC | &lt;a&gt; | -
upgrade | [wait] waiting | &lt;b&gt; | -
backup | [bad] failed | &lt;c&gt; | &lt;d&gt;
]=], shown(html_of(kept { jobs = {
			{ name = "defrag", condition = "running", since = 1e9, detail = "<a>" }, { name = "marker", condition = "ok" },
			{ name = "upgrade", condition = "waiting", detail = "<b>" }, { name = "backup", condition = "failed", error = "<c>", advice = "<d>" },
		} })), 1, true)
	end)

	it("leads with a failed job and its next step, escaped", function()
		local html = html_of(kept { jobs = { { name = "backup", condition = "failed", error = "<c>", advice = "run `<d>`" } } })
		assert.matches(">Job backup: failed: &lt;c&gt;</h2>\n<p><b>Next step:</b> Run <code>&lt;d&gt;</code>.</p>", html, 1, true)
	end)

	it("says what is waited for, what is refused, and what was done", function()
		local plan = { action = "wait", reason = "b is silent", waiting_for = {
			{ instance = "i-b", why = "no answer" }, { instance = "i-c", why = "an error" } } }
		local made = kept { unready = "no quorum", coordinator = { holder = "c" }, jobs = {
			{ name = "backup", condition = "ok", summary = "Last backup: 2001-09-09 01:46:40 UTC" },
			{ name = "registration", condition = "ok",
				status = { { what = "dns", ok = true, values = { "1", "2" } }, { what = "lb", ok = false, why = "denied" } } },
		} }
		made.history.turn = { plan = plan, refusal = { rule = "paused", message = "a person says so" } }
		made.history.events = { { at = 1e9, text = "first" }, { at = 1e9 + 1, text = "last" } }
		assert.equal([=[
a: needs attention
a
[wait] Only 1 of 2 voters is healthy: b is unhealthy
]=] .. MEMBER_DOWN .. [=[
[wait] No quorum
Next step: If this persists, run etcd-bootstrap diagnose on this node.
[box] This node: [wait] running [dim] since 2001-09-09 01:46:40 UTC
[wait] waiting for i-b: no answer
[wait] waiting for i-c: an error
[bad] refused: a person says so [paused]
[dim] Client URLs: http://127.0.7.1:2379,http://127.0.7.2:2379
[dim] Coordinator of cluster maintenance: c
[dim] Last backup: 2001-09-09 01:46:40 UTC
]=] .. CLUSTER .. [=[
Registrations in DNS and load balancers
[wide] Target | State | Details
dns | [good] current | 1, 2
lb | [bad] failed | denied
Recent events
[wide] Time | Event
2001-09-09 01:46:41 UTC | last
2001-09-09 01:46:40 UTC | first
]=], shown(html_of(made)))
		made.unready = nil
		assert.matches("\n[wait] wait: b is silent\n[wait] waiting for i-b", shown(html_of(made)), 1, true)
	end)

	it("has something to say before the first look, and where a person is needed", function()
		local made = report.of(build.with(supervisor.node(), { person = "correct exec", state = "person" }))
		assert.equal([=[
etcd: manual intervention required
etcd
[bad] Correct exec
[box] This node: [bad] manual intervention required [dim] since 2001-09-09 01:46:40 UTC
[dim] Coordinator of cluster maintenance: none known
[dim] Last backup: none
]=], shown(html_of(made)))
	end)

	it("shows alarms, the pause and an unusable state directory, also without quorum", function()
		local made = kept { state_dir_error = "/state/lock: Permission denied" }
		local f = made.history.facts
		f.cluster.quorum, f.cluster.alarms = false, { { alarm = "NOSPACE", member_id = build.id "a" } }
		f.cluster, f.paused = nil, true
		for _, part in ipairs { "Paused: this node", "unusable, so this node cannot remove members: /state/lock",
			"no quorum seen", "Alarm NOSPACE on a", "| 0 | [bad] NOSPACE |" } do
			assert.matches(part, shown(html_of(made)), 1, true)
		end
	end)

	it("calls the cluster healthy only if the facts show that, even without a problem", function()
		local made = kept { problems = {} }
		local f = made.history.facts
		local function headline() return page.html(made):match "<h2.->(.-)</h2>" end
		assert.equal("The cluster has quorum, with 1 of 3 voters in service", headline())
		f.probes["i-b"].verdict = "quorum"
		assert.equal("The cluster has quorum, with 2 of 3 voters in service", headline())
		f.desired = 2
		assert.equal("The cluster is healthy", headline())
		f.cluster.quorum = false
		assert.equal("This node does not see its cluster with quorum", headline())
		made.unready = "waiting for b"
		assert.matches("This node is not ready\nWaiting for b.\n", shown(page.html(made)), 1, true)
	end)

	it("does not show the members' health from before the local etcd stopped", function()
		assert.not_matches("healthy", shown(html_of(kept { stale = true, state = "pause", unready = "etcd exited" })))
	end)

	it("repeats neither a headline nor the reason for a wait", function()
		local made = kept { jobs = { { name = "fork", condition = "failed", critical = true, error = "2 sides", cause = "split-brain", advice = "1 stays" },
			{ name = "membership", condition = "waiting", detail = "3 reasons", advice = "wait" } } }
		made.history.turn.plan = { action = "wait", reason = "3 reasons" }
		made.problems = { { severity = "critical", cause = "split-brain", detail = "2 sides (split brain)", advice = "1 stays" } }
		for _, part in ipairs { "2 sides", "1 stays", "3 reasons" } do
			assert.equal(1, select(2, page.html(made):gsub(part, "")), part)
		end
	end)

	it("does not call a standby a voter", function()
		local made = kept { state = "boot" }
		made.history.turn.plan = { action = "standby", reason = "this node is a proxy" }
		assert.matches("This node: [good] standby", shown(html_of(made)), 1, true)
		assert.not_matches("Local etcd is a voter", html_of(made))
	end)

	it("says why the machines are not known", function()
		local made = kept()
		made.history.facts.inventory, made.history.facts.inventory_why = nil, "no answer"
		assert.matches("Instances\n[bad] Discovery failed: no answer\n", shown(html_of(made)), 1, true)
	end)

	it("draws nine members and lists sixty rows at most", function()
		local made, members = kept(), {}
		for i = 1, 62 do members[i] = build.member("a", { id = tostring(i) }) end
		made.history.facts.cluster.members = members
		local html = html_of(made)
		assert.same({ 9, true }, { select(2, html:gsub("<circle", "")), html:find("width=1170 height=96 viewBox='0 0 1170 96'", 1, true) ~= nil })
		assert.matches("\na | 3c | - | [wait] unknown | - | - | - | - | http://127.0.7.1:2380\n[dim] and 2 more\n", shown(html), 1, true)
		members[62], members[61] = nil, nil
		assert.falsy(shown(html_of(made)):find(" more\n", 1, true))
	end)
end)
