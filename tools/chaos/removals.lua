-- removals.lua - whether a machine's member was removed by another machine while it lived.
-- SPDX-License-Identifier: MIT

-- The members that each machine that lives has been: member id in hex -> the machine's name
local function lives(f)
	local owners = {}
	for _, m in ipairs(f.slots) do
		for _, run in ipairs(f.world.runs) do
			for id in (run.name == m.name and run:log() or ""):gmatch "\"local%-member%-id\":\"(%x+)\"" do
				owners[id] = m.name
			end
		end
	end
	return owners
end

--- What happened, or nil.
return function(f)
	local owners = lives(f)
	for _, run in ipairs(f.world.runs) do
		for id in run:log():gmatch "membership changed: removed member (%x+)" do
			if owners[id] and owners[id] ~= run.name then
				return ("%s removed member %s, which is of %s, and that machine lives"):format(run.name, id, owners[id])
			end
		end
	end
end
