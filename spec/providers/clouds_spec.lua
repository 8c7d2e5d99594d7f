-- The contract that every provider over a cloud's API keeps, whatever the API answers.
-- SPDX-License-Identifier: MIT
local clouds = require "spec.providers.clouds"
local fake = require "spec.cloud.aws.fake"
local farewell = require "util.cleanup"
local http = require "core.http"
local json = require "core.json"
local scratch = require "spec.support.scratch"
local tables = require "util.tables"
local task = require "core.task"

local SECRET = "s3cr3t-t0ken"

local function machine(n, o)
	local one = { id = tostring(n), name = "etcd-" .. n, address = "10.99.0." .. n }
	for key, value in pairs(o or {}) do one[key] = value or nil end
	return one
end

local three = { machine(1), machine(2), machine(3) }
local here, server, restore, random

-- The server ----------------------------------------------------------------------------------------

-- What the list's address answers, each once and the last for good; the other questions are answered as ever.
local function say(cloud, ...)
	local answers, machines = { ... }, {}
	for _, answer in ipairs(answers) do
		table.move(answer.machines or {}, 1, #(answer.machines or {}), #machines + 1, machines)
		answer.machines = nil
	end
	local rules = cloud.others and cloud.others(machines) or {}
	rules[#rules + 1] = { path = cloud.list, answers = answers }
	server:say(table.unpack(rules))
end

local function ok(cloud, machines, following)
	return { body = cloud.page(machines, following), machines = machines }
end

-- How often the list was asked for, and the last of these questions.
local function listed(cloud)
	local n, last = 0, nil
	for _, request in ipairs(server:asked()) do
		local lists = not cloud.lists or cloud.lists(request.body, request.path)
		if lists and request.path:sub(1, #cloud.list) == cloud.list then n, last = n + 1, request.path .. request.body end
	end
	return n, last
end

-- The provider --------------------------------------------------------------------------------------

local function provider(cloud, o)
	o = o or {}
	local variables = cloud.environment and cloud.environment(server.url:match "//(.*)") or {}
	if cloud.token and not o.token_file then variables[cloud.token] = SECRET end
	if cloud.file and not o.token_file then o.token_file = here:write("token", SECRET) end
	restore = restore or fake.environment(variables)
	o.endpoint, o.pause, o.self = server.url, o.pause or 0, o.self or cloud.by_name and "etcd-1" or "1"
	return cloud.make(o)
end

local function look(ask, missing)
	return ask { missing = missing or {}, deadline = task.now() + 5 }
end

local function states(inventory)
	local found = {}
	for _, one in ipairs(inventory.instances) do found[one.name] = one.state end
	return found
end

-- A provider for which every pause is longer than the time it has, so that it asks once.
local function once(cloud)
	random = random or math.random
	math.random = function() return 1 end -- luacheck: ignore
	return provider(cloud, { pause = 1000 })
end

-- The contract --------------------------------------------------------------------------------------

local contract, with_token, with_several = {}, {}, {}

contract["gives every machine its state, and none to a word that it has never heard"] = function(cloud)
	local machines, expected = { machine(1) }, { ["etcd-1"] = "live" }
	for word, state in pairs(cloud.words) do
		local one = machine(#machines + 1, { word = word })
		machines[#machines + 1], expected[one.name] = one, state
	end
	machines[#machines + 1] = machine(#machines + 1, { word = "levitating" })
	expected["etcd-" .. #machines] = cloud.other or "unknown"
	say(cloud, ok(cloud, machines))
	local inventory = assert(look(provider(cloud)))
	assert.same(expected, states(inventory))
	assert.is_true(inventory.complete, inventory.why)
	for _, one in ipairs(inventory.instances) do
		local n = one.name:match "%d+$"
		assert.same({ "10.99.0." .. n, cloud.public and "192.0.2." .. n }, { one.addresses.private_v4, one.addresses.public_v4 })
		assert.equal(cloud.place or "/", (one.region or "") .. "/" .. (one.zone or ""))
		assert.equal(cloud.dated and 1772366400 or 0, one.launched)
	end
end

contract["leaves out machines of other roles, unless the API does"] = function(cloud)
	if not cloud.chooses then return end
	say(cloud, ok(cloud, { three[1], machine(2, { role = "web" }) }))
	assert.same({ ["etcd-1"] = "live" }, states(assert(look(provider(cloud)))))
end

contract["reads every page, an empty one too"] = function(cloud)
	if cloud.single then return end
	say(cloud, ok(cloud, { three[1] }, 271), ok(cloud, {}, 382), ok(cloud, { three[2], three[3] }))
	local inventory = assert(look(provider(cloud)))
	assert.same({ ["etcd-1"] = "live", ["etcd-2"] = "live", ["etcd-3"] = "live" }, states(inventory))
	assert.is_true(inventory.complete, inventory.why)
	local n, last = listed(cloud)
	assert.equal(3, n)
	assert.truthy(last:find("382", 1, true), last)
end

-- Lists one machine per page, with an empty page before each and at the end. The other lists begin with an empty page.
local function say_sparsely(cloud, machines)
	if cloud.single then return say(cloud, ok(cloud, machines)) end
	local rules, pages = cloud.others and cloud.others(machines) or {}, {}
	for _, rule in ipairs(cloud.empty and rules or {}) do
		local empty = cloud.empty(rule.path)
		if empty then table.insert(rule.answers, 1, { body = json.encode(empty) }) end
	end
	for n = 1, 2 * #machines do pages[n] = { body = cloud.page({ n % 2 == 0 and machines[n // 2] or nil }, n + 1) } end
	table.insert(pages, { body = cloud.page {} })
	table.insert(rules, { path = cloud.list, answers = pages })
	server:say(table.unpack(rules))
end

contract["gives the same inventory for any order, short and empty pages, and a repeated instance"] = function(cloud)
	say(cloud, ok(cloud, three))
	local expected = assert(look(provider(cloud, { desired = 3 })))
	for _, order in ipairs { { 3, 2, 1 }, { 2, 1, 3 }, { 2, 3, 3, 1 } } do
		local machines = {}
		for i, n in ipairs(order) do machines[i] = machine(n, { reversed = i % 2 == 1 }) end
		say_sparsely(cloud, machines)
		assert.same(expected, assert(look(provider(cloud, { desired = 3 }))))
	end
end

with_several["chooses an address by its rule, lists the other, and marks a guess"] = function(cloud)
	local ask = provider(cloud)
	for _, reversed in ipairs { false, true } do
		say(cloud, ok(cloud, { machine(1, { second = "10.98.0.1", reversed = reversed }), three[2] }))
		local inventory, why = look(ask)
		local one, two = table.unpack(assert(inventory, why).instances)
		local chosen, other = "10.99.0.1", "10.98.0.1"
		if reversed and cloud.several == "first" then chosen, other = other, chosen end
		assert.equal(chosen, one.addresses.private_v4)
		assert.same({ other }, tables.filter(one.other_addresses.private_v4, function(address) return address ~= chosen end))
		assert.is_nil(two.other_addresses)
		assert.equal(cloud.several == "primary", one.address_advice == nil)
		if cloud.several == "network" then assert.matches("`network`", one.address_advice.private_v4) end
	end
end

with_several["does not call a member deleted that is at an instance's other address"] = function(cloud)
	say(cloud, ok(cloud, { three[1], machine(2, { second = "10.98.0.2" }) }))
	local inventory, why = look(provider(cloud), { { name = "other", peer_urls = { "http://10.98.0.2:2380" } } })
	assert.same({}, assert(inventory, why).forgotten)
end

with_several["accepts an instance that is repeated with its addresses in another order"] = function(cloud)
	say_sparsely(cloud, { machine(1, { second = "10.98.0.1" }), machine(1, { second = "10.98.0.1", reversed = true }) })
	local inventory, why = look(provider(cloud))
	assert.same({ ["etcd-1"] = "live" }, states(assert(inventory, why)))
end

contract["asks again what was too much, or failed on the other side"] = function(cloud)
	say(cloud, { status = 429, headers = { ["Retry-After"] = "0" }, body = "slow down" }, { status = 503 }, { status = 500 },
		{ ["do"] = "close" }, { status = 502, body = "<html>no healthy upstream</html>" }, ok(cloud, three))
	local inventory, why = look(provider(cloud))
	assert.is_true(assert(inventory, why).complete)
end

contract["does not take a refusal for a list without this machine"] = function(cloud)
	say(cloud, { status = 409, body = json.encode { message = "not registered" } })
	local _, why, code = look(once(cloud))
	assert.not_equal("conflict", code, why)
end

contract["waits as long as the service asks for, or says so"] = function(cloud, name)
	say(cloud, { status = 429, headers = { ["Retry-After"] = "3600" }, body = "slow down" }, ok(cloud, three))
	local ask = provider(cloud)
	local _, why, code = look(ask)
	assert.equal("throttled", code)
	assert.matches(name == "vsphere" and "status 429; .*response: slow down" or "status 429: slow down", why)
	if name == "vsphere" then return end -- whose servers ask for no pauses
	_, why, code = look(ask)
	assert.same({ "throttled", 1 }, { code, (listed(cloud)) }, why)
end

-- Where a look is several questions this takes long at every byte, which VERSIONS=all does.
contract["takes no answer that was cut, at whatever byte"] = function(cloud)
	local body, answers = cloud.page { machine(1) }, {}
	local step = os.getenv "VERSIONS" ~= "all" and (cloud.step or cloud.others and 37) or 1 -- bytes
	for n = 0, #body - 1, step do answers[#answers + 1] = { body = body:sub(1, n) } end
	answers[#answers + 1] = { body = body, machines = { machine(1) } }
	say(cloud, table.unpack(answers))
	local ask = once(cloud)
	local _ <close> = http.hold()
	for _ = 2, #answers do
		local inventory, why, code = look(ask)
		assert.is_nil(inventory)
		assert.equal("parse", code, why)
	end
	assert.is_table(look(ask))
end

contract["takes no page of somebody in between for an answer"] = function(cloud, name)
	say(cloud, { body = "<!DOCTYPE html><html><body>Please log in</body></html>" })
	local _, why, code = look(once(cloud))
	assert.equal("parse", code)
	assert.truthy(why:find("Please log in", 1, true), why)
	assert.truthy(why:find(name, 1, true), why)
	say(cloud, { body = "{}" })
	_, why, code = look(once(cloud))
	assert.equal("parse", code)
	assert.truthy(why:find(name, 1, true), why)
end

contract["does not call a list complete in which a machine that runs has no address"] = function(cloud)
	say(cloud, ok(cloud, { three[1], machine(2, { address = false }) }))
	local inventory = assert(look(provider(cloud)))
	assert.is_false(inventory.complete)
	assert.matches("etcd%-2 has no address yet", inventory.why)
end

contract["refuses two machines with one address, and a list without this machine"] = function(cloud)
	say(cloud, ok(cloud, { three[1], machine(2, { address = "10.99.0.1" }) }))
	local _, why, code = look(provider(cloud))
	assert.equal("parse", code)
	assert.truthy(why:find("have the same address, 10.99.0.1", 1, true), why)
	say(cloud, ok(cloud, { three[2], three[3] }))
	_, why, code = look(provider(cloud))
	assert.equal("conflict", code)
	assert.truthy(why:find("this node, .-1\", is not in the instance list"), why)
end

contract["says of a member without a machine what can be proven"] = function(cloud)
	say(cloud, ok(cloud, three))
	local inventory = assert(look(provider(cloud), { { name = "etcd-9", peer_urls = { "http://10.99.0.9:2380" } },
		{ name = "other", peer_urls = { "http://10.99.0.3:2380" } }, { name = "", peer_urls = {} } }))
	assert.same(cloud.proves and { "etcd-9" } or nil, inventory.forgotten)
	assert.equal("unknown", inventory.gone)
end

contract["heeds the options that all take"] = function(cloud, name)
	say(cloud, ok(cloud, three))
	local list = assert(look(provider(cloud, { desired = 7, timeout = 4, lag = name ~= "vsphere" and 3 or nil })))
	assert.same({ 7, name == "vsphere" and list.lag or 3 }, { list.desired, list.lag })
end

contract["knows this machine by its address"] = function(cloud)
	say(cloud, ok(cloud, three))
	local inventory = assert(look(provider(cloud, { self = "10.99.0.2" })))
	for _, one in ipairs(inventory.instances) do assert.equal(one.name == "etcd-2", one.id == inventory.self) end
end

-- Where the token is from, for messages.
local function source(cloud)
	return cloud.file and "the file " or "the variable " .. cloud.token
end

with_token["does not insist on a token that was refused, and names where it is from and never what it is"] = function(cloud, name)
	say(cloud, { status = 401, body = json.encode { message = "wrong token " .. SECRET } })
	local ask = provider(cloud)
	local _, why, code = look(ask)
	assert.equal("auth", code)
	assert.truthy(why:find("check that the token from " .. source(cloud), 1, true), why)
	assert.is_nil(why:find(SECRET, 1, true))
	if name == "kubernetes.endpoints" then return end -- whose server refuses every token after its start
	local asked = listed(cloud)
	_, why, code = look(ask)
	assert.equal("auth", code)
	assert.truthy(why:find "was rejected .*15 minutes.*; replace the token", why)
	assert.equal(asked, listed(cloud))
end

contract["opens the service with the token of token_file, and with another where one has ended half way"] = function(cloud, name)
	if name == "vsphere" then return end -- which has a login
	local ask = provider(cloud, { token_file = here:write("secret", "old\n") })
	say(cloud, ok(cloud, three))
	assert(look(ask))
	local send = http.request
	finally(function() http.request = send end)
	http.request = function(o) -- the file is replaced while the rejected request is in flight
		local response, message, code = send(o)
		if response and response.status == 401 then here:write("secret", "new\n") end
		return response, message, code
	end
	if cloud.single then
		say(cloud, { status = 401 }, ok(cloud, { three[1], three[2] }))
	else
		say(cloud, ok(cloud, { three[1] }, 2), { status = 401 }, ok(cloud, { three[2] }))
	end
	assert.same({ ["etcd-1"] = "live", ["etcd-2"] = "live" }, states(assert(look(ask))))
	local last
	local opens = cloud.login or cloud.list
	for _, request in ipairs(server:asked()) do
		-- Azure's concurrent request for power states has the list's prefix, and may arrive last with the old token.
		local concurrent = cloud.lists and not cloud.lists(request.body, request.path)
		if request.path:sub(1, #opens) == opens and not concurrent then last = json.encode(request.headers) .. request.body end
	end
	assert.truthy(last:find("new\"", 1, true), last)
end

with_token["picks up a rotated token_file when the old token gets status 403"] = function(cloud)
	local ask = provider(cloud, { token_file = here:write("secret", "revoked-token\n") })
	say(cloud, ok(cloud, three))
	assert(look(ask))
	here:write("secret", "rotated-token\n")
	server:say({ with = "revoked-token", answers = { { status = 403 } } }, { path = cloud.list, answers = { { body = cloud.page(three) } } })
	assert.equal(3, #assert(look(ask)).instances)
end

with_token["does not lock out a token that only lacked a permission"] = function(cloud)
	say(cloud, { status = 403 }, ok(cloud, three))
	local ask = provider(cloud)
	assert.equal("denied", select(3, look(ask)))
	assert.equal(3, #assert(look(ask)).instances)
end

with_token["names the token that may not do this"] = function(cloud)
	say(cloud, { status = 403, body = json.encode { message = "not yours" } })
	local _, why, code = look(provider(cloud))
	assert.equal("denied", code)
	assert.truthy(why:find("status 403: not yours; check the permissions of the token from " .. source(cloud), 1, true), why)
	assert.matches("check the permissions of the token from [^;]+$", why)
	assert.equal(1, listed(cloud))
end

describe("the contract of clouds:", function()
	lazy_setup(function()
		here = scratch.new()
		server = fake.start(here.dir)
	end)
	lazy_teardown(function()
		server:stop()
		here:remove()
	end)
	after_each(function()
		farewell.wait()
		if restore then restore() end
		if random then math.random = random end -- luacheck: ignore
		restore, random = nil, nil
	end)

	for name, cloud in pairs(clouds) do
		for what, holds in pairs(contract) do
			it(name .. " " .. what, function() holds(cloud, name) end)
		end
		for what, holds in pairs(cloud.several and with_several or {}) do
			it(name .. " " .. what, function() holds(cloud) end)
		end
		for what, holds in pairs(cloud.token and with_token or cloud.file and with_token or {}) do
			it(name .. " " .. what, function() holds(cloud, name) end)
		end
	end
end)
