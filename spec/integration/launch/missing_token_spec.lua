-- The marker of a cluster whose template does not pass ETCD_INITIAL_CLUSTER_TOKEN to etcd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local etcd = require "core.etcd"
local marker = require "standing.marker"
local world = require "spec.integration.world"

local OUTPUT = [[{ [%q] = function(config)
	return template.each(config, function(key, value) return key:find "TOKEN" and "" or key .. "=" .. value .. "\n" end)
end }]]

local function stored(w)
	return assert(marker.parse(world.read(w.root .. "/marker.json")))
end

local function start_etcd(w, name, token)
	local env = w:env(name)
	env.ETCD_INITIAL_CLUSTER_TOKEN = token
	w:process(name, { world.etcd, env = env })
end

local function succeeds(run)
	assert.equal(0, run:exit(), run:log())
	assert.not_matches("split brain", run:log())
end

local function bootstrap(w, token)
	w.policy.marker, w.policy.exec = ("file { path = %q }"):format(w.root .. "/marker.json"), false
	w.policy.output = function(node) return OUTPUT:format(node.output) end
	w:list { "a", "b", "c" }
	w:configure_all "a b c"
	for name in ("a b c"):gmatch "%S" do start_etcd(w, name, token) end
	local id = w:settle "a b c"
	assert.not_equal(id, stored(w).cluster_id)
	return id
end

local function replace_c(w)
	w:kill "c"
	w:list { "a", "b", { "c", state = "dead" }, "d", desired = 3 }
	succeeds(w:boot "d")
	start_etcd(w, "d")
	return w:converge "a b d"
end

describe("without the generated cluster token, the marker", function()
	for what, token in pairs { ["etcd's default token"] = false, ["a token from etcd's unit"] = "from-the-unit" } do
		world.it("is confirmed by finish, admits a replacement and prevents a second bootstrap, with " .. what, function(w)
			local id = bootstrap(w, token or nil)
			succeeds(w:beside("b", "finish"))
			assert.same({ id, true }, { stored(w).cluster_id, stored(w).confirmed })

			w:kill "b"
			succeeds(w:boot "b")
			start_etcd(w, "b")
			w:converge "a b c"
			assert.equal(id, replace_c(w))

			for name in ("a b d"):gmatch "%S" do w:kill(name) end
			for name in ("a b c"):gmatch "%S" do w:wipe(name) end
			w:list { "a", "b", "c" }
			w:boot_all "a b c"
			for name in ("a b c"):gmatch "%S" do
				w.machines[name].run:says(("records that cluster %s previously ran"):format(etcd.hex(id)))
				assert.is_false(w:claimed(name))
			end
		end)
	end

	world.it("is confirmed by a replacement if finish never ran", function(w)
		local id = bootstrap(w)
		assert.equal(id, replace_c(w))
		assert.same({ id, true }, { stored(w).cluster_id, stored(w).confirmed })
	end)
end)
