-- The supervisor's memory use does not grow with reconcile passes or with requests to its endpoints.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local proc = require "core.proc"
local world = require "spec.integration.world"

describe("supervise", function()
	local READERS = [[
import socket, sys
def ask(path, slow=False):
	s = socket.create_connection((sys.argv[1], 2382))
	s.sendall(b"GET " + path + b" HTTP/1.1\r\nHost: x\r\n\r\n")
	if slow: return s
	text = b""
	while piece := s.recv(65536): text += piece
	return text
sleepers = [ask(b"/", True) for _ in range(20)]
print(sum(ask(b"/status").startswith(b"HTTP/1.1 200") for _ in range(2000)))
]]
	local PARSER = [[
import sys
from prometheus_client.parser import text_string_to_metric_families as parse
for family in parse(sys.stdin.read()):
    for one in family.samples: print(family.type, one.name, *sorted(one.labels.values()), int(one.value))
]]

	world.it("K12 many looks and thousands of readers change neither its memory nor its etcd", function(w)
		kept.founded(w, "a", { keep = ("{ interval = 0.02, lease = 2, listen = %q }"):format(w:address "a" .. ":2382") })
		local pid = w.machines.a.run.pid
		local function memory() return tonumber(world.read(("/proc/%d/status"):format(pid)):match "VmRSS:%s+(%d+)") end
		local function turns() return tonumber(kept.get(w, "a", "/metrics").body:match "_turns_total (%d+)") end
		world.wait(function() return turns() > 50 end, 30, "fifty looks")
		local before, first = memory(), turns()
		local read = assert(proc.run { "python3", "-c", READERS, w:address "a", timeout = 60 })
		assert.equal("2000\n", read.stdout, read.stderr)
		world.wait(function() return turns() > first + 100 end, 60, "a hundred more")
		assert.truthy(memory() - before < 1024, ("%d kB, then %d"):format(before, memory()))
		w:must_put("a", "k", "v")
		assert.is_true((kept.ready(w, "a")))
		local page = kept.get(w, "a", "/")
		assert.matches("^text/html", page.headers["content-type"])
		assert.truthy(#page.body < 60000)
		assert.falsy(page.body:find "<script" or page.body:find "src=" or page.body:find "href=")

		local metrics = kept.get(w, "a", "/metrics").body
		local parsed = assert(proc.run { "sh", "-c", "printf %s \"$1\" | /usr/bin/python3 -c \"$0\"", PARSER, metrics, timeout = 20 })
		if parsed.stderr:find "No module named" then pending "no prometheus_client here" end
		assert.equal(0, parsed.status, parsed.stderr)
		for _, line in ipairs { "gauge etcd_bootstrap_state run 1", "gauge etcd_bootstrap_members voter 1",
			"gauge etcd_bootstrap_keeper 1", "summary etcd_bootstrap_look_seconds_count " } do
			assert.truthy(parsed.stdout:find(line, 1, true), line .. " in\n" .. parsed.stdout)
		end
		kept.stop_all(w, "a")
	end)

	world.it("K12 a day of looks leaves its memory as it was", function(w)
		w:list { "a" }
		w:ends("a", { verb = "check", policy = { keep = ("{ interval = 30, listen = %q }"):format(w:address "a" .. ":2382") } })
		local run = w:process("a", { world.binary, "lua", "spec/integration/day.lua", w.machines.a.dir .. "/policy.lua" })
		assert.equal(0, run:exit(300))
		local memory = {}
		for hour, looks, kb in run:stdout():gmatch "(%d+)\t(%d+)\t(%d+)\n" do
			assert.truthy(tonumber(looks) > 100 * hour, looks)
			memory[#memory + 1] = tonumber(kb)
		end
		assert.equal(24, #memory)
		assert.truthy(memory[24] - memory[2] < 512, table.concat(memory, " "))
	end)
end)
