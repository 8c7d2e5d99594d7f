-- The eviction of surplus members that cannot retire, on real etcd. Each node has its own /etc/hosts and instance list.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local kept = require "spec.integration.kept"
local resizing = require "spec.integration.resizing"
local world = require "spec.integration.world"

local BY_NAME = { address = 'function(instance) return instance.id .. ".test" end' }

-- At a desired size of 1, every member but a is scaled away. A node whose file `cut` exists gets no list.
local DISCOVER = [[function(ask)
	if require "fs".read(%q) then return nil, "no route to the API", "unreachable" end
	local list, why, code = static { file = %q, self = %q }(ask)
	if not list then return nil, why, code end
	list.scaled_away = {}
	for _, member in ipairs(list.desired == 1 and ask.missing or {}) do
		if member.name ~= "a" then table.insert(list.scaled_away, member.id) end
	end
	return list
end]]

local function cut_off(w, name)
	world.write(w:machine(name).dir .. "/cut", "")
end

local function bootstrap(w)
	local lines = {}
	for name in ("a b c"):gmatch "%S+" do table.insert(lines, ("%s %s.test"):format(w:address(name), name)) end
	resizing.list(w, 3, "a b c")
	for name in ("a b c"):gmatch "%S+" do
		local node, keys = w:machine(name), resizing.keys(w, name)
		keys.discover = DISCOVER:format(node.dir .. "/cut", node.list, name)
		local wrap = w:hosts(name, lines) or busted.pending "no mount namespaces"
		w:boot(name, { verb = "supervise", wrap = wrap, etcd = BY_NAME, policy = keys })
	end
	kept.settle(w, "a b c")
	w:must_put("a", "key", "value")
end

local function assert_shrinks(w)
	world.wait(function() return (w:members "a" or {}).names == "a" end, 60, "a is the only member")
	w:must_put("a", "another", "value")
end

describe("a scaled-away member", function()
	world.it("is evicted if it stays listed but cannot reach the provider", function(w)
		bootstrap(w)
		cut_off(w, "c")
		resizing.list(w, 1, "a", "b c", true)
		assert_shrinks(w)
		assert.matches("has not retired and its instance was scaled away", w.machines.a.run:log())
	end)

	world.it("is evicted although its host name is gone, and the connections to it have been closed", function(w)
		bootstrap(w)
		w:lead("a", "a b c")
		kept.settle(w, "a b c")
		cut_off(w, "b")
		cut_off(w, "c")
		local hosts <close> = assert(io.open(w:machine "a".dir .. "/hosts", "w")) -- in place, because the file is mounted
		assert(hosts:write(w:address "a", " a.test\n"):flush())
		local frozen = kept.child(w, "c")
		kept.kill(frozen, "STOP")
		w.machines.a.run:says("of 3 voters", 10)
		kept.kill(frozen, "CONT")
		resizing.list(w, 1, "a")
		assert_shrinks(w)
	end)
end)
