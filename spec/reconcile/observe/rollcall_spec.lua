-- The roll call as it is held: what this machine answers, whom it asks, and since when all others refuse.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local etcd = require "core.etcd"
local json = require "core.json"
local log = require "core.log"
local once = require "util.once"
local task = require "core.task"

describe("the roll call", function()
	local listening, pages, closed, heard, asked, deaf, clock, run, warned

	local calling = fresh("reconcile.observe.rollcall", {
		["core.serve"] = { listen = function(o)
			if deaf then return nil, deaf, deaf == "taken" and "conflict" or "denied" end
			listening = o
			return {
				set = function(_, path, body) table.insert(pages, { path, json.decode(body) }) end,
				close = function() closed = closed + 1 end,
			}
		end },
		["core.etcd"] = setmetatable({ ask = function(o)
			asked = o
			return heard
		end }, { __index = etcd }),
		["core.task"] = setmetatable({ now = function() return clock end }, { __index = task }),
	})
	local warn = log.warn

	before_each(function()
		listening, pages, closed, heard, asked, deaf, clock, warned = nil, {}, 0, {}, nil, nil, 100, {}
		log.warn = function(text) table.insert(warned, text) end
		run = {
			policy = { etcd = { tls = { verify = true }, peer_scheme = "http", scheme = "http", peer_port = 2380, client_port = 2379 } },
			acts = true, once = once.new(),
		}
	end)
	after_each(function() log.warn = warn end)

	-- Machine a of abc, all of them empty.
	local function founding(claim)
		local f = build.facts("a", "abc")
		f.me.address = build.address "a"
		f.founding = { list = build.founders "abc", cluster_id = build.FOUNDING, member_id = build.id "a", token = "t" }
		f.data_dir.claim = claim and { kind = "founding", cluster_id = claim, member_id = "1", token = "t", list = build.founders "abc" }
		return f
	end

	it("is answered on the peer address, with what this machine would found", function()
		calling.prepare(run, founding())
		assert.same({ build.address "a", 2380 }, { listening.address, listening.port })
		assert.is_nil(listening.tls)
		assert.is_true(calling.answers(run))
		assert.same({ "/bootstrap", { name = "a", data = "empty", ready = false, counts = {}, claim = json.null,
			cluster_id = etcd.hex(build.FOUNDING) } }, pages[1])
		calling.prepare(run, founding(build.FOUNDING))
		assert.same({ true, etcd.hex(build.FOUNDING) }, { pages[2][2].ready, pages[2][2].claim })
		calling.stop(run)
		calling.stop(run)
		assert.equal(1, closed)
		assert.is_false(calling.answers(run))
	end)

	it("names no list for who joins", function()
		calling.prepare(run, founding(), true)
		assert.equal(json.null, pages[1][2].cluster_id)
	end)

	it("is not answered by who only looks, nor without an address", function()
		run.acts = nil
		calling.prepare(run, founding())
		run.acts = true
		local f = founding()
		f.me.peer_urls = {}
		calling.prepare(run, f)
		assert.is_nil(listening)
	end)

	it("says once why it cannot be answered, until it could", function()
		for _, why in ipairs { "taken", "taken", "denied", false, "denied" } do
			deaf = why or nil
			calling.prepare(run, founding())
			calling.stop(run)
		end
		for i, line in ipairs(warned) do
			warned[i] = line:match "^(.*)%. A new cluster cannot form until this node can answer .* on etcd's peer port$"
		end
		assert.same({ "taken", "denied", "denied" }, warned)
	end)

	it("remembers that another process has its port, as long as it has it", function()
		local function taken(why)
			deaf = why
			calling.prepare(run, founding())
			return calling.port_conflict(run)
		end
		assert.equal("taken", taken "taken")
		assert.is_nil(taken "denied")
		assert.is_nil(taken(nil))
	end)

	it("speaks as etcd's peers do, and warns once where they are not verified", function()
		run.policy.etcd.peer_scheme = "https"
		local tls = run.policy.etcd.tls
		tls.peer_cert, tls.peer_key, tls.peer_ca = "c", "k", "ca"
		calling.prepare(run, founding())
		assert.same({ cert = "c", key = "k" }, listening.tls)
		tls.peer_client_auth = true
		calling.stop(run)
		calling.prepare(run, founding())
		assert.same({ cert = "c", key = "k", ca = "ca" }, listening.tls)
		assert.same({}, warned)
		tls.peer_auto = true
		for _ = 1, 2 do
			calling.stop(run)
			calling.prepare(run, founding())
		end
		assert.same({ auto = true }, listening.tls)
		assert.equal(1, #warned)
	end)

	it("withdraws a claim for another list, from that moment on", function()
		calling.prepare(run, founding "255")
		clock = 120
		calling.prepare(run, founding "255")
		assert.equal(100, calling.record(run).withdrawn)
		calling.prepare(run, founding(build.FOUNDING))
		assert.is_nil(calling.record(run).withdrawn)
	end)

	it("asks who waits, counts them while they are asked, and keeps what they say", function()
		local f = founding(build.FOUNDING)
		f.probes = { a = build.probe("a", "waiting"), b = build.probe("b", "waiting"), c = build.etcd("c", "founding", {}, build.FOUNDING) }
		heard = { { answer = build.blank "b", sent = 90 }, {} }
		calling.prepare(run, f)
		calling.call(run, f, {})
		assert.same({ { key = "i-b", name = "b", peer_url = build.url "b" } }, asked.targets)
		assert.equal(1, asked.timeout)
		assert.same({ "b", "c" }, pages[2][2].counts)
		assert.same({ "c" }, pages[3][2].counts) -- an etcd of my claim's cluster runs there
		assert.equal("b", calling.record(run).heard.b.empty.name)
		asked = nil
		calling.call(run, build.facts("a", "abc"), {})
		assert.is_nil(asked)
	end)

	it("knows since when all others refuse, for one list", function()
		local known = {}
		local function since(verdicts, more)
			local f = build.with(founding(), more)
			for name, verdict in pairs(verdicts) do f.probes[name] = build.probe(name, verdict) end
			return require "facts.rollcall".refused_since(known, f, clock)
		end
		assert.is_nil(since { b = "refused" })
		assert.equal(100, since { b = "refused", c = "refused" })
		clock = 110
		assert.equal(100, since { b = "refused", c = "refused" })
		assert.equal(110, since({ b = "refused", c = "refused" }, { founding = { list = build.founders "abc", cluster_id = "7" } }))
		assert.is_nil(since { b = "refused", c = "unknown" })
		clock = 120
		assert.equal(120, since { b = "refused", c = "refused" })
		assert.is_nil(since({ b = "refused", c = "refused" }, { inventory = build.inventory("a", "abc", nil, { same_since = 97 }) }))
		assert.is_nil(since({}, { founding = false }))
	end)
end)
