-- A node reboots with another address, and an operator follows `diagnose`.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local history = require "spec.integration.history"
local json = require "core.json"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local private_network = require "spec.integration.private_network"
local tables = require "util.tables"
local world = require "spec.integration.world"

local NODES = { "a", "b", "c" }

local function issue(w, name)
	pki.issue(w.root .. "/ca", name, { w:address(name) })
end

-- Gives each node a certificate that covers only its own address.
local function use_tls(w, names)
	local dir = pki.authority(w.root .. "/ca")
	for _, name in ipairs(names) do issue(w, name) end
	pki.issue(dir, "client", { private_network.BRIDGE })
	w.scheme, w.tls = "https", { ca = dir .. "/ca.crt", cert = dir .. "/client.crt", key = dir .. "/client.key" }
	function w.policy.etcd(node)
		local files = ("ca = %q, cert = %q, key = %q, client_auth = true")
			:format(w.tls.ca, ("%s/%s.crt"):format(dir, node.name), ("%s/%s.key"):format(dir, node.name))
		return ([[{ data_dir = %q, connect_timeout = 1, scheme = "https", peer_scheme = "https", tls = { %s, %s } }]])
			:format(node.data, files, (files:gsub("([%l_]+ = )", "peer_%1")))
	end
end

-- Powers node c off, and gives it another address. Returns the old and the new one.
local function move(w)
	local old = w:address "c"
	w:kill "c"
	w.network:cut { old }
	w.machines.c.address = w.network:host()
	return old, w:address "c"
end

local function diagnose(w, name)
	local run = w:beside(name, "diagnose", { "--json" })
	run:exit(60)
	return json.decode(run:stdout())
end

-- Waits until the first advice has these addresses and words, and returns the report. No advice may blame the network.
local function await_advice(w, name, old, new, words)
	local report = world.wait(function()
		local found = diagnose(w, name)
		local first = found.advice[1]
		return first:find(old, 1, true) and first:find(new, 1, true) and first:find(words) and found,
			table.concat(found.advice, "\n")
	end, 15, ("the first advice on %s names both addresses, and %s"):format(name, words))
	assert.not_matches("firewall", table.concat(report.advice, "\n"))
	return report
end

local function assert_healthy(w, names, member_id)
	w:await_members("c", function(list) return list.by.c.peer == w:peer "c" end, 30, "the new peer URL is registered")
	w:converge(names)
	world.invariant(assert.equal, member_id, w:members("c").by.c.id)
	for name in names:gmatch "%S+" do
		world.await_match("^nothing", function() return diagnose(w, name).advice[1] end)
	end
end

describe("a node that reboots with another address", function()
	for command, start in pairs { supervise = kept.keep, run = function(w, name) return w:boot(name) end } do
		world.it(("is told that before its certificate, after a rejoin under %s"):format(command), function(w)
			local _ <close> = private_network.attach(w)
			use_tls(w, NODES)
			local list = { "a", "b", "c", lag = command == "run" and 1 or nil } -- a cloud's list may lag
			w:list(list)
			for _, name in ipairs(NODES) do start(w, name) end
			w:settle "a b c"
			w:kill "c"
			w:wipe "c"
			start(w, "c")
			w:settle "a b c"
			local id, old, new = w:members("a").by.c.id, move(w)
			w:list(list)
			await_advice(w, "c", old, new, "install a certificate that covers .* Then start the service")
			start(w, "c")
			local report = await_advice(w, "c", old, new, "install a certificate that covers .* Then restart the service")
			assert.matches("certificate .* is not valid for " .. new, report.advice[2])
			assert.not_matches("no restart", table.concat(report.advice, "\n"))
			await_advice(w, "b", old, new, "diagnose` on c")
			issue(w, "c")
			await_advice(w, "b", old, new, "restart etcd through etcd%-bootstrap on c")
			w:stop "c"
			start(w, "c")
			assert_healthy(w, "a b c", id)
		end)
	end

	for _, has_tls in ipairs { true, false } do
		world.it(("is told that after a rejoin if it no longer finds itself in the list, TLS %s"):format(has_tls), function(w)
			local _ <close> = private_network.attach(w)
			if has_tls then use_tls(w, NODES) end
			function w.policy.discover(node) return ("static { file = %q }"):format(node.list) end
			kept.founded(w, "a b c")
			w:kill "c"
			w:wipe "c"
			kept.keep(w, "c")
			w:settle "a b c"
			local id, old, new = w:members("a").by.c.id, move(w)
			local words = ("if its address has changed, .* replace %s with the new address in the instance list on every node"):format(old)
			await_advice(w, "c", old, new, words)
			kept.keep(w, "c")
			world.wait(function() return (diagnose(w, "c").supervise or {}).state ~= "boot" and diagnose(w, "c").data_dir.locked end,
				60, "etcd starts")
			await_advice(w, "c", old, new, words .. (has_tls and ", and install a certificate that covers" or ""))
			w:list(NODES)
			if has_tls then issue(w, "c") end
			w:stop "c"
			kept.keep(w, "c")
			assert_healthy(w, "a b c", id)
		end)
	end

	world.it("does not take its old address for a peer if it is the only voter", function(w)
		local _ <close> = private_network.attach(w)
		use_tls(w, { "c" })
		w:founded "c"
		local id, old, new = w:members("c").by.c.id, move(w)
		w:list { "c" }
		w:boot "c"
		local report = await_advice(w, "c", old, new, "install a certificate that covers .* Then restart the service")
		assert.is_nil(tables.find(tables.filter(report.checks, function(check) return check.name == "peer" end),
			"result", "failed"))
		issue(w, "c")
		w:stop "c"
		w:boot "c"
		await_advice(w, "c", old, new, "etcd%-bootstrap finish")
		history.command(w, "c", 0, "finish")
		assert_healthy(w, "c", id)
	end)

	world.it("is told to update an instance list that has the old address", function(w)
		local _ <close> = private_network.attach(w)
		kept.founded(w, "a b c")
		local id, old, new = w:members("a").by.c.id, move(w)
		kept.keep(w, "c"):says "cannot assign requested address"
		local report = await_advice(w, "c", old, new, "instance list on every node")
		assert.equal(1, #report.advice, table.concat(report.advice, "\n"))
		w:stop "c"
		w:list(NODES)
		await_advice(w, "c", old, new, "start the service, which registers the new peer URL")
		await_advice(w, "a", old, new, "diagnose` on c")
		kept.keep(w, "c")
		assert_healthy(w, "a b c", id)
	end)
end)
