-- What counts as a secret in etcd's command line, variables and files.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local redaction = require "launch.redaction"
local sandbox = require "config.sandbox"
local secrets = require "util.secrets"

describe("redaction", function()
	before_each(function() sandbox.args = { db_password = "passed-through", token = "cluster-token" } end)
	after_each(function() sandbox.args = nil end)

	for name, launch in pairs {
		ETCD_DISCOVERY_PASSWORD = { argv = { "etcd" }, env = { ETCD_DISCOVERY_PASSWORD = "hunter2" } },
		ETCD_OTHER = { argv = { "etcd" }, env = { ETCD_OTHER = "x,passed-through" } },
		ETCD_URL = { argv = { "etcd" }, env = { ETCD_URL = "https://user:hunter2@example.test/" } },
		password = { argv = { "wrapper", "--password", "hunter2" }, env = {} },
		API_KEY = { argv = { "env", "API_KEY=hunter2", "etcd" }, env = {} },
		["/etcd.yaml"] = { argv = { "etcd" }, env = {}, file = { path = "/etcd.yaml", text = "password: hunter2\n" } },
	} do
		it("masks the secret in " .. name .. ", and restores it from the same launch", function()
			local saved = redaction.launch(launch)
			assert.equal(name, saved.secret)
			assert.not_matches("hunter2", json.encode(saved))
			assert.not_matches("passed%-through", json.encode(saved))
			assert.same(saved, (redaction.launch(saved)))
			assert.same(launch, redaction.restore(saved, launch))
		end)
	end

	it("leaves etcd's own tokens, paths and names alone", function()
		local launch = {
			argv = { "etcd", "--auth-token=jwt,priv-key=/run/secrets/jwt,sign-method=RS256", "--auth-token-ttl", "300" },
			env = { ETCD_INITIAL_CLUSTER_TOKEN = "cluster-token", ETCD_KEY_FILE = "/run/secrets/key", ETCD_AUTH_TOKEN = "simple" },
			file = { path = "/etcd.yaml", text = "initial-cluster-token: cluster-token\nauth-token: simple\n"
				.. "initial-cluster: session=http://session:2380\n" },
		}
		assert.same(launch, (redaction.launch(launch)))
	end)

	-- A quadratic search would not finish.
	for _, unit in ipairs { "a", "a-", " ", "//" } do
		it(("finds a secret after a very long run of %q"):format(unit), function()
			local long = "<x" .. unit:rep(300000) .. "!\n"
			local text = long .. "password = 'hunter2'"
			assert.same({ false, true }, { redaction.exposes(long, {}), redaction.exposes(text, {}) })
			assert.equal("password = '***'", secrets.text(text):sub(#long + 1))
			assert.equal("password = '***'", secrets.source(text):sub(#long + 1))
		end)
	end

	it("cannot restore an argument that the current command lacks", function()
		local saved = redaction.launch { argv = { "etcd", "--password=hunter2" }, env = {} }
		assert.is_nil(redaction.restore(saved, { argv = { "etcd" }, env = {} }))
	end)
end)
