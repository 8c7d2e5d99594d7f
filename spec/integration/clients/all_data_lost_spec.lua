-- docs/runbooks/all-data-lost.md with the steps of docs/guides/clients.md. Each backup is from before a Patroni
-- switchover, and only the new primary has the latest rows.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local patroni = require "spec.integration.clients.patroni"
local production = require "spec.integration.production"
local world = require "spec.integration.world"

local BACK_UP = "runuser -u etcd -- etcd-bootstrap backup"

-- Returns the inline code of the guide that the pattern captures.
local function quoted(pattern)
	return (assert(world.read(patroni.GUIDE):gsub("%s+", " "):match(pattern), pattern))
end

local function switch_over_and_lose_etcd(nodes, database)
	database:switch_over()
	database:await_contact(nodes[1])
	database:stop_replication()
	for index = 1, 3 do production.lose_disk(nodes[index]) end
end

-- Asserts that the guide's way to find the primary finds it.
local function check_primary(database)
	local line = ".*\n([%d-]+ [%d:,]+) [^\n]*" .. quoted "most recently logged `(.-)`"
	assert.is_true(patroni.log(database.primary):match(line) > patroni.log(database.replica):match(line))
end

local function restore(w, nodes)
	for index = 1, 3 do nodes[index].sh "systemctl start --no-block etcd-bootstrap" end
	local diagnose, _, confirm = production.steps(w, "all-data-lost", "All data lost")
	production.await_output(nodes[1], diagnose.script, "previous%-cluster")
	confirm(nodes[1])
end

local function start_replica(w, database)
	local _, list, start = patroni.steps(w, "Around a restore")
	production.await_output(database.primary, list.script, database.primary.name .. " [^\n]* Leader ")
	start(database.replica)
	database:allow_replication()
	database:check_rows()
	assert.not_matches("promoted self", patroni.log(database.replica))
end

describe("after all of etcd's data is lost, the guide's steps lose no row", function()
	world.it("if Patroni was paused during the backup", function(w)
		patroni.require_packages()
		local nodes <close> = production.boot(w, 5)
		local node = production.set_up(w, nodes)
		local database <close> = patroni.start(w, nodes)
		local stop, list = patroni.steps(w, "Around a restore")
		local shown, resume = quoted "If it shows `(.-)`", quoted "`(patronictl [^`]* resume)`"
		database.primary.sh(production.replaced(resume, "resume", "pause") .. " --wait")
		node.sh(BACK_UP)
		database.primary.sh(resume .. " --wait")
		switch_over_and_lose_etcd(nodes, database)

		patroni.await(database.primary, "SELECT pg_is_in_recovery()")
		check_primary(database)
		stop(database.replica)
		restore(w, nodes)
		production.await_output(database.primary, list.script, shown)
		assert.matches("Success", database.primary.sh(resume))
		start_replica(w, database)
	end)

	world.it("if the primary was absent during the backup in failsafe mode", function(w)
		patroni.require_packages()
		local nodes <close> = production.boot(w, 5)
		local node = production.set_up(w, nodes)
		local database <close> = patroni.start(w, nodes)
		local stop, _, start = patroni.steps(w, "Around a restore")
		database:enable_failsafe(node)
		stop(database.replica)
		production.await_output(node, "etcdctl get --print-value-only /service/main/failsafe", "^{[^,]*}\n$")
		node.sh(BACK_UP)
		start(database.replica)
		database:check_rows()
		switch_over_and_lose_etcd(nodes, database)

		patroni.await_log(database.primary, "continue to run as a leader because failsafe mode")
		check_primary(database)
		stop(database.replica)
		patroni.await(database.primary, "SELECT pg_is_in_recovery()")
		restore(w, nodes)
		patroni.await_log(database.primary, "DCS is not accessible.*not the healthiest node")
		local fail_over = quoted "`(patronictl [^`]* failover [^`]*)`"
		database.primary.sh(production.replaced(fail_over, "PRIMARY", database.primary.name))
		start_replica(w, database)
	end)
end)
