-- With real etcd: host names in a static list, ignored TLS settings, and state files of other versions.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local world = require "spec.integration.world"

describe("inputs", function()
	world.it("a static list of host names bootstraps a cluster that advertises them", function(w)
		local hosts = { w:address "a" .. " a.etcd.test", w:address "b" .. " b.etcd.test" }
		for _, name in ipairs { "a", "b" } do
			w:boot(name, { wrap = w:hosts(name, hosts) or busted.pending "no mount namespaces", policy = {
				discover = ('static { "a.etcd.test", "b.etcd.test", self = "%s.etcd.test" }'):format(name) } })
		end
		w:must_put("a", "k", "v")
		w:must_get("b", "k", "v")
		assert.equal("a.etcd.test=http://a.etcd.test:2380,b.etcd.test=http://b.etcd.test:2380", w:env "a".ETCD_INITIAL_CLUSTER)
	end)

	world.it("an existing cluster with ignored TLS settings restarts and accepts a node, with a warning", function(w)
		w:founded "a"
		w:stop "a"
		w.etcd.tls, w.policy.finish = "{ auto = true }", "true"
		w:boot "a":says "etcd.scheme is not set"
		w:converge "a"
		w:list { "a", "b" }
		w:boot "b":says "etcd.scheme is not set"
		assert.equal(0, w:beside("b", "finish"):exit())
		w:converge "a b"
	end)

	world.it("intact data starts next to state files in a newer format, and leaves them untouched", function(w)
		w:founded "a"
		w:must_put("a", "k", "v")
		w.policy.keep = "{ listen = false }"
		local files = { ".state/journal.json", ".state/memory.json", ".state/outputs.json", "/member/wal/claim.json" }
		w:stop "a"
		for _, name in ipairs(files) do world.write(w:machine "a".data .. name, '{"format":2}') end
		for _, verb in ipairs { "run", "supervise" } do
			w:boot("a", { verb = verb }):says "memory.json has format 2"
			w:must_get("a", "k", "v")
			w:stop "a"
			for _, name in ipairs(files) do assert.equal('{"format":2}', world.read(w:machine "a".data .. name)) end
		end
	end)

	world.it("a backup taken by 71537d0 restores", function(w)
		w:list { "a" }
		world.succeed("cp", "-r", "spec/fixtures/releases/71537d0/backups", w.root)
		w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/backups")
		assert.equal(0, (w:ends("a", { verb = "restore", "latest", "--token", "restored" })))
		w:boot "a"
		w:must_get("a", "/etcd-bootstrap/keeper", '{"name":"a"}')
	end)
end)
