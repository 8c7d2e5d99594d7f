-- bolt.lua - databases as etcd's bbolt writes them, for specs: pages of 4096 bytes, of which the first two are meta pages.
-- SPDX-License-Identifier: MIT
local bolt = {}

bolt.PAGE = 4096

function bolt.header(id, kind, count) return string.pack("<i8I2I2I4", id, kind, count, 0) end
function bolt.full(text) return text .. ("\0"):rep(bolt.PAGE - #text) end

local function fnv(text)
	local sum = 0xcbf29ce484222325
	for i = 1, #text do sum = (sum ~ text:byte(i)) * 0x100000001b3 end
	return sum
end

-- The page of a transaction that names the root of all buckets.
function bolt.meta(id, root, tx, magic, version)
	local text = string.pack("<I4I4I4I4i8i8i8i8i8", magic or 0xed0cdaed, version or 2, bolt.PAGE, 0, root, 0, 2, 9, tx)
	return bolt.full(bolt.header(id, 4, 0) .. text .. string.pack("<i8", fnv(text)))
end

-- The content of a leaf page: pairs of key and value, and whether the value is a bucket.
local function leaf(list)
	local elements, data = {}, {}
	local at = #list * 16
	for i, pair in ipairs(list) do
		elements[i] = string.pack("<I4I4I4I4", pair[3] and 1 or 0, at - (i - 1) * 16, #pair[1], #pair[2])
		data[i] = pair[1] .. pair[2]
		at = at + #data[i]
	end
	return table.concat(elements) .. table.concat(data)
end

function bolt.leaf_page(id, list) return bolt.full(bolt.header(id, 2, #list) .. leaf(list)) end

-- A bucket that stands in its own value.
function bolt.inline(list)
	return string.pack("<i8i8", 0, 0) .. bolt.header(0, 2, #list) .. leaf(list)
end

return bolt
