-- Signs the JSON Web Tokens with which a client proves that it has a private key (RFC 7523).
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local json = require "core.json"
local log = require "core.log"

local jwt = {}

---@param bytes string
---@return string
function jwt.base64url(bytes)
	return (crypto.base64(bytes):gsub("=+$", ""):gsub("+", "-"):gsub("/", "_"))
end

---Returns a signed token. Its signature is redacted from then on, since it is enough to log in.
---@param key string  an RSA key in PEM format
---@param header table  the fields that identify the key, and `alg` unless it is RS256; `typ` is added
---@param claims table
---@return string?, string?, Code?
function jwt.sign(key, header, claims)
	header.alg, header.typ = header.alg or "RS256", "JWT"
	local text = jwt.base64url(json.encode(header)) .. "." .. jwt.base64url(json.encode(claims))
	local signature, message, code = crypto.sign(key, text, header.alg)
	if not signature then return nil, message, code end
	log.secret(jwt.base64url(signature))
	return text .. "." .. jwt.base64url(signature)
end

return jwt
