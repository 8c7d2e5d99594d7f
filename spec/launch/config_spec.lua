-- From what the gate allowed to the ETCD_* values, and how machines are named and reached.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local check = require "script.check"
local config = require "launch.config"
local ids_of = require("core.etcd").identify
local identity = require "facts.identity"
local inventory = require "sdk.inventory"
local guarded = require "script.guarded"

-- A permit as the gate hands it out.
local function permit(allowed)
	return { take = function(_, action)
		if action ~= allowed.action then error("this permit is for " .. allowed.action) end
		return allowed
	end }
end

local function policy(etcd)
	local set = {
		data_dir = "/d", token = "t", scheme = "http", peer_scheme = "http", client_port = 2379,
		peer_port = 2380, address = "private_v4", tls = { verify = true }, extra = {},
	}
	for key, value in pairs(etcd or {}) do set[key] = value end
	return { etcd = set }
end

local function machines(o)
	local list = { { id = "i-b", name = "b", address = "10.0.0.2" }, { id = "i-a", name = "a", address = "10.0.0.1" } }
	for i, extra in ipairs(o or {}) do list[i + 2] = extra end
	return assert(inventory { self = "i-a", instances = list })
end

local function facts_of(p, inv)
	assert(identity.derive(p, inv))
	return {
		me = assert(identity.me(p, inv)), inventory = inv, clusters = {}, probes = {},
		data_dir = { state = "empty" },
	}
end

local function member(id, name, ip, t)
	return build.with({
		id = id, name = name, peer_urls = { ("http://%s:2380"):format(ip) },
		client_urls = name ~= "" and { ("http://%s:2379"):format(ip) } or {}, learner = false, started = name ~= "",
	}, t)
end

local function keys(made)
	local out = {}
	for i, pair in ipairs(made.pairs) do out[i] = pair[1] end
	return table.concat(out, " ")
end

local FOUNDING = {
	action = "new", cluster_id = "7", member_id = "8", token = "t-0123", learner = false,
	members = { { name = "b", peer_urls = { "http://10.0.0.2:2380" } }, { name = "a", peer_urls = { "http://10.0.0.1:2380" } } },
}

describe("identity.me", function()
	it("takes name and address from the instance", function()
		assert.same({
			id = "i-a", name = "a", address = "10.0.0.1", token = "t", peer_urls = { "http://10.0.0.1:2380" },
			client_urls = { "http://10.0.0.1:2379" },
		}, identity.me(policy(), machines()))
	end)

	it("asks the policy's functions", function()
		local me = assert(identity.me(policy {
			name = function(i) return "n-" .. i.id end, token = function(i) return i.zone .. "t" end,
			address = function(i) return i.addresses.private_v4:gsub("^10", "11") end,
		}, machines()))
		assert.same({ "n-i-a", "t", "11.0.0.1" }, { me.name, me.token, me.address })
	end)

	local v6 = { id = "i-c", address = "fd00::3" }
	local picks = {
		{ "private_v6", { id = "i-a", addresses = { private_v4 = "10.0.0.1", private_v6 = "fd00::1" } }, "fd00::1" },
		{ "192.168.0.0/16", { id = "i-a", addresses = { private_v4 = "10.0.0.1", public_v4 = "192.168.3.4" } }, "192.168.3.4" },
		{ "fd00::/8", { id = "i-a", addresses = { private_v4 = "10.0.0.1", private_v6 = "fd00::9" } }, "fd00::9" },
		{ "172.16.0.0/12", { id = "i-a", addresses = { private_v4 = "10.0.0.1" } }, nil },
	}
	for _, case in ipairs(picks) do
		it("picks " .. tostring(case[3]) .. " for " .. case[1], function()
			local inv = assert(inventory { self = "i-a", instances = { case[2], v6 } })
			assert.equal(case[3], assert(identity.me(policy { address = case[1] }, inv)).address)
		end)
	end

	it("brackets IPv6", function()
		local inv = assert(inventory { self = "i-c", instances = { v6 } })
		assert.same({ "http://[fd00::3]:2380" }, assert(identity.me(policy { address = "private_v6" }, inv)).peer_urls)
	end)

	for _, name in ipairs { "a,b", "a=b", "a\nb", "" } do
		it("refuses the name " .. name:gsub("%c", "?"), function()
			local me, why, code = identity.me(policy { name = function() return name end }, machines())
			assert.is_nil(me)
			assert.equal("parse", code)
			assert.truthy(why:find("invalid member name", 1, true), why)
		end)
	end

	it("says which function failed", function()
		local me, why, code = identity.me(policy { name = function() error "oh" end }, machines())
		assert.is_nil(me)
		assert.equal("usage", code)
		assert.truthy(why:find("etcd%.name %(.*config_spec%.lua:%d+%)"), why)
	end)
end)

