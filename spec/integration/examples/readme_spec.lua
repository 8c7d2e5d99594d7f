-- The README's commands and policies, on real etcd. A list stands in for AWS, and the spec sets the hour.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local json = require "core.json"
local world = require "spec.integration.world"

local README = world.read "README.md"
local READ_TOML = [[eval "$(python3 -c 'import shlex, tomllib
for key, value in tomllib.load(open("etcd.toml", "rb"))["etcd"].items():
	print("export", key + "=" + shlex.quote(value))')"]]

local function replaced(text, pattern, replacement)
	local result, count = text:gsub(pattern, function() return replacement end)
	assert.equal(1, count, pattern)
	return result
end

local function write_policy(w, name, hour)
	local node = w:machine(name)
	local settings = "static { file = %q, self = %q }, etcd = { data_dir = %q }, timeout = 2, keep = { interval = 0.5 }"
	local policy = replaced(README:match "```lua\n(%-%- evening%.lua.-)```", "aws%.asg%(%)",
		settings:format(node.list, name, node.data))
	policy = replaced(policy, "facts%.now", hour .. " * 3600")
	world.write(node.dir .. "/evening.lua", policy)
end

local function start(w, name, arguments)
	arguments = arguments or README:match "```sh\netcd%-bootstrap (supervise [^\n]+)"
	write_policy(w, name, 10)
	return w:process(name, { "sh", "-c", 'cd "$1" && exec "$0" ' .. arguments, world.binary, w:machine(name).dir })
end

-- Lists a node beside c, which died an hour ago. With `only_for`, no other node sees that list.
local function list_replacement(w, name, only_for)
	w:list({ "a", "b", { "c", state = "dead" }, name }, only_for)
	local path = w:machine(name).list
	local list = json.decode(world.read(path))
	list.instances[3].since = os.time() - 3600
	world.write(path, json.encode(list))
end

describe("the README's first policy", function()
	world.it("bootstraps a cluster from the env file, and restarts it from the custom template", function(w)
		local page, runs = README:gsub("10%.0%.0%.", w.net .. "."), {}
		local to_env, shown, to_toml = page:match "\n(etcd%-bootstrap run .-)```%s*```text\n(.-)%.%.%..-```sh\n(.-)```"
		local function start_all(command, read)
			for index, name in ipairs { "a", "b", "c" } do
				local node = w:machine(name, { address = w.net .. ".1" .. index })
				world.succeed("mkdir", "-p", node.dir .. "/templates")
				for path, text in page:gmatch "```lua\n%-%- (%S+)(.-)```" do
					local own = ("etcd = { data_dir = %q }, %%0 self = %q,"):format(node.data, node.address)
					world.write(node.dir .. "/" .. path, (text:gsub("discover = static {", own)))
				end
				local script = ('cd "$1"; %s%s; exec "$2"'):format(command:gsub("etcd%-bootstrap", '"$0"'), read)
				runs[name] = w:process(name, { "sh", "-ec", script, world.binary, node.dir, world.etcd })
			end
		end
		start_all(to_env, "set -a; . ./etcd.env")
		w:must_put("a", "k", "v")
		assert.matches(replaced(shown, "/var/lib/etcd", w:machine "a".data), runs.a:stdout(), 1, true)
		for name in pairs(runs) do w:must_get(name, "k", "v") end
		for name in pairs(runs) do w:kill(name) end
		start_all(to_toml, READ_TOML)
		for name in pairs(runs) do w:must_get(name, "k", "v") end
	end)
end)

describe("the README's eviction rule", function()
	world.it("outlasts the policy's timeout during working hours, and replaces the dead node in the evening", function(w)
		w:list { "a", "b", "c" }
		local running = { a = start(w, "a"), b = start(w, "b") }
		start(w, "c")
		w:converge "a b c"
		w:settle "a b c"
		w:stop "c"
		list_replacement(w, "d")
		start(w, "d"):says "no evictions during working hours"

		-- This node starts later with the same timeout, and `run` does give up.
		list_replacement(w, "e", "e")
		assert.equal(3, start(w, "e", "run evening.lua"):exit())
		assert.equal("a b c", w:members "a".names)
		for name, supervisor in pairs(running) do
			write_policy(w, name, 19)
			supervisor:kill "HUP"
		end
		w:converge "a b d"
	end)
end)
