-- vsphere_spec.lua - the provider vsphere against govmomi's simulator: who is listed and how, what it costs, and
-- what comes of everything that goes wrong.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local farewell = require "util.cleanup"
local http = require "core.http"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local sdk = require "sdk.vsphere"
local task = require "core.task"
local vcsim = require "spec.integration.vcsim"
local vsphere = require "providers.vsphere"
local world = require "spec.integration.world"

local function tagged(name, address, more)
	local one = { name = name, addresses = address and { address }, extra = { tags_environment = "prod", tags_role = "etcd" } }
	for key, value in pairs(more or {}) do one[key] = value end
	return one
end

-- Of eight virtual machines three are what is looked for, and run; one is off, one has no address.
local function eight()
	return {
		tagged("etcd-1", "127.9.0.1"), tagged("etcd-10", "127.9.0.10"), tagged("etcd-3", "127.9.0.3"),
		tagged("etcd-off", nil, { state = "poweredOff" }), tagged "etcd-new",
		tagged("etcd-image", nil, { template = true, state = "poweredOff" }),
		{ name = "web", addresses = { "127.9.0.7" }, extra = { tags_environment = "prod", tags_role = "web" } },
		{ name = "bare", addresses = { "127.9.0.8" } },
	}
end

local function options(v, more)
	local o = {
		server = v.server, user = vcsim.user, password = vcsim.password, environment = "prod", role = "etcd", self = "etcd-1",
		insecure = true, desired = 3, timeout = 5,
	}
	for key, value in pairs(more or {}) do o[key] = value or nil end
	return o
end

-- "name:state:address" of each, and what else the list says
local function listed(list)
	local words = {}
	for i, one in ipairs(list.instances) do
		words[i] = ("%s:%s:%s"):format(one.name, one.state, one.addresses.private_v4 or "-")
	end
	table.sort(words)
	return table.concat(words, " ")
end

