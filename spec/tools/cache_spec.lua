-- What a tier can see of a cache that other tiers have filled.
-- SPDX-License-Identifier: MIT
local cache = require "tools.testing.cache"
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local FILES = "bin/one bin/one.pins bin/two bin/two.pins bin/promtool prometheus/x etcd/usr/bin/three moto/x keystone/x "
	.. "conda/minio/x conda/nomad/x node/azurite/x"

describe("a tier's cache", function()
	local here, caller
	before_each(function()
		here = scratch.new { in_memory = true }
		caller = { HOME = here:path "home", PATH = "/usr/bin", ETCD_BOOTSTRAP_CACHE = here:path "cache" }
		for file in FILES:gmatch "%S+" do here:write("cache/" .. file, "") end
		here:write("home/.cache/etcd-bootstrap/bin/four", "")
	end)
	after_each(function() here:remove() end)

	-- Returns the sorted words that a script prints in a tier with these needs.
	local function output(needs, script)
		local result = assert(proc.run { "bash", "-c", ("(%s) | LC_ALL=C sort | xargs"):format(script), timeout = 60,
			env = cache.restrict(needs, here:path "tier", caller) })
		return result.stdout:match "[^\n]*"
	end

	for expected, needs in pairs {
		["bin/one bin/one.pins"] = { { go = { "one", "not-installed" } }, { go = { "one" } } },
		["bin/two bin/two.pins"] = { { go = { "$(echo two)", "$(true)" } } },
		["bin/promtool etcd/usr/bin/three prometheus/x"] = { { deps = { "test", "prometheus" } } },
		["conda/minio/x moto/x node/azurite/x"] = { { python = { "moto" }, conda = { "minio" }, node = { "azurite" } } },
	} do
		for _, place in ipairs { "$ETCD_BOOTSTRAP_CACHE", "~/.cache/etcd-bootstrap" } do
			it(("has only the declared %s in %s"):format(expected, place), function()
				assert.equal(expected, output(needs, ("find -L %s ! -type d -printf '%%P\n'"):format(place)))
			end)
		end
	end

	it("replaces every cache on the caller's PATH, however it is spelt", function()
		assert(os.execute(("ln -s cache/bin %s/alias"):format(here.dir)))
		here:write("cache-not/five", "")
		caller.PATH = ("@/cache//bin/:@/alias:/usr/bin:@/home/.cache/etcd-bootstrap/bin:@/cache-not"):gsub("@", here.dir)
		assert.equal("five one three", output({ { go = { "one" }, deps = { "test" } } },
			"ls ${PATH//:/ } | grep -xE 'one|two|three|four|five'"))
	end)

	it("leaves the rest of the caller's home visible", function()
		here:write("home/.gitconfig", "caller")
		assert.equal("caller", output({}, "cat ~/.gitconfig"))
	end)

	it("stores a new Debian root in the caller's cache", function()
		output({ { debian = {} } }, "mkdir -p $ETCD_BOOTSTRAP_CACHE/debian/trixie")
		assert.truthy(fs.stat(here:path "cache/debian/trixie"))
	end)

	it("has nothing but Debian's etcd under `make test`", function()
		if not os.getenv "TALLY" then pending "not run by tools/test" end
		local own = os.getenv "ETCD_BOOTSTRAP_CACHE"
		assert.equal(fs.realpath(os.getenv "HOME" .. "/.cache/etcd-bootstrap"), assert(fs.realpath(own)))
		assert.same({ fs.stat(own .. "/etcd") and "etcd" }, fs.list(own))
	end)
end)
