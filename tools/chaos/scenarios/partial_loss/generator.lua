-- Chooses the history of a cluster, and the files that it loses.
-- SPDX-License-Identifier: MIT
local generator = {}

---@class PartialLossSetup: ChaosSetup
---@field origin "bootstrapped"|"restored"|"recovered"
---@field repair boolean  keep.repair
---@field size integer
---@field step string?  "HOW WHAT of NODES", and possibly a circumstance; see Fleet.lose_files

local VERSIONS = { "3.4", "3.5", "3.6", "3.7" }

-- Consecutive seeds take these in turn. With "lagging", b lacks the last writes and c is lost. After a recovery,
-- b and c have joined by the leader's snapshot.
local LOSSES = {
	{ "segment of a, lagging" }, { "snap of a b c" }, { "segment of a" }, { "snap of a, running", how = "delete" },
	{ "segment of a", size = 1 }, { "snap of b" }, { "segment of a, running" }, { "segment of a b c" },
	{ "database of a" }, { "snapshots of b, running", origin = "recovered" },
	{ "snapshots of b c", origin = "recovered" },
}

local function pick(...)
	return (select(math.random(select("#", ...)), ...))
end

---@param seed integer
---@return PartialLossSetup
function generator.setup(seed)
	local loss, command = LOSSES[(seed - 1) % #LOSSES + 1], pick("run", "supervise")
	local versions = loss[1]:find "snapshots" and 3 or #VERSIONS -- etcd 3.7 does not read those files
	return {
		version = VERSIONS[(seed - 1) % versions + 1], command = command, size = loss.size or 3,
		repair = command == "supervise" and pick(false, true),
		origin = loss.origin or pick("restored", loss[1]:find "segment" and "bootstrapped" or "recovered"),
		step = ("%s %s"):format(loss.how or pick("delete", "empty"), loss[1]),
	}
end

---@param setup PartialLossSetup
---@return string
function generator.describe(setup)
	return ("%s %s %d %s%s"):format(setup.version, setup.command, setup.size, setup.origin,
		setup.repair and " repair" or "")
end

---@param text string
---@return PartialLossSetup
function generator.parse(text)
	local version, command, size, origin, repair = text:match "^(%S+) (%l+) (%d) (%l+) ?(%l*)$"
	return { version = version, command = command, size = tonumber(size) --[[@as integer]], origin = origin,
		repair = repair ~= "" }
end

return generator
