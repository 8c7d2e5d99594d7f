-- A rollback of etcd to a backup from before a Patroni switchover, with and without the steps of docs/guides/clients.md.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local patroni = require "spec.integration.clients.patroni"
local production = require "spec.integration.production"
local world = require "spec.integration.world"

-- Takes a backup and switches over. Returns a function that rolls etcd back to that backup.
local function back_up_and_switch_over(w, node, database)
	local name = assert(node.sh "runuser -u etcd -- etcd-bootstrap backup":match "%x+%-%d+%-%w+%.db")
	database:switch_over()
	local roll_back = production.steps(w, "accidental-delete", "Roll the cluster back")
	roll_back.script = production.replaced(roll_back.script, "NAME %-%-to%-index 4711", name)
	return function() roll_back(node) end
end

local function follow_guide(w, database, roll_back)
	local stop, list, start = patroni.steps(w, "Around a restore")
	stop(database.replica)
	roll_back()
	production.await_output(database.primary, list.script, database.primary.name .. " [^\n]* Leader ")
	patroni.await_log(database.primary, "[Dd]emot%a+ self")
	start(database.replica)
end

local function with_database(body)
	return function(w)
		patroni.require_packages()
		local nodes <close> = production.boot(w, 5)
		local node = production.set_up(w, nodes)
		local database <close> = patroni.start(w, nodes)
		body(w, node, database)
	end
end

describe("a rollback to before a switchover", function()
	world.it("loses no row with the guide's steps in failsafe mode", with_database(function(w, node, database)
		database:enable_failsafe(node)
		follow_guide(w, database, back_up_and_switch_over(w, node, database))
		database:await_contact(node)
		database:check_rows()
		assert.not_matches("promoted self", patroni.log(database.replica))
	end))

	world.it("loses no row with the guide's steps if replication had stopped", with_database(function(w, node, database)
		local roll_back = back_up_and_switch_over(w, node, database)
		database:stop_replication()
		follow_guide(w, database, roll_back)
		database:await_contact(node)
		database:allow_replication()
		database:check_rows()
		assert.not_matches("promoted self", patroni.log(database.replica))
	end))

	world.it("promotes the former primary and loses rows without those steps", with_database(function(w, node, database)
		local roll_back = back_up_and_switch_over(w, node, database)
		database:stop_replication()
		local committed = database:committed()
		roll_back()
		patroni.await(database.replica, "SELECT NOT pg_is_in_recovery()")
		patroni.await_log(database.primary, "[Dd]emot%a+ self")
		assert.not_same({}, patroni.missing(database.replica, committed))
	end))
end)
