-- compare.lua - the CPU time of two binaries, measured in alternating pairs on a real cluster. Its nodes come from a
-- list in a file, or from an Auto Scaling group in moto. In the case `owned`, which needs root, the data and state
-- directories belong to another user, as they do to etcd's.
--
--	etcd-bootstrap lua tools/bench/compare.lua TURNS PAIRS BINARY OTHER
--
-- TURNS is the compiled turns.c. Prints a line for each case: its name, the median CPU time of each binary, and the
-- median of the pairs' ratios.
-- SPDX-License-Identifier: MIT
local cloud = require "spec.integration.cloud"
local json = require "core.json"
local pki = require "spec.integration.pki"
local secure = require "tools.bench.secure"
local task = require "core.task"
local world = require "spec.integration.world"

local turns, count, binary, other = ...
local SPARE = 4 -- addresses that the new nodes take in turn
local OWNER = "4242:4242"

local function median(list)
	table.sort(list)
	return list[(#list + 1) // 2]
end

---@param case string
---@param measure fun(): number  runs world.binary, and returns its CPU time in milliseconds
local function compare(case, measure)
	local ours, theirs, ratios = {}, {}, {}
	for i = 1, tonumber(count) do
		for side = i, i + 1 do
			world.binary = side % 2 == 0 and binary or other
			table.insert(side % 2 == 0 and ours or theirs, measure())
		end
		ratios[i] = ours[i] / theirs[i]
	end
	print(("%s\t%.2f / %.2f = %.2f"):format(case, median(ours), median(theirs), median(ratios)))
end

-- Runs a node until it could start etcd. TURNS hides its exit status, so the output file shows that it got there.
local function run_node(w, name)
	os.remove(w:machine(name).output)
	local status, run = w:ends(name, { "--no-exec", wrap = { turns, "1" } })
	assert(status == 0 and w:output(name), name .. " wrote no output")
	return tonumber(run:stdout():match "%S+")
end

local function use_tls(w)
	local dir, addresses = pki.authority(w.root .. "/ca"), { "127.0.0.1" }
	for host = 1, 3 + SPARE do table.insert(addresses, ("%s.%d"):format(w.net, host)) end
	pki.issue(dir, "node", addresses)
	w.scheme, w.tls = "https", { ca = dir .. "/ca.crt", cert = dir .. "/node.crt", key = dir .. "/node.key" }
	w.etcd.scheme = '"https"'
	w.etcd.tls = ("{ ca = %q, cert = %q, key = %q }"):format(w.tls.ca, w.tls.cert, w.tls.key)
end

-- The lost node has been dead for long, so its grace period is over.
local function list_replacement(w, lost, new)
	local instances = {}
	for i, name in ipairs { "a", "b", lost, new } do instances[i] = { id = name, address = w:address(name) } end
	instances[3].state, instances[3].since = "dead", 1
	world.write(w:machine(new).list, json.encode { instances = instances })
end

local function give_away(node)
	world.succeed("mkdir", "-p", "-m", "700", node.data, node.data .. ".state")
	world.succeed("chown", "-R", OWNER, node.data, node.data .. ".state")
end

local function measure_list(w, case)
	if case == "TLS" then use_tls(w) end
	w:founded "a b c"
	w:stop "c"
	if case == "owned" then give_away(w:machine "c") end
	task.sleep(6) -- etcd refuses membership changes until its peers have been connected for 5 s
	compare("restart, " .. case, function() return run_node(w, "c") end)

	-- Each new node replaces the one before. None starts etcd, so the cluster is ready for the next at once.
	local lost, n = "c", 0
	compare("replacement, " .. case, function()
		n = n + 1
		local name = "new" .. n
		local node = w:machine(name, { address = ("%s.%d"):format(w.net, 4 + n % SPARE) })
		if case == "owned" then give_away(node) end
		list_replacement(w, lost, name)
		lost = name
		return run_node(w, name)
	end)
end

---@param w table  the test cluster
local function measure_aws(w)
	local aws = cloud.start()
	local _ <close> = setmetatable({}, { __close = function() aws:stop() end })
	aws:begin(w)
	w.policy.decide = "steady { evict_after = 0, evict_gone_after = 0 }"
	local ca, group = secure(w, aws), aws:group("etcd", { desired = 3 })
	local function add_nodes(instances)
		local names = aws:machines(instances, { group = "etcd" })
		for name in names:gmatch "%S+" do w:machine(name).env.AWS_CA_BUNDLE = ca end
		return names
	end
	local names, last = add_nodes(group), group[3]
	w:boot_all(names)
	w:settle(names)
	w:stop(last.id)
	task.sleep(6)
	compare("restart, AWS", function() return run_node(w, last.id) end)
	compare("replacement, AWS", function()
		w:boot(last.id) -- a member that never started has no name to match with its terminated instance
		w:converge(aws:machines { group[1], group[2], last })
		w:kill(last.id)
		w:kill("mock-" .. last.id)
		last = assert(aws:terminate(last))
		return run_node(w, add_nodes { last })
	end)
end

local MEASURE = { plain = measure_list, owned = measure_list, TLS = measure_list, AWS = measure_aws }

for case in (os.getenv "CASES" or "plain TLS AWS"):gmatch "%S+" do
	local w = world.new()
	w.etcd.version = ("%q"):format(world.etcd_version()) -- or `etcd --version` is measured as well
	local ok, why = pcall(MEASURE[case], w, case)
	if not ok and w.runs[1] then io.stderr:write(w.runs[#w.runs]:log()) end
	w:close()
	assert(ok, why)
end
