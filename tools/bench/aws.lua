-- The way of a cold machine into a cluster, as the proxy's log has it: role credentials, the group's name in
-- the metadata, 50 ms on top of each exchange.  etcd-bootstrap lua tools/bench/aws.lua TURNS FLOOR, the compiled turns.c and
-- floor.c, prints a line for each way: what happened; how many exchanges of each kind followed one another; how many
-- there were, on how many connections; the seconds from first to last, and those that were added to each exchange.
-- Of the way `cost`: what happened, and its CPU time.  VERBOSE=1 lists the exchanges, DELAY=0 adds nothing,
-- WAY=replacing measures one alone.
--
-- The steps of a replacement, and why each of them waits for the one before (safety rules in brackets):
--
--	1      metadata: a token            every other question to the metadata has to show one
--	2, 3   metadata: who I am; keys     the keys are found by the name of the role, and sign what is asked of the API
--	4      API: the machines            they tell whom to ask
--	5, 6   etcd: health; list           `quorum` is a health that was true, and a list that was read after it.  Beside
--	                                    the list the dead member is asked, which has to be silent (not-proven-dead)
--	7      etcd: status, downgrade      leader and alarms, for the policy; from 3.5 on also whether the cluster is being
--	                                    downgraded (version).  Each member is asked five or six things on the two
--	                                    connections to its ports: sooner would take a third one to each
--	8      remove
--	9, 10  etcd: health; list           every member is asked again after a change, and `quorum` is as above
--	                                    (one-at-a-time, quorum-after)
--	11     add
--	12     etcd: list                   every member has to list this machine before it starts (data-dir): etcd ends at
--	                                    once where the first member that it asks does not
--
-- Its exchanges are five with the metadata and two with the API; five with each of the two members that live, and two
-- with the dead one; after the removal two with each, after the addition one; and the two changes.
--
-- Its connections: two to the metadata and two to the API, where independent questions are asked at once; two to each
-- of three members, which have two ports; the changes use one of these, and are never repeated if it breaks.
-- SPDX-License-Identifier: MIT
local cloud = require "spec.integration.cloud"
local secure = require "tools.bench.secure"
local task = require "core.task"
local world = require "spec.integration.world"

local turns, floor = ...
local DELAY = tonumber(os.getenv "DELAY" or 0.05) -- seconds on top of each exchange
local REPLACED = 7 -- machines of which the cost is measured

-- A member whose ports are the proxy's; etcd listens behind them.
local function member(w, c, one, all)
	local function url(port) return ("http://%s:%d"):format(one.address, port) end
	c:route("etcd " .. one.id, one.address .. ":2379", one.address .. ":12379")
	c:route("peer " .. one.id, one.address .. ":2380", one.address .. ":12380", { stream = "/raft" })
	w:machine(one.id, { address = one.address })
	w:process(one.id, { "etcd", "--logger=zap", "--name", one.id, "--data-dir", w:machine(one.id).data,
		"--listen-client-urls", url(12379), "--advertise-client-urls", url(2379),
		"--listen-peer-urls", url(12380), "--initial-advertise-peer-urls", url(2380),
		"--initial-cluster", all, "--initial-cluster-state", "new" })
end

local function kind(exchange)
	if exchange.route:find "^metadata" then return "metadata" end
	if exchange.route == "api" then return "api" end
	return exchange.path:find "/member/%a+$" and not exchange.path:find "/list$" and "change" or "read"
end

-- An exchange's step is one more than the highest of those that had ended when it began -> the kinds
-- of the steps
local function steps(log)
	local kinds = {}
	for i, exchange in ipairs(log) do
		exchange.step = 1
		for n = 1, i - 1 do
			if log[n].ended <= exchange.began then exchange.step = math.max(exchange.step, log[n].step + 1) end
		end
		local before = kinds[exchange.step]
		kinds[exchange.step] = (not before or before == kind(exchange)) and kind(exchange) or "mixed"
	end
	return kinds
end

