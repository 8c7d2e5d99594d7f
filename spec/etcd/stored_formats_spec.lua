-- Files that released versions stored still open, unknown keys are ignored, and a newer format is refused untouched.
-- spec/fixtures/releases/capture adds the files of another release.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local fs = require "core.fs"
local json = require "core.json"
local marker = require "standing.marker"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"
local workdir = require "spec.support.workdir"

local CLUSTER = "3530ea1267c4f820"

describe("stored files", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function install(release)
		assert(os.execute(("cd spec/fixtures/releases && cp -r policy.lua %s/* %s && chmod -R go= %s"):format(release, here.dir, here.dir)))
	end
	local function read(name) return assert(fs.read(here:path(name))) end
	local function run(status)
		return workdir.run(here.dir, status, "run", "policy.lua", "--no-exec", "--timeout", "0", "--set", "dir=" .. here.dir)
	end
	local function resumes_bootstrap()
		local expected = read "a.env"
		assert(fs.remove(here:path "a.env"))
		assert.not_matches("damaged", run(0))
		assert.equal(expected, read "a.env")
	end

	for _, release in ipairs { "381b993", "71537d0" } do
		it("of " .. release .. " let a bootstrap resume with the same configuration", function()
			install(release)
			resumes_bootstrap()
		end)

		it("of " .. release .. " are read completely", function()
			install(release)
			for node, kind in pairs { a = "founding", b = "join" } do
				local claim = assert(datadir.read(datadir.at(here:path(node))).claim)
				assert.same({ kind, CLUSTER }, { claim.kind, etcd.hex(claim.cluster_id) })
				local state = assert(states.open(here:path(node .. ".state"), { readonly = true }))
				for key, value in pairs(json.decode(read(node .. ".state/journal.json"))) do assert.same(value, state:journal()[key]) end
				for key, value in pairs(json.decode(read(node .. ".state/memory.json"))) do assert.same(value, state:recall(key)) end
				assert.equal(node, state:last().name)
			end
			for _, name in ipairs { "marker.json", "marker-confirmed.json" } do
				assert.equal(read(name), marker.text(assert(marker.parse(read(name)))))
			end
		end)
	end

	it("of 71537d0 let an interrupted write of outputs finish", function()
		install "71537d0"
		local expected = read "a.env"
		here:write("a.env", "old")
		here:write("a.state/outputs.json", read "outputs.json")
		here:write("a.state/pause", "")
		run(4)
		assert.equal(expected, read "a.env")
	end)

	it("of 71537d0 replay", function()
		install "71537d0"
		local replayed = json.decode(workdir.run(here.dir, 0, "status", "--json", "--replay", "recording"):match "[^\n]*")
		local recorded = json.decode(read "status.json")
		assert.same(recorded.instances, replayed.instances)
		for key, value in pairs(recorded.clusters[1].members[1]) do assert.same(value, replayed.clusters[1].members[1][key]) end
	end)

	for name, status in pairs { ["a.state/journal.json"] = 1, ["a.state/memory.json"] = 1, ["a/member/wal/claim.json"] = 3, ["marker.json"] = 3 } do
		it("may have unknown keys: " .. name, function()
			install "71537d0"
			here:write(name, (read(name):gsub("^{", '{"format":1,"added":[1],'):gsub('{"name"', '{"added":true,"name"')))
			resumes_bootstrap()
		end)

		it("in a newer format stop a bootstrap and stay untouched: " .. name, function()
			install "71537d0"
			here:write(name, '{"format":2}')
			assert.matches(name .. "[^\n]* has format 2", run(status))
			assert.equal('{"format":2}', read(name))
		end)
	end

	it("in a newer format stay untouched when outputs are written: outputs.json", function()
		install "71537d0"
		here:write("a.state/outputs.json", '{"format":2}')
		resumes_bootstrap()
		assert.matches("outputs.json has format 2", run(0))
		assert.equal('{"format":2}', read "a.state/outputs.json")
	end)

	it("never get unknown keys written back to the marker, which released versions would reject", function()
		install "71537d0"
		assert.equal(read "marker.json", marker.text(assert(marker.parse((read "marker.json":gsub("{", '{"format":1,'))))))
	end)
end)
