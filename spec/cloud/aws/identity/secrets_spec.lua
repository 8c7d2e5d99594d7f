-- No message shows a secret that stands where something else is read: below a key, beside it, or in a URL.
-- SPDX-License-Identifier: MIT
local fake = require "spec.cloud.aws.fake"
local log = require "core.log"
local scratch = require "spec.support.scratch"

local PLANTED = {
	"x\n      db_password = QUIETQUIET", "x\n aws_secret_access_key = HUSHHUSH", "x aws_secret_access_key=HUSHHUSH", "x\n AWS_Session_Token: HUSHHUSH",
	"http://me:HU SHHUSH@h", "https://h/?key=HUSHHUSH", "https://h#HUSHHUSH", "http:/me:HUSHHUSH@h/", "me:HUSHHUSH@h:80",
	"https://me:HUSHHUSH@h/x?y#z", "ftp://me:HUSHHUSH@h",
}

-- The variables that are read, and the keys that stand for them.
local PLACES = {
	AWS_REGION = "region", AWS_ENDPOINT_URL = "endpoint_url", AWS_CA_BUNDLE = "ca_bundle",
	AWS_USE_FIPS_ENDPOINT = "use_fips_endpoint", AWS_USE_DUALSTACK_ENDPOINT = "use_dualstack_endpoint",
	AWS_IGNORE_CONFIGURED_ENDPOINT_URLS = "ignore_configured_endpoint_urls",
	AWS_EC2_METADATA_SERVICE_ENDPOINT = "ec2_metadata_service_endpoint",
	AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE = "ec2_metadata_service_endpoint_mode",
	AWS_METADATA_SERVICE_TIMEOUT = "metadata_service_timeout", AWS_PROFILE = "source_profile",
	AWS_EC2_METADATA_V1_DISABLED = "ec2_metadata_v1_disabled", AWS_ROLE_ARN = "role_arn",
	AWS_WEB_IDENTITY_TOKEN_FILE = "credential_source", AWS_CONTAINER_CREDENTIALS_FULL_URI = "credential_process",
}

-- Files in which one key needs another.
local FILES = {
	"[default]\nrole_arn = arn:x\nsource_profile = %s", "[default]\nrole_arn = arn:x\ncredential_source = %s",
	"[default]\nrole_arn = %s\nsource_profile = base\n[profile base]\naws_access_key_id = A\naws_secret_access_key = B",
	"[default]\nrole_arn = arn:x\nweb_identity_token_file = %s", "[default]\nrole_arn = %s\nweb_identity_token_file = /none",
	"[default]\nrole_arn = arn:x\nsource_profile = base\nrole_session_name = %s\n[profile base]\naws_access_key_id = A\naws_secret_access_key = B",
	"[default]\nrole_arn = arn:x\nsource_profile = base\nexternal_id = %s\n[profile base]\naws_access_key_id = A\naws_secret_access_key = B",
	"[default]\nrole_arn = arn:x\nsource_profile = base\nduration_seconds = %s\n[profile base]\naws_access_key_id = A\naws_secret_access_key = B",
	"[default]\nservices = %s", "[default]\nservices = s\n[services s]\nec2 =\n  endpoint_url = %s",
}

describe("a message about AWS", function()
	local here, restore, env
	before_each(function()
		here, env = scratch.new(), {}
		restore = fake.environment(env)
	end)
	after_each(function()
		restore()
		here:remove()
	end)

	-- What is said when all that reads a setting has read it.
	local function said()
		local http, texts = require "core.http", {}
		local request, warn = http.request, log.warn
		http.request = function(o) -- AWS repeats in its answer what it does not like
			local asked = (o.body or ""):gsub("%%(%x%x)", function(hex) return string.char(tonumber(hex, 16)) end)
			return nil, log.redact(("%s: refused: %s"):format(o.url, asked)), "denied"
		end
		log.warn = function(text) texts[#texts + 1] = log.redact(text) end
		local credentials, endpoints, metadata, region =
			fake.fresh("cloud.aws.identity.credentials", "cloud.aws.api.endpoints", "cloud.aws.metadata", "cloud.aws.api.region")
		for _, ask in ipairs { credentials.get, region.get, metadata.document, function() return endpoints.find("ec2", "eu-west-1") end } do
			local found, why = ask()
			if not found then texts[#texts + 1] = log.redact(why) end
		end
		http.request, log.warn = request, warn
		return table.concat(texts, "\n")
	end

	-- One word is the value of a key whose values the log hides; of the other nobody knows that it is a secret.
	local function tells_nothing(planted)
		local text = said()
		assert.is_nil(text:find "HUSH" or text:find "QUIET", planted .. "\n" .. text)
	end

	for variable, key in pairs(PLACES) do
		it(("shows no secret in the place of %s or %s"):format(variable, key), function()
			for _, text in ipairs(PLANTED) do
				for name in pairs(env) do env[name] = nil end
				env.HOME, env[variable] = here.dir, text
				here:write(".aws/config", "")
				tells_nothing(text)
				env[variable] = nil
				here:write(".aws/config", ("[default]\n%s = %s\n"):format(key, text))
				tells_nothing(text)
			end
		end)
	end

	for i, file in ipairs(FILES) do
		it(("shows no secret that stands below a key which needs another (%d)"):format(i), function()
			for _, text in ipairs(PLANTED) do
				env.HOME, env.AWS_REGION = here.dir, "eu-west-1"
				here:write(".aws/config", file:format(text))
				tells_nothing(text)
			end
		end)
	end
end)
