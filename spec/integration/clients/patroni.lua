-- Debian's Patroni and PostgreSQL on two nodes of production.lua, set up as docs/guides/clients.md says, and a writer
-- that records which rows were committed.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local fs = require "core.fs"
local production = require "spec.integration.production"
local world = require "spec.integration.world"

local patroni = { GUIDE = "docs/guides/clients.md" }

---@class PatroniDatabase
---@field w table
---@field primary table  the node that should be the primary
---@field replica table
---@field writer table  its run
local Database = {}
Database.__index = Database

-- The overlay shows the unpacked packages at their usual paths, where the user postgres can read them.
local INSTALL = [[
mkdir /run/local; mount --bind /usr/local /run/local
mount -t overlay -o "lowerdir=$CACHE/patroni/usr:$CACHE/postgresql/usr:/usr" overlay /usr
mount --bind /run/local /usr/local
mount -t tmpfs tmpfs /dev/shm
grep -q ^postgres: /etc/passwd || echo postgres:x:986:986::/var/lib/postgresql:/usr/sbin/nologin >>/etc/passwd
grep -q ^postgres: /etc/group || echo postgres:x:986: >>/etc/group
rm -rf /etc/patroni
install -d -o postgres /etc/patroni /var/lib/postgresql /run/postgresql
install -o postgres -m 0600 ca.crt client.crt client.key /etc/patroni
ln -s "/usr/lib/postgresql/$(ls "$CACHE/postgresql/usr/lib/postgresql")/bin" /var/lib/postgresql/bin
cp "$(find "$CACHE/patroni/" -name patroni.service)" "$NODE/units"
mkdir "$NODE/units/patroni.service.d"
printf '[Service]\nStandardOutput=append:%s\nStandardError=inherit\n' "$NODE/patroni.log" \
	>"$NODE/units/patroni.service.d/log.conf"
systemctl daemon-reload
]]

-- What the guide leaves to the reader. `ttl` and `retry_timeout` keep their defaults.
local SETTINGS = [[
scope: main
name: $name
restapi: { listen: "$address:8008", connect_address: "$address:8008" }
bootstrap:
  dcs:
    loop_wait: $loop_wait
    postgresql:
      parameters: { fsync: "off", shared_buffers: 16MB, wal_retrieve_retry_interval: 1s }
      pg_hba: [ local all all trust, host all all 127.0.0.0/8 trust, host replication all 127.0.0.0/8 trust ]
  initdb: [ no-sync, locale: C ]
postgresql:
  listen: "$address:5432"
  connect_address: "$address:5432"
  bin_dir: /var/lib/postgresql/bin
  data_dir: /var/lib/postgresql/data
  basebackup: [ no-sync, checkpoint: fast ]
  authentication:
    superuser: { username: postgres }
    replication: { username: replicator, password: unused }
]]

local function psql(statement)
	return ("/var/lib/postgresql/bin/psql -XAtq -h /run/postgresql -U postgres -c %q"):format(statement)
end

---Runs a statement on a database node, and returns its output.
function patroni.sql(node, statement)
	return node.sh(psql(statement))
end

---Waits until a query on a database node returns true.
function patroni.await(node, query)
	production.await_output(node, psql(query), "^t\n$")
end

---Returns what Patroni and PostgreSQL have logged on a node.
function patroni.log(node)
	return world.read(node.dir .. "/patroni.log") or ""
end

---Waits until Patroni's log on a node has a match, or that many.
function patroni.await_log(node, pattern, times)
	world.wait(function()
		return select(2, patroni.log(node):gsub(pattern, "")) >= (times or 1)
	end, 30, ("Patroni on %s logs %s"):format(node.name, pattern))
end

---Returns the steps of a section of the guide, as separate values.
function patroni.steps(w, heading)
	return table.unpack((production.read(w, patroni.GUIDE, heading)))
end

---Returns the value of Patroni's `hosts` for these nodes.
function patroni.hosts(members)
	local list = {}
	for index, node in ipairs(members) do list[index] = node.address .. ":2379" end
	return table.concat(list, ",")
end

local function install(w, node, hosts, loop_wait)
	node.sh(("CACHE=%q NODE=%q\n%s"):format(production.CACHE, node.dir, INSTALL), w.root)
	local etcd3 = world.read(patroni.GUIDE):match "```yaml\n(.-)```"
	if hosts then etcd3 = production.replaced(etcd3, 'hosts: %b""', ("hosts: %q"):format(hosts)) end
	local own = SETTINGS:gsub("%$([%l_]+)", { name = node.name, address = node.address, loop_wait = loop_wait })
	world.write(node.dir .. "/etc/patroni/config.yml", own .. etcd3)
end

---Skips the test unless tools/deps has unpacked Patroni and PostgreSQL.
function patroni.require_packages()
	for _, name in ipairs { "patroni", "postgresql" } do
		if not fs.stat(production.CACHE .. "/" .. name) then busted.pending(("no %s (tools/deps clients)"):format(name)) end
	end
end