describe("identity.derive", function()
	it("writes name and URLs into each instance", function()
		local inv = machines()
		assert(identity.derive(policy { scheme = "https", peer_port = 3380 }, inv))
		assert.same({ "b", "http://10.0.0.2:3380", "https://10.0.0.2:2379" },
			{ inv.instances[2].etcd_name, inv.instances[2].peer_url, inv.instances[2].client_url })
	end)

	it("leaves a machine without that address without URLs", function()
		local inv = machines { { id = "i-c", address = "fd00::3" } }
		assert(identity.derive(policy(), inv))
		assert.is_nil(inv.instances[3].peer_url)
	end)

	it("refuses two living machines with one name or address, not a dead one", function()
		local _, why = identity.derive(policy { name = function() return "x" end }, machines())
		assert.matches('^instances i%-a and i%-b have the same name, "x", .*etcd%.name', why)
		_, why = identity.derive(policy { address = function() return "10.9.9.9" end }, machines())
		assert.matches("^instances i%-a and i%-b have the same peer URL, http://10%.9%.9%.9:2380%. .*etcd%.address", why)
		assert(identity.derive(policy(), machines { { id = "i-z", name = "a", address = "10.0.0.1", state = "dead" } }))
	end)

	it("lets a dead machine be without a name, a live one not", function()
		local by_host = policy { name = function(instance) return instance.addresses.hostname or instance.name:match "^%l$" end }
		local inv = machines { { id = "i-z", state = "dead" } }
		assert(identity.derive(by_host, inv))
		assert.is_nil(inv.instances[3].etcd_name)
		assert.is_nil((identity.derive(by_host, machines { { id = "i-z" } })))
	end)
end)

