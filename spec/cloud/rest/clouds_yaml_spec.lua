-- clouds.yaml and its companions must lead to the same login, TLS options and compute endpoint as with openstacksdk.
-- OPENSTACK_PYTHON selects an interpreter with another release than Debian's.
-- SPDX-License-Identifier: MIT
local exchange = require "cloud.rest.exchange"
local fake = require "spec.cloud.aws.fake"
local json = require "core.json"
local keystone = require "cloud.rest.keystone"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local task = require "core.task"

local endpoints = {}
for _, region in ipairs { "north", "south", "7" } do
	for _, interface in ipairs { "public", "internal" } do
		table.insert(endpoints, { region = region, region_id = region, interface = interface,
			url = ("http://127.0.0.1:1/%s/%s"):format(region, interface) })
	end
end
local ISSUED = { token = { expires_at = "2999-01-01T00:00:00Z", catalog = { { type = "compute", endpoints = endpoints } } } }

-- A file with one cloud. `auth` and `rest` are lines to add inside and after its auth section.
local function cloud(auth, rest)
	return "clouds:\n  prod:\n    auth:\n      auth_url: http://127.0.0.1:1/v3\n      " .. auth:gsub("\n", "\n      ")
		.. "\n    " .. (rest or ""):gsub("\n", "\n    ") .. "\n"
end

local USER = "username: ops\nproject_name: etcd\ndomain_name: corp\n"
local LOGIN = USER .. "password: hunter2\n"
local FLOW = '{"auth_url": "http://127.0.0.1:1/v3", "user_id": "u1", "project_id": "p1", "password": "hunter2"}'

local cases = {}
local function case(name, files) table.insert(cases, { name = name, files = files }) end

for _, value in ipairs {
	"'#hunter2'", "'hunter2' # see 'wiki'", "hunter#2 # note", [["hun\"ter\u00e9\t2"]], "'hunter''s'", "|\n  hunter2",
	">-\n  hunter\n  two", "hunter\n  two", "\n  hunter2", "!!str 0123456", "0123456", "0987654", "1_000_000", "0x1f2f3f",
	"1234.50", "12e345", "12345678901234567890123456789012", "'{region_name}'", "&secret hunter2", "pässwört", "'null'",
} do
	case("password: " .. value, { ["clouds.yaml"] = cloud(USER .. "password: " .. value) })
end
for _, rest in ipairs {
	"regions: [south, north]", "regions:\n- south", "regions:\n- name: south\n  values: {interface: internal}",
	"regions:\n- name: south\n  values:\n    auth: {username: other}", "region_name: north\nregions: [south]",
	"region_name: south,north", "region_name: [south]", "region-name: south", "region_name: 7", "region_name: ''",
	"compute_region_name: south", "interface: internalURL", "endpoint_type: internal", "compute_interface: internal",
	"interface: [admin, internal]", "compute_endpoint_override: http://127.0.0.1:1/own", "networks: []\nextra: {}",
	"verify: no", "verify: False", "insecure: true", "cacert: /ca.pem", "cacert: ~", "cert: /c.pem\nkey: /k.pem",
	"username: outer", "auth_type: v3password", "'interface' : internal",
} do
	case(rest, { ["clouds.yaml"] = cloud(LOGIN, rest) })
end
for _, pair in ipairs {
	{ LOGIN .. "user_domain_name: staff" }, { LOGIN .. "project_id: p1" }, { LOGIN .. "password: the-last-one" },
	{ LOGIN .. "project-domain-id: d1" }, { LOGIN .. "user_id: u1" }, { USER, "password: hunter2" },
	{ "username: ops\npassword: hunter2\ntenant_name: old\ndomain_id: d1" },
	{ "username: ops\npassword: hunter2\nproject_name: etcd\ndefault_domain_name: corp" },
	{ "user_id: u1\npassword: hunter2" }, { "user_id: u1\npassword: hunter2\ndomain_id: d1" },
	{ "user_id: u1\npassword: hunter2\ntrust_id: t1" }, { "user_id: u1\npassword: hunter2\nsystem_scope: all" },
	{ "application_credential_id: a1\napplication_credential_secret: hunter2", "auth_type: v3applicationcredential" },
	{ LOGIN .. "auth_url: http://127.0.0.1:1/{region_name}/v3", "region_name: south" },
} do
	case(table.concat(pair, "\n"), { ["clouds.yaml"] = cloud(pair[1], pair[2]) })