---Starts a primary and a replica on the last two nodes, and the writer. The first three must be a running cluster.
---Patroni gets `nodes.dns_name` from the guide if that is set, and otherwise the list of the members. Closing the result
---after a failure prints Patroni's logs.
---@param w table
---@param nodes table
---@param loop_wait? integer  seconds between Patroni's passes; a short one also makes more requests meet an outage
---@return PatroniDatabase
function patroni.start(w, nodes, loop_wait)
	local self = setmetatable({ w = w, primary = nodes[#nodes - 1], replica = nodes[#nodes] }, Database)
	local hosts = not nodes.dns_name and patroni.hosts { table.unpack(nodes, 1, 3) } or nil
	for _, node in ipairs { self.primary, self.replica } do install(w, node, hosts, loop_wait or 2) end
	local ok, message = pcall(function()
		self.primary.sh "systemctl start patroni"
		patroni.await_log(self.primary, "the leader with the lock")
		patroni.sql(self.primary, "CREATE TABLE written (number integer PRIMARY KEY)")
		self.replica.sh "systemctl start patroni"
		self.writer = w:process("writer", { "/usr/bin/python3", "spec/integration/clients/writer.py",
			self.primary.address .. "," .. self.replica.address })
		self:check_rows()
		patroni.await_log(self.replica, "a secondary, and following a leader")
	end)
	if not ok then self:__close(message) end
	assert(ok, message)
	return self
end

function Database:__close(failure)
	for _, node in ipairs(failure and { self.primary, self.replica } or {}) do
		io.write(("==> Patroni on %s\n%s\n"):format(node.name, patroni.log(node):sub(-8000)))
	end
end

---Returns the numbers of the rows that the writer has committed.
function Database:committed()
	local numbers = {}
	for number in self.writer:stdout():gmatch "(%d+)\n" do numbers[#numbers + 1] = number end
	return numbers
end

---Waits until the writer has committed more rows, and returns the numbers of all.
function Database:await_commits()
	local before = #self:committed()
	return world.wait(function()
		local numbers = self:committed()
		return #numbers >= before + 5 and numbers, self.writer:log():match "[^\n]*\n$"
	end, 30, "the writer commits rows")
end

---Returns those of the numbers for which a node has no row.
function patroni.missing(node, numbers)
	local present, missing = {}, {}
	for number in patroni.sql(node, "SELECT number FROM written"):gmatch "%d+" do present[number] = true end
	for _, number in ipairs(numbers) do
		if not present[number] then missing[#missing + 1] = number end
	end
	return missing
end

---Waits for further commits, and asserts that the primary and the replica have every row committed so far.
function Database:check_rows()
	local numbers = self:await_commits()
	world.invariant(assert.same, {}, patroni.missing(self.primary, numbers), "the primary has lost committed rows")
	assert.equal("f\n", patroni.sql(self.primary, "SELECT pg_is_in_recovery()"))
	-- A new replica has rows from its base backup before it streams, and a switchover would then lose the later ones.
	patroni.await(self.primary, "SELECT count(*) = 1 FROM pg_stat_replication WHERE state = 'streaming' AND replay_lsn > '0/0'")
	patroni.await(self.replica, ("SELECT max(number) >= %d FROM written"):format(numbers[#numbers]))
	world.invariant(assert.same, {}, patroni.missing(self.replica, numbers), "the replica has lost committed rows")
end

---Waits until both Patronis have written to etcd again, as read on the node `via`. Each publishes its WAL position.
function Database:await_contact(via)
	for _, node in ipairs { self.primary, self.replica } do
		local first
		world.wait(function()
			local value, message = self.w:get(via.name, "/service/main/members/" .. node.name)
			first = first or value
			return value and value ~= first, message
		end, 30, ("Patroni on %s writes to etcd"):format(node.name))
	end
end

local function incarnation(node)
	return patroni.sql(node, "SELECT pg_postmaster_start_time(), left(pg_walfile_name(pg_current_wal_lsn()), 8)")
end

---Calls `work`, and asserts that the primary has not noticed it: PostgreSQL has the same process and timeline, no node
---was demoted or promoted, no write has failed, and no row is lost.
---@param work fun(): table?  returns a node of the cluster, unless etcd is meant to be unavailable afterwards
function Database:undisturbed_by(work)
	local function disturbances()
		local lines = { self.writer:log() }
		for line in (patroni.log(self.primary) .. patroni.log(self.replica)):gmatch "[^\n]+" do
			if line:find "[Dd]emot" or line:find "promoted self" then lines[#lines + 1] = line end
		end
		return lines
	end
	local primary, earlier = incarnation(self.primary), disturbances()
	local via = work()
	if via then self:await_contact(via) end
	self:check_rows()
	assert.same(earlier, disturbances())
	assert.equal(primary, incarnation(self.primary))
end

---Enables failsafe mode as the guide says, and waits until it covers both nodes. `via` is a node of the cluster.
function Database:enable_failsafe(via)
	patroni.steps(self.w, "Two sites")(self.primary)
	production.await_output(via, "etcdctl get /service/main/failsafe", self.replica.name)
	self:await_contact(via)
end

---Makes the replica the primary, as an operator would.
function Database:switch_over()
	production.await_output(self.primary,
		"patronictl -c /etc/patroni/config.yml switchover --force --candidate " .. self.replica.name, "Successfully")
	self.primary, self.replica = self.replica, self.primary
	patroni.await(self.primary, "SELECT NOT pg_is_in_recovery()")
	self:check_rows()
end

---Stops replication, and waits until the primary has committed rows that the replica cannot receive.
function Database:stop_replication()
	patroni.sql(self.primary, "ALTER ROLE replicator NOLOGIN")
	patroni.sql(self.primary, "SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
	patroni.await(self.primary, "SELECT count(*) = 0 FROM pg_stat_replication")
	assert.not_same({}, patroni.missing(self.replica, self:await_commits()))
end

---Undoes `stop_replication`, once the primary is writable.
function Database:allow_replication()
	patroni.await(self.primary, "SELECT NOT pg_is_in_recovery()")
	patroni.sql(self.primary, "ALTER ROLE replicator LOGIN")
end

return patroni
