-- monitoring_spec.lua - examples/alerts.yaml and examples/grafana.json, on what a kept machine tells: each metric that they
-- name is there, and Prometheus answers each question that they ask.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local http = require "core.http"
local json = require "core.json"
local kept = require "spec.integration.kept"
local proc = require "core.proc"
local world = require "spec.integration.world"

local RULES, PANEL = world.read "examples/alerts.yaml", world.read "examples/grafana.json"

-- A kept machine that is registered and backed up -> its metrics, once all of them are there
local function tell(w)
	world.write(w.root .. "/hosts", "127.0.0.1 localhost\n")
	kept.founded(w, "a", { backup = ("{ to = directory { path = %q } }"):format(w.root .. "/backups"),
		register = ("{ hosts { path = %q, name = \"etcd\" } }"):format(w.root .. "/hosts") })
	return world.wait(function()
		local said = kept.get(w, "a", "/metrics")
		local text = said and said.body or ""
		return text:find "_last_backup_bytes" and text:find "_registration_current"
			and text:find "\netcd_bootstrap_timeline_forked " and text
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

describe("monitoring", function()
	world.it("each metric of the rules for alerts and of the panel is there", function(w)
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
			return said and not said.body:find '"health":"unknown"' and json.decode(said.body).data.groups
		end, 20, "the rules were asked")
		for _, rule in ipairs(groups[1].rules) do assert.same({ "ok", "inactive" }, { rule.health, rule.state }, rule.name) end
		assert.equal(select(2, RULES:gsub("alert:", "")), #groups[1].rules)
		w:stop "prometheus"
		kept.stop_all(w, "a")
	end)
end)
