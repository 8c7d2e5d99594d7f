-- Selects the certificates of a file that a peer's verification depends on. Go ignores the others, such as an expired
-- copy of a CA certificate that has since been extended. Also finds the CA certificate that makes a chain unusable.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local pem_bundle = require "util.pem_bundle"
local tables = require "util.tables"
local x509 = require "core.x509"

---@class CaDefect
---@field kind "root"|"intermediate"
---@field subject string
---@field reason string  continues a sentence about the CA certificate
---@field trusted boolean  the certificate comes from the CA file
---@field usage "serverAuth"|"clientAuth"|nil  the first one that it prevents, if it does not prevent every use
---@field openssl_only boolean  Go, and so etcd, accepts the chain

local certificate_chain = {}

---The extended key usages of each role of x509.verify.
certificate_chain.USAGES = { node = { "serverAuth", "clientAuth" }, client = { "clientAuth" } }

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

-- Returns why the CA certificate at a position in the chain is rejected, and the usage if only that is prevented.
local function judge(issuers, position, usages)
	local one, below = issuers[position], position - 1
	if not one.ca and not (one.version_1 and position == #issuers) then return "lacks the basic constraint CA:TRUE" end
	if not one.keyCertSign then return "lacks the key usage keyCertSign" end
	if one.path_length and below > one.path_length then
		return ("has the path length constraint %d, but %d intermediate CA%s below it")
			:format(one.path_length, below, below == 1 and "" or "s")
	end
	local lacking = tables.filter(usages, function(usage) return not one[usage] end)
	if lacking[1] then return "lacks the extended key usage " .. table.concat(lacking, " and "), lacking[1] end
end

local function without(bundle, pem)
	local unwanted = pem:gsub("%s", "")
	return table.concat(tables.filter(pem_bundle.certificates(bundle), function(block)
		return block:gsub("%s", "") ~= unwanted
	end), "\n")
end

-- OpenSSL tries one chain. Go tries each, and takes anyExtendedKeyUsage for every usage.
local function go_accepts(pem, ca, time, usages)
	local issuers = x509.issuers(pem, ca, time)
	for position, one in ipairs(issuers or {}) do
		if judge(issuers, position, one.anyExtendedKeyUsage and {} or usages) then
			local other_pem, other_ca = without(pem, one.pem), without(ca, one.pem)
			return #other_pem + #other_ca < #pem + #ca and go_accepts(other_pem, other_ca, time, usages)
		end
	end
	return issuers ~= nil
end

---Returns the first CA certificate above the leaf that Go or OpenSSL rejects for its constraints or usages.
---@param pem string  the certificate file
---@param ca string  the CA file
---@param time integer  Unix time
---@param usages string[]  the extended key usages that the leaf needs
---@return CaDefect?
function certificate_chain.defect(pem, ca, time, usages)
	local issuers = x509.issuers(pem, ca, time) or {}
	for position, one in ipairs(issuers) do
		local reason, usage = judge(issuers, position, usages)
		if reason then
			return { kind = one.root and "root" or "intermediate", subject = assert(crypto.certificate(one.pem)).subject,
				reason = reason, trusted = position == #issuers, usage = usage,
				openssl_only = go_accepts(pem, ca, time, usages) }
		end
	end
end

---Like x509.verify, but the message names a CA certificate that is at fault.
---@param pem string
---@param ca string
---@param time integer
---@param role "node"|"client"
---@return {pem: string, not_after: integer}?, string?, Code?
function certificate_chain.verify(pem, ca, time, role)
	local verified, message, code = x509.verify(pem, ca, time, role)
	if verified then return verified end
	local defect = certificate_chain.defect(pem, ca, time, certificate_chain.USAGES[role])
	if defect then message = ("the %s CA certificate (%s) %s"):format(defect.kind, defect.subject, defect.reason) end
	return nil, message, code
end

return certificate_chain
