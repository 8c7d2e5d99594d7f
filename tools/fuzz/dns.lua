-- dns.lua - what must hold of every answer of a name server; tools/fuzz/dns.c calls it.
-- SPDX-License-Identifier: MIT
local message = require "cloud.dns.message"

local WRITTEN = { A = true, AAAA = true, CNAME = true, SRV = true, TXT = true }

-- A value that was read is written and read again as it is.
local function check_value(record)
	local again = { name = "x", type = record.type, data = message.data(record.type, record.value) }
	local m = assert(message.read(message.write { id = 1, flags = 0, name = "x", type = "A", answers = { again } }))
	assert(m.answers[1].value == record.value)
end

return function(bytes)
	local m, why, code = message.read(bytes)
	if not m then
		assert(code == "parse" and why:find "^malformed DNS response" and not why:find "attempt to")
		return
	end
	for _, section in ipairs { m.answers, m.authority, m.additional } do
		for _, record in ipairs(section) do
			assert(#record.name <= 4 * 255)
			if WRITTEN[record.type] and record.value then check_value(record) end
		end
	end
end
