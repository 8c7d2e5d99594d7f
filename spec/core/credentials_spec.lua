-- credentials_spec.lua - credentials that a server echoes stay out of logs, recordings and traces.
-- SPDX-License-Identifier: MIT
local http = require "core.http"
local json = require "core.json"
local log = require "core.log"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local serve = require "core.serve"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"
local PORT = 30000 + proc.pid() % 2700
local URL = ("http://127.0.0.1:%d/"):format(PORT)

local POLICY = [[
	return { etcd = { data_dir = %q, version = "3.5.0" }, discover = function()
		local response = assert(http.request { url = %q, headers = { [%q] = %q } })
		return nil, response.body, "auth"
	end }
]]

describe("credentials in a request header", function()
	local here, server
	local function respond(body) server = assert(serve.listen { address = "127.0.0.1", port = PORT, bodies = { ["/"] = body } }) end
	local function send(headers) assert(http.request { url = URL, headers = headers }) end

	before_each(function() here = scratch.new() end)
	after_each(function()
		server:close()
		here:remove()
	end)

	for _, case in ipairs {
		{ "Authorization", "Bearer Zq7planted" }, { "authorization", "Zq7planted" }, { "Proxy-Authorization", "SSWS Zq7planted" },
		{ "Authorization", 'Token token="Zq7planted"' }, { "Authorization", "Basic dTpacTdwbGFudGVk" },
		{ "X-Api-Key", "Zq7planted " }, { "PRIVATE-TOKEN", "Zq7planted" }, { "Cookie", "lang=en; sid=Zq7planted" },
		{ "X-Auth-Token", "Zq7planted/Zq7second+=", "Zq7planted%2FZq7second%2B%3D" },
	} do
		it(("are redacted when echoed: %s: %s"):format(case[1], case[2]), function()
			respond(json.encode { error = ("we rejected %s today"):format(case[3] or "Zq7planted") })
			local policy = here:write("p.lua", POLICY:format(here:path "data", URL, case[1], case[2]))
			local result = assert(proc.run { BINARY, "status", policy, "--log-level=debug", "--record", here:path "r",
				"--trace", here:path "r/trace.svg", timeout = 30 })
			local recorded = assert(proc.run { "grep", "-rh", "", here:path "r", timeout = 30 }).stdout
			for _, text in ipairs { result.stdout, result.stderr, recorded } do
				assert.matches("we rejected %S+ today", text)
				assert.is_nil(text:match "Zq7%w*")
			end
		end)
	end

	it("do not include ordinary headers, cookie names or the scope of a signature", function()
		respond ""
		send { Accept = "text/csv", ["X-aws-ec2-metadata-token-ttl-seconds"] = "21600", Cookie = "vmware_soap=1",
			Authorization = "AWS4-HMAC-SHA256 Credential=A/20260101/eu-west-1/s3/aws4_request" }
		local text = "text/csv 21600 vmware_soap eu-west-1"
		assert.equal(text, log.redact(text))
	end)

	it("are forgotten only when long out of use", function()
		respond ""
		for i = 1, 1100 do send { Authorization = "Bearer constant-value", ["X-Signature"] = ("once-%04d"):format(i) } end
		assert.equal("[secret] once-0001 [secret]", log.redact "constant-value once-0001 once-0700")
	end)
end)
