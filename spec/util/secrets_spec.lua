-- Secrets that are planted in all kinds of texts and tables, and what must stay readable.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local log = require "core.log"
local secrets = require "util.secrets"

local PLANTED <const> = "Pl4nt3d-Valu3"

describe("secrets", function()
	local PEM <const> = "-----BEGIN RSA PRIVATE KEY-----\n" .. PLANTED .. "\n"
	local texts = {
		"https://user:" .. PLANTED .. "@host/x", "https://h/x?X-Amz-Signature=" .. PLANTED .. "&a=1", "https://h/?sig=" .. PLANTED,
		"https://h/x?access_token=" .. PLANTED, "Authorization: Bearer " .. PLANTED, "sent Bearer " .. PLANTED .. " to it",
		"Basic UGw0bnQzZC1WYWx1Mw==", "password=" .. PLANTED, 'password = "' .. PLANTED .. ' and more"', "--token=" .. PLANTED,
		PEM .. "-----END RSA PRIVATE KEY-----", PEM, "<Credentials><SecretAccessKey>" .. PLANTED .. "</SecretAccessKey></Credentials>",
		"<item><key>db_password</key>\n<value>" .. PLANTED .. "</value></item>",
		"<key>guestinfo.userdata</key><value xsi:type='xsd:string'>" .. PLANTED .. "</value>", "eyJhbGciOi.eyJzdWIiOi." .. PLANTED,
		"ghp_Pl4nt3dValu3", "AIzaPl4nt3d-Valu3", "xoxb-1-Pl4nt3d", "hvs.Pl4nt3d", 'Set-Cookie: "id=' .. PLANTED .. '"',
	}
	for i, text in ipairs(texts) do
		it(("are hidden in a text (%d)"):format(i), function()
			local said = secrets.text(text)
			assert.falsy(said:find "Pl4nt3d" or said:find "Valu3" or said:find "UGw0", said)
			assert.truthy(said:find("***", 1, true), said)
		end)
	end

	it("are hidden by the names that they stand under, and in tags whatever the facts call so", function()
		local hidden = secrets.tree({
			token = "etcd-cluster", password = PLANTED, apiKey = PLANTED, private_v4 = "10.0.0.1", tags = { token = PLANTED, role = "etcd" },
			list = { { Key = "secret", Value = PLANTED }, { Key = "role", Value = "etcd" } }, text = json.encode { client_secret = PLANTED },
			["secret-1"] = { state = "live" },
		}, secrets.ours)
		assert.falsy(json.encode(hidden):find "Pl4nt3d")
		assert.same({ "etcd-cluster", "10.0.0.1", "etcd", "etcd", "live", "secret" },
			{ hidden.token, hidden.private_v4, hidden.tags.role, hidden.list[2].Value, hidden["secret-1"].state, hidden.list[1].Key })
		assert.same({ passwords = "***", ["/prod/password"] = "***" },
			secrets.tree { passwords = { PLANTED }, ["/prod/password"] = PLANTED })
	end)

	it("are hidden behind the option that they follow", function()
		assert.same({ "machines", "--password", "***", "--all" }, secrets.words { "machines", "--password", PLANTED, "--all" })
	end)

	it("are hidden wherever they stand once they are known, also in what was read before", function()
		local text = "what became known later: Kn0wn-L4ter"
		assert.equal(text, secrets.text(text))
		log.secret "Kn0wn-L4ter"
		assert.equal("what became known later: ***", secrets.text(text))
	end)

	it("leave a body out that may be anything", function()
		assert.is_nil(secrets.body(PLANTED))
		assert.equal("<a><Zone>z</Zone><SessionToken>***</SessionToken></a>",
			secrets.body("<a><Zone>z</Zone><SessionToken>" .. PLANTED .. "</SessionToken></a>"))
		assert.equal('{"a":1,"password":"***"}', secrets.body('{"password": "' .. PLANTED .. '", "a": 1}'))
	end)

	it("are hidden in Lua that stays the same program otherwise", function()
		log.secret "L1teral-Secret"
		local source = [[
			local token, url = os.getenv "TOKEN", "https://h/x?a=1&access_token=Pl4nt3d&b=2" -- or ?api_key=Pl4nt3d
			local headers = { Authorization = "Bearer " .. tostring(token), ["x-api-key"] = "Pl4nt3d" }
			local words = { "etcd", "--name", "a", "--password", "Pl4nt3d" }
			return { headers, { words = words, password = "Pl4nt3d", password_file = "/run/pw", size = 3, word = "L1teral-Secret", url = url } }
		]]
		local hidden = secrets.source(source)
		assert.falsy(hidden:find "Pl4nt3d" or hidden:find "L1teral")
		local made = assert(load(hidden))()
		assert.same({ "/run/pw", 3, "***", "https://h/x?a=1&access_token=***&b=2" },
			{ made[2].password_file, made[2].size, made[2].word, made[2].url })
		assert.same({ "etcd", "--name", "a", "--password", "***" }, made[2].words)
	end)

	it("are not seen in what a person needs to read", function()
		for _, text in ipairs {
			"cluster 62e011b7d060fbd5: quorum, 3 members", "http://127.0.0.1:2379", "cannot read /run/password_file: no such file",
			"waits for 10.0.0.3: refuses connections", "http://auth:2379", "session-1=http://10.0.0.1:2380",
			"PWD=/srv/etcd", "cannot read /home/me/.aws/credentials: No such file or directory",
			"PUT http://169.254.169.254/latest/api/token: 200, 56 bytes", "i-0123456789abcdef0", "wait: not every machine has said yet that it is empty",
		} do
			assert.equal(text, secrets.text(text))
		end
	end)
end)
