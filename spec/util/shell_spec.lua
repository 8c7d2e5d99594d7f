-- The paths in printed commands, as a shell reads them.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local shell = require "util.shell"
local store = require "sdk.store"

local function arguments(message)
	return assert(proc.run { "sh", "-c", "printf '[%s]' " .. message:match "`(.*)`", timeout = 20 }).stdout
end

describe("a printed command", function()
	it("has a relative directory as one absolute argument", function()
		for _, name in ipairs { "data", "my data", "it's $HOME", "-x", "a\tb" } do
			local advice = ("`chown -R etcd %s`"):format(shell.paths { name })
			assert.equal(("[chown][-R][etcd][%s/%s]"):format(fs.cwd(), name), arguments(advice))
		end
	end)

	it("has a mount point with a space as one argument", function()
		assert.equal("[mount][/my volume]", arguments(store.not_mounted({ path = "/my volume/a" }, "", "s:/x /my\\040volume nfs")))
	end)
end)
