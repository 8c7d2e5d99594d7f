-- alarms_spec.lua - D5: an alarm of etcd's own is named and is no loss of quorum; a machine that was emptied
-- comes back while it stands, on each etcd in use; and what is a loss of quorum stays one.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local busted = require "busted"
local etcd = require "core.etcd"
local json = require "core.json"
local proc = require "core.proc"
local cluster = require "spec.integration.cluster"
local world = require "spec.integration.world"

local function alarm(w, via, action, kind, member)
	return assert(cluster.call(w:client(via), "/v3/maintenance/alarm", { action = action, alarm = kind, memberID = member.id }))
end

local function seen(w, name, verb)
	local run = w:beside(name, verb or "status", { "--json" })
	return run:exit(60), json.decode(run:stdout()), run
end

local function has(text, part)
	assert.is_truthy(text:find(part, 1, true), part .. " in:\n" .. text)
end

local function told(w, kind, member)
	local code, status = seen(w, "a")
	assert.equal(0, code)
	assert.equal(1, #status.clusters)
	assert.is_true(status.clusters[1].quorum)
	for _, instance in ipairs(status.instances) do assert.equal("quorum", instance.probe, instance.why) end
	assert.same({ { alarm = kind, member = etcd.hex(member.id) } }, status.clusters[1].alarms)
	local run = w:beside("a", "status")
	assert.equal(0, run:exit(60))
	has(run:stdout(), ("alarm %s on %s (%s): "):format(kind, member.name, etcd.hex(member.id)))
	run = w:beside("a", "diagnose")
	assert.equal(0, run:exit(60))
	has(run:stdout(), kind == "NOSPACE" and "run etcd-bootstrap defrag" or " etcdctl alarm disarm`")
	assert.is_nil(run:stdout():find("etcd-bootstrap recover", 1, true), run:stdout())
	run = w:beside("a", "finish")
	assert.equal(0, run:exit(60), run:log())
	has(run:log(), ("has alarm %s on %s (%s)"):format(kind, member.name, etcd.hex(member.id)))
end

local function alarms(kind)
	return function(w)
		local id = w:founded "a b c"
		w:must_put("a", "k", "v")
		local member = w:members("a").by.c
		alarm(w, "a", "ACTIVATE", kind, member)
		assert.is_false(w:health "a")
		told(w, kind, member)

		w:kill "c" -- etcd's own procedure: the member's data goes, and the machine comes anew
		w:wipe "c"
		local run = w:boot "c"
		local fresh = world.wait(function()
			local now = w:members "a"
			local mine = now and now.by.c
			return mine and mine.id ~= member.id and now.waiting == 0 and mine
		end, 90, "c has a new slot and has started in it")
		run:says(("has alarm %s on"):format(kind), 5)
		assert.equal(id, w:members("c").cluster_id)
		local _, status = seen(w, "c")
		assert.equal("quorum", status.instances[3].probe, status.instances[3].why)
		assert.same({ { alarm = kind, member = etcd.hex(member.id) } }, status.clusters[1].alarms)
		assert.not_equal(member.id, fresh.id)

		alarm(w, "a", "DEACTIVATE", kind, member)
		w:converge "a b c"
		w:must_get("c", "k", "v")
		w:must_put("c", "k", "w")
		_, status = seen(w, "c")
		assert.is_nil(status.clusters[1].alarms)
	end
end

local function two_of_three_gone(w)
	w:founded "a b c"
	local members = w:members "a"
	for _, kind in ipairs { "CORRUPT", "NOSPACE" } do alarm(w, "a", "ACTIVATE", kind, members.by.a) end
	w:kill "b"
	w:kill "c"
	world.wait(function()
		local _, status = seen(w, "a")
		return status.instances[1].probe == "no-quorum" and status
	end, 60, "a without quorum")
	local code, found = seen(w, "a", "diagnose")
	assert.equal(3, code)
	assert.same({ true, 2 }, { found.restore ~= json.null, #found.clusters[1].alarms })
end

-- The alarm of a cluster whose gateway is off, raised while it was on.
local function without_gateway(w)
	w:founded "a"
	local exec = w.policy.exec
	alarm(w, "a", "ACTIVATE", "CORRUPT", w:members("a").by.a)
	w:stop "a"
	w.policy.exec = exec:gsub(" }$", ", \"--enable-grpc-gateway=false\" }")
	w:boot "a"
	local run = w:beside("a", "finish")
	assert.equal(0, run:exit(60), run:log())
	run = w:beside("a", "diagnose")
	run:exit(60)
	assert.is_nil(run:stdout():find("etcd-bootstrap recover", 1, true), run:stdout())
	has(run:stdout(), "may have quorum, but this node cannot verify it. The probe failed: ")
end

local function with_auth(w)
	w:founded "a b"
	local function auth(path, body) assert(cluster.change(w:client "a", "/v3/auth/" .. path, body)) end
	local member = w:members("a").by.b
	for _, one in ipairs { member, w:members("a").by.a } do alarm(w, "a", "ACTIVATE", "NOSPACE", one) end
	auth("user/add", { name = "root", password = "pw" })
	auth("role/add", { name = "root" })
	auth("user/grant", { user = "root", role = "root" })
	auth("enable", {})
	world.write(w.root .. "/password", "pw\n")
	world.succeed("chmod", "600", w.root .. "/password")
	w.etcd = { user = "\"root\"", password_file = ("%q"):format(w.root .. "/password") }
	local code, status = seen(w, "a")
	assert.same({ 0, true, 2 }, { code, status.clusters[1].quorum, #status.clusters[1].alarms })
	w:list { "a", "b", "c" }
	w.policy.finish = "true"
	w:boot "c"
	assert.equal(0, w:beside("c", "finish"):exit(60), w.machines.c.run:log())
end

local function each(version, binary)
	busted.describe("alarms, etcd " .. version, function()
		local asked = proc.run { binary, "--version", timeout = 20 }
		local here = asked and asked.stdout:find("etcd Version: " .. version, 1, true)
		local function case(title, body)
			world.it(title, function(w)
				if not here then pending(("no etcd %s"):format(version)) end
				w.policy.exec = ("{ %q, \"--logger=zap\" }"):format(binary)
				body(w)
			end)
		end
		case("CORRUPT is no loss of quorum, and the emptied machine comes back", alarms "CORRUPT")
		case("NOSPACE is no loss of quorum, and the emptied machine comes back", alarms "NOSPACE")
		case("beside an alarm a loss of quorum is one", two_of_three_gone)
		case("an alarm where the gateway is off is no loss of quorum", without_gateway)
		case("alarms of two members, with auth on: a machine joins", with_auth)
	end)
end

for version, binary in pairs { ["3.4"] = "etcd", ["3.5"] = "etcd-3.5", ["3.6"] = "etcd-3.6", ["3.7"] = "etcd-3.7" } do
	each(version, binary)
end
