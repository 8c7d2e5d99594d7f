-- All members return at new addresses, and an operator follows `diagnose` on each node.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local history = require "spec.integration.history"
local kept = require "spec.integration.kept"
local task = require "util.task"
local world = require "spec.integration.world"

local NODES = { "a", "b", "c" }
local ALL_STARTED = "no quorum, 3 members.*\nsurviving[^\n]*" .. ("\n  %l: revision [^\n]*"):rep(3)

local function diagnose(w, name)
	local run = w:beside(name, "diagnose")
	run:exit(60)
	return run:stdout()
end

local function bootstrap(w)
	history.configure(w)
	w.policy.backup = nil
	w:founded "a b c"
	w:must_put("a", "k", "old")
end

local function move(w, start)
	for i, name in ipairs(NODES) do w.machines[name].address = ("%s.%d"):format(w.net, 10 + i) end
	w:list(NODES)
	for _, name in ipairs(NODES) do start(w, name) end
end

-- Returns the node and the command on which all nodes agree, after the comparison of WALs that they may ask for.
local function advised(w)
	local texts = task.map(NODES, function(name)
		return world.await_match(ALL_STARTED, function() return diagnose(w, name) end)
	end)
	local sentence, ends = texts[1]:match "run the command below on [^.]*%.", {}
	local node = sentence:match "on (%l)%f[%W]"
	for i, text in ipairs(texts) do
		assert.matches(sentence, text, 1, true)
		assert.matches("only if most members cannot return to their registered peer URLs", text)
		assert.not_matches("status unavailable", text)
		local index, term = text:match "\nWAL +last index (%d+), term (%d+)"
		ends[NODES[i]] = tonumber(term) << 32 | tonumber(index)
	end
	for name in (texts[1]:match "choose the node: any of ([%l, ]-) may have" or ""):gmatch "%l" do
		if ends[name] > ends[node] then node = name end
	end
	return node, ("`%s --yes`"):format(texts[1]:match "\n    (etcd%-bootstrap recover[^\n]*)")
end

describe("three members at new addresses", function()
	world.it("name one node for the recovery if they have the same data", function(w)
		bootstrap(w)
		w:settle "a b c"
		for _, name in ipairs { "c", "b", "a" } do w:stop(name) end
		move(w, kept.keep)
		local node, command = advised(w)
		history.follow(w, node, 0, command)
		w:converge "a b c"
		w:must_get("c", "k", "old")
	end)

	world.it("keep the last write before a power loss, which the first of them lacks", function(w)
		bootstrap(w)
		w:lead("c", "a b c")
		w:stop "a"
		assert(w:put("c", "k", "new"))
		history.kill(w, "c b")
		w.policy.finish = nil
		move(w, w.boot)
		local node, command = advised(w)
		w:stop(node)
		history.follow(w, node, 0, command)
		w:boot(node)
		w:must_get(node, "k", "new")
		for _, name in ipairs(kept.others("a b c", node)) do
			local text = diagnose(w, name):match "what to do:\n([^\n]*)"
			assert.matches("stop the service on this node", text)
			w:stop(name)
			history.follow(w, name, 0, text)
			w:boot(name)
			history.command(w, name, 0, "finish")
		end
		w:converge "a b c"
		w:must_get("a", "k", "new")
	end)
end)
