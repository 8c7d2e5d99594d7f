-- Whose machine is there and whose is gone, by a provider's list.
-- SPDX-License-Identifier: MIT
local alive = require "facts.liveness"
local build = require "spec.support.build"

describe("alive.match", function()
	it("pairs members and machines, one that lives before a dead one", function()
		local f = build.seen(build.voters "ab", "abc")
		table.insert(f.inventory.instances, 1, build.instance("c", "dead", { id = "i-old", peer_url = false, addresses = {} }))
		table.insert(f.inventory.instances, build.instance("c", "dead", { id = "i-older", peer_url = false, addresses = {} }))
		alive.match(f.inventory, f.cluster)
		assert.equal("i-c", f.cluster.members[3].instance)
		assert.equal(build.id "c", f.inventory.instances[4].member)
		assert.equal(build.id "c", f.inventory.instances[1].member)
		f = build.seen(build.voters "ab", "abc", { c = "dead" })
		alive.match(f.inventory, f.cluster)
		assert.same({ "i-c", build.id "c" }, { f.cluster.members[3].instance, f.inventory.instances[3].member })
	end)
end)

describe("alive.dead", function()
	local function dead(member, names, states, more)
		local f = build.seen(build.voters "ab", names, states, more)
		return alive.dead(member, f.inventory, f.cluster)
	end

	it("is the provider's word, or absence from a list that is exhaustive, complete and settled", function()
		local c = build.member "c"
		assert.is_nil(dead(c, "abc"))
		assert.equal("word", dead(c, "abc", { c = "dead" }))
		assert.equal("absence", dead(c, "ab"))
		assert.is_nil(dead(c, "ab", nil, { gone = "unknown" }))
		assert.is_nil(dead(c, "ab", nil, { complete = false }))
		assert.is_nil(dead(c, "ab", nil, { same_since = 84 }))
		assert.equal("absence", dead(c, "ab", nil, { same_since = 83 }))
		assert.is_nil(alive.dead(c, nil))
	end)

	it("counts a nameless member by its address, and a named one whose address another machine has as alive", function()
		assert.equal("word", dead(build.member("c", { name = "" }), "abc", { c = "dead" }))
		assert.is_nil(dead(build.member("c", { name = "" }), "abc"))
		assert.is_nil(dead(build.member("c", { name = "gone" }), "abc"))
		assert.equal("absence", dead(build.member("c", { name = "gone" }), "abc", { c = "dead" }))
	end)

	it("takes a name that the provider forgot for dead where it knows a majority of the voters", function()
		local OPEN <const> = { gone = "unknown", forgotten = { "c" } }
		assert.equal("absence", dead(build.member "c", "ab", nil, OPEN))
		assert.is_nil(dead(build.member "c", "a", nil, OPEN))
		assert.is_nil(dead(build.member("c", { name = "d" }), "ab", nil, OPEN))
		assert.is_nil(dead(build.member("d", { name = "" }), "ab", nil, { gone = "unknown", forgotten = { "" } }))
		local f = build.seen(build.voters "a", "ab", nil, OPEN)
		f.cluster.members[2].name = "other"
		assert.is_nil(alive.dead(build.member "c", f.inventory, f.cluster), "b's machine is not known by its name")
		f.cluster.members[2].name = ""
		assert.equal("absence", alive.dead(build.member "c", f.inventory, f.cluster), "a nameless member's is known by its address")
	end)

	it("says since when, by the latest of its machines", function()
		local inventory = build.inventory("a", "abc", { c = "dead" })
		assert.equal(0, alive.dead_since(build.member "c", inventory))
		inventory.instances[3].since = 700
		assert.equal(700, alive.dead_since(build.member "c", inventory))
	end)
end)

describe("alive.strangers", function()
	local function strangers(member, f) return build.names(alive.strangers(f, member)) end

	it("are the listed machines that may be the absent member", function()
		local f = build.seen(build.voters "ab", "abde", { e = "dead" })
		assert.equal("d", strangers(build.member "c", f))
		f.probes["i-d"] = build.probe("d", "waiting", { answer = build.blank "d" })
		assert.equal("", strangers(build.member "c", f), "an empty machine is nobody")
		f.probes["i-d"].answer.claim = build.CLUSTER
		assert.equal("", strangers(build.member "c", f), "a member that has started has data")
		assert.equal("d", strangers(build.member("c", { started = false }), f))
	end)

	it("leave out who answers as another member of the cluster", function()
		local f = build.seen(build.voters "ab", "abd")
		f.probes["i-d"] = build.etcd("d", "learner", nil)
		assert.equal("", strangers(build.member "c", f))
		f.probes["i-d"].member_id = build.id "c"
		assert.equal("d", strangers(build.member "c", f))
		f.probes["i-d"] = build.etcd("d", "quorum", nil, "1")
		assert.equal("d", strangers(build.member "c", f))
	end)

	it("leave out the machine of another member, which only its probe tells", function()
		local f = build.seen(build.voters("a", "abc"), "ad")
		f.probes["i-d"] = build.probe("d", "unknown", { member_id = build.id "b" })
		assert.equal("", strangers(build.member "c", f))
		f.probes["i-d"].member_id = "9"
		assert.equal("d", strangers(build.member "c", f))
		assert.equal("d", strangers(build.member("c", { name = "" }), f))
	end)

	it("of a nameless member are not the machines of the others", function()
		assert.equal("", strangers(build.member("c", { name = "" }), build.seen(build.voters("a", "abc"), "ab")))
	end)

	it("are nobody where the provider has forgotten the member's machine", function()
		local f = build.seen(build.voters "ab", "abd", nil, { forgotten = { "c" } })
		assert.equal("", strangers(build.member "c", f))
	end)

	it("include a machine that has the name of the member, in any case, or as the first part of its host name", function()
		for _, addresses in ipairs { { hostname = "node.example" }, { hostname = "node" } } do
			local f = build.seen(build.voters("a", "abc"), "ab")
			f.inventory.instances[2].addresses = addresses
			for _, name in ipairs { "Node", "b", "i-b" } do assert.equal("b", strangers(build.member("c", { name = name }), f)) end
			assert.equal("", strangers(build.member("c", { name = "other" }), f))
		end
	end)

	it("include a machine that may be either of two members", function()
		local f = build.seen(build.voters("a", "abc"), "abd")
		f.inventory.instances[2].name, f.inventory.instances[2].etcd_name = "x", "x"
		assert.equal("d", strangers(build.member "c", f))
		f.inventory.instances[3].addresses.public_v4 = build.address "b"
		assert.equal("xd", strangers(build.member "c", f))
	end)
end)

