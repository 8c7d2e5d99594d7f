-- What a recording costs: etcd-bootstrap lua tools/bench/record.lua.  1,000 looks at five machines and their cluster, each
-- judged with and without being recorded.  A line: what; the CPU time of a recorded look beyond that of one that is
-- not, as a share of the two seconds from look to look; the goal.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local record = require "recording.record"
local testing = require "testing.kit"
local turns = require "reconcile.reconcile"
local steady = require "policies.steady"

local LOOKS <const>, INTERVAL <const> = 1000, 2

local function facts(turn)
	local f = testing.facts {
		me = "e", machines = { a = "live", b = "live", c = "live", d = "dead", e = "live" }, members = { "a", "b", "c", "d" },
		turn = turn,
	}
	f.inventory.source = "turn " .. turn
	return f
end

local function seconds_of_looks(list, observers)
	local began = os.clock()
	for _, f in ipairs(list) do turns.judge({ propose = steady.decide, overrides = {}, observers = observers }, f) end
	return os.clock() - began
end

local plain, recorded = {}, {}
for i = 1, LOOKS do plain[i], recorded[i] = facts(i), facts(i) end
local without = seconds_of_looks(plain)
local dir = os.tmpname()
os.remove(dir)
local recorder = assert(record.observer(dir, "run", { policy = "p.lua", args = {}, path = {}, overrides = {} }))
local with = seconds_of_looks(recorded, { recorder })
recorder.ended(0)
local size = fs.stat(dir .. "/turns.jsonl").size
proc.run { "rm", "-r", dir }
print(("recording 1,000 looks: CPU, of %d s a look (%.0f kB each)\t%.3f %%\tunder 2 %%"):format(INTERVAL,
	size / LOOKS / 1000, (with - without) / LOOKS / INTERVAL * 100))
