-- Selects the certificates of a file that a peer's verification depends on. Go ignores the others, such as an expired
-- copy of a CA certificate that has since been extended.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local pem_bundle = require "util.pem_bundle"
local x509 = require "core.x509"

local certificate_chain = {}

---Returns the results of crypto.certificate, each with its `pem`, for the well-formed certificates of a bundle.
---@param pem string?
---@return table[]
function certificate_chain.parse(pem)
	local list = {}
	for _, block in ipairs(pem_bundle.certificates(pem or "")) do
		local one = crypto.certificate(block) --[[@as table?]]
		if one and one.not_before and one.not_after then one.pem, list[#list + 1] = block, one end
	end
	return list
end

-- Returns the chain that stays valid longest, without its root. Every chain ends when one of its certificates expires.
local function longest_lived(pem, ca, leaf)
	local candidates = certificate_chain.parse(pem .. "\n" .. ca)
	table.sort(candidates, function(a, b) return a.not_after > b.not_after end)
	for _, one in ipairs(candidates) do
		local verified = one.not_after <= leaf.not_after and x509.verify(pem, ca, one.not_after - 1, "any")
		if verified then return certificate_chain.parse(verified.pem) end
	end
end

---Returns the leaf and the intermediates that link it to a CA, or all of the file's certificates if there is no link.
---@param pem string?  the certificate file
---@param ca string?  the CA file
---@return table[]
function certificate_chain.needed(pem, ca)
	local all, in_chain, needed = certificate_chain.parse(pem), {}, {}
	for _, one in ipairs(all[2] and ca and longest_lived(pem, ca, all[1]) or all) do
		in_chain[one.subject .. one.not_after] = true
	end
	for _, one in ipairs(all) do needed[#needed + 1] = in_chain[one.subject .. one.not_after] and one or nil end
	return needed
end

return certificate_chain
