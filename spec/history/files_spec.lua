-- The files that record timelines, when they are damaged, newer than this version, or were saved by an editor.
-- SPDX-License-Identifier: MIT
local catalog = require "history.catalog"
local fs = require "core.fs"
local once = require "util.once"
local origin = require "standing.origin"
local scratch = require "spec.support.scratch"
local stored = require "spec.support.stored"
local succession = require "standing.succession"

local RECORD = '{"cluster_id":"ff",\n"kind":"restore","parent":"10","first_revision":1000000009,"unknown":1}\n'
local DAMAGED = { "", "{", "[]", "7", "null", "\0\0\0", '{"timelines":[7,{"cluster_id":"x"}],"cluster_id":"ff","by":7}' }
local EDITORS = {
	["as it was written"] = function(text) return text end,
	["with CRLF"] = function(text) return (text:gsub("\n", "\r\n")) end,
	["with a byte order mark"] = function(text) return "\xEF\xBB\xBF" .. text end,
}

describe("in the state directory,", function()
	local here, state

	before_each(function()
		here = scratch.new()
		state = { dir = here.dir, recall = function() end }
	end)
	after_each(function() here:remove() end)

	describe("timelines.json", function()
		local NEW = { cluster_id = "11", kind = "recovery", first_revision = 5 }

		for how, edit in pairs(EDITORS) do
			it("is read " .. how, function()
				here:write("timelines.json", edit('{"timelines":[' .. RECORD .. "]}\n"))
				assert.equal("10", (origin.of(state, "255") or {}).parent)
			end)
		end

		it("counts as empty if it is damaged, and is then replaced", function()
			for _, text in ipairs(DAMAGED) do
				here:write("timelines.json", text)
				assert.same({}, origin.records(state))
				assert.is_true(origin.save(state, NEW))
				assert.same({ NEW }, origin.records(state))
			end
		end)

		it("is neither used nor overwritten if its format is newer", function()
			local text = '{"format":2,"timelines":[' .. RECORD .. "]}"
			local path = here:write("timelines.json", text)
			assert.same({}, origin.records(state))
			assert.matches("upgrade etcd-bootstrap", select(2, origin.save(state, NEW)), 1, true)
			assert.equal(text, fs.read(path))
		end)
	end)

	describe("superseded.json", function()
		local TEXT = '{"cluster_id":"ff",\n"by":"10"}\n'

		local function recall(text, cluster_id, run)
			local data = { cluster_id = cluster_id or "255" }
			if text then here:write("superseded.json", text) end
			run = { state = state, overrides = run and run.overrides or {}, acts = run and run.acts }
			return (select(2, succession.recall(run, data)))
		end

		local function remember(successor)
			scratch.logged(succession.record, { state = state, overrides = {}, once = once.new(), policy = { path = "p.lua" } },
				{ data_dir = { state = "member", cluster_id = "255" }, probes = {}, successor = successor })
		end

		for how, edit in pairs(EDITORS) do
			it("is read " .. how, function() assert.equal("16", recall(edit(TEXT))) end)
		end

		it("records only a successor that has had quorum", function()
			remember { id = "16" }
			assert.is_nil(recall())
			remember { id = "16", lasting = true }
			assert.equal("16", recall())
		end)

		it("does not apply to the data of another cluster", function() assert.is_nil(recall(TEXT, "16")) end)

		it("does not stop intact data if it is damaged", function()
			for _, text in ipairs(DAMAGED) do assert.is_nil(recall(text)) end
		end)

		it("does not stop intact data if it cannot be read, but is reported", function()
			here:write("superseded.json/file", "")
			local logged, successor = scratch.logged(recall)
			assert.is_nil(successor)
			assert.matches("superseded.json: it is a directory", table.concat(logged))
		end)

		it("is not overwritten if its format is newer", function()
			local text = '{"format":2}'
			assert.is_nil(recall(text))
			remember { id = "16", lasting = true }
			assert.equal(text, fs.read(here:path "superseded.json"))
		end)

		it("is discarded by --override superseded, but not by a command that only looks", function()
			assert.is_nil(recall(TEXT, nil, { overrides = { superseded = true } }))
			assert.equal("16", recall())
			assert.is_nil(recall(nil, nil, { overrides = { superseded = true }, acts = true }))
			assert.is_nil(recall())
		end)
	end)
end)

describe("a .timeline file in the store", function()
	local function read(text)
		local store = stored.place { "10 9 1" }
		store.files["ff-00000000001000000009-65.timeline"] = text
		return assert(catalog.read(store))
	end

	for how, edit in pairs(EDITORS) do
		it("is read " .. how, function() assert.equal("10", read(edit(RECORD)).clusters.ff.record.parent) end)
	end

	it("still reserves its ID and revision if it is damaged, newer or about another cluster", function()
		for _, text in ipairs { RECORD:gsub("^{", '{"format":2,'), RECORD:gsub("ff", "ee"), table.unpack(DAMAGED) } do
			local history = read(text)
			local cluster = history.clusters.ff
			assert.same({ 1000000009, { ["65"] = true } }, { cluster.first_revision, cluster.members })
			assert.same({}, { cluster.record.parent, history.clusters.ee, history.unreadable })
		end
	end)
end)
