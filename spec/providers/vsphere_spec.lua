-- The options of the provider vsphere; what it asks and makes of the answers is tried on a simulator
-- (spec/integration/cloud/vsphere_spec.lua).
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local log = require "core.log"
local scratch = require "spec.support.scratch"
local selection = require "cloud.vsphere.selection"
local task = require "core.task"
local vsphere = require "providers.vsphere"

describe("vsphere", function()
	local function given(more)
		local o = { server = "vc.example.com", user = "etcd", password = "x", role = "etcd" }
		for key, value in pairs(more) do o[key] = value or nil end
		return o
	end

	for words, more in pairs {
		["unknown option rol; did you mean role?"] = { rol = "x" }, ["server: expected HOST or HOST:PORT, without https://"] = { server = "https://vc" },
		["`server` or `endpoint` is required"] = { server = false }, ["user: expected a non-empty, single-line string"] = { user = false },
		["`password` or `password_file`, not both"] = { password_file = "/x" },
		["`insecure` cannot be combined with `ca` or `thumbprint`"] = { insecure = true, ca = "/x" },
		["a selector is required"] = { role = false },
		["thumbprint: expected a SHA-1 or SHA-256 thumbprint"] = { thumbprint = "AA:BB" },
		["keys: expected a table with only the fields `environment` and `role`"] = { keys = { stage = "x" } },
		['tags: expected a table with only string keys and values, such as { role = "etcd" }'] = { tags = { "x" } },
		["desired: expected a whole number"] = { desired = 0 },
		["endpoint: expected a URL"] = { server = false, endpoint = "https://me:pass@vc" },
	} do
		it("says " .. words, function()
			local fine, why = pcall(function() local f = vsphere(given(more)) return f end)
			assert.is_false(fine)
			assert.truthy(why:find(words, 1, true), why)
			assert.truthy(why:find("vsphere_spec.lua:", 1, true), why)
		end)
	end

	it("takes a URL for the server, and other keys for the tags", function()
		for _, more in ipairs { { server = false, endpoint = "https://vc.example.com:8443/sdk" }, { keys = { role = "Role", environment = "Stage" } } } do
			assert.is_function(vsphere(given(more)))
		end
	end)

	it("has no password where a variable is not set, and asks nobody", function()
		local list, why, code = vsphere(given { password = false }) {}
		assert.same({ nil, "auth" }, { list, code })
		assert.matches("no password for etcd", why)
		list, why, code = vsphere(given { password = false, password_file = "/nowhere" }) {}
		assert.same({ nil, "missing" }, { list, code })
		assert.matches("/nowhere", why)
	end)

	-- A running VM; `fields` override its properties.
	local function vm(name, addresses, fields)
		return build.with({ name = name, uuid = "", addresses = addresses, power_state = "poweredOn", connection_state = "connected" }, fields or {})
	end

	-- The provider for a search that finds these VMs, of which `own` may be this node.
	local function seeing(vms, own, more)
		local function find() return { vms = vms, own = own, deleted = {}, unreadable = {} } end
		return fresh("providers.vsphere", { ["sdk.vsphere"] = { finder = function() return find end } })(given(more or {}))
	end

	it("maps power and connection states to instance states", function()
		for _, case in ipairs {
			{ {}, "live" }, { { power_state = "poweredOff" }, "unknown" }, { { power_state = "suspended" }, "unknown" },
			{ { connection_state = "orphaned" }, "unknown" }, { { addresses = { hostname = "a" } }, "booting" },
			{ { mismatch = "has no role" }, "leaving" }, { { mismatch = "has no role", power_state = "poweredOff" }, "unknown" },
		} do
			local instance = assert(seeing({ v = vm("a", { private_v4 = "10.0.0.1" }, case[1]) }, { "v" }) {}).instances[1]
			assert.same({ case[2], case[1].mismatch }, { instance.state, instance.why })
		end
	end)

	it("knows this machine by its uuid, or by what the policy calls it where there is a copy or another cloud's machine", function()
		local machines = {
			["vm-1"] = vm("etcd-1", { private_v4 = "198.51.100.1" }, { uuid = "42-ab" }),
			["vm-2"] = vm("etcd-2", { private_v6 = "2001:db8::2" }),
		}
		assert.equal("etcd-2", assert(seeing(machines, { "vm-2" }) {}).self)
		for self, id in pairs { ["etcd-2"] = "etcd-2", ["198.51.100.1"] = "etcd-1", ["2001:DB8:0::2"] = "etcd-2", ["42-AB"] = "etcd-1" } do
			assert.equal(id, assert(seeing(machines, { "vm-1", "vm-2" }, { self = self }) { part = true }).self)
		end
		for _, mine in ipairs { {}, { "vm-1", "vm-2" } } do
			assert.matches("no listed instance has one of this node's", (select(2, seeing(machines, mine) {})))
			assert.is_nil(assert(seeing(machines, mine) { part = true }).self)
		end
	end)

	it("is the machine that is looked for, and not one of another network that has its address", function()
		local machines = {
			["vm-1"] = vm("web", { private_v4 = "10.0.0.1" }, { mismatch = "is in another folder" }),
			["vm-2"] = vm("etcd", { private_v4 = "10.0.0.1" }),
		}
		assert.equal("etcd", assert(seeing(machines, { "vm-1", "vm-2" }, { self = "10.0.0.1" }) {}).self)
	end)

	it("has no complete list while a machine has no address", function()
		local machines = {}
		for i = 1, 2 do machines["vm-" .. i] = vm("etcd-" .. i, { private_v4 = "10.0.0." .. i }) end
		assert.is_true(assert(seeing(machines, { "vm-1" }) {}).complete)
		machines["vm-2"].addresses = {}
		local list = assert(seeing(machines, { "vm-1" }) {})
		assert.same({ false, "etcd-2 has no address yet from VMware Tools" }, { list.complete, list.why })
	end)

	it("takes the best address, and warns once if several are equally good", function()
		local both = { "10.0.0.1", "10.9.0.1" }
		local ask = seeing({ v = vm("a", { private_v4 = both[2] },
			{ ranked_addresses = { private_v4 = both }, tied_addresses = both }) }, { "v" })
		local lines = scratch.logged(function()
			for _ = 1, 2 do
				local instance = assert(ask {}).instances[1]
				assert.same({ both[1], both }, { instance.addresses.private_v4, instance.other_addresses.private_v4 })
			end
		end)
		assert.equal(1, #lines)
		assert.matches("10.0.0.1, 10.9.0.1.*`network`", lines[1])
	end)

	it("offers a local address that VMware Tools omit, unless `network` excludes it", function()
		for network, offered in pairs { [false] = true, ["10.0.0.0/8"] = true, ["10.9.0.0/16"] = false, storage = false } do
			local ask = seeing({ v = vm("a", { private_v4 = "10.9.0.1" }) }, { "v" }, { network = network })
			assert.same(offered and { private_v4 = { "10.9.0.1", "10.0.0.1" } } or nil,
				assert(ask { address = "10.0.0.1" }).instances[1].other_addresses)
		end
	end)

	it("warns once of a password that others could read", function()
		local ask = seeing({ v = vm("a", {}) }, { "v" }, { insecure = true })
		local lines = scratch.logged(function()
			ask {}
			ask {}
		end)
		assert.equal(1, #lines)
		assert.matches("^warn: vsphere: with `insecure = true`, .*https://vc.example.com/sdk is not verified", lines[1])
	end)

	it("tells a machine of another folder from the one that has its name here", function()
		local machines = {
			["vm-1"] = vm("etcd-1", { private_v4 = "10.0.0.1" }, { mismatch = "is in another folder" }),
			["vm-2"] = vm("etcd-1", {}, { power_state = "poweredOff" }),
			["vm-3"] = vm("etcd-3", { private_v4 = "10.0.0.3" }),
			["vm-4"] = vm("web", {}, { mismatch = "is in another folder" }),
			["vm-5"] = vm("web", {}, { mismatch = "is in another folder" }),
		}
		local list, found = assert(seeing(machines, { "vm-3" }) {}), {}
		for i, one in ipairs(list.instances) do found[i] = one.name .. " " .. one.state end
		assert.same({ "etcd-1 unknown", "etcd-3 live", "vm-1 leaving", "vm-5 leaving", "web leaving" }, found)
	end)

	it("calls this machine by its name, though another folder has one that is called so", function()
		local machines = {}
		for i = 1, 2 do
			machines["vm-" .. i] = vm("etcd", { private_v4 = "10.0.0." .. i }, { mismatch = "is in another folder" })
		end
		local list = assert(seeing(machines, { "vm-2" }) {})
		assert.same({ "etcd", "10.0.0.2", "vm-1" }, { list.self, list.instances[1].addresses.private_v4, list.instances[2].id })
	end)

	it("has no host name for machines that all have that of their image", function()
		local machines = {}
		for i, hostname in ipairs { "image", "mine", "image" } do
			machines["vm-" .. i] = vm("etcd-" .. i, { private_v4 = "10.0.0." .. i, hostname = hostname })
		end
		local found = {}
		for i, one in ipairs(assert(seeing(machines, { "vm-1" }) {}).instances) do found[i] = one.addresses.hostname or "none" end
		assert.same({ "none", "mine", "none" }, found)
	end)

	describe("on a server", function()
		local opened, closed, failures, asked, server

		-- The provider where each look fails as the next of `failures` says, { code, fault, busy }, and succeeds after them.
		local function provider(more, time)
			local sdk = fresh("sdk.vsphere", {
				["core.task"] = time or task, ["util.backoff"] = fresh("util.backoff", { ["core.task"] = time or task }),
				["cloud.vsphere.soap"] = { open = function()
					opened = opened + 1
					return { begin = function() return true end, close = function() closed = closed + 1 end }
				end },
				["cloud.vsphere.survey"] = { read = function(session, o)
					asked = o
					local failure = table.remove(failures, 1)
					if failure then session.fault, session.busy = failure.fault, failure.busy end
					if failure then return nil, "no", failure.code end
					return { vms = { v = vm("a", { private_v4 = "10.0.0.1" }) }, own = { "v" }, deleted = {}, unreadable = {} }
				end },
			})
			return fresh("providers.vsphere", { ["sdk.vsphere"] = sdk })(given(more))
		end

		before_each(function()
			opened, closed, failures = 0, 0, {}
			server = provider { pause = 0 }
		end)

		it("keeps its session from look to look, until one fails", function()
			assert(server {})
			assert(server {})
			assert.same({ 1, 0 }, { opened, closed })
			failures = { { code = "denied" } }
			assert.same({ nil, "vsphere: no", "denied" }, { server {} })
			assert.same({ 1, 1 }, { opened, closed })
			assert(server {})
			assert.same({ 2, 1 }, { opened, closed })
		end)

		for _, code in ipairs { "timeout", "refused", "unreachable", "dns", "http", "parse", "throttled" } do
			it("asks again after " .. code, function()
				failures = { { code = code }, { code = code } }
				assert.equal("a", assert(server {}).self)
			end)
		end

		it("tells of a failure where the server wants to be left alone for longer than there is time", function()
			failures = { { code = "throttled", busy = 3600 } }
			assert.same({ nil, "vsphere: no", "throttled" }, { server {} })
		end)

		for _, fault in ipairs { "NotAuthenticated", "ManagedObjectNotFound" } do
			it("begins anew after " .. fault .. ", once", function()
				local failure = { code = "denied", fault = fault }
				failures = { failure }
				assert(server {})
				failures = { failure, failure }
				assert.same({ nil, "vsphere: no", "denied" }, { server {} })
			end)
		end

		it("waits up to twice as long after each failure, and tells of it after 8 seconds", function()
			local clock, pauses, random = 0, {}, math.random
			math.random = function() return 1 end -- luacheck: ignore
			finally(function() math.random = random end) -- luacheck: ignore
			for i = 1, 9 do failures[i] = { code = "timeout" } end
			local _, _, code = provider({ pause = 1 }, { now = function() return clock end, sleep = function(seconds)
				clock = clock + seconds
				table.insert(pauses, seconds)
			end }) {}
			assert.same({ "timeout", { 1, 2, 4 } }, { code, pauses })
		end)

		it("verifies whom it tells the password, unless told not to", function()
			assert(server {})
			assert.same({ verify = true }, asked.tls)
			assert(provider { ca = "/ca.pem" } {})
			assert.same({ verify = true, ca = "/ca.pem" }, asked.tls)
			scratch.logged(function() assert(provider { insecure = true } {}) end)
			assert.same({ verify = false }, asked.tls)
		end)

		it("does not try a password again that was refused, but another, and hides them", function()
			local here = scratch.new()
			finally(function() here:remove() end)
			local path = here:write("password", "the-old-one\n")
			local ask = provider { password = false, password_file = path }
			failures = { { code = "auth", fault = "InvalidLogin" } }
			for _ = 1, 2 do assert.equal("auth", select(3, ask {})) end
			assert.same({ 1, "the-old-one", "[secret]" }, { opened, asked.login, log.redact "the-old-one" })
			here:write("password", "new\r\n")
			assert(ask {})
			assert.equal("new", asked.login)
		end)

		it("looks for the environment and the role under the keys that the policy names", function()
			assert(provider { environment = "prod", keys = { role = "Role" } } {})
			assert.same({ tags_environment = "prod", Role = "etcd" }, asked.options)
		end)

		for endpoint, url in pairs { ["http://vc"] = "http://vc/sdk", ["http://vc/"] = "http://vc/sdk", ["http://vc/other/"] = "http://vc/other" } do
			it("asks at " .. url .. " where the policy says " .. endpoint .. ", and warns that the password is seen on the way", function()
				local lines = scratch.logged(function() assert(provider { server = false, endpoint = endpoint } {}) end)
				assert.same({ "warn: vsphere: sending the password to " .. url .. " in clear text; use https in the provider option `endpoint`" }, lines)
			end)
		end
	end)

	it("takes thumbprints of both kinds, with colons or without", function()
		for _, n in ipairs { 20, 32 } do
			for _, between in ipairs { ":", "" } do
				assert.equal("function", type(vsphere(given { thumbprint = ("ab"):rep(n, between) })))
			end
		end
	end)

	it("reads a name as a shell does, or as a pattern", function()
		for _, case in ipairs { { "etcd-*", "etcd-1", true }, { "etcd-*", "my-etcd-1", false }, { "etcd-?", "etcd-10", false },
			{ "etcd.1", "etcd-1", false }, { "^etcd%-%d+$", "etcd-10", true }, { "^etcd", "etcd-x", true }, { "a+b", "a+b", true } } do
			assert.equal(case[3], case[2]:find(selection.pattern(case[1])) ~= nil, case[1] .. " " .. case[2])
		end
	end)
end)
