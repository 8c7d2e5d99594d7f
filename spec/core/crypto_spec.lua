-- core.crypto: published figures, encodings that have one spelling only, and what certificates say.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local listener = dofile "spec/core/listener.lua"

describe("crypto.bcrypt_matches", function()
	local HASH = "$2a$04$abcdefghijklmnopqrstuum174eFeoTj0DHmtuueFaS3Wde4P7wHG"

	it("tells the right password from a wrong one", function()
		assert.is_true(crypto.bcrypt_matches("pässword", HASH))
		assert.is_false(crypto.bcrypt_matches("password", HASH))
	end)

	it("refuses another kind of hash, and a cost that would block for long", function()
		for _, hash in ipairs { "", "$2", HASH:sub(2), "$2a$31" .. HASH:sub(7), "$2a$04$" .. ("!"):rep(53) } do
			assert.equal("parse", select(3, crypto.bcrypt_matches("x", hash)), hash)
		end
	end)
end)

describe("digests", function()
	local sha1 = {
		[""] = "da39a3ee5e6b4b0d3255bfef95601890afd80709",
		abc = "a9993e364706816aba3e25717850c26c9cd0d89d",
	}
	local sha256 = {
		[""] = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
		abc = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
	}
	for text, digest in pairs(sha1) do
		it(("sha1 of %q"):format(text), function()
			assert.equal(digest, crypto.hex(crypto.sha1(text)))
		end)
	end
	for text, digest in pairs(sha256) do
		it(("sha256 of %q"):format(text), function()
			assert.equal(digest, crypto.hex(crypto.sha256(text)))
		end)
	end

	it("are the same of parts as of the whole, and may be asked for in between", function()
		local digest = crypto.digest()
		assert.equal(crypto.sha256 "", digest:value())
		digest:add "a"
		digest:add ""
		assert.equal(crypto.sha256 "a", digest:value())
		digest:add "bc"
		assert.equal(crypto.sha256 "abc", digest:value())
	end)

	it("include an incremental MD5", function()
		local digest = assert(crypto.md5_digest())
		digest:add "a"
		digest:add "bc"
		assert.equal("900150983cd24fb0d6963f7d28e17f72", crypto.hex(digest:value())) -- RFC 1321
	end)

	it("take NUL as any other byte", function()
		assert.not_equal(crypto.sha256 "a", crypto.sha256 "a\0")
	end)
end)

describe("crypto.hmac", function()
	local cases = { -- RFC 4231, the first two and the sixth; and nothing at all
		{ ("\x0b"):rep(20), "Hi There",
			"b0344c61d8db38535ca8afceaf0bf12b881dc200c9833da726e9376c2e32cff7" },
		{ "Jefe", "what do ya want for nothing?",
			"5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843" },
		{ ("\xaa"):rep(131), "Test Using Larger Than Block-Size Key - Hash Key First",
			"60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54" },
		{ "", "", "b613679a0814d9ec772f95d778c35fc5ff1697c493715653c6c712144292c5ad" },
	}
	for i, case in ipairs(cases) do
		it("figure " .. i, function()
			assert.equal(case[3], crypto.hex(crypto.hmac(case[1], case[2])))
		end)
	end

	it("goes by SHA-512 where that is asked for", function()
		assert.equal("87aa7cdea5ef619d4ff0b4241a1d6cb02379f4e2ce4ec2787ad0b30545e17cde"
			.. "daa833b7d6b8a702038b274eaea3f4e4be9d914eeb61f1702e696c203a126854",
			crypto.hex(crypto.hmac(("\x0b"):rep(20), "Hi There", "sha512")))
		assert.has_error(function() crypto.hmac("", "", "md5") end)
	end)
end)

