-- recording_spec.lua - a founding, a replacement and a failure are recorded, and replayed where there is no network.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local fs = require "core.fs"
local proc = require "core.proc"
local replay = require "recording.replay"
local world = require "spec.integration.world"

describe("a recording", function()
	world.it("PA4 of a founding, a replacement and a failure says the same without a network", function(w)
		local recordings, said = w.root .. "/recordings", {}
		assert(fs.mkdir(recordings))
		local function dir(name) return recordings .. "/" .. name end

		-- A verb that only looks, recorded: what it printed and how it ended is to be said again.
		local function watched(name, machine, verb)
			local run = w:beside(machine, verb, { "--record", dir(name) })
			said[name] = { verb = verb, status = run:exit(30), stdout = run:stdout() }
		end

		w:list { "a", "b", "c" }
		w:boot("a", { "--record", dir "founding", "--trace", dir "founding.svg" })
		w:boot_all "b c"
		w:converge "a b c"
		local founded = w:output "a"
		watched("healthy", "a", "status")

		w:kill "c"
		w:wipe "c"
		watched("replacement", "c", "plan")
		w:boot("c", { "--record", dir "replaced" })
		w:converge "a b c"
		local replaced = w:output "c"

		w:kill "b"
		w:kill "c"
		w:wipe "c"
		world.wait(function() return not w:health "a" end, 20, "a has lost its quorum")
		watched("failure", "c", "plan")
		watched("lost", "a", "diagnose")

		-- Elsewhere: nothing of these machines is there but the recordings.
		local elsewhere = w.root .. "/elsewhere"
		assert(os.rename(recordings, elsewhere))
		w:kill "a"
		for _, name in ipairs { "a", "b", "c" } do w:wipe(name) end
		local apart = proc.run { "unshare", "-n", "true", timeout = 20 }
		local function replayed(name, verb)
			local argv = { world.binary, verb, "--replay", elsewhere .. "/" .. name, timeout = 30 }
			if apart and apart.status == 0 then
				table.move(argv, 1, #argv, 3)
				argv[1], argv[2] = "unshare", "-n"
			end
			return assert(proc.run(argv))
		end
		for name, then_ in pairs(said) do
			local now = replayed(name, then_.verb)
			assert.same({ then_.status, then_.stdout }, { now.status, now.stdout }, name .. ": " .. now.stderr)
		end
		for name, output in pairs { founding = founded, replaced = replaced } do
			local now = replayed(name, "plan")
			assert.same({ 0, output }, { now.status, now.stdout:match "^[^\n]*\n(.*)" }, name .. ": " .. now.stderr)
		end
		assert.truthy(world.read(elsewhere .. "/founding.svg"):find("</svg>", 1, true))
	end)

	world.it("of supervise includes the maintenance passes after etcd has started", function(w)
		local dir = w.root .. "/recording"
		w:list { "a" }
		w:boot("a", { "--record", dir, verb = "supervise", policy = { keep = "{ interval = 0.5, listen = false }" } })
		world.wait(function()
			local recording, passes = replay.read(dir), 0
			for _, turn in ipairs(recording and recording.turns or {}) do passes = passes + (turn.facts.cluster and 1 or 0) end
			return passes >= 5
		end, 30, "five passes with quorum are recorded")
	end)
end)
