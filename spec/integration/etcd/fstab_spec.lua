-- A new node whose data volume is in /etc/fstab. tools/testing/user-namespace runs this too.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local fs = require "core.fs"
local proc = require "core.proc"
local world = require "spec.integration.world"

describe("a data volume in /etc/fstab", function()
	world.it("holds back the bootstrap until it is mounted", function(w)
		if proc.run { timeout = 20, "unshare", "-m", "true" }.status ~= 0 then busted.pending "no rights to mount" end
		local volume, fstab = w.root .. "/volume", w.root .. "/fstab"
		assert(fs.mkdir(volume))
		world.write(fstab, ("none %s tmpfs defaults 0 0\n"):format(volume))
		w:machine("a").data = volume .. "/data"
		w:list { "a" }
		local function run(script, status)
			local wrap = { "unshare", "-m", "sh", "-ec", 'mount --bind "$0" /etc/fstab; ' .. script .. 'exec "$@"', fstab }
			local started = w:beside("a", "run", { "--no-exec", "--timeout=1", wrap = wrap })
			world.invariant(assert.equal, status, started:exit(60), started:log())
			return started:log()
		end
		assert.matches("not mounted", run("", 3))
		assert.is_nil(fs.stat(volume .. "/data/member"))
		assert.matches("bootstrapping", run("mount -na; ", 0))
	end)
end)
