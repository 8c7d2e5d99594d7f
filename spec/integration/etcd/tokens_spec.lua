-- tokens_spec.lua - etcd's auth with tokens of either kind: a lost disk comes back with JWT, and a token
-- that has ended is replaced in the middle of a run.
-- SPDX-License-Identifier: MIT

local busted = require "busted"
local assert = require "luassert"
local http = require "core.http"
local json = require "core.json"
local login = require "etcd.login"
local members = require "etcd.members"
local cluster = require "spec.integration.cluster"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local function enable_auth(w, via)
	for path, body in pairs { ["user/add"] = { name = "root", password = "pw" }, ["role/add"] = { name = "root" } } do
		assert(cluster.change(w:client(via), "/v3/auth/" .. path, body))
	end
	assert(cluster.change(w:client(via), "/v3/auth/user/grant", { user = "root", role = "root" }))
	assert(cluster.change(w:client(via), "/v3/auth/enable", {}))
	world.write(w.root .. "/password", "pw\n")
	world.succeed("chmod", "600", w.root .. "/password")
	return { user = "root", password_file = w.root .. "/password", scheme = "http" }
end

local function jwt(w, seconds)
	local key, public = w.root .. "/jwt.key", w.root .. "/jwt.pub"
	world.succeed("openssl", "genrsa", "-out", key, "2048")
	world.succeed("openssl", "rsa", "-in", key, "-pubout", "-out", public)
	return { ("--auth-token=jwt,pub-key=%s,priv-key=%s,sign-method=RS256,ttl=%ds"):format(public, key, seconds) }
end

local function simple(_, seconds)
	return { "--auth-token=simple", "--auth-token-ttl=" .. seconds }
end

local function exec(w, binary, flags)
	local words = { ("%q"):format(binary), "'--logger=zap'", "'--bcrypt-cost=4'" }
	for _, flag in ipairs(flags) do words[#words + 1] = ("%q"):format(flag) end
	w.policy.exec = "{ " .. table.concat(words, ", ") .. " }"
end

-- A change that goes through etcd's auth and changes nothing.
local function ask(w, l)
	local permit = { take = function() return { member_id = "1", learner = false } end }
	local ok, why = members.change(permit, "promote", { api = "/v3", endpoints = { w:client "a" }, tls = {}, login = l })
	assert.is_nil(ok)
	return why
end

local function ended(w, token)
	local response = http.request { url = w:client "a" .. "/v3/cluster/member/promote", method = "POST", timeout = 5,
		body = json.encode { ID = "1" }, headers = { authorization = token } }
	return response and response.body:find("invalid auth token", 1, true)
end

local function case(version, name, body)
	local binary, missing = cluster.binary(version)
	local title = ("etcd %s: %s"):format(version, name)
	if binary then
		return world.it(title, function(w) body(w, binary) end)
	end
	busted.it(title, function() pending(missing) end)
end

-- Tokens of the first kind end some time after they were made, of the second after they were used.
local function renewed(kind, seconds)
	return function(w, binary)
		exec(w, binary, kind(w, seconds))
		w:founded "a"
		local l = login.new(enable_auth(w, "a"), {})
		assert.is_truthy(ask(w, l):find("member not found", 1, true))
		local first = assert(l.token)
		world.wait(function() return ended(w, first) end, 60, "the token has ended", seconds + 1)
		assert.is_truthy(ask(w, l):find("member not found", 1, true))
		assert.not_equal(first, l.token)
	end
end

-- Enables authentication, and starts a supervised spare node "c" that logs in at a high Raft index.
local function spare_logs_in(w, names)
	for i = 1, 100 do w:must_put("a", "k", tostring(i)) end
	local set = enable_auth(w, "a")
	w.etcd = { user = '"root"', password_file = ("%q"):format(set.password_file), probe_timeout = "2" }
	names.desired = #names
	table.insert(names, "c")
	w:list(names)
	kept.keep(w, "c"):says "this node joins once a member is removed"
	return set
end

local function spare_joins(w)
	w.machines.c.run:says("membership changed: added member", 10)
	world.wait(function() return kept.ready(w, "c") end, 20, "c is ready")
end

-- etcd holds a request until it has applied the Raft index in its simple token, and a restore restarts that index.
local function restored_with_same_id(w, binary)
	exec(w, binary, {})
	local id = w:founded "a"
	local set, a, file = spare_logs_in(w, { "a" }), w.machines.a, w.root .. "/snapshot.db"
	world.succeed("etcdctl", "--endpoints=" .. w:client "a", "--user=root:pw", "snapshot", "save", file)
	w:pause "c"
	w:stop "a"
	world.succeed("rm", "-r", a.data)
	world.succeed("etcdutl", "snapshot", "restore", file, "--data-dir", a.data, "--name", "a",
		"--initial-cluster", "a=" .. w:peer "a", "--initial-advertise-peer-urls", w:peer "a",
		"--initial-cluster-token", w:env "a".ETCD_INITIAL_CLUSTER_TOKEN)
	w:process("a", { binary, "--name", "a", "--data-dir", a.data, "--listen-peer-urls", w:peer "a",
		"--listen-client-urls", w:client "a", "--advertise-client-urls", w:client "a" })
	local response = world.wait(function()
		return cluster.call(w:client "a", "/v3/auth/authenticate", { name = set.user, password = "pw" })
	end, 30, "the restored etcd accepts a login")
	assert.equal(id, response.header.cluster_id)
	w:resume "c"
	w:list { "a", "c" }
	spare_joins(w)
	kept.stop_all(w, "c")
end

describe("tokens", function()
	case("3.7", "a spare node that logged in before `recover` joins the recovered cluster", function(w, binary)
		exec(w, binary, {})
		kept.founded(w, "a b")
		spare_logs_in(w, { "a", "b" })
		w:stop "b"
		w:list { "a", { "b", state = "dead" }, "c", desired = 2 }
		local recover = w:beside("a", "recover", { "--yes" })
		assert.equal(0, recover:exit(60), recover:log())
		spare_joins(w)
		kept.stop_all(w, "a c")
	end)

	case("3.7", "a spare node joins a restored cluster that kept its ID", restored_with_same_id)

	for _, version in ipairs { "3.4", "3.7" } do
		case(version, "a lost disk comes back where tokens are JWT", function(w, binary)
			exec(w, binary, jwt(w, 2))
			w:founded "a b c"
			local set = enable_auth(w, "a")
			w:kill "c"
			w:wipe "c"
			w.etcd = { user = ("%q"):format(set.user), password_file = ("%q"):format(set.password_file) }
			w.policy.finish = "true"
			w:boot("c", { "--record", w.root .. "/recording" })
			assert.equal(0, w:beside("c", "finish"):exit(60))
			assert.is_truthy(w.machines.c.run:log():find("membership changed: added member", 1, true))
			local token = login.new(set, {})
			assert(login.renew(token, { w:client "a" }))
			local recorded = world.succeed("sh", "-c", "cat " .. w.root .. "/recording/*.json*")
			assert.truthy(recorded:find("/v3/auth/authenticate", 1, true))
			-- etcd itself logs a token that has expired.
			local logged = w.machines.c.run:log():gsub('"caller":"auth/[^\n]*', "")
			for _, text in ipairs { logged, recorded } do
				assert.is_nil(text:find(token.token:match "^[^.]+%.", 1, true))
			end
			assert.equal(0, (w:ends("c", { verb = "status" })))
		end)

		case(version, "a JWT that has ended is replaced", renewed(jwt, 2))
	end

	case("3.7", "a simple token that has ended is replaced", renewed(simple, 2))
end)
