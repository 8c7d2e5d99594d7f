-- An edited policies/rules/eviction.lua decides on real etcd: on the coordinator, under run, and in plan --explain.
-- So does the rule in the README.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local json = require "core.json"
local supervised = require "spec.integration.kept"
local world = require "spec.integration.world"

local function replaced(text, pattern, replacement)
	local result, count = text:gsub(pattern, function() return replacement end)
	assert.equal(1, count, pattern)
	return result
end

-- Runs the README's command and policy on d, at 10 o'clock and with a list in place of AWS, in which c died long ago.
local function run_readme(w)
	local readme, node = world.read "README.md", w:machine "d"
	local dir, list = node.dir .. "/readme", json.decode(world.read(node.list))
	list.instances[3].since = os.time() - 3600
	local policy = replaced(readme:match "```lua\n(%-%- policy%.lua.-)```", "aws%.asg%(%)",
		("static { file = 'list.json', self = 'd' }, etcd = { data_dir = %q }, state_dir = %q"):format(node.data, dir .. "/state"))
	policy = replaced(replaced(policy, "facts%.now", "10 * 3600"), '"etcd"', ("%q"):format(world.etcd))
	assert(fs.mkdir(dir))
	world.write(dir .. "/list.json", json.encode(list))
	world.write(dir .. "/policy.lua", policy)
	local arguments = readme:match "```sh\netcd%-bootstrap (run [^\n]+)"
	return w:process("d", { "sh", "-c", 'cd "$1" && exec "$0" ' .. arguments, world.binary, dir })
end

describe("an edited eviction rule", function()
	world.it("holds back an eviction until it is removed and the supervisors reload", function(w)
		local source, edits = world.read "lua/policies/rules/eviction.lua":gsub('plan.of%("remove", reason,',
			'plan.wait("needs approval: " .. reason,')
		assert.equal(1, edits)
		source = source:gsub("return settings.evict_after", "return -3600") -- due on first sight, however slow the pass
		local function rules(name) return w:machine(name).dir .. "/policies/rules" end
		for name in ("abcd"):gmatch "." do
			assert(fs.mkdir(rules(name)))
			world.write(rules(name) .. "/eviction.lua", source)
		end
		w.policy.decide = "steady { evict_after = 0 }"
		supervised.founded(w, "a b c")
		w:stop "c"
		w:list { "a", "b", { "c", state = "dead" }, "d" }
		supervised.says(w, { "a", "b" }, "needs approval: c (")
		local status, plan = w:ends("d", { verb = "plan", "--explain" })
		assert.equal(3, status)
		assert.matches("\nrow 14: [^\n]*: yes: wait\n.*needs approval", plan:stdout())
		w:boot "d":says "needs approval: c ("
		w:stop "d"
		run_readme(w):says "no evictions during working hours"
		assert.equal("a b c", w:members "a".names)
		for name in ("ab"):gmatch "." do
			assert(fs.remove(rules(name) .. "/eviction.lua"))
			w.machines[name].run:kill "HUP"
		end
		w:converge "a b d"
		supervised.stop_all(w, "a b")
	end)
end)
