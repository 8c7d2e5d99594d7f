-- notice_spec.lua - K8: a kept machine is told that it is about to end.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local world = require "spec.integration.world"

-- Three kept machines, each of which is told what stands in its file `notice`, a number of seconds until its end.
local function kept(w)
	w:list { "a", "b", "c" }
	for name in ("a b c"):gmatch "%S" do
		local dir = w:machine(name).dir
		w:boot(name, { verb = "supervise", policy = {
			keep = "{ interval = 0.5, lease = 2, listen = false }",
			notice = ([[function()
				local seconds = fs.read("%s/notice")
				return seconds and { at = os.time() + tonumber(seconds), why = "it is replaced",
					done = function() return fs.write("%s/done", "yes") end }
			end]]):format(dir, dir),
		} })
	end
	w:converge "a b c"
	w:must_put("a", "k", "v")
	return w:leader "a b c"
end

describe("a notice", function()
	world.it("K8 has the machine hand over, leave and say that it may end, and supervise ends with 0", function(w)
		local first = kept(w)
		world.write(w.machines[first].dir .. "/notice", "60")
		assert.equal(0, w.machines[first].run:exit(60))
		assert.is_true(w:exists(first, "done"))
		local rest = ("a b c"):gsub(first, ""):gsub("^ +", ""):gsub(" +$", ""):gsub(" +", " ")
		w:converge(rest)
		w:must_get(rest:sub(1, 1), "k", "v")
		for name in rest:gmatch "%S" do w:stop(name) end
	end)

	world.it("K8 of an end that is far off moves the leadership alone, and is withdrawn without a trace", function(w)
		local first, members = kept(w), w:members("a").ids
		local file = w.machines[first].dir .. "/notice"
		world.write(file, "86400")
		world.wait(function() return w:leader "a b c" ~= first end, 30, "another leads")
		assert(os.remove(file))
		w.machines[first].run:says "termination notice was withdrawn"
		assert.equal(members, w:members("a").ids)
		assert.is_false(w:exists(first, "done"))
		w:stop(first) -- a plain stop
		assert.equal(members, w:members(first == "a" and "b" or "a").ids)
		for name in (("a b c"):gsub(first, "")):gmatch "%S" do w:stop(name) end
	end)
end)
