-- What docs/guides/clients.md says of Patroni when a site is lost. The first site has two voters and the primary, and
-- the second one voter and the replica.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local patroni = require "spec.integration.clients.patroni"
local production = require "spec.integration.production"
local world = require "spec.integration.world"

local DEMOTED = "demot%a+ self because DCS is not accessible"
local PASSES_PER_TTL = 4 -- without quorum, each of Patroni's passes takes about `retry_timeout`

local function kill_database(node)
	node.sh "systemctl kill --signal=KILL patroni; systemctl stop patroni"
end

local function await_demotion(database)
	patroni.await_log(database.primary, DEMOTED)
	patroni.await(database.primary, "SELECT pg_is_in_recovery()")
end

local function start(...)
	for _, node in ipairs { ... } do node.sh "systemctl start --no-block etcd-bootstrap" end
end

describe("Patroni on two sites", function()
	world.it("keeps its primary without the smaller site, and has none without quorum", function(w)
		patroni.require_packages()
		local nodes <close> = production.boot(w, 5)
		local a, b, c = production.set_up(w, nodes)
		local database <close> = patroni.start(w, nodes)

		database:undisturbed_by(function()
			w:lead(c.name, "infra1 infra2 infra3")
			production.power_off(c)
			kill_database(database.replica)
			-- The primary's key would have expired by now too, had it not been renewed.
			production.await_output(a, "etcdctl get /service/main/members/" .. database.replica.name, "^$")
			database.replica.sh "systemctl start patroni"
			return a
		end)

		production.power_off(b)
		await_demotion(database)
		patroni.await_log(database.primary, "DCS is not accessible", PASSES_PER_TTL)
		assert.equal("t\n", patroni.sql(database.replica, "SELECT pg_is_in_recovery()"))
		start(b, c)
		database:await_commits()
		if patroni.sql(database.primary, "SELECT pg_is_in_recovery()") == "t\n" then
			database.primary, database.replica = database.replica, database.primary
		end
		database:check_rows()
	end)

	world.it("keeps its primary without quorum in failsafe mode, until the replica is lost too", function(w)
		patroni.require_packages()
		local nodes <close> = production.boot(w, 5)
		local a, b, c = production.set_up(w, nodes)
		local database <close> = patroni.start(w, nodes)
		database:enable_failsafe(a)

		database:undisturbed_by(function()
			for _, node in ipairs { b, c } do production.power_off(node) end
			patroni.await_log(database.primary, "continue to run as a leader because failsafe mode", PASSES_PER_TTL)
		end)

		local committed = database:committed()
		kill_database(database.replica)
		await_demotion(database)
		world.invariant(assert.same, {}, patroni.missing(database.primary, committed))
	end)
end)
