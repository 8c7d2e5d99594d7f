-- After an exit of real etcd, the supervisor's remedy or its advice brings the member back.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local damage = require "spec.integration.damage"
local fs = require "core.fs"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local world = require "spec.integration.world"

local function await_ready(w, name)
	world.wait(function() return kept.ready(w, name) end, 20, name .. " is ready")
end

describe("a member whose etcd exits", function()
	world.it("is repaired if its database begins with zeros, on etcd 3.4 with its default logger", function(w)
		w.policy.exec = ("{ %q }"):format(assert(cluster.binary "3.4"))
		kept.founded(w, "a b c")
		w:must_put("c", "k", "v")
		w:stop "c"
		damage.write_at(w:machine "c".data .. "/member/snap/db", 0, ("\0"):rep(8192))
		kept.keep(w, "c", { keep = ("{ interval = 0.5, repair = true, listen = '%s:2382' }"):format(w:address "c") })
		world.wait(function()
			return kept.status(w, "c") and maintained.done(w, "c", "repair") == 1
		end, 20, "c is repaired")
		assert.equal(1, #w:asides "c")
		world.invariant(assert.equal, "v", w:get("c", "k"))
	end)

	for version, file in pairs {
		["3.4"] = "peer/key.pem", ["3.5"] = "peer/cert.pem", ["3.6"] = "client/key.pem", ["3.7"] = "client/cert.pem",
	} do
		world.it(("starts once the empty file %s is deleted as advised, on etcd %s"):format(file, version), function(w)
			w.policy.exec = ("{ %q }"):format(assert(cluster.binary(version)))
			w.scheme, w.tls, w.etcd.tls = "https", { verify = false }, "{ auto = true, peer_auto = true }"
			w.etcd.scheme, w.etcd.peer_scheme = "'https'", "'https'"
			kept.founded(w, "a")
			w:must_put("a", "k", "v")
			w:stop "a"
			world.write(w:machine "a".data .. "/fixtures/" .. file, "")
			kept.keep(w, "a")
			assert.matches(file .. " is empty", kept.person(w, "a"), 1, true)
			local diagnose = w:beside("a", "diagnose")
			diagnose:exit()
			local path = diagnose:stdout():match "what to do:\n[^\n]- (/%S+) is empty%. Delete that file and restart"
			assert(fs.remove((assert(path, diagnose:stdout()))))
			w:stop "a"
			kept.keep(w, "a")
			await_ready(w, "a")
			w:must_get("a", "k", "v")
		end)
	end
end)