local function told(kinds)
	local words, n = {}, 0
	for i, what in ipairs(kinds) do
		n = n + 1
		if what ~= kinds[i + 1] then words[#words + 1], n = what .. " " .. n, 0 end
	end
	return table.concat(words, ", ")
end

local function list(log)
	for _, e in ipairs(log) do
		io.stderr:write(("%2d %-8s %.3f to %.3f %s %s %s\n"):format(e.step, kind(e), e.began - log[1].began,
			e.ended - log[1].began, e.route, e.method, e.action or e.path))
	end
end

-- What a machine says until it could start etcd.
local function way(w, c, one, what)
	c:machines({ one }, { group = "etcd" })
	c:forget()
	c:fault { delay = DELAY, path = "^/(?!raft)" }
	local code, run = w:ends(one.id, { "--no-exec", policy = { finish = "true" } })
	assert(code == 0, run:log())
	local log, connections, n = {}, {}, 0
	for _, exchange in ipairs(c:log()) do
		if not exchange.agent:find "^Go" then -- the members talk as well
			log[#log + 1] = exchange
			n = n + (connections[exchange.connection] and 0 or 1)
			connections[exchange.connection] = true
		end
	end
	local kinds = steps(log)
	if os.getenv "VERBOSE" then
		list(log)
		io.stderr:write(run:log())
	end
	print(("%s\t%d: %s\t%d, %d\t%.2f\t%g"):format(what, #kinds, told(kinds), #log, n, log[#log].ended - log[1].began,
		DELAY))
	c:heal()
end

-- A cluster of the group's first n machines.
local function found(w, c, group, n)
	local all, names = {}, {}
	for i = 1, n do
		all[i] = ("%s=http://%s:2380"):format(group[i].id, group[i].address)
		names[i] = group[i].id
	end
	for i = 1, n do member(w, c, group[i], table.concat(all, ",")) end
	w:converge(table.concat(names, " "))
	task.sleep(6) -- a younger cluster takes no member
end

local ways = {}

function ways.joining(w, c)
	local group = c:group("etcd", { desired = 3 })
	found(w, c, group, 2)
	way(w, c, group[3], "joining two")
end

-- The third of a cluster is lost -> the machine that replaces it; o: how the lost one is terminated
local function lose(w, c, group, lost, o)
	w:kill(lost.id)
	world.wait(function() return w:health(group[1].id) and w:health(group[2].id) end, 20, "the others have a leader")
	w.policy.decide = "steady { evict_after = 0, evict_gone_after = 0 }"
	return assert(c.moto:terminate(lost, o))
end

local function replace(w, c, what, o)
	local group = c:group("etcd", { desired = 3 })
	found(w, c, group, 3)
	way(w, c, lose(w, c, group, group[3], o), what)
end

function ways.replacing(w, c) replace(w, c, "replacing a dead one") end

function ways.replacing_by_id(w, c) replace(w, c, "replacing one known by id alone", { by_group = true }) end

function ways.undelayed(w, c)
	DELAY = 0
	ways.replacing_by_id(w, c)
end

-- One machine after the other is replaced, over TLS, each time beside the floor: the median of the ratios.
function ways.cost(w, c)
	local authority, group, ratios = secure(w, c), c:group("etcd", { desired = 3 }), {}
	w.etcd.version = ("%q"):format(world.etcd_version()) -- or asking etcd for it is measured as well
	found(w, c, group, 3)
	local one = group[3]
	for i = 1, REPLACED do
		one = lose(w, c, group, one)
		c:machines({ one }, { group = "etcd" })
		local env = w:machine(one.id).env
		env.AWS_CA_BUNDLE, env.OPENSSL_CONF = authority, "/dev/null" -- OpenSSL's own settings, as in start.lua
		local code, run = w:ends(one.id, { "--no-exec", wrap = {
			turns, "1", floor, env.AWS_EC2_METADATA_SERVICE_ENDPOINT, c.url, "etcd", authority, "--",
		} })
		local least, ms = run:stdout():match "([%d.]+) [%d.]+\n([%d.]+)"
		assert(code == 0 and ms, run:log())
		ratios[i] = tonumber(ms) / tonumber(least)
		w:boot(one.id)
		w:converge(("%s %s %s"):format(group[1].id, group[2].id, one.id))
	end
	table.sort(ratios)
	print(("replacing a dead one: CPU time\t%.2f floors"):format(ratios[(REPLACED + 1) // 2]))
end

local why = cloud.missing()
if why then
	io.stderr:write("tools/bench/aws.lua: ", why, "\n")
	os.exit(1)
end
local c, fine = cloud.start(), true
for name in (os.getenv "WAY" or "joining replacing replacing_by_id undelayed cost"):gmatch "%S+" do
	local w = world.new()
	local ok, problem = pcall(function()
		c:begin(w)
		ways[name](w, c)
	end)
	w:close()
	if not ok then io.stderr:write("tools/bench/aws.lua: ", name, ": ", tostring(problem), "\n") end
	fine = fine and ok
end
c:stop()
os.exit(fine)
