-- What the maker of a cloud's provider is given, and who has the labels that it asks for.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local options = require "cloud.rest.options"

describe("cloud.rest.options", function()
	it("tells labels from options", function()
		local o, labels = options.read("spec", { role = "etcd", stage = "prod", desired = 3, zone = "z" }, { zone = check.text }, true)
		assert.same({ { desired = 3, zone = "z" }, { role = "etcd", stage = "prod" } }, { o, labels })
		assert.same({ {}, {} }, { options.read("spec", {}) })
	end)

	for why, given in pairs {
		["at least one label is required"] = { zone = "z" }, ["role: expected a label with a string value, such as role = \"etcd\", got 7"] = { role = 7 },
		["role: expected a label with a string value"] = { role = "a\nb" }, ["endpoint: expected a URL such as"] = { role = "etcd", endpoint = "10.0.0.1" },
		["endpoint: expected a URL such as \"https://10.0.0.1:8443\", got 7"] = { role = "etcd", endpoint = 7 },
	} do
		it("says what is wrong: " .. why, function()
			local fine, said = pcall(function() return options.read("spec", given, { zone = check.text }, true) end)
			assert.is_false(fine)
			assert.truthy(said:find(why, 1, true), said)
		end)
	end

	it("takes no labels where the machines are chosen otherwise", function()
		assert.error_matches(function() options.read("spec", { role = "etcd" }) end, "unknown option role")
	end)

	it("says which label a machine lacks", function()
		local belongs = options.labelled({ role = "etcd", stage = "prod" }, function(item) return item.labels end, "label")
		for why, labels in pairs {
			["lacks the label role = \"etcd\""] = false, ["lacks the label stage = \"prod\""] = { role = "etcd" },
		} do
			assert.same({ false, why .. ", which the policy's `discover` key requires" }, { belongs { labels = labels } })
		end
		assert.same({ false, 'has the label stage = "test", but the policy\'s `discover` key requires "prod"' },
			{ belongs { labels = { role = "etcd", stage = "test" } } })
		assert.is_true(belongs { labels = { role = "etcd", stage = "prod", more = "" } })
	end)

	it("says which tag a machine lacks", function()
		local belongs = options.tagged({ "etcd", "prod" }, function(item) return item.tags end)
		assert.is_true(belongs { tags = { "prod", "x", "etcd" } })
		assert.same({ false, "lacks the tag prod, which the policy's `discover` key requires" }, { belongs { tags = { "etcd" } } })
		assert.same({ false, "lacks the tag etcd, which the policy's `discover` key requires" }, { belongs {} })
	end)

	it("puts what a person gave over a cloud's table, but no option of the maker's own", function()
		assert.same({ endpoint = "https://mine", lag = 0, path = "/v1" },
			options.over({ endpoint = "https://mine", lag = 0, zone = "z" }, { endpoint = "https://cloud", path = "/v1" }))
	end)

	it("names the maker that was meant", function()
		local makers = options.makers("hetzner", { labels = print })
		assert.equal(print, makers.labels)
		assert.error_matches(function() return makers.label end, "hetzner has no function label; did you mean labels%?")
	end)
end)