describe("config.make", function()
	it("founds with exactly the list and the token of the permit, in the order of the contract", function()
		local p = policy()
		local made = assert(config.make(permit(FOUNDING), "new", facts_of(p, machines { { id = "i-c", address = "10.0.0.3" } }), p))
		assert.equal("ETCD_NAME ETCD_DATA_DIR ETCD_INITIAL_CLUSTER_STATE ETCD_INITIAL_CLUSTER ETCD_INITIAL_CLUSTER_TOKEN "
			.. "ETCD_INITIAL_ADVERTISE_PEER_URLS ETCD_LISTEN_PEER_URLS ETCD_LISTEN_CLIENT_URLS ETCD_ADVERTISE_CLIENT_URLS", keys(made))
		assert.same({
			ETCD_NAME = "a", ETCD_DATA_DIR = "/d", ETCD_INITIAL_CLUSTER_STATE = "new",
			ETCD_INITIAL_CLUSTER = "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380",
			ETCD_INITIAL_CLUSTER_TOKEN = "t-0123", ETCD_INITIAL_ADVERTISE_PEER_URLS = "http://10.0.0.1:2380",
			ETCD_LISTEN_PEER_URLS = "http://10.0.0.1:2380",
			ETCD_LISTEN_CLIENT_URLS = "http://10.0.0.1:2379,http://127.0.0.1:2379",
			ETCD_ADVERTISE_CLIENT_URLS = "http://10.0.0.1:2379",
		}, made.env)
		assert.same({ "http://10.0.0.1:2379", "http://10.0.0.2:2379" }, made.endpoints)
		assert.same({ "member", "new", "7", "8" }, { made.role, made.state, made.cluster_id, made.member_id })
	end)

	it("founds by the name, port and scheme of the claim, though the policy has come to say others", function()
		local cluster_id, ids = ids_of(FOUNDING.members, FOUNDING.token)
		local claimed = build.with(guarded.copy(FOUNDING), { cluster_id = cluster_id, member_id = ids[2] })
		local p = policy { name = "new-a", peer_port = 2390, peer_scheme = "https" }
		local env = assert(config.make(permit(claimed), "new", facts_of(p, machines()), p)).env
		assert.same({ "a", "http://10.0.0.1:2380", "http://10.0.0.1:2380" },
			{ env.ETCD_NAME, env.ETCD_INITIAL_ADVERTISE_PEER_URLS, env.ETCD_LISTEN_PEER_URLS })
	end)

	it("founds as well where the other founders have quorum already, and joins where others have come since", function()
		local cluster_id, ids = ids_of(FOUNDING.members, FOUNDING.token)
		local p = policy()
		local f = facts_of(p, machines())
		f.data_dir.claim = { kind = "founding", cluster_id = cluster_id, member_id = ids[2], list = FOUNDING.members, token = FOUNDING.token }
		f.cluster = { id = cluster_id, members = { member(ids[1], "b", "10.0.0.2"), member(ids[2], "", "10.0.0.1") } }
		local allowed = permit { action = "start", cluster_id = cluster_id, member_id = ids[2] }
		local env = assert(config.make(allowed, "start", f, p)).env
		assert.same({ "new", "t-0123", "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380" },
			{ env.ETCD_INITIAL_CLUSTER_STATE, env.ETCD_INITIAL_CLUSTER_TOKEN, env.ETCD_INITIAL_CLUSTER })
		f.cluster.members[1].id = "9"
		assert.equal("existing", config.make(allowed, "start", f, p).env.ETCD_INITIAL_CLUSTER_STATE)
	end)

	it("writes the TLS keys after, then the extra ones sorted, and only what is set", function()
		local p = policy {
			data_dir = false, extra = { ETCD_Z = "1", ETCD_A = "2" },
			tls = { cert = "c", key = "k", ca = "a", client_auth = true, auto = false, peer_cert = "pc", peer_key = "pk",
				peer_ca = "pa", peer_client_auth = true, peer_auto = true, probe_cert = "x", probe_key = "y" },
		}
		local made = assert(config.make(permit(FOUNDING), "new", facts_of(p, machines()), p))
		assert.equal("ETCD_NAME ETCD_INITIAL_CLUSTER_STATE", keys(made):match "^%S+ %S+")
		assert.equal("ETCD_ADVERTISE_CLIENT_URLS ETCD_CERT_FILE ETCD_KEY_FILE ETCD_TRUSTED_CA_FILE ETCD_CLIENT_CERT_AUTH "
			.. "ETCD_PEER_CERT_FILE ETCD_PEER_KEY_FILE ETCD_PEER_TRUSTED_CA_FILE ETCD_PEER_CLIENT_CERT_AUTH ETCD_PEER_AUTO_TLS "
			.. "ETCD_A ETCD_Z", keys(made):match "ETCD_ADVERTISE_CLIENT.*")
		assert.equal("true", made.env.ETCD_CLIENT_CERT_AUTH)
	end)

	local listening = {
		{ nil, "10.0.0.1", "http://10.0.0.1:2380", "http://10.0.0.1:2379,http://127.0.0.1:2379" },
		{ nil, "127.0.0.5", "http://127.0.0.5:2380", "http://127.0.0.5:2379" },
		{ nil, "fd00::1", "http://[fd00::1]:2380", "http://[fd00::1]:2379,http://127.0.0.1:2379" },
		{ nil, "::1", "http://[::1]:2380", "http://[::1]:2379" },
		{ nil, "FD00:0:0::00A", "http://[fd00::a]:2380", "http://[fd00::a]:2379,http://127.0.0.1:2379" },
		{ "any", "10.0.0.1", "http://0.0.0.0:2380", "http://0.0.0.0:2379" },
		{ "any", "fd00::1", "http://[::]:2380", "http://[::]:2379" },
		{ "10.9.9.9", "10.0.0.1", "http://10.9.9.9:2380", "http://10.9.9.9:2379" },
		{ { client = { "http://x:1", "http://y:2" } }, "10.0.0.1", "http://10.0.0.1:2380", "http://x:1,http://y:2" },
		{ { peer = { "http://x:1" } }, "10.0.0.1", "http://x:1", "http://10.0.0.1:2379,http://127.0.0.1:2379" },
	}
	for _, case in ipairs(listening) do
		it(("listens at %s of %s"):format(check.shown(case[1]), case[2]), function()
			local p = policy { listen = case[1], address = function() return case[2] end }
			local inv = assert(inventory { self = "i-a", instances = { { id = "i-a" } } })
			local made = assert(config.make(permit(FOUNDING), "new", facts_of(p, inv), p))
			assert.same({ case[3], case[4] }, { made.env.ETCD_LISTEN_PEER_URLS, made.env.ETCD_LISTEN_CLIENT_URLS })
			assert.equal(case[3], identity.peer_listen(p, facts_of(p, inv)))
		end)
	end

	it("founds nothing while this machine's name and address are unknown", function()
		local p = policy()
		local f = facts_of(p, machines())
		f.me = { peer_urls = {}, client_urls = {} }
		local made, why, code = config.make(permit(FOUNDING), "new", f, p)
		assert.same({ nil, "missing" }, { made, code })
		assert.matches("cannot determine the name of this node", why)
	end)

	it("never listens at a host name, which etcd refuses", function()
		local p = policy { address = "hostname" }
		local inv = assert(inventory { self = "i-a", instances = {
			{ id = "i-a", addresses = { hostname = "a.example", private_v4 = "10.0.0.1" } } } })
		local made = assert(config.make(permit(FOUNDING), "new", facts_of(p, inv), p))
		assert.same({ "http://10.0.0.1:2380", "http://a.example:2380" },
			{ made.env.ETCD_LISTEN_PEER_URLS, made.env.ETCD_INITIAL_ADVERTISE_PEER_URLS })
		assert.equal("http://10.0.0.1:2380", identity.peer_listen(p, facts_of(p, inv)))
	end)

	local function start(members, t)
		local p = policy()
		local f = facts_of(p, machines())
		f.clusters = { { id = "7", members = members } }
		for key, value in pairs(t or {}) do f[key] = value end
		return config.make(permit { action = "start", cluster_id = "7", member_id = "18446744073709551615" }, "start", f, p)
	end

	it("joins with every member listed, unstarted ones too, each under a name of its own", function()
		local made = assert(start({
			member("18446744073709551615", "", "10.0.0.1"), member("255", "", "10.0.0.9"), member("16", "b", "10.0.0.2"),
		}, { cluster = { id = "9", members = { member("1", "x", "10.0.0.8") } } }))
		assert.equal("existing", made.env.ETCD_INITIAL_CLUSTER_STATE)
		assert.equal("a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,id-ff=http://10.0.0.9:2380", made.env.ETCD_INITIAL_CLUSTER)
		assert.equal("t", made.env.ETCD_INITIAL_CLUSTER_TOKEN)
	end)

	it("listens where its member is listed, and names the clients' URLs of members that no machine has", function()
		local me = { name = "a", address = "127.0.0.9", addresses = { "127.0.0.9", "127.0.0.5" },
			peer_urls = { "http://127.0.0.9:2380" }, client_urls = { "http://127.0.0.9:2379" } }
		local function made(mine)
			return assert(start({ member("18446744073709551615", "a", mine), member("16", "x", "10.0.0.7") }, { me = me }))
		end
		assert.equal("http://127.0.0.9:2380,http://127.0.0.5:2380", made "127.0.0.5".env.ETCD_LISTEN_PEER_URLS)
		assert.equal("http://127.0.0.9:2380", made "127.0.0.9".env.ETCD_LISTEN_PEER_URLS)
		assert.same({ "http://10.0.0.7:2379", "http://127.0.0.9:2379" }, made "127.0.0.9".endpoints)
	end)

	it("gives way to the id where a name is used twice, mine first", function()
		local made = assert(start {
			member("16", "a", "10.0.0.2"), member("17", "x", "10.0.0.3"), member("18", "x", "10.0.0.4"),
			member("18446744073709551615", "old", "10.0.0.1"),
		})
		assert.equal("a=http://10.0.0.1:2380,id-10=http://10.0.0.2:2380,id-12=http://10.0.0.4:2380,x=http://10.0.0.3:2380",
			made.env.ETCD_INITIAL_CLUSTER)
	end)

	it("listens for HTTP at a port of its own", function()
		local p = policy { http_port = 2378 }
		local made = assert(config.make(permit(FOUNDING), "new", facts_of(p, machines()), p))
		assert.equal("http://10.0.0.1:2378,http://127.0.0.1:2378", made.env.ETCD_LISTEN_CLIENT_HTTP_URLS)
		assert.equal("http://10.0.0.1:2379", made.env.ETCD_ADVERTISE_CLIENT_URLS)
		local f = { me = { name = "i" }, cluster = { id = "7", endpoints = { "http://b:2378" }, members = {} } }
		assert.same({ "http://b:2379" }, config.standby(f, p).endpoints)
		local by_variable = policy { extra = { ETCD_LISTEN_CLIENT_HTTP_URLS = "http://0.0.0.0:2378" } }
		assert.same({ "http://b:2379" }, config.standby(f, by_variable).endpoints)
		for version, fits in pairs { ["3.4.24"] = false, ["3.4.25"] = true, ["3.5.0"] = false, ["3.5.7"] = false, ["3.5.8"] = true, ["3.7.0"] = true } do
			assert.equal(fits, config.unsplit(p, version) == nil, version)
		end
		assert.is_nil(config.unsplit(p, nil) or config.unsplit(policy(), "3.4.0"))
	end)

	it("names by the id whoever has a name that no output can hold", function()
		local made = assert(start {
			member("18446744073709551615", "a", "10.0.0.1"), member("16", "node one", "10.0.0.2"), member("17", "x=y", "10.0.0.3"),
			member("21", "id-12", "10.0.0.7"), member("22", "id-12-2", "10.0.0.8"),
			member("18", "b,c", "10.0.0.4"), member("19", "id-10", "10.0.0.5"), member("20", "id-14-2", "10.0.0.6"),
		})
		local names = {}
		for name in made.env.ETCD_INITIAL_CLUSTER:gmatch "([^,]*)=http" do names[#names + 1] = name end
		assert.same({ "a", "id-10", "id-11", "id-12", "id-12-2", "id-12-3", "id-13", "id-14-2" }, names)
	end)

	it("lists the URLs as they are advertised, but for those that no output can hold", function()
		local made = assert(start {
			member("18446744073709551615", "a", "10.0.0.1"),
			member("16", "b", "10.0.0.2", { advertised = { "http://10.0.0.2:0", "http://10.0.0.2:2380", "http://h:1?a,b" } }),
		})
		assert.equal("a=http://10.0.0.1:2380,b=http://10.0.0.2:0,b=http://10.0.0.2:2380", made.env.ETCD_INITIAL_CLUSTER)
	end)

	it("knows the lists that a new etcd refuses", function()
		local twins = { member("16", "a", "10.0.0.1"), member("17", "b", "10.0.0.1") }
		assert.matches("members 10 and 11 both advertise the peer URL http://10.0.0.1:2380,", config.unlistable(twins))
		local odd = { member("16", "a", "10.0.0.1", { advertised = { "http://h:1?a,b" } }) }
		assert.matches("member 10 advertises a peer URL with characters", config.unlistable(odd))
		twins[2].peer_urls[2] = "http://10.0.0.2:2380"
		assert.matches("members 10 and 11 both advertise", config.unlistable(twins))
		table.remove(twins[2].peer_urls, 1)
		assert.is_nil(config.unlistable(twins))
	end)

	it("sorts by bytes, not by letters", function()
		local made = assert(start {
			member("18446744073709551615", "a", "10.0.0.1"), member("16", "B", "10.0.0.2"), member("17", "Z-1", "10.0.0.3"),
		})
		assert.truthy(made.env.ETCD_INITIAL_CLUSTER:find "^B=.*,Z%-1=.*,a=")
	end)

	local MINE = { state = "member", cluster_id = "7", member_id = "18446744073709551615" }

	describe("when nobody can be asked", function()
		local ALLOWED = { action = "start", cluster_id = "7", member_id = "18446744073709551615" }
		local p, f, last

		before_each(function()
			p = policy()
			f = facts_of(p, machines())
			last = assert(config.make(permit(FOUNDING), "new", f, p))
			f.data_dir = MINE
		end)

		local function again()
			return config.make(permit(ALLOWED), "start", f, p, { last = function() return last end })
		end

		it("lists no peers for hidden data, nor if the responding peer does not know this node", function()
			f.data_dir = { state = "hidden" }
			for _, members in ipairs { {}, { member("16", "b", "10.0.0.2"), member("17", "c", "10.0.0.3") } } do
				f.clusters = { { id = "7", members = members } }
				local made = assert(again())
				assert.same({ "existing", "a=http://10.0.0.1:2380" }, { made.state, made.env.ETCD_INITIAL_CLUSTER })
			end
		end)

		it("keeps the last configuration", function()
			last.member_id = MINE.member_id
			assert.same(last, again())
		end)

		it("keeps it even when this machine does not know itself", function()
			f.me = identity.me(p)
			assert.equal(last, again())
		end)

		it("takes up the policy's present settings", function()
			p.etcd.extra.ETCD_X = "1"
			f.me = guarded.copy(f.me)
			f.me.peer_urls = { "http://10.0.0.77:2380" }
			last.endpoints = { "http://10.0.0.9:2379" }
			local made = assert(again())
			assert.same(last.endpoints, made.endpoints)
			assert.same({ "1", "http://10.0.0.77:2380", "new", last.env.ETCD_INITIAL_CLUSTER },
				{ made.env.ETCD_X, made.env.ETCD_INITIAL_ADVERTISE_PEER_URLS, made.state, made.env.ETCD_INITIAL_CLUSTER })
		end)

		it("does not use one of another cluster or another name", function()
			last.cluster_id = "9"
			assert.equal("a=http://10.0.0.1:2380", assert(again()).env.ETCD_INITIAL_CLUSTER)
			last.cluster_id, last.name = "7", "z"
			assert.equal("a=http://10.0.0.1:2380", assert(again()).env.ETCD_INITIAL_CLUSTER)
		end)
	end)

	it("lists the founders that the disk names when nothing else is known", function()
		local f = { data_dir = guarded.copy(MINE) }
		f.data_dir.founders = { { id = "16", name = "b", peer_urls = { "http://b:1" } },
			{ id = MINE.member_id, name = "a", peer_urls = { "http://a:1" } } }
		assert.equal("a=http://a:1,b=http://b:1", assert(start({}, f)).env.ETCD_INITIAL_CLUSTER)
	end)

	it("takes this machine's name from its member where nobody else tells it", function()
		local me = { address = "10.0.0.1", peer_urls = { "http://10.0.0.1:2380" }, client_urls = {}, token = "t" }
		local members = { member("16", "b", "10.0.0.2"), member("18446744073709551615", "old", "10.0.0.1"), member("17", "c", "10.0.0.3") }
		assert.equal("old", assert(start(members, { me = me })).env.ETCD_NAME)
		me.address = nil
		assert.matches("cannot determine the address of this node", select(2, start(members, { me = me })))
	end)

	it("says what is missing when this machine is not known", function()
		local p = policy()
		local f = { me = identity.me(p), clusters = {}, data_dir = MINE }
		local made, why, code = config.make(permit { action = "start", cluster_id = "7" }, "start", f, p)
		assert.is_nil(made)
		assert.equal("missing", code)
		assert.truthy(why:find("cannot determine the name of this node", 1, true), why)
	end)

	it("has the members' addresses for a standby, and nothing that is written unasked", function()
		local f = { me = { name = "i-p" }, cluster = { id = "7", endpoints = { "http://b:1", "http://c:1" },
			version = "3.6.0", members = { member("9", "b", "10.0.0.2"), member("17", "", "10.0.0.3") } } }
		local made = config.standby(f, policy())
		assert.same({ "standby", "i-p", {}, { "http://b:1", "http://c:1" }, 2 },
			{ made.role, made.name, made.pairs, made.endpoints, #made.initial_cluster })
		assert.same({ ETCD_NAME = "i-p", ETCD_GATEWAY_ENDPOINTS = "http://b:1,http://c:1" }, made.env)
		f.me.etcd_version = "3.5.9"
		assert.same({ ETCD_NAME = "i-p", ETCD_INITIAL_CLUSTER_STATE = "existing", ETCD_PROXY = "on",
			ETCD_INITIAL_CLUSTER = "b=http://10.0.0.2:2380,id-11=http://10.0.0.3:2380" }, config.standby(f, policy()).env)
		f.cluster = nil
		assert.same({ {}, {}, "3.5.9" }, { config.standby(f, policy()).env, config.standby(f, policy()).endpoints, config.standby(f, policy()).version })
	end)

	it("tells beforehand which variables there will be", function()
		local p, f = policy { extra = { ETCD_X = "1" }, tls = { cert = "/c", key = "/k" } }, facts_of(policy(), machines())
		local made = assert(config.make(permit(FOUNDING), "new", f, p))
		local known, there = {}, {}
		for key in pairs(config.made_up(p, "founder").env) do known[key] = true end
		for key in pairs(made.env) do there[key] = true end
		assert.same(there, known)
		p.etcd.data_dir = false
		assert.is_nil(config.made_up(p, "founder").env.ETCD_DATA_DIR)
	end)

	it("rehearses a founding as it will be", function()
		local p, f = policy(), facts_of(policy(), machines())
		f.founding = { list = FOUNDING.members, token = "t-0123", cluster_id = "7", member_id = "8" }
		assert.same(assert(config.make(permit(FOUNDING), "new", f, p)), config.rehearsal(f, p))
	end)

	it("rehearses a slot as it will be, but for the id that it has not got yet", function()
		local p, f = policy(), facts_of(policy(), machines())
		local others = { member("9", "b", "10.0.0.2"), member("10", "", "10.0.0.3") }
		f.cluster, f.founding = { id = "7", members = others }, { list = FOUNDING.members }
		local made = config.rehearsal(f, p)
		f.cluster = { id = "7", members = { others[1], others[2], member("1", "", "10.0.0.1") } }
		f.clusters = { f.cluster }
		local later = assert(config.make(permit { action = "start", cluster_id = "7", member_id = "1" }, "start", f, p))
		assert.same(later, made)
		assert.same(later, config.rehearsal(f, p))
	end)

	it("makes up a founder, one that joins and one that stands by, by the policy's name and token", function()
		local function made_up(as, etcd)
			local made = config.made_up(policy(etcd), as)
			return { made.name, made.state, made.env.ETCD_INITIAL_CLUSTER_TOKEN, made.endpoints, made.env.ETCD_PROXY }
		end
		local all = { "http://192.0.2.1:2379", "http://192.0.2.2:2379", "http://192.0.2.3:2379" }
		assert.same({ "n", "new", "t-00000000", all }, made_up("founder", { name = "n" }))
		assert.same({ "a", "existing", "etcd-cluster", all }, made_up("joiner", { name = error, token = error }))
		assert.same({ "a", nil, nil, all, "on" }, made_up "standby")
		assert.is_nil(made_up("standby", { version = "3.6.0" })[5])
		assert.equal("n=http://192.0.2.1:2380,n-b=http://192.0.2.2:2380,n-c=http://192.0.2.3:2380",
			config.made_up(policy { name = "n" }, "founder").env.ETCD_INITIAL_CLUSTER)
	end)

	it("asks this machine's etcd where that listens, though the others know another URL", function()
		local f = { me = { client_urls = { "http://127.0.0.9:2379" } } }
		local function asks(...) return identity.own_client(policy { listen = { client = { ... } } }, f) end
		assert.equal("http://127.0.0.1:2379", asks "http://127.0.0.1:2379")
		assert.equal("http://127.0.0.9:2379", asks("http://127.0.0.1:2379", "http://127.0.0.9:2379"))
		assert.equal("http://127.0.0.9:2379", asks "http://0.0.0.0:2379")
		assert.equal("http://127.0.0.9:2379", identity.own_client(policy(), f))
		f.me.client_urls = { "http://203.0.113.9:2379" } -- translated, say
		assert.equal("http://203.0.113.9:2379", asks "http://127.0.0.1:2379")
	end)

	it("listens where the others still dial this machine as well, by an address or by a name", function()
		local me = { name = "a", address = "127.0.0.9", addresses = { "127.0.0.9", "127.0.0.5", "203.0.113.5", "a.example" } }
		local f = { me = me, inventory = { resolved = { ["b.example"] = { "127.0.0.5" } } } }
		local function dialled(...) return identity.still_dialled(f, { ... }) end
		assert.same({ "http://127.0.0.5:2380" }, dialled "http://127.0.0.5:2380")
		assert.same({ "http://127.0.0.5:2380" }, dialled "http://b.example:2380")
		assert.same({}, dialled("http://127.0.0.9:2380", "http://127.0.0.7:2380", "http://203.0.113.5:2380", "http://a.example:2380"))
	end)

	it("answers the roll call where the others ask, though etcd will listen elsewhere as well", function()
		local f = { me = { address = "10.0.0.1", peer_urls = { "http://10.0.0.1:2380" } } }
		local function answers(...) return identity.peer_listen(policy { listen = { peer = { ... } } }, f) end
		assert.equal("http://10.0.0.1:2380", answers("http://192.0.2.1:2380", "http://10.0.0.1:2380"))
		assert.equal("http://0.0.0.0:2380", answers("http://127.0.0.1:2381", "http://0.0.0.0:2380"))
		assert.equal("http://127.0.0.1:2380", answers "http://127.0.0.1:2380")
	end)

	it("answers the roll call at its own address where etcd will listen at every one", function()
		local f = { me = { address = "127.0.0.9", peer_urls = { "http://127.0.0.9:2380" } } }
		assert.equal("http://127.0.0.9:2380", identity.peer_listen(policy { listen = "any" }, f))
		f.me = { address = "203.0.113.9", peer_urls = { "http://203.0.113.9:2380" } } -- translated, say
		assert.equal("http://0.0.0.0:2380", identity.peer_listen(policy { listen = "any" }, f))
	end)
end)
