-- sdk.crypto: digests, signatures, encodings and random bytes. Digests and signatures are raw bytes.
-- SPDX-License-Identifier: MIT
local core = require "core.crypto"

---@class sdk.crypto
local crypto = {}

---Returns the SHA-1 digest.
---@type fun(data: string): string
crypto.sha1 = core.sha1

---Returns the SHA-256 digest.
---@type fun(data: string): string
crypto.sha256 = core.sha256

---Starts an incremental SHA-256 digest.
---@type fun(): Digest
crypto.digest = core.digest

---Starts an incremental MD5 digest, for upload checksums. Fails if OpenSSL does not provide MD5.
---@type fun(): Digest?, string?, Code?
crypto.md5_digest = core.md5_digest

---Returns an HMAC; the default algorithm is SHA-256.
---@type fun(key: string, data: string, algorithm: "sha256"|"sha512"|nil): string
crypto.hmac = core.hmac

---Returns the RS256 signature made with an unencrypted RSA key in PEM format.
---@type fun(key: string, data: string): string?, string?, Code?
crypto.sign = core.sign

---Encodes as lower-case hexadecimal.
---@type fun(data: string): string
crypto.hex = core.hex

---Encodes as Base64.
---@type fun(data: string): string
crypto.base64 = core.base64

---Decodes Base64.
---@type fun(text: string): string?, string?, Code?
crypto.unbase64 = core.unbase64

---Returns cryptographically secure random bytes.
---@type fun(count: integer): string
crypto.random = core.random

return crypto
