-- aws.profiles and aws.settings: the shared files, and what is said in them or in the environment.
-- SPDX-License-Identifier: MIT
local fake = require "spec.cloud.aws.fake"
local log = require "core.log"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local task = require "core.task"
local textfile = require "util.textfile"

describe("cloud.aws.identity.profiles", function()
	local here, profiles, settings, restore, env
	before_each(function()
		here, env = scratch.new(), {}
		env.HOME = here.dir
		restore = fake.environment(env)
		profiles, settings = fake.fresh("cloud.aws.identity.profiles", "cloud.aws.identity.settings")
	end)
	after_each(function()
		restore()
		here:remove()
	end)

	it("parses sections, comments, blanks, and keys below a key", function()
		assert.same({
			default = { region = "eu-west-1", empty = "" },
			["profile a b"] = { role_arn = "arn:aws:iam::1:role/x=y", s3 = { addressing = "path" }, more = "one\ntwo" },
		}, profiles.parse("\xef\xbb\xbf# a comment\r\n[default]\r\nRegion = eu-west-1   # here\r\nempty =\n\n; another\n"
			.. "[ profile a b ] ; named\nrole_arn=arn:aws:iam::1:role/x=y\ns3 =\n  addressing = path\nmore = one\n\ttwo\n", "x"))
	end)

	it("takes a line for a part of the value above only where it is indented deeper than that key", function()
		assert.same({ default = { region = "eu-west-1", aws_access_key_id = "A", more = "one\ntwo", last = "x" } },
			profiles.parse("[default]\n  region = eu-west-1\n  aws_access_key_id = A\n  more = one\n    two\nlast = x\n", "x"))
	end)

	it("refuses a profile in which a line that says who we are belongs to the key above it", function()
		for _, above in ipairs { "output = json", "output =", "s3 =\n    addressing_style = path" } do
			here:write(".aws/config", ("[default]\n%s\n    role_arn = arn:x\nregion = a\n[profile p]\nregion = b\n"):format(above))
			local found, why, code = profiles.current()
			assert.same({ nil, "parse" }, { found, code })
			assert.matches("config:%d: invalid AWS profile: role_arn is indented deeper than the previous key", why)
			env.AWS_PROFILE = "p"
			assert.equal("b", profiles.current().region)
			env.AWS_PROFILE = nil
		end
	end)

	it("reads what the AWS CLI reads: colons, words behind a section, # and ; in credential_process", function()
		assert.same({ default = { region = "eu-west-1", credential_process = "p --pin '#1 ;2'", url = "http://h" } },
			profiles.parse("[default] and more\nregion: eu-west-1\ncredential_process = p --pin '#1 ;2'\nurl = http://h ; here", "x"))
	end)

	it("names file and line of a key without a section, and shows nothing of it", function()
		local found, why, code = profiles.parse("\nAKIASECRET = b", "/x/config")
		assert.same({ nil, "/x/config:2: invalid AWS profile: expected a section header such as [default] before the first key", "parse" }, { found, why, code })
	end)

	it("minds a wrong line for its own profile alone, and shows nothing of it", function()
		here:write(".aws/config", "[default]\nregion = a\n[profile p]\nAKIASECRET\n[profile q\n")
		assert.equal("a", profiles.current().region)
		env.AWS_PROFILE = "p"
		assert.same({ nil, here:path ".aws/config" .. ":4: invalid AWS profile: expected KEY = VALUE", "parse" }, { profiles.current() })
	end)

	it("takes a usual file that cannot be read for absent, warns once, and refuses a named one", function()
		here:write(".aws/config/x", "")
		here:write(".aws/credentials", "[default]\nregion = b\n")
		local warn, said = log.warn, {}
		log.warn = function(text) said[#said + 1] = text end
		local first, at_first, second = profiles.current(), #said, profiles.current()
		log.warn = warn
		assert.same({ "b", 1, "b", 1 }, { first.region, at_first, second.region, #said })
		env.AWS_CONFIG_FILE = "/dev/null"
		assert.equal("b", profiles.current().region)
		env.AWS_CONFIG_FILE = here.dir
		assert.same({ nil, "io" }, { profiles.current(), (select(3, profiles.current())) })
		assert.is_nil((settings.text "AWS_CA_BUNDLE")) -- what others say suffices
		assert.same({ nil, "io" }, { settings.text "AWS_REGION", (select(3, settings.text "AWS_REGION")) })
	end)

	it("merges the settings of both files by profile, and keeps the keys of each file together", function()
		here:write(".aws/config", "[default]\nregion = a\n[profile default]\nregion = b\n[profile p]\nregion = c\naws_access_key_id = OLD\n"
			.. "[x]\nregion = d\n[services s]\nec2 =\n  endpoint_url = http://e\n")
		here:write(".aws/credentials", "[p]\naws_access_key_id = NEW\naws_secret_access_key = hushhush\n[q]\naws_access_key_id = Q\n")
		assert.same({
			profiles = { default = { region = "b" }, q = { keys = { access_key = "Q" } },
				p = { region = "c", config_keys = { access_key = "OLD" }, keys = { access_key = "NEW", secret_key = "hushhush" } } },
			services = { s = { ec2 = { endpoint_url = "http://e" } } },
		}, profiles.read())
		assert.equal("[secret]", log.redact "hushhush")
	end)

	it("has what stands in [DEFAULT] in all profiles of that file, where they do not say otherwise", function()
		here:write(".aws/config", "[DEFAULT]\nregion = a\noutput = json\n[profile p]\nregion = b\n[profile q]\n")
		assert.same({ p = { region = "b", output = "json" }, q = { region = "a", output = "json" } }, profiles.read().profiles)
	end)

	it("takes a name in quotes for the name, and the old word for a token first", function()
		here:write(".aws/config", "[profile \"a b\"]\nregion = a\n[profile 'c']\nregion = c\n[services \"s\"]\n")
		here:write(".aws/credentials", "['a b']\naws_access_key_id = A\naws_session_token = new\naws_security_token = old\n"
			.. "[c]\naws_access_key_id = C\naws_session_token = new\n")
		local all = profiles.read()
		assert.same({ { region = "a", keys = { access_key = "A", token = "old" } }, { region = "c", keys = { access_key = "C", token = "new" } }, {} },
			{ all.profiles["a b"], all.profiles.c, all.services.s })
	end)

	it("finds its user's home directory where HOME is not set", function()
		local home = assert(proc.run { "sh", "-c", "eval echo ~$(id -un)" }).stdout:gsub("\n", "")
		for _, nothing in ipairs { "", false } do
			env.HOME, env.AWS_PROFILE = nothing or nil, "nobody-has-this-profile"
			assert.matches(" in " .. home .. "/.aws/config or ", select(2, profiles.current()), 1, true)
		end
	end)

	it("reads the files that the environment names, where there are any", function()
		env.AWS_CONFIG_FILE, env.AWS_SHARED_CREDENTIALS_FILE = here:write("c", "[default]\nregion = a"), here:path "none"
		assert.same({ profiles = { default = { region = "a" } }, services = {} }, profiles.read())
		for _, path in ipairs { "$HOME/c", "${HOME}/c", "~/c", "$HOME/$NONE/../c" } do
			env.AWS_CONFIG_FILE = path
			here:write("$NONE/x", "")
			assert.same({ default = { region = "a" } }, profiles.read().profiles, path)
		end
		env.AWS_CONFIG_FILE = here.dir
		assert.is_nil((profiles.read()))
	end)

	it("takes the profile that the AWS CLI takes where two variables name one", function()
		env.AWS_PROFILE = "p"
		assert.equal("p", (profiles.name()))
		env.AWS_DEFAULT_PROFILE = "q"
		assert.equal("q", (profiles.name()))
	end)

	describe("in a running process", function()
		local real_now, real_read = task.now, textfile.read
		local clock, reads
		before_each(function()
			clock, reads = 0, 0
			task.now = function() return clock end
			textfile.read = function(...)
				reads = reads + 1
				return real_read(...)
			end
		end)
		after_each(function() task.now, textfile.read = real_now, real_read end)

		it("reads each file once for the settings of several requests", function()
			local endpoints = require "cloud.aws.api.endpoints"
			for _ = 1, 3 do assert(endpoints.find("ec2", "eu-west-1")) end
			assert.equal(2, reads)
		end)

		it("notices a changed setting after five seconds, however often it is used", function()
			assert.is_nil(settings.text "AWS_REGION")
			here:write(".aws/config", "[default]\nregion = eu-west-1\n")
			clock = 4
			assert.is_nil(settings.text "AWS_REGION")
			clock = 5
			assert.equal("eu-west-1", (settings.text "AWS_REGION"))
		end)

		it("reads another file at once if the environment names it", function()
			assert.is_nil(settings.text "AWS_REGION")
			here:write("other", "[default]\nregion = eu-west-1\n")
			env.AWS_CONFIG_FILE = here:path "other"
			assert.equal("eu-west-1", (settings.text "AWS_REGION"))
		end)

		it("notices replaced keys at once", function()
			local chain = require "cloud.aws.identity.chain"
			for _, fetch in ipairs { chain.profile, chain.selected } do
				for _, id in ipairs { "OLD", "NEW" } do
					settings.text "AWS_REGION"
					here:write(".aws/credentials", "[default]\naws_secret_access_key = hush-hush\naws_access_key_id = " .. id)
					assert.equal(id, fetch({}).access_key)
				end
			end
		end)

		it("does not remember a failed read", function()
			here:write(".aws/config", "region = eu-west-1\n")
			assert.equal("parse", select(3, settings.text "AWS_REGION"))
			here:write(".aws/config", "[default]\nregion = eu-west-1\n")
			assert.equal("eu-west-1", (settings.text "AWS_REGION"))
		end)
	end)

	it("wants a profile to be there that somebody named", function()
		assert.same({}, (profiles.current()))
		env.AWS_PROFILE = "nobody"
		local found, why, code = profiles.current()
		assert.same({ nil, "usage" }, { found, code })
		assert.matches('profile "nobody" not found in ' .. here.dir .. "/.aws/config", why, 1, true)
	end)

	describe("settings", function()
		it("come from the environment, else from the profile; what is empty says nothing", function()
			here:write(".aws/config", "[default]\nca_bundle = /d\n[profile p]\nca_bundle = /p\nuse_fips_endpoint = True\n")
			assert.same({ "/d", 'ca_bundle in AWS profile "default"' }, { settings.text "AWS_CA_BUNDLE" })
			env.AWS_PROFILE = "p"
			assert.equal("/p", (settings.text "AWS_CA_BUNDLE"))
			env.AWS_CA_BUNDLE = ""
			assert.equal("/p", (settings.text "AWS_CA_BUNDLE"))
			env.AWS_CA_BUNDLE = "/e"
			assert.same({ "/e", "AWS_CA_BUNDLE" }, { settings.text "AWS_CA_BUNDLE" })
			assert.is_true(settings.flag "AWS_USE_FIPS_ENDPOINT")
			assert.is_false(settings.flag "AWS_USE_DUALSTACK_ENDPOINT")
		end)

		for variable, key in pairs {
			AWS_CA_BUNDLE = "ca_bundle", AWS_EC2_METADATA_SERVICE_ENDPOINT = "ec2_metadata_service_endpoint",
			AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE = "ec2_metadata_service_endpoint_mode", AWS_ENDPOINT_URL = "endpoint_url",
			AWS_EC2_METADATA_V1_DISABLED = "ec2_metadata_v1_disabled", AWS_METADATA_SERVICE_TIMEOUT = "metadata_service_timeout",
			AWS_METADATA_SERVICE_NUM_ATTEMPTS = "metadata_service_num_attempts", AWS_REGION = "region",
			AWS_USE_DUALSTACK_ENDPOINT = "use_dualstack_endpoint", AWS_USE_FIPS_ENDPOINT = "use_fips_endpoint",
			AWS_IGNORE_CONFIGURED_ENDPOINT_URLS = "ignore_configured_endpoint_urls",
		} do
			it(("have the names that the SDKs give them: %s, %s"):format(variable, key), function()
				here:write(".aws/config", ("[default]\n%s = x\n"):format(key))
				assert.equal("x", (settings.text(variable)))
			end)
		end

		it("are refused by name when they are no yes or no, or no number", function()
			env.AWS_USE_FIPS_ENDPOINT, env.AWS_METADATA_SERVICE_TIMEOUT = "yes", "soon"
			local cases = { { settings.flag "AWS_USE_FIPS_ENDPOINT" }, { settings.number("AWS_METADATA_SERVICE_TIMEOUT", 1) } }
			for i, name in ipairs { "AWS_USE_FIPS_ENDPOINT: expected true or false", "AWS_METADATA_SERVICE_TIMEOUT: expected a positive number" } do
				assert.same({ nil, "usage" }, { cases[i][1], cases[i][3] })
				assert.matches(name, cases[i][2], 1, true)
			end
			assert.equal(3, settings.number("AWS_METADATA_SERVICE_NUM_ATTEMPTS", 3))
		end)

		it("are refused where they have no value but lines below them", function()
			here:write(".aws/config", "[default]\nregion =\n  output = json\n")
			assert.same({ nil, 'region in AWS profile "default": expected a value on the same line as the key, got an indented block', "usage" },
				{ settings.text "AWS_REGION" })
		end)
	end)
end)