describe("facts that a spec builds by hand", function()
	local facts = require "sdk.facts"

	it("may have IDs of any form, URLs that are not canonical, and only the fields that matter", function()
		local gone = { id = "third", name = "c", peer_urls = { "HTTP://Node-C.example/" } }
		local f = {
			inventory = { self = 1, complete = 1, gone = "dead", read = 20, same_since = 0, lag = 15, forgotten = false,
				instances = { { id = 1 }, { id = 2, addresses = { hostname = "b.example", public_v4 = false } }, { id = 3 } } },
			cluster = { id = "prod", members = { { id = "second", name = "b", peer_urls = {} }, gone } },
			probes = {}, journal = { dead_since = {} },
		}
		assert.same({ "absent", true, { { id = 3 } } }, { facts.dead(f, gone), facts.exhaustive(f, "c"), facts.unmatched(f, gone) })
		f.probes[3] = { verdict = "quorum", cluster_id = "prod", member_id = "fourth" }
		assert.same({}, facts.unmatched(f, gone))
		gone.name, f.inventory.instances[3] = "", { id = 3, state = "dead", peer_url = "http://node-c.example:2380" }
		assert.equal("terminated", (facts.dead(f, gone)))
		assert.is_false(facts.exhaustive({ inventory = {} }, "c"))
	end)

	it("may leave out the cluster ID and the response of a waiting node", function()
		local gone = { id = "c", name = "c", peer_urls = {}, started = true }
		local f = {
			inventory = { instances = { { id = "x" }, { id = "y" }, { id = "z" } } }, cluster = { members = { gone } },
			probes = { x = { verdict = "waiting" }, y = { verdict = "quorum", member_id = "b" }, z = { verdict = "quorum" } },
		}
		assert.same({ { id = "z" } }, facts.unmatched(f, gone))
	end)
end)

describe("alive.missing", function()
	it("are the members whose machines are not listed as booting or live", function()
		assert.equal("c", build.names(alive.missing(build.seen(build.voters "ab", "ab"))))
		assert.equal("c", build.names(alive.missing(build.seen(build.voters "ab", "abc", { c = "dead", b = "booting" }))))
	end)

	it("include a member at whose address another machine is", function()
		local f = build.seen(build.voters "ab", "abc")
		f.inventory.instances[3].name, f.inventory.instances[3].etcd_name = "d", "d"
		assert.equal("c", build.names(alive.missing(f)))
		f.cluster.members[3].name = ""
		assert.equal("", build.names(alive.missing(f)))
	end)

	it("are without a cluster those of the unfinished founding, or the claim, and of the marker", function()
		local f = build.seen({}, "ab")
		f.data_dir.founders = build.founders "abd"
		assert.equal("", build.names(alive.missing(f)))
		f.data_dir.unused = true
		assert.equal("d", build.names(alive.missing(f)))
		f.data_dir.unused, f.data_dir.claim, f.marker = false, { list = build.founders "ae" }, { list = build.founders "af" }
		assert.equal("ef", build.names(alive.missing(f)))
	end)
end)

describe("a founding", function()
	local FOUNDING <const> = build.FOUNDING
	local function empty(name, more) return build.probe(name, "waiting", { answer = build.answer(name, more) }) end

	it("has lost who is dead, and who is empty without its claim", function()
		local f = build.seen({ b = empty "b", c = empty("c", { claim = false }) })
		assert.same({ 1, false }, { alive.lost(f, build.founders "abc", FOUNDING) })
		f.probes.b.answer.claim = "1"
		assert.same({ 2, true }, { alive.lost(f, build.founders "abc", FOUNDING) })
		f.inventory = build.inventory("a", "abcde")
		assert.same({ 2, false }, { alive.lost(f, build.founders "abcde", FOUNDING) }, "three of five may still come")
		assert.same({ 0, false }, { alive.lost(f, {}, FOUNDING) })
		assert.same({ 2, true }, { alive.lost(build.seen({}, "abc", { b = "dead", c = "dead" }), build.founders "abc", FOUNDING) })
		assert.same({ 0, false }, { alive.lost(build.seen({}, "abc", { a = "dead" }), build.founders "abc", FOUNDING) })
	end)

	it("asks the machine at a founder's address where no machine has its name any more", function()
		local inventory = build.inventory("a", "abc")
		local renamed = build.with((build.founders "c")[1], { name = "old" })
		assert.equal("c", alive.asked_as(renamed, inventory))
		assert.equal("old", alive.asked_as(renamed, build.inventory("a", "abc", { c = "dead" })))
		assert.equal("old", alive.asked_as(renamed, build.inventory("a", "abc", nil, { gone = "unknown" })))
		assert.equal("old", alive.asked_as(renamed, nil))
		table.insert(inventory.instances, build.instance("d", "live", { peer_url = build.url "c" }))
		assert.equal("old", alive.asked_as(renamed, inventory), "two machines have the address")
	end)
end)
