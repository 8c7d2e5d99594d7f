-- monitoring_spec.lua - examples/alerts.yaml and examples/grafana.json, on what a kept machine tells: each metric that they
-- name is there, and Prometheus answers each question that they ask.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local http = require "core.http"
local json = require "core.json"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local world = require "spec.integration.world"

local RULES, PANEL = world.read "examples/alerts.yaml", world.read "examples/grafana.json"

-- A kept machine that is registered and backed up -> its metrics, once all of them are there
local function tell(w)
	world.write(w.root .. "/hosts", "127.0.0.1 localhost\n")
	kept.founded(w, "a", { backup = ("{ to = directory { path = %q }, continuous = true, test_restore = '24h' }")
		:format(w.root .. "/backups"),
		register = ("{ hosts { path = %q, name = \"etcd\" } }"):format(w.root .. "/hosts") })
	return world.wait(function()
		local said = kept.get(w, "a", "/metrics")
		local text = said and said.body or ""
		return text:find "_last_backup_bytes" and text:find "_registration_current" and text:find "_quota_used_ratio"
			and text:find "\netcd_bootstrap_timeline_forked " and text:find "_restore_test_success" and text
	end, 30, "the first backup and registration")
end

-- What the panels ask, as Grafana does.
local function questions()
	local list = {}
	for _, panel in ipairs(json.decode(PANEL).panels) do
		assert.truthy(panel.targets[1], panel.title)
		for _, target in ipairs(panel.targets) do
			list[#list + 1] = target.expr:gsub("%$job", ".+"):gsub("%$__rate_interval", "10s")
		end
	end
	return list
end

local function gauge(w, name, metric)
	local response = kept.get(w, name, "/metrics")
	return response and tonumber(response.body:match("\netcd_bootstrap_" .. metric .. " (%S+)"))
end

local function await(w, names, metric, value)
	for name in names:gmatch "%S+" do
		world.wait(function() return gauge(w, name, metric) == value end, 30, ("%s has %s %s"):format(name, metric, value))
	end
end

local function test_rules(w, tests, interval)
	local path = w.root .. "/test.yaml"
	world.write(path, json.encode { rule_files = { world.here .. "/examples/alerts.yaml" }, tests = tests,
		evaluation_interval = interval or "1m" })
	local result = assert(proc.run { "promtool", "test", "rules", path, timeout = 600 })
	assert.equal(0, result.status, result.stdout .. result.stderr)
end

-- Asserts which alerts fire if the nodes' present metrics last for six minutes, and that none does at once.
local function assert_alerts(w, names, expected)
	local series, samples = json.list {}, json.list {}
	for name in names:gmatch "%S+" do
		for metric, labels, value in assert(kept.get(w, name, "/metrics")).body:gmatch "\n(etcd_[%l_]+){?([^\n}]-)}? (%S+)" do
			table.insert(series, { series = ('%s{job="etcd",instance="%s",%s}'):format(metric, name, labels),
				values = value .. "+0x6" })
		end
	end
	for alert, severity in pairs(expected) do
		table.insert(samples, { labels = ('{alertname="%s",severity="%s"}'):format(alert, severity), value = 1 })
	end
	local firing = 'group by (alertname, severity) (ALERTS{alertstate="firing"})'
	test_rules(w, { { interval = "1m", input_series = series, promql_expr_test = {
		{ expr = firing, eval_time = "0m", exp_samples = json.list {} },
		{ expr = firing, eval_time = "6m", exp_samples = samples },
	} } })
end

local function headline(w, name)
	local page = assert(kept.get(w, name, "/")).body
	return page:match "<h2 class=%a+>(.-)</h2>"
end

describe("monitoring", function()
	world.it("raises the matching alert and headline in each outage, and none otherwise", function(w)
		if proc.run { "promtool", "--version", timeout = 20 } == nil then pending "no promtool (tools/deps prometheus)" end
		maintained.start(w, "")
		await(w, "a b c", "healthy_voters", 3)
		await(w, "a b c", "quota_bytes", maintained.QUOTA)
		assert_alerts(w, "a b c", {})
		assert.equal("The cluster is healthy", headline(w, "a"))

		w:kill "c"
		await(w, "a b", "healthy_voters", 2)
		assert_alerts(w, "a b", { EtcdMemberDown = "warning" })
		assert.matches("^Only 2 of 3 voters are healthy: c is unreachable", headline(w, "a"))

		w:kill "b"
		await(w, "a", "quorum", 0)
		world.wait(function() return headline(w, "a"):find "^No quorum: this node reaches 1 of 3" end, 30, "the headline")
		assert_alerts(w, "a", { EtcdQuorumLost = "critical", EtcdProblemCritical = "critical" })

		kept.keep(w, "b")
		w:list { "a", "b", { "c", state = "dead" }, desired = 3 }
		w:converge "a b"
		await(w, "a b", 'members{kind="voter"}', 2)
		await(w, "a b", "healthy_voters", 2)
		assert_alerts(w, "a b", { EtcdMemberDown = "warning" })
		assert.matches("^The cluster has only 2 of 3 desired voters", headline(w, "a"))

		w:list { "a", "b" }
		await(w, "a b", "desired_voters", 2)
		maintained.fill(w, 10)
		assert_alerts(w, "a b", {})
		world.wait(function()
			local size = assert(cluster.status(w:client "a")).dbSize
			if tonumber(size) < 0.8 * maintained.QUOTA then w:put("a", "filler", ("x"):rep(100000)) end
			return gauge(w, "a", "quota_used_ratio") >= 0.8
		end, 60, "80 % of the quota is used", 0.15)
		assert_alerts(w, "a b", { EtcdQuotaNearlyFull = "warning" })
		assert.matches("^The database takes 8%d %% of its quota", headline(w, "a"))

		maintained.fill(w)
		await(w, "a b", 'alarm{type="NOSPACE"}', 1)
		await(w, "a b", "healthy_voters", 2)
		assert_alerts(w, "a b", { EtcdQuotaNearlyFull = "warning", EtcdAlarmActive = "critical", EtcdProblemCritical = "critical" })
		assert.matches("^Alarm NOSPACE", headline(w, "a"))
		kept.stop_all(w, "a b")
	end)

	world.it("raises the alerts of the WAL archive, the restore test and certificates", function(w)
		if proc.run { "promtool", "--version", timeout = 20 } == nil then pending "no promtool (tools/deps prometheus)" end
		local archiving, tests = { archive_interval_seconds = "10+0x600" }, {}
		-- Node a has the first metrics, and node b the second. Prometheus's clock starts at 0.
		local function case(alert, quiet, firing, a, b)
			local series = json.list {}
			for instance, metrics in pairs { a = a, b = b } do
				for name, values in pairs(metrics) do
					table.insert(series,
						{ series = ('etcd_bootstrap_%s{job="etcd",instance="%s"}'):format(name, instance), values = values })
				end
			end
			local expr = 'group by (alertname) (ALERTS{alertstate="firing"})'
			table.insert(tests, { interval = "1m", input_series = series, promql_expr_test = {
				{ expr = expr, eval_time = quiet, exp_samples = json.list {} },
				{ expr = expr, eval_time = firing,
					exp_samples = json.list { alert and { labels = ('{alertname="%s"}'):format(alert), value = 1 } or nil } },
			} })
		end
		local function tested(success, timestamp)
			return { restore_test_success = success, restore_test_timestamp_seconds = timestamp,
				restore_test_interval_seconds = "3600+0x600" }
		end
		case(false, "6m", "20m", archiving, { archive_lag_seconds = "9+0x20" })
		case(false, "6m", "20m", { archive_interval_seconds = "600+0x20", archive_lag_seconds = "599+0x20" })
		case("EtcdArchiveBehind", "6m", "8m", archiving, { archive_lag_seconds = "0+60x20" })
		case("EtcdArchiveStopped", "12m", "17m", archiving, { archive_lag_seconds = "1+0x4 stale" })
		case("EtcdArchiveShortened", "4m", "6m", { archive_shortened = "0+0x4 1+0x9" }, { archive_shortened = "0+0x14" })
		case(false, "6m", "5h", tested("1+0x600", "0+60x600"))
		case("EtcdRestoreTestFailed", "10m", "17m", tested("1+0x9 0+0x20", "0+60x30"))
		case("EtcdRestoreTestOverdue", "3h59m", "4h2m", tested("1+0x600", "0+0x600"))
		case("EtcdRestoreTestOverdue", "3h59m", "4h2m", tested(nil, "0+0x600"))
		local function expires(days, problem)
			return { certificate_expiry_timestamp_seconds = days * 86400 .. "+0x20", certificate_problem = problem .. "+0x20" }
		end
		case(false, "0m", "20m", expires(1, 0), expires(300, 0))
		case("EtcdCertificateExpiring", "0m", "6m", expires(20, 1))
		case("EtcdCertificateCritical", "0m", "6m", expires(2, 1))
		case("EtcdCertificateCritical", "0m", "6m", expires(0, 1))
		test_rules(w, tests)
	end)

	world.it("raises each alert of one cluster beside a healthy one, and none for a ready standby", function(w)
		if proc.run { "promtool", "--version", timeout = 20 } == nil then pending "no promtool (tools/deps prometheus)" end
		local ZERO, ONE, RISING = "0+0x40", "1+0x40", "0+300x40"
		local HEALTHY = {
			['state{state="run"}'] = ONE, keeper = ONE, standby_ready = ZERO, backup_failures_total = ZERO,
			last_backup_timestamp_seconds = RISING, ['job_failed{name="backup"}'] = ZERO,
			['diverged_members{verdict="outvoted"}'] = ZERO, ['child_restarts_total{class="crash"}'] = ZERO,
		}
		local series, firing = json.list {}, json.list {}
		-- Adds a cluster whose node has the changed metrics, and the alerts that it raises.
		local function add(job, changed, ...)
			for name, values in pairs(HEALTHY) do
				local metric, labels = name:match "^([%l_]+){?(.-)}?$"
				table.insert(series, { series = ('etcd_bootstrap_%s{job=%q,instance="a",%s}'):format(metric, job, labels),
					values = changed[name] or values })
			end
			for _, alert in ipairs { ... } do
				table.insert(firing, { labels = ("{alertname=%q,job=%q}"):format(alert, job), value = 1 })
			end
		end
		add("healthy", {})
		add("standby", { ['state{state="run"}'] = ZERO, keeper = ZERO, standby_ready = ONE })
		add("waiting", { ['state{state="run"}'] = ZERO, keeper = ZERO }, "EtcdNotServing", "EtcdHouseNotKept")
		add("old", { last_backup_timestamp_seconds = ZERO }, "EtcdBackupOld")
		add("failing", { backup_failures_total = RISING, ['job_failed{name="backup"}'] = ONE }, "EtcdBackupFails", "EtcdJobFails")
		add("crashing", { ['child_restarts_total{class="crash"}'] = RISING }, "EtcdKeepsEnding")
		add("diverged", { ['diverged_members{verdict="outvoted"}'] = ONE }, "EtcdDataDiverged")
		test_rules(w, { { interval = "5m", input_series = series, promql_expr_test = {
			{ expr = 'group by (alertname, job) (ALERTS{alertstate="firing"})', eval_time = "200m", exp_samples = firing },
		} } }, "5m")
	end)

	world.it("each metric of the rules for alerts and of the panel is there", function(w)
		pki.self_issuing(w)
		local told, seen = tell(w), 0
		for name in (RULES .. table.concat(questions())):gmatch "etcd_bootstrap_[%l_]+" do
			assert.truthy(told:find("\n" .. name .. "[ {]"), name)
			seen = seen + 1
		end
		assert.truthy(seen > 20)
		kept.stop_all(w, "a")
	end)

	world.it("Prometheus takes the rules, and answers what the panel asks", function(w)
		if proc.run { "promtool", "--version", timeout = 20 } == nil then pending "no promtool (tools/deps prometheus)" end
		tell(w)
		local where = w:address "prometheus" .. ":9090"
		world.write(w.root .. "/prometheus.yml", ("global: { scrape_interval: 500ms, evaluation_interval: 500ms }\n"
			.. "rule_files: [%s/examples/alerts.yaml]\nscrape_configs:\n"
			.. "  - { job_name: etcd, static_configs: [{ targets: ['%s:2382'] }] }\n"):format(world.here, w:address "a"))
		w:process("prometheus", { "prometheus", "--config.file=" .. w.root .. "/prometheus.yml", "--web.listen-address=" .. where,
			"--storage.tsdb.path=" .. w.root .. "/tsdb" })
		for _, question in ipairs(questions()) do
			world.wait(function()
				local answer = assert(proc.run { "promtool", "query", "instant", "http://" .. where, question, timeout = 20 })
				return answer.status == 0 and (answer.stdout:find "=>" or question:find "> 0$"), answer.stderr
			end, 30, "an answer to " .. question, 0.5)
		end
		local groups = world.wait(function()
			local said = http.request { url = "http://" .. where .. "/api/v1/rules", timeout = 5 }
			local settled = said and not said.body:find '"health":"unknown"' and not said.body:find '"state":"pending"'
			return settled and json.decode(said.body).data.groups, said and said.body
		end, 60, "the rules were asked, and none is pending")
		for _, rule in ipairs(groups[1].rules) do assert.same({ "ok", "inactive" }, { rule.health, rule.state }, rule.name) end
		assert.equal(select(2, RULES:gsub("alert:", "")), #groups[1].rules)
		w:stop "prometheus"
		kept.stop_all(w, "a")
	end)
end)