end
case("clouds.yml", { ["clouds.yml"] = cloud(LOGIN) })
case("clouds.json", { ["clouds.json"] = '{"clouds": {"prod": {"auth": ' .. FLOW .. "}}}" })
case("a BOM and CRLF", { ["clouds.yaml"] = "\xEF\xBB\xBF" .. cloud(LOGIN):gsub("\n", "\r\n") })
case("document markers", { ["clouds.yaml"] = "%YAML 1.1\n---\n" .. cloud(LOGIN) .. "...\n" })
case("merge keys", { ["clouds.yaml"] = "base: &base " .. FLOW .. "\n" .. cloud "user_id: u2\n<<: [{project_id: p2}, *base]" })
case("secure.yaml", { ["clouds.yaml"] = cloud(USER), ["secure.yaml"] = cloud "password: hunter3" })
case("secure.yml over clouds.yaml", { ["clouds.yaml"] = cloud(LOGIN), ["secure.yml"] = cloud "password: hunter3" })
case("an empty secure.yaml", { ["clouds.yaml"] = cloud(LOGIN), ["secure.yaml"] = "" })
case("a secret of another cloud with the same anchor", {
	["clouds.yaml"] = "clouds:\n  test: &both {auth: " .. FLOW .. "}\n  prod: *both",
	["secure.yaml"] = "clouds: {test: {auth: {password: hunter3}}}",
})
case("a profile", {
	["clouds.yaml"] = "clouds: {prod: {profile: ours, auth: {user_id: u2}}}",
	["clouds-public.yaml"] = "public-clouds: {ours: {regions: [south], auth: " .. FLOW .. "}}",
})

describe("clouds.yaml", function()
	local here, expected

	local function write(home, files)
		for name, text in pairs(files) do here:write(("%s/.config/openstack/%s"):format(home, name), text) end
		return here:path(home)
	end

	-- Returns what a login sends, in the form that openstacksdk.py prints.
	local function login(environment)
		local ask, restore, sent = exchange.ask, fake.environment(environment), nil
		exchange.ask = function(request) ---@diagnostic disable-line: duplicate-set-field
			sent = request
			return ISSUED, { headers = { ["x-subject-token"] = "issued" } }
		end
		local session = keystone.session {}
		local _, token, message = scratch.logged(session.token, nil, task.now() + 5)
		exchange.ask = ask
		restore()
		if not token or not sent then return nil, message end
		return { url = sent.url, body = sent.body, compute = session.compute, verify = sent.tls.verify and (sent.tls.ca or true),
			cert = sent.tls.cert and { sent.tls.cert, sent.tls.key } or false }
	end

	lazy_setup(function()
		here = scratch.new()
		local command = { os.getenv "OPENSTACK_PYTHON" or "/usr/bin/python3", "spec/cloud/rest/openstacksdk.py",
			json.encode(ISSUED), timeout = 120 }
		for i, one in ipairs(cases) do table.insert(command, write(i, one.files) .. "/.config/openstack") end
		local result = assert(proc.run(command))
		assert.equal(0, result.status, result.stderr:sub(-2000))
		expected = assert(json.decode(result.stdout))
	end)
	lazy_teardown(function() here:remove() end)

	for i, one in ipairs(cases) do
		it("agrees with openstacksdk on " .. json.encode(one.name), function()
			assert.same(expected[i], assert(login { HOME = here:path(i), OS_CLOUD = "prod" }))
		end)
	end

	-- Not compared with openstacksdk, because Debian 13's release sends the string "None" as the token.
	it("logs in with a token", function()
		local home = write("token", { ["clouds.yaml"] = cloud("token: gAAAAB\nproject_id: p1", "auth_type: token") })
		assert.same({ identity = { methods = { "token" }, token = { id = "gAAAAB" } }, scope = { project = { id = "p1" } } },
			assert(login { HOME = home, OS_CLOUD = "prod" }).body.auth)
	end)

	it("uses the only cloud, and lets the environment override it", function()
		local sent = assert(login {
			XDG_CONFIG_HOME = write("only", { ["clouds.yaml"] = cloud(LOGIN, "regions: [north, south]") }) .. "/.config",
			OS_CLIENT_SECURE_FILE = here:write("secrets", cloud "password: hunter4"),
			OS_REGION_NAME = "south", OS_INTERFACE = "internalURL",
		})
		assert.equal("http://127.0.0.1:1/south/internal", sent.compute)
		assert.equal("hunter4", sent.body.auth.identity.password.user.password)
	end)

	for problem, text in pairs {
		["no password"] = cloud(USER), ["line 2, column 1"] = "clouds:\n\tprod:", ['has no cloud named "prod"'] = "clouds: []",
		["auth_type v3oidcpassword"] = cloud(LOGIN, "auth_type: v3oidcpassword"), ["16777216"] = ("#"):rep(17 << 20),
		["no username"] = cloud "password: hunter2",
		['profile "vendor"'] = "clouds: {prod: {profile: vendor}}", ["64 levels"] = ("["):rep(100000),
	} do
		it("names the file and reports: " .. problem, function()
			local sent, message = login { HOME = write("bad", { ["clouds.yaml"] = text }), OS_CLOUD = "prod" }
			assert.is_nil(sent)
			assert.matches(here:path "bad/.config/openstack/clouds.yaml", message, 1, true)
			assert.matches(problem, message, 1, true)
		end)
	end
end)
