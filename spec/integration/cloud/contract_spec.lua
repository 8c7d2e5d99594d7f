-- The contract that every registrar keeps, each before its real keeper: moto's Route 53 and load balancer, BIND, a hosts
-- file; of Google's there is none, so clouddns.py stands for it.  What is there is read back by other means than ours.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local bind = require "spec.support.bind"
local cloud = require "spec.integration.cloud"
local json = require "core.json"
local moto = require "spec.integration.moto"
local proc = require "core.proc"
local world = require "spec.integration.world"

local SCRIPT <const> = [[
local json, task = require "core.json", require "core.task"
local free = setmetatable({}, { __index = function(_, name) return require("registrars." .. name) end })
local want = json.decode(arg[2])
want.deadline = task.now() + tonumber(arg[3])
local done, why, code = assert(load("return " .. arg[1], "=policy", "t", free))()(want)
print(json.encode { done = done, why = why, code = code })
]]
local CODES = " timeout refused unreachable dns tls auth denied missing conflict throttled http parse io "

-- What is to be made known: the members of these numbers, and whether only to say what would change.
local function want(numbers, dry)
	local members = json.list {}
	for n in numbers:gmatch "%d+" do
		members[#members + 1] = { id = n, name = "m" .. n, instance = "i-" .. n, address = "127.99.0." .. n, addresses = {}, state = "live",
			client_urls = json.list { "http://127.99.0." .. n .. ":2379" }, peer_urls = json.list {} }
	end
	return json.encode { cluster_id = "255", name = "prod", members = members, silent = json.list {}, instances = json.list {},
		client_port = 2379, peer_port = 2380, client_scheme = "http", peer_scheme = "http", dry = dry or false }
end

