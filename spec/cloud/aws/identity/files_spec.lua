-- The shared files of the AWS tools as botocore reads them, on which the AWS CLI is built: the same region and the same
-- keys out of 200 pairs of files made at random.  profiles.lua names the differences; the files here have none of them.
-- SPDX-License-Identifier: MIT
local chain = require "cloud.aws.identity.chain"
local fake = require "spec.cloud.aws.fake"
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local settings = require "cloud.aws.identity.settings"

local MOTO = (os.getenv "ETCD_BOOTSTRAP_CACHE" or os.getenv "HOME" .. "/.cache/etcd-bootstrap") .. "/moto"
local FILES <const> = 200

local random = math.random

local function one_of(list) return list[random(#list)] end

-- One section: each key once, if at all, and the pair of keys whole; with what may stand between them, their signs and
-- their values.
local function section(lines, name, keys)
	local indent = one_of { "", "", "  ", "\t" }
	lines[#lines + 1] = one_of { "[%s]", "[%s]", "[%s] of ours", "[%s]  # ours" }:format(name)
	local has_pair = random(3) > 1
	for key, value in pairs(keys) do
		local of_pair = key == "aws_access_key_id" or key == "aws_secret_access_key"
		if of_pair and has_pair or not of_pair and random(3) > 1 then
			lines[#lines + 1] = indent .. one_of { key, key:upper() } .. one_of { "=", " = ", ": ", "\t=  " } .. value .. one_of { "", " " }
			if random(8) == 1 then lines[#lines + 1] = one_of { "", "# x = y", indent .. "; [other]", "   " } end
		end
	end
end

local function text_of(names)
	local lines = {}
	for i, name in ipairs(names) do
		section(lines, name, {
			region = "eu-west-" .. random(9), aws_access_key_id = "AKID" .. random(999), aws_secret_access_key = "hush/+=" .. random(999),
			aws_session_token = "token==" .. random(999), aws_security_token = random(2) == 1 and "old==" .. random(999) or nil,
			output = "json", s3 = "\n    addressing_style = path\n      y = z", cli_pager = i .. " [x]",
			credential_process = random(4) == 1 and ([[echo '{"Version": 1, "AccessKeyId": "PROC#%d", "SecretAccessKey": "a;b"}']]):format(i) or nil,
		})
	end
	return table.concat(lines, one_of { "\n", "\n", "\r\n" }) .. "\n"
end

describe("the shared files", function()
	local here, restore
	before_each(function() here = scratch.new() end)
	after_each(function()
		if restore then restore() end
		here:remove()
	end)

	it("give root only the rights of the user in whose home directory it finds them", function()
		if proc.uid() ~= 0 then pending "only root can become another user" end
		assert(fs.mkdir(here:path "home", { owner = "4001" }))
		local config = here:write("home/.aws/config", ([[
			[default]
			credential_process = sh -c 'printf "$0" $(id -u)' '{"Version": 1, "AccessKeyId": "UID%%s", "SecretAccessKey": "hush"}'
			[profile token]
			role_arn = arn:aws:iam::123456789012:role/etcd
			web_identity_token_file = %s]]):format(here:write("token", "", "0600")))
		local env = { HOME = here:path "home" }
		restore = fake.environment(env)
		assert.equal("UID4001", assert(chain.profile()).access_key)
		assert.equal(0, proc.run { "chmod", "775", here.dir }.status)
		env.HOME, env.AWS_CONFIG_FILE = env.HOME .. "/", config
		assert.equal("UID4001", assert(chain.profile()).access_key)
		env.AWS_PROFILE = "token"
		assert.matches("Permission denied", (select(2, chain.profile())))
		env.AWS_PROFILE, env.HOME, env.AWS_CONFIG_FILE = nil, here.dir, config
		assert.equal("UID0", assert(chain.profile()).access_key)
	end)

	it("stay root's in a sticky home directory, unless another user can change their own path", function()
		if proc.uid() ~= 0 then pending "only root can become another user" end
		for i, case in ipairs {
			{ "true", "UID0" }, { "chmod 775 . .aws; chmod +t,o+w .; chmod 664 .aws/config", "UID0" },
			{ "chown 4001 .aws", "UID4001" }, { "chown 4001 .aws/config", "UID4001" }, { "chown 4001 .", "UID4001" },
			{ "chmod 775 ..; chmod 666 .aws/config", "UID65534" }, { "chmod -t .", "UID65534" },
		} do
			here:write(i .. "/home/.aws/config", [[[default]
				credential_process = sh -c 'printf "$0" $(id -u)' '{"Version": 1, "AccessKeyId": "UID%s", "SecretAccessKey": "hush"}']])
			local home = here:path(i .. "/home")
			assert.equal(0, proc.run { "sh", "-ec", 'cd "$0"; chmod 1777 .; ' .. case[1], home }.status)
			restore = fake.environment { HOME = home }
			assert.equal(case[2], assert(chain.profile()).access_key, case[1])
			restore()
		end
	end)

	it("say what they say to the AWS CLI", function()
		if not fs.stat(MOTO .. "/pins") then return pending "no botocore in the cache (tools/python/install moto)" end
		local seed = tonumber(os.getenv "SEED") or 1
		math.randomseed(seed)
		local argv = { MOTO .. "/bin/python", "spec/cloud/aws/second_reader.py", timeout = 120, env = { AWS_EC2_METADATA_DISABLED = "true", HOME = here.dir } }
		for i = 1, FILES do
			here:write(i .. "/config", text_of(one_of { { "default" }, { "profile x", "default" }, { "default", "profile x y", "services s" },
				{ "DEFAULT", "default" }, {} }))
			here:write(i .. "/credentials", text_of(one_of { { "default" }, { "x", "default" }, { "DEFAULT", "default" }, { "x" }, {} }))
			argv[#argv + 1] = here:path(tostring(i))
		end
		local result = assert(proc.run(argv))
		assert.equal(0, result.status, result.stderr)
		local env = { HOME = here.dir, PATH = os.getenv "PATH" }
		restore = fake.environment(env)
		local i = 0
		for line in result.stdout:gmatch "[^\n]+" do
			i = i + 1
			env.AWS_CONFIG_FILE, env.AWS_SHARED_CREDENTIALS_FILE = here:path(i .. "/config"), here:path(i .. "/credentials")
			local keys = chain.profile() or {}
			assert.same(json.decode(line), { region = settings.text "AWS_REGION", access = keys.access_key, secret = keys.secret_key,
				token = keys.token }, ("seed %d, file %d"):format(seed, i))
		end
		assert.equal(FILES, i)
	end)
end)