describe("base64", function()
	local figures = { [""] = "", f = "Zg==", fo = "Zm8=", foo = "Zm9v", foob = "Zm9vYg==",
		fooba = "Zm9vYmE=", foobar = "Zm9vYmFy", ["\0\xff\xfe\xfb"] = "AP/++w==" }
	for text, encoded in pairs(figures) do
		it(("%q is %q"):format(text, encoded), function()
			assert.equal(encoded, crypto.base64(text))
			assert.equal(text, crypto.unbase64(encoded))
		end)
	end

	it("refuses every other spelling", function()
		for _, text in ipairs { "Z", "Zg", "Zg=", "Zg===", "====", "Zh==", "Zm9=", "Zg==Zg==",
			"Z=g=", "Zm9v\n", "Zm9\n", "Zm9-", "Zm9_", "Zm\0v", " Zm9v" } do
			local value, message, code = crypto.unbase64(text)
			assert.is_nil(value)
			assert.equal("parse", code)
			assert.not_matches(text, message, 1, true)
		end
	end)
end)

describe("crypto.random", function()
	it("gives as many bytes as asked for, and others each time", function()
		assert.equal("", crypto.random(0))
		assert.equal(70000, #crypto.random(70000))
		assert.not_equal(crypto.random(16), crypto.random(16))
		assert.has_error(function() crypto.random(-1) end)
		assert.has_error(function() crypto.random(1 << 40) end)
	end)
end)

describe("certificates", function()
	local directory

	setup(function()
		directory = listener.directory()
		listener.certificates(directory, "ours", { node = "IP:127.44.7.2,IP:fd77::1,DNS:node.example,email:a@b", other = "DNS:x" })
	end)
	teardown(function() listener.forget(directory) end)

	local function file(name) return assert(fs.read(directory .. "/" .. name)) end

	it("say whose they are, for which names, and how long", function()
		local now, one = os.time(), assert(crypto.certificate(file "node.crt"))
		assert.same({ "CN = node", { "127.44.7.2", "fd77::1", "node.example" } }, { one.subject, one.names })
		assert.is_true(one.not_before <= now and one.not_before > now - 3600)
		assert.equal(2 * 86400, one.not_after - one.not_before)
		assert.same({}, assert(crypto.certificate(file "ours.crt")).names)
		assert.equal("CN = node", assert(crypto.certificate("words\n" .. file "node.crt" .. file "other.crt")).subject)
	end)

	it("that are none are told", function()
		for _, text in ipairs { "", "x", file "node.key", (file "node.crt":gsub("M", "N")), file "node.crt":sub(1, 200) } do
			local one, message, code = crypto.certificate(text)
			assert.same({ nil, "parse" }, { one, code })
			assert.matches("^no certificate in PEM format found %(.+%)$", message)
		end
	end)

	it("match their key alone", function()
		assert.is_true(crypto.matches(file "node.crt", file "node.key"))
		assert.is_false(crypto.matches(file "node.crt", file "other.key"))
		local same, message, code = crypto.matches(file "node.crt", file "other.crt")
		assert.same({ nil, "parse" }, { same, code })
		assert.matches("^no unencrypted private key in PEM format found %(.+%)$", message)
		assert.matches("^no certificate in PEM", select(2, crypto.matches(file "node.key", file "node.key")))
	end)

	it("are signed for by their keys, as openssl verifies it", function()
		local text = "header.claims"
		assert(fs.write(directory .. "/signature", assert(crypto.sign(file "node.key", text))))
		assert(fs.write(directory .. "/text", text))
		local command = "cd %s && openssl x509 -in %s.crt -pubkey -noout >%s.pub 2>/dev/null"
			.. " && openssl dgst -sha256 -verify %s.pub -signature signature text >/dev/null 2>&1"
		assert.is_true(os.execute(command:format(directory, "node", "node", "node")))
		assert.is_nil(os.execute(command:format(directory, "other", "other", "other")))
		assert(os.execute(("cd %s && openssl genpkey -algorithm ed25519 -out curve.key 2>/dev/null"):format(directory)))
		assert.same({ n = 3, nil, "the private key is not an RSA key, which RS256 signing requires", "parse" }, table.pack(crypto.sign(file "curve.key", text)))
		assert.matches("^no unencrypted private key in PEM", select(2, crypto.sign(file "node.crt", text)))
	end)

	it("do not ask for the password of a key on the terminal", function()
		local command = "cd %s && openssl pkey -in node.key -aes256 -passout pass:word1 -out locked.key"
		assert(os.execute(command:format(directory)))
		local same, message = crypto.matches(file "node.crt", file "locked.key")
		assert.is_nil(same)
		assert.matches("unencrypted private key", message)
	end)
end)
