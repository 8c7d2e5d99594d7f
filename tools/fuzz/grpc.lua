-- However a body is split, its messages encode back to it, or parsing fails cleanly. Called by grpc.c.
-- SPDX-License-Identifier: MIT
local function check_field(wire, message)
	local blob, _, code = wire.bytes_field(message, 3)
	assert(blob and message:find(blob, 1, true) or code == "parse")
end

local function reencode(wire, body, step)
	local position, frames = 1 - step, {}
	local read = wire.messages(function()
		position = position + step
		return position <= #body and body:sub(position, position + step - 1) or nil
	end)
	while true do
		local message, failure = read()
		if not message then return table.concat(frames), failure end
		check_field(wire, message)
		frames[#frames + 1] = string.pack(">Bs4", 0, message)
	end
end

return function(wire, body)
	check_field(wire, body)
	local whole, failure = reencode(wire, body, #body + 1)
	local split, split_failure = reencode(wire, body, (body:byte(-1) or 0) + 1)
	assert(whole == split and failure == split_failure)
	assert(whole == body:sub(1, #whole) and (whole == body) == (failure == nil))
end
