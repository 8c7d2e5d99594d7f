-- What `make install` does to the host, in a mount namespace with its own /etc.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

describe("make install", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	it("creates the etcd user when root installs, but not when it stages a package", function()
		if not os.execute "unshare --mount true 2>/dev/null" then return pending "needs a mount namespace" end
		-- Returns /etc/passwd after an installation on a host that has only root.
		local function users_after(destination)
			local result = assert(proc.run { timeout = 120, env = { MAKEFLAGS = "" }, "unshare", "--mount", "sh", "-ec", [[
				mount -t tmpfs tmpfs /run && cp -a /etc/alternatives /run && mount -t tmpfs tmpfs /etc
				cp -a /run/alternatives /etc && echo root:x:0:0::/root:/bin/sh >/etc/passwd && echo root:x:0: >/etc/group
				make -s install BIN=/bin/true -o /bin/true SCRIPTS= "PAGES=$(echo examples/*.service examples/*.conf)" "$0"
				cat /etc/passwd]], destination })
			assert.equal(0, result.status, result.stderr)
			return result.stdout
		end
		assert.matches("\netcd:[^\n]*:/var/lib/etcd:", users_after("PREFIX=" .. here.dir))
		assert.not_matches("etcd:", users_after("DESTDIR=" .. here.dir))
	end)
end)
