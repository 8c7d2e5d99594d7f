-- The primitives when Lua has no memory left in the middle of them: what they hold of C's is let go of.
-- SPDX-License-Identifier: MIT
local listener = dofile "spec/core/listener.lua"

describe("without memory", function()
	local directory, program
	local function sh(format, ...)
		local pipe = assert(io.popen(format:format(...) .. " 2>&1"))
		local said = pipe:read "a"
		return pipe:close(), said
	end
	setup(function()
		directory = listener.directory()
		listener.certificates(directory, "ca", { server = "DNS:server.test" })
		program = directory .. "/starved"
		local asan = (os.getenv "BUILD" or "build") .. "/asan"
		local _, inputs = assert(sh("make -s BUILD=%s --eval 'inputs: ; @echo $(PKG_CFLAGS) $(OBJECTS) $(LDLIBS)' inputs", asan))
		assert(sh("${CC:-cc} -std=c2x -g -O1 -fsanitize=address,undefined -Wl,--wrap=luaL_newstate -o %s spec/core/starved.c %s",
			program, inputs:match "([^\n]*)\n$"))
	end)
	teardown(function() listener.forget(directory) end)

	for _, name in ipairs { "certificate", "certificate, none", "matches", "matches, no key", "sign", "digest", "stream", "read", "list", "lock",
		"interfaces", "json", "xml", "run", "request", "query", "exchange", "listen" } do
		it(name .. " loses nothing", function()
			local fine, said = sh("ASAN_OPTIONS=detect_leaks=1 %s lua spec/core/starved.lua %s '%s'", program, directory, name)
			assert.truthy(fine, said)
			assert.is_true(math.tointeger(said) > 0, said)
		end)
	end
end)