vcsim.describe("vsphere", function(it)
	-- Runs the body with a simulator, and nothing of it may be left.
	local function with(o, body)
		local v = vcsim.start(o)
		local ok, why = xpcall(function()
			body(v)
			farewell.wait()
		end, debug.traceback)
		v:stop()
		if not ok then error(why, 0) end
	end

	-- What the provider says, without its warnings
	local function ask(v, more, missing)
		local list, why, code
		scratch.logged(function() list, why, code = vsphere(options(v, more)) { missing = missing or {} } end)
		farewell.wait()
		return list, why, code
	end

	it("lists who matches, with the states that they have", function()
		with({ machines = eight() }, function(v)
			local list
			local said = scratch.logged(function() list = assert(vsphere(options(v)) {}) end)
			assert.equal("etcd-10:live:127.9.0.10 etcd-1:live:127.9.0.1 etcd-3:live:127.9.0.3 etcd-new:booting:- "
				.. "etcd-off:unknown:-", listed(list))
			assert.same({ "etcd-1", false, "etcd-new has no address yet from VMware Tools", 3, "unknown" },
				{ list.self, list.complete, list.why, list.desired, list.gone })
			assert.matches("insecure = true", said[1])
			farewell.wait()
			assert.equal("Login CreateContainerView RetrievePropertiesEx RetrievePropertiesEx Logout", v:calls())
		end)
	end)

	it("looks again by the same session, until the end or until it is lost", function()
		with({ machines = eight(), faults = { { method = "RetrievePropertiesEx", skip = 4, count = 1 } } }, function(v)
			local find = vsphere(options(v))
			scratch.logged(function()
				for _ = 1, 3 do assert(find {}) end
			end)
			farewell.wait()
			local times = {}
			for call in v:calls():gmatch "%S+" do times[call] = (times[call] or 0) + 1 end
			assert.same({ Login = 2, CreateContainerView = 2, RetrievePropertiesEx = 7, Logout = 2 }, times)
			scratch.logged(function() assert(find {}) end)
			assert.matches("^Login ", v:calls())
		end)
	end)

	it("knows this machine by its uuid, its address or its whole name", function()
		with({ machines = eight() }, function(v)
			for _, given in ipairs { vcsim.uuid(2), "127.9.0.10", "etcd-10" } do
				assert.equal("etcd-10", assert(ask(v, { self = given })).self)
			end
			local list, why = ask(v, { self = "etcd-" })
			assert.is_nil(list)
			assert.matches('this node, "etcd%-", is not in the instance list', why)
			list = assert(ask(v, { self = "127.9.0.7" }))
			assert.matches("web:leaving:127.9.0.7", listed(list))
		end)
	end)

	it("need not have this machine where it is a part of a list", function()
		with({ machines = eight() }, function(v)
			scratch.logged(function()
				local find = vsphere(options(v, { self = "elsewhere" }))
				assert.is_nil(find {})
				local list = assert(find { part = true })
				assert.same({ 5 }, { #list.instances, list.self })
			end)
		end)
	end)

	it("reads thousands over several pages", function()
		with({ machines = eight(), more = 2000 }, function(v)
			assert.equal(5, #assert(ask(v)).instances)
			local _, pages = v:calls():gsub("ContinueRetrievePropertiesEx", "")
			assert.is_true(pages >= 2)
		end)
	end)

	it("selects by folder, by name and by other keys", function()
		with({ machines = eight() }, function(v)
			local none = { environment = false, role = false }
			local function found(more)
				for key, value in pairs(none) do more[key] = value end
				return listed(assert(ask(v, more)))
			end
			assert.equal("etcd-10:live:127.9.0.10 etcd-1:live:127.9.0.1", found { name = "etcd-1*" })
			assert.equal("etcd-10:live:127.9.0.10 etcd-1:live:127.9.0.1", found { name = "^etcd%-1%d*$" })
			assert.matches("web:live", found { folder = "/DC0/vm" })
			local list = assert(ask(v, { keys = { environment = "tags_role" }, environment = "web", role = false, self = vcsim.uuid(1) }))
			assert.equal("etcd-1:leaving:127.9.0.1 web:live:127.9.0.7", listed(list))
			assert.equal('has the VM advanced setting tags_role = "etcd", but discovery requires "web"', list.instances[1].why)
			local why, code
			list, why, code = ask(v, { role = "none" })
			assert.same({ nil, "missing" }, { list, code })
			assert.matches("no VM matches .*etcd@vsphere.local", why)
			list, why, code = ask(v, { folder = "/DC0/vm/none" })
			assert.same({ nil, "missing" }, { list, code })
			assert.matches('folder "/DC0/vm/none" does not exist', why)
		end)
	end)

	it("does without paths that have a key", function()
		with({ machines = eight(), faults = { { method = "RetrievePropertiesEx", count = 1, property = "config.extraConfig" } } }, function(v)
			assert.equal(5, #assert(ask(v)).instances)
		end)
	end)

	it("never tries a password again that was refused", function()
		with({ machines = eight() }, function(v)
			local find = vsphere(options(v, { password = "wrong" }))
			scratch.logged(function()
				for _ = 1, 3 do
					local list, why, code = find {}
					assert.same({ nil, "auth" }, { list, code })
					assert.matches("etcd@vsphere.local cannot log in", why)
					assert.is_nil(why:find "wrong")
				end
			end)
			farewell.wait()
			assert.equal("Login", v:calls())
		end)
	end)

	it("logs in once more when the session is lost half way", function()
		with({ machines = eight(), more = 1000, faults = { { method = "ContinueRetrievePropertiesEx", count = 1 } } }, function(v)
			assert.equal(5, #assert(ask(v)).instances)
			local calls = v:calls()
			assert.equal(2, select(2, calls:gsub("Login", "")))
			assert.equal(2, select(2, calls:gsub("Logout", "")))
		end)
	end)

	it("names the privilege that is missing", function()
		with({ machines = eight(), faults = { { method = "CreateContainerView", denied = "System.View" } } }, function(v)
			local list, why, code = ask(v)
			assert.same({ nil, "denied" }, { list, code })
			assert.matches("CreateContainerView failed: etcd@vsphere.local lacks the privilege System.View;", why)
		end)
	end)

	it("asks a host that has no vCenter", function()
		with({ machines = eight(), "-esx" }, function(v)
			assert.equal(5, #assert(ask(v)).instances)
			assert.matches("^Login RetrieveServiceContent Login ", v:calls())
		end)
	end)

	it("trusts a certificate by its authority or its thumbprint alone", function()
		local here = scratch.new()
		local function strict(v, more)
			more.insecure = false
			return ask(v, more)
		end
		local pair = pki.authority(here.dir .. "/ours")
		pki.issue(pair, "vc", { vcsim.next_address() })
		with({ machines = eight(), "-cert", pair .. "/vc.crt", "-key", pair .. "/vc.key" }, function(v)
			assert.truthy(strict(v, { ca = pair .. "/ca.crt" }))
			local list, why, code = strict(v, {})
			assert.same({ nil, "tls" }, { list, code })
			local shown = world.succeed("openssl", "x509", "-in", pair .. "/vc.crt", "-noout", "-fingerprint", "-sha256"):match "=(%S+)"
			assert.truthy(why:find("SHA-256 value and set it as `thumbprint`: " .. shown, 1, true), why)
			assert.equal("Login", v:calls():match "^%S+")
			assert.truthy(strict(v, { thumbprint = shown }))
			local short = world.succeed("openssl", "x509", "-in", pair .. "/vc.crt", "-noout", "-fingerprint", "-sha1"):match "=(%S+)"
			assert.truthy(strict(v, { thumbprint = short:gsub(":", ""):lower() }))
			v:calls()
			list, why, code = strict(v, { thumbprint = short:gsub("^..", short:find "^00" and "11" or "00") })
			assert.same({ nil, "tls" }, { list, code })
			assert.matches("not trusted", why)
			assert.equal("", v:calls())
		end)
		here:remove()
	end)

	it("selects by vSphere's own tags", function()
		with({ machines = eight() }, function(v)
			v:tag(1, "role", "etcd")
			v:tag(8, "stage", "prod")
			v:calls()
			assert.equal("etcd-1:live:127.9.0.1", listed(assert(ask(v, { environment = false, role = false, tags = { role = "etcd" } }))))
			local _, why, code = ask(v, { tags = { role = "web" } })
			assert.equal("missing", code)
			assert.matches('tag "web" not found', why)
			assert.matches("DELETE /rest/com/vmware/cis/session", v:calls())
		end)
	end)

	it("forgets a member only when no machine has its name, its uuid or its address", function()
		with({ machines = eight() }, function(v)
			local id = "node-" .. vcsim.uuid(3)
			local missing = {
				{ name = "etcd-3" }, { name = id }, { name = "web" }, { name = "bare" }, { name = "etcd-off" }, { name = "" },
				{ name = "moved", peer_urls = { "http://127.9.0.7:2380" } },
			}
			local list = assert(ask(v, {}, missing))
			-- The machine "web" is another group's, but for the member at its address; "bare" may have lost its marks.
			assert.same({ "web" }, list.forgotten)
			assert.matches("^bare:leaving:127.9.0.8 etcd%-10:live:%S+ etcd%-1:live:%S+ etcd%-3:live:%S+ etcd%-new:booting:%- "
				.. "etcd%-off:unknown:%- web:leaving:127.9.0.7$", listed(list))
			v:unregister(3)
			list = assert(ask(v, {}, missing))
			assert.same({ "etcd-3", id, "web" }, list.forgotten)
			assert.is_nil(listed(list):find("etcd-3", 1, true))
		end)
	end)

	it("logs out when it is ended by a signal", function()
		local here = scratch.new()
		with({ machines = eight(), delays = { RetrievePropertiesEx = 1000 } }, function(v)
			local o = options(v)
			local path = here:write("p.lua", ("return { discover = vsphere { server = %q, user = %q, password = %q, role = 'etcd', "
				.. "insecure = true }, etcd = { data_dir = %q } }"):format(o.server, o.user, o.password, here:path "data"))
			local run = assert(proc.spawn { world.binary, "status", path, stdout = "null", stderr = "null" })
			local calls = ""
			world.wait(function()
				calls = calls .. v:calls()
				return calls:find "RetrievePropertiesEx"
			end, 20, "it reads")
			run:kill "TERM"
			assert.equal(143, run:wait().status)
			world.wait(function() return v:calls():find "Logout" end, 5, "it logs out")
		end)
		here:remove()
	end)

	it("finds a powered-off, unselected VM whose name is part of the member name", function()
		local machines = { tagged("etcd-1", "127.9.0.1"), { name = "node03", state = "poweredOff" }, { name = "n4", state = "poweredOff" },
			{ name = "etcd", template = true, state = "poweredOff" } }
		with({ machines = machines }, function(v)
			local list = assert(ask(v, {}, { { name = "etcd-node03" }, { name = "etcd-n4" }, { name = "etcd-node030" } }))
			assert.same({ "etcd-node030" }, list.forgotten)
			assert.equal("etcd-1:live:127.9.0.1 n4:unknown:- node03:unknown:-", listed(list))
			assert.is_true(list.complete, list.why)
		end)
	end)

	it("accepts a datacenter as the folder", function()
		with({ machines = eight() }, function(v) assert.equal(5, #assert(ask(v, { folder = "/DC0" })).instances) end)
	end)
end)

local LOGIN, LOGOUT = "POST /rest/com/vmware/cis/session", "DELETE /rest/com/vmware/cis/session"

local function count(text, pattern) return select(2, text:gsub(pattern, "")) end

vcsim.describe("vsphere with tags", function(it)
	local send = http.request
	local server, find, tag, category, intercept

	-- Runs a test with the VMs a and b, of which a has the tag. `intercept` may change or answer a request.
	local function test(name, body)
		it(name, function()
			local running <close> = vcsim.start { machines = { { name = "a" }, { name = "b" } } }
			server, intercept = running, nil
			tag, category = server:tag(1, "role", "etcd")
			server:calls()
			find = sdk.finder({
				url = "https://" .. server.server .. "/sdk", user = vcsim.user, password = vcsim.password, insecure = true,
			}, { tags = { role = "etcd" }, self = "a" })
			rawset(http, "request", function(request) return intercept and intercept(request) or send(request) end)
			local _ <close> = setmetatable({}, { __close = function()
				rawset(http, "request", send)
				farewell.wait()
			end })
			body()
		end)
	end

	-- Returns the names of the selected VMs, or the error code.
	local function selected()
		local result, _, code = find()
		local names = {}
		for _, vm in pairs(result and result.vms or {}) do table.insert(names, vm.name) end
		return code or table.concat(names, " ")
	end

	local function fail_once(status)
		function intercept(request)
			if not request.url:find "/tagging/" then return nil end
			intercept = nil
			return { status = status, headers = {}, body = "" }
		end
	end

	test("logs in and searches 20 categories and 20 tags once for five discoveries", function()
		for i = 2, 20 do
			server:tag(2, "category" .. i, "other" .. i)
			server:attach(2, category, "tag" .. i)
		end
		server:calls()
		for _ = 1, 5 do assert.equal("a", selected()) end
		farewell.wait()
		local calls = server:calls()
		assert.same({ 59, 1, 1, 1 }, { count(calls, "/rest/"), count(calls, LOGIN), count(calls, LOGOUT), count(calls, "Login") })
	end)

	for change, apply in pairs {
		deleted = function() server:rest("DELETE", "tagging/tag/id:" .. tag) end,
		renamed = function() server:rest("PATCH", "tagging/tag/id:" .. tag, { update_spec = { name = "old" } }) end,
	} do
		test("fails after the tag was " .. change, function()
			assert.equal("a", selected())
			apply()
			assert.equal("missing", selected())
		end)

		test("follows a new tag with the name of one that was " .. change, function()
			assert.equal("a", selected())
			apply()
			server:attach(2, category, "etcd")
			assert.equal("b", selected())
		end)
	end

	test("follows a new category with the name of one that was renamed", function()
		assert.equal("a", selected())
		server:rest("PATCH", "tagging/category/id:" .. category, { update_spec = { name = "old" } })
		server:tag(2, "role", "etcd")
		assert.equal("b", selected())
	end)

	for _, status in ipairs { 401, 429 } do
		test("replaces the session and keeps the tag's ID after status " .. status, function()
			assert.equal("a", selected())
			fail_once(status)
			assert.equal("a", selected())
			farewell.wait()
			local calls = server:calls()
			assert.same({ 2, 2, 1 }, { count(calls, LOGIN), count(calls, LOGOUT), count(calls, "/category ") })
		end)
	end

	test("sends a password that is no longer valid only once", function()
		assert.equal("a", selected())
		local logins = 0
		function intercept(request)
			if request.headers.Authorization or (request.body or ""):find "<password>" then logins = logins + 1 end
			if request.url:find "/rest/" then return { status = 401, headers = {}, body = "" } end
			request.body = request.body:gsub("<password>", "%0old")
		end
		for _ = 1, 5 do assert.equal("auth", selected()) end
		assert.equal(1, logins)
	end)

	test("logs out if the discovery is cancelled during the login", function()
		local accepted, cancelled = task.event(), task.event()
		function intercept(request)
			if not request.headers.Authorization then return nil end
			local response = send(request)
			accepted:set()
			cancelled:wait()
			return response
		end
		local discovery = task.spawn(find)
		accepted:wait()
		discovery:cancel()
		cancelled:set()
		farewell.wait()
		assert.equal(1, count(server:calls(), LOGOUT))
	end)
end)
