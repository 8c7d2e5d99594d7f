-- SPDX-License-Identifier: MIT
local consistency = require "facts.consistency"

local function sample(revision, low, high)
	return { { revision = revision, low = low, high = high or low } }
end

describe("consistency.revisions", function()
	for _, case in ipairs {
		{ "agrees on one revision at one index", sample(5, 10), sample(5, 10), "agree" },
		{ "differs on two revisions at one index", sample(5, 10), sample(6, 10), "differ" },
		{ "is undecided about a lagging member", sample(5, 10), sample(9, 14), nil },
		{ "differs if the revision gains more than the index", sample(5, 10), sample(10, 14), "differ" },
		{ "differs if the later index has the lower revision", sample(5, 10), sample(4, 14), "differ" },
		{ "is undecided while an entry is being applied", sample(5, 10), sample(6, 10, 11), nil },
		{ "is undecided while a snapshot is being installed", sample(900, 1000), sample(900, 10, 1000), nil },
	} do
		it(case[1], function()
			assert.equal(case[4], consistency.revisions(case[2], case[3]))
			assert.equal(case[4], consistency.revisions(case[3], case[2]))
		end)
	end

	it("never finds a difference between members that apply one log, however they lag", function()
		math.randomseed(32)
		local revision_at, agreed = { 1 }, 0
		for index = 2, 60 do revision_at[index] = revision_at[index - 1] + (math.random() < 0.8 and 1 or 0) end
		local function random_sample()
			local low = math.random(50)
			local read = low + math.random(0, 3)
			return sample(revision_at[read], low, read + math.random(0, 3))
		end
		for _ = 1, 50000 do
			local relation = consistency.revisions(random_sample(), random_sample())
			assert(relation ~= "differ")
			agreed = agreed + (relation and 1 or 0)
		end
		assert.is_true(agreed > 0)
	end)

	it("finds agreement under writes, but never with a member that has dropped one", function()
		math.randomseed(33)
		local function series(dropped, offset)
			local list = {}
			for i = 1, 12 do
				local read = 10 * i + offset -- the two members are never read at one index
				list[i] = sample(read - dropped, read - math.random(0, 1), read + math.random(0, 1))[1]
			end
			return list
		end
		local agreed = 0
		for _ = 1, 500 do
			assert(consistency.revisions(series(0, 0), series(1, 5)) ~= "agree")
			agreed = agreed + (consistency.revisions(series(0, 0), series(0, 5)) == "agree" and 1 or 0)
		end
		assert.is_true(agreed > 400)
	end)
end)

describe("consistency.hashes", function()
	local function hash(value, position, version) return { hash = value, position = position, version = version } end

	it("compares only hashes of one revision and compaction", function()
		assert.equal("agree", consistency.hashes(hash(1, "9/4"), hash(1, "9/4")))
		assert.equal("differ", consistency.hashes(hash(1, "9/4"), hash(2, "9/4")))
		assert.is_nil(consistency.hashes(hash(1, "9/4"), hash(2, "9/7")))
		assert.is_nil(consistency.hashes(hash(1, "9/4"), nil))
	end)

	it("lets two etcd versions agree, but not differ", function()
		assert.equal("agree", consistency.hashes(hash(1, "9/4", "3.4.23"), hash(1, "9/4", "3.5.35")))
		assert.is_nil(consistency.hashes(hash(1, "9/4", "3.4.23"), hash(2, "9/4", "3.5.35")))
	end)
end)

describe("consistency.verdicts", function()
	-- One letter for each voter's data, or "?" if it is unknown. Returns o for outvoted, d for disputed, or a dash.
	local function verdicts(data)
		local voters, differences, letters = {}, {}, {}
		for i = 1, #data do
			voters[i] = { id = tostring(i) }
			for j = 1, i - 1 do
				local a, b = data:sub(i, i), data:sub(j, j)
				differences[consistency.pair(tostring(i), tostring(j))] = a ~= b and a ~= "?" and b ~= "?" or nil
			end
		end
		local found = consistency.verdicts(voters, differences)
		for i, voter in ipairs(voters) do letters[i] = (found[voter.id] or "-"):sub(1, 1) end
		return table.concat(letters)
	end

	for data, expected in pairs {
		x = "-", xxx = "---", xxy = "--o", xy = "dd", xyz = "ddd", ["x?y"] = "d-d", xxyy = "dddd", xxxyy = "---oo",
		xxxyz = "---oo", xxyyz = "ddddd", ["xx?yy"] = "dd-dd",
	} do
		it(("judges %s as %s"):format(data, expected), function() assert.equal(expected, verdicts(data)) end)
	end
end)
