-- names_spec.lua - N1 to N5: members whose peer URLs have host names.  What a name stands for is said by an
-- /etc/hosts of each machine's own, which takes the right to mount.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local json = require "core.json"
local pki = require "spec.integration.pki"
local world = require "spec.integration.world"

local BY_NAME <const> = "function(instance) return instance.id .. \".test\" end"

local UNMATCHED = "under another name on c. To allow its removal, start etcd-bootstrap there\netcd-bootstrap: info: waiting for c: "

describe("names", function()
	-- The wrap of every machine named, all names known: `elsewhere` has addresses that differ from the machines'.
	local function hosts(w, names, elsewhere)
		local lines, wraps = {}, {}
		for name in names:gmatch "%S+" do
			local address = elsewhere and elsewhere[name] or w:address(name)
			if address ~= "" then lines[#lines + 1] = address .. " " .. name .. ".test" end
		end
		for name in names:gmatch "%S+" do wraps[name] = w:hosts(name, lines) end
		return wraps
	end

	local function it(what, body)
		world.it(what, function(w)
			if not w:hosts("x", {}) then
				return print "    skipped: a private /etc/hosts needs the right to mount"
			end
			body(w)
		end)
	end

	-- A cluster of a, b, c at NAME.test:2380.
	local function founded(w)
		local wraps = hosts(w, "a b c")
		w:list { "a", "b", "c" }
		for name, wrap in pairs(wraps) do w:boot(name, { wrap = wrap, etcd = { address = BY_NAME } }) end
		w:converge "a b c"
		return wraps
	end

	local function still_by_name(w, name)
		assert.matches(("^https?://%s.test:2380$"):format(name), w:members("a").by[name].peer)
	end

	it("N1 intact data that is listed by a name which leads here keeps it, at every restart", function(w)
		local wraps = founded(w)
		w:stop "c"
		for _, why in ipairs { ", which has quorum", "confirmed by its member list" } do -- the second start is a quick one
			local run = w:boot("c", { wrap = wraps.c })
			world.wait(function() return w:health "c" end, 30, "c is back")
			assert.is_falsy(run:log():find("peer URL changed", 1, true), run:log())
			assert.is_truthy(run:log():find(why, 1, true), run:log())
			still_by_name(w, "c")
			w:stop "c"
		end
	end)

	it("N1 finish knows a healthy voter that is listed by a name, its gateway switched off", function(w)
		local wraps = founded(w)
		w:stop "c"
		local o = { wrap = wraps.c, policy = { exec = ("{ %q, \"--logger=zap\", \"--enable-grpc-gateway=false\" }"):format(world.etcd) } }
		w:boot("c", o)
		local finish = w:beside("c", "finish", o)
		assert.equal(0, finish:exit(60), finish:log())
	end)

	it("N1 a name that cannot be resolved is kept as well", function(w)
		founded(w)
		w:stop "c"
		local run = w:boot("c", { wrap = hosts(w, "a b c", { c = "" }).c })
		run:says("info: starting ", 30)
		assert.is_falsy(run:log():find("peer URL changed", 1, true), run:log())
		still_by_name(w, "c")
	end)

	it("N1 a machine whose own name is given to the loopback interface, as by Debian, finds its etcd, and keeps its address", function(w)
		local wraps = hosts(w, "a b c")
		wraps.c = w:hosts("c", { w:address "a" .. " a.test", w:address "b" .. " b.test", "127.0.1.1 c.test" })
		w:list { "a", "b", "c" }
		local etcd = { address = BY_NAME }
		for name, wrap in pairs(wraps) do w:boot(name, { wrap = wrap, etcd = etcd }) end
		w:converge "a b c"
		local finish = w:beside("c", "finish", { wrap = wraps.c, etcd = etcd, "--timeout", "20" })
		assert.equal(0, finish:exit(60), finish:log())
		w:stop "c"
		w:boot("c", { wrap = wraps.c, etcd = etcd }):says("confirmed by its member list", 30) -- without a look at the provider
		w:must_work "c"
		assert.equal(w:peer "c", w:env("c").ETCD_LISTEN_PEER_URLS)
	end)

	it("N2 a name that leads to another machine is replaced by the address", function(w)
		founded(w)
		w:stop "c"
		w:boot("c", { wrap = hosts(w, "a b c", { c = w.net .. ".99" }).c })
		world.wait(function()
			local seen = w:members "a"
			return seen and seen.by.c and seen.by.c.peer == w:peer "c"
		end, 30, "c's address is its own")
		w:converge "a b c"
	end)

	-- a and b by address; c, called third, by name.
	local function third(w)
		w:founded "a b"
		local wraps = hosts(w, "a b c d")
		for _, name in ipairs { "a", "b" } do -- who talk to third find it
			w:stop(name)
			w:boot(name, { wrap = wraps[name] })
		end
		w:converge "a b"
		w:member("c", "third", "http://c.test:2380", "a", { wrap = wraps.c, listen = w:peer "c" })
		w:kill "c"
		w:list { "a", "b", "c", "d", desired = 3 }
		return wraps
	end

	local function kept(w, wrap, why)
		local code, run = w:ends("d", { "--timeout", "5", wrap = wrap })
		assert.equal(3, code, run:log())
		assert.is_truthy(w:members("a").by.third)
		if why then assert.is_truthy(run:log():find(why, 1, true), run:log()) end
	end

	it("N3 a member is where its name leads, and where it leads nowhere it may be anywhere", function(w)
		local wraps = third(w)
		kept(w, wraps.d)
		kept(w, hosts(w, "a b c d", { c = "" }).d, UNMATCHED)
		kept(w, hosts(w, "a b c d", { c = "192.0.2.1" }).d, UNMATCHED)
		w:list { "a", "b", "d", desired = 3 }
		w:boot("d", { wrap = wraps.d })
		w:converge "a b d"
	end)

	it("N3 a member whose name leads to several machines is on one of them, not on all", function(w)
		third(w)
		local lines = {}
		for _, name in ipairs { "a", "b", "c" } do table.insert(lines, w:address(name) .. " all.test") end
		assert(cluster.change(w:client "a", "/v3/cluster/member/update",
			{ ID = w:members("a").by.a.id, peerURLs = json.list { "http://all.test:2380" } }))
		kept(w, w:hosts("d", lines), UNMATCHED)
	end)

	it("a resolver that hangs holds up nothing but what asks it, and is named", function(w)
		w:process("b", { "python3", "-c", "import socket, time\ns = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)\n"
			.. "s.bind(('127.0.0.99', 53))\nprint('ready', flush=True)\ntime.sleep(600)" })
		world.wait(function() return w.machines.b.run:stdout():find "ready" end, 20, "a name server is silent")
		world.write(w.root .. "/resolv.conf", "nameserver 127.0.0.99\n")
		local silent = { "unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', w.root .. "/resolv.conf" }
		w:list { "a", "b" }
		local _, status = w:ends("a", { verb = "status", wrap = silent, etcd = { address = BY_NAME } })
		local seconds = status:stdout():match "b.test:2379: DNS lookup timed out after (%d+) s"
		assert.is_true(tonumber(seconds) < 5, status:stdout()) -- after which the resolver itself tries again
	end)

	it("N4 a machine whose disk is lost finds its slot by the name that leads to it", function(w)
		local wraps = third(w)
		w:wipe "c"
		w:list { "a", "b", "c", desired = 3 }
		w:boot("c", { wrap = wraps.c })
		w:converge "a b c"
		assert.is_falsy(w:members("a").by.third)
	end)

	it("N5 a name is not replaced by an address that the peers' certificate is not for", function(w)
		local dir = pki.authority(w.root .. "/peers")
		pki.issue(dir, "peer", { "a.test", "b.test", "c.test", "127.0.0.1" }) -- from there etcd talks in this world
		w.etcd = { peer_scheme = "\"https\"", tls = ("{ peer_ca = %q, peer_cert = %q, peer_key = %q, peer_client_auth = true }")
			:format(dir .. "/ca.crt", dir .. "/peer.crt", dir .. "/peer.key") }
		founded(w)
		w:stop "c"
		local run = w:boot("c", { wrap = hosts(w, "a b c", { c = w.net .. ".99" }).c })
		world.wait(function() return w:health "c" end, 30, "c is back")
		assert.is_truthy(run:log():find("is not registered: the certificate in %S+ %(etcd%.tls%.peer_cert%)"), run:log())
		still_by_name(w, "c")
		w:must_put("a", "k", "v")
		w:must_get("c", "k", "v")
	end)

	it("a change that was sent is not repeated elsewhere if its connection breaks and the name is gone", function(w)
		local listener, address = dofile "spec/core/listener.lua", w:address "a"
		local _ <close> = setmetatable({}, { __close = listener.open(w.root, { { address = address, port = 8100, kind = "forgetful" } }) })
		local script = w.root .. "/change.lua"
		world.write(script, ([[
			local http = require "core.http"
			local _ <close> = http.hold()
			assert(http.request { url = "http://a.test:8100", keep = true })
			assert(io.open("/etc/hosts", "w")):close()
			local permit = { take = function() return { member_id = "255" } end }
			local via = { api = "/v3", endpoints = { "http://a.test:8100/die", "http://%s:8101" } }
			print(select(3, require "etcd.members".change(permit, "remove", via)))
		]]):format(address))
		local argv = w:hosts("a", { address .. " a.test" })
		local run = w:process("a", table.move({ world.binary, "lua", script }, 1, 3, #argv + 1, argv))
		assert.same({ 0, "http\n" }, { run:exit(), run:stdout() }, run:log())
	end)
end)