-- The contract.  keeper: policy, absent (the same where the keeper is not), known() -> which of "1 2 3 9" are there as a
-- text, 9 being somebody else's; env.
local function keeps(w, keeper)
	local path = w.root .. "/register.lua"
	world.write(path, SCRIPT)
	local function register(numbers, dry, policy)
		local result = assert(proc.run { world.binary, "lua", path, policy or keeper.policy, want(numbers, dry), policy and "2" or "20",
			env = keeper.env, timeout = 60 })
		assert.equal(0, result.status, result.stderr)
		return json.decode(result.stdout)
	end
	local function registered(numbers, dry)
		local said = register(numbers, dry)
		return assert(said.done, said.why)
	end

	assert.equal("9", keeper.known())
	local would = registered("1 2 3", true)
	assert.same({ true, 0 }, { would.changed, #would.values })
	assert.equal("9", keeper.known())

	local did = registered "1 2 3"
	assert.same({ true, would.wanted, would.wanted }, { did.changed, did.values, did.wanted })
	assert.equal("1 2 3 9", keeper.known())
	local again = registered "3 2 1"
	assert.same({ false, did.values, did.what }, { again.changed, again.values, again.what })

	assert.is_true(registered("1 3").changed)
	assert.equal("1 3 9", keeper.known())
	assert.is_false(registered("1 3", true).changed)

	local failed = register("1 3", false, keeper.absent)
	assert.is_nil(failed.done)
	assert.truthy(CODES:find(" " .. failed.code .. " ", 1, true), failed.code)
	assert.equal("string", type(failed.why))
	assert.equal("1 3 9", keeper.known())
end

-- Which of the addresses 127.99.0.N a text has.
local function numbers_in(text)
	local seen, list = {}, {}
	for n in text:gmatch "127%.99%.0%.(%d+)" do seen[n] = true end
	for n in pairs(seen) do list[#list + 1] = n end
	table.sort(list)
	return table.concat(list, " ")
end

cloud.describe("the contract of registrars on AWS:", function(it)
	local function environment(w, c)
		local one = c:instance()
		c:machines { one }
		return w.machines[one.id].env
	end

	it("route53", function(w, c)
		local rest, path = moto.values, "/2013-04-01/hostedzone"
		local id = rest(c.moto:rest("route53", "POST", path, '<CreateHostedZoneRequest xmlns="https://route53.amazonaws.com/doc/2013-04-01/">'
			.. "<Name>example.com</Name><CallerReference>x</CallerReference></CreateHostedZoneRequest>"), "Id")[1]:match "[^/]+$"
		c.moto:rest("route53", "POST", path .. "/" .. id .. "/rrset/", '<ChangeResourceRecordSetsRequest '
			.. 'xmlns="https://route53.amazonaws.com/doc/2013-04-01/"><ChangeBatch><Changes><Change><Action>CREATE</Action><ResourceRecordSet>'
			.. "<Name>www.example.com</Name><Type>A</Type><TTL>9</TTL><ResourceRecords><ResourceRecord><Value>127.99.0.9</Value>"
			.. "</ResourceRecord></ResourceRecords></ResourceRecordSet></Change></Changes></ChangeBatch></ChangeResourceRecordSetsRequest>")
		local policy = "route53 { zone = %q, name = 'etcd.example.com', srv = true, members = true }"
		keeps(w, { env = environment(w, c), policy = policy:format(id), absent = policy:format "ZNONE",
			known = function() return numbers_in(c.moto:rest("route53", "GET", path .. "/" .. id .. "/rrset")) end })
	end)

	it("target_group", function(w, c)
		local arn = moto.values(c.moto:call("elasticloadbalancing", "CreateTargetGroup", { Name = "etcd", Protocol = "TCP", Port = 2379,
			VpcId = c.moto.vpc, TargetType = "ip" }), "TargetGroupArn")[1]
		c.moto:call("elasticloadbalancing", "RegisterTargets", { TargetGroupArn = arn, ["Targets.member.1.Id"] = "127.99.0.9",
			["Targets.member.1.Port"] = 2379 })
		keeps(w, { env = environment(w, c), policy = "target_group { name = 'etcd' }", absent = "target_group { name = 'none' }",
			known = function()
				return numbers_in(c.moto:call("elasticloadbalancing", "DescribeTargetHealth", { TargetGroupArn = arn }))
			end })
	end)
end)

describe("the contract of registrars:", function()
	local why = bind.missing()

	-- By each algorithm, below the zone's own name and at it.
	for algorithm, name in pairs { ["hmac-sha256"] = "etcd", ["hmac-sha512"] = "example.com" } do
		local title = ("rfc2136, signed by %s, at %s"):format(algorithm, name)
		if why then
			pending(title .. ": " .. why)
		else
			world.it(title, function(w)
				local server <const> = bind.start(w.root, { ["example.com"] = "www A 127.99.0.9\nwww.etcd TXT \"not ours\"\n" })
				local _ <close> = setmetatable({}, { __close = function() server:stop() end })
				local policy = ("rfc2136 { server = %%q, zone = 'example.com', name = '%s', srv = true, members = true, key_file = '%s/%s.key' }")
					:format(name, w.root, algorithm)
				keeps(w, { policy = policy:format(server.address), absent = policy:format "127.0.0.1:1",
					known = function()
						assert.equal('"not ours"', server:dig("TXT", "www.etcd.example.com"))
						return numbers_in(server:dig("AXFR", "example.com"))
					end })
			end)
		end
	end

	world.it("cloud_dns", function(w)
		local host = w.net .. ".240"
		local run = w:process("zone", { "python3", world.here .. "/spec/integration/clouddns.py", host, "8051" })
		world.wait(function() return run:stdout():find "ready" end, 20, "the zone's server listens")
		local policy = ("cloud_dns { zone = %%q, name = 'etcd', srv = true, members = true, endpoint = 'http://%s:8051' }"):format(host)
		keeps(w, { policy = policy:format "prod", absent = policy:format "none",
			env = { GCE_METADATA_HOST = host .. ":8051", GOOGLE_APPLICATION_CREDENTIALS = "" },
			known = function()
				return numbers_in(world.succeed("curl", "-sf", "--noproxy", "*", ("http://%s:8051/dns/v1/projects/p/managedZones/prod/rrsets"):format(host)))
			end })
	end)

	world.it("hosts", function(w)
		local path = w.root .. "/hosts"
		world.write(path, "127.99.0.9 www.example.com\n")
		keeps(w, { policy = ("hosts { path = %q, name = 'etcd.example.com' }"):format(path),
			absent = "hosts { path = '/none/hosts', name = 'etcd.example.com' }",
			known = function() return numbers_in(world.read(path)) end })
	end)
end)
