-- Users' own requests to AWS, through the binary, on moto with its signature and IAM checks on.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cloud = require "spec.integration.cloud"
local json = require "core.json"
local proc = require "core.proc"
local tables = require "util.tables"
local world = require "spec.integration.world"

local CLOUD_MAP = "Route53AutoNaming_v20170314."

local function role_for(c, actions)
	c.moto:auth(true)
	return c.moto:role("node", { Version = "2012-10-17", Statement = { { Effect = "Allow", Action = actions, Resource = "*" } } })
end

-- Records `plan` on an instance with this role. Returns the inventory, the output and the recorded exchanges.
local function plan(w, c, role, source, ...)
	local name = "plan-" .. c.mocks
	local dir = w.root .. "/" .. name .. ".recording"
	local path = w.root .. "/" .. name .. ".lua"
	world.write(path, (source:gsub("return { discover", ("return { etcd = { data_dir = %q }, discover"):format(w.root .. "/data"))))
	local result = assert(proc.run {
		env = c:env(c:metadata({ id = name, address = w.net .. ".9" }, { role = role })), timeout = 60,
		world.binary, "plan", "--log-level", "debug", "--record", dir, path, ...,
	})
	local turn = assert(world.read(dir .. "/turns.jsonl"), result.stderr):match "[^\n]+"
	return json.decode(turn).facts.inventory, result.stdout .. result.stderr, world.read(dir .. "/exchanges.jsonl")
end

local function lists_three(w, c, role, ...)
	local inventory, output = plan(w, c, role, ...)
	assert.is_table(inventory, output)
	assert.same({ 3, true }, { #inventory.instances, inventory.complete })
	local wrong = tables.copy(role)
	wrong.secret_key = "not-the-key"
	inventory, output = plan(w, c, wrong, ...)
	assert.is_not_table(inventory)
	assert.matches("were rejected.*SignatureDoesNotMatch", output)
end

-- Runs code in a provider, which must succeed.
local function provide(w, c, role, code)
	local source = ("return { discover = function() %s return inventory { self = 'a', instances = { { id = 'a', address = %q } } } end }")
		:format(code, w.net .. ".9")
	local inventory, output, exchanges = plan(w, c, role, source)
	assert.is_table(inventory, output)
	return output .. exchanges
end

cloud.describe("a provider for another AWS service", function(it)
	it("examples/stack-outputs.lua lists a stack, but not with a wrong key", function(w, c)
		local template = { Resources = {}, Outputs = {} }
		for i = 1, 3 do
			template.Resources["Instance" .. i] = { Type = "AWS::EC2::Instance",
				Properties = { ImageId = "ami-12c6146b", SubnetId = c.moto.subnet } }
			template.Outputs["Node" .. i] = { Value = { ["Fn::GetAtt"] = { "Instance" .. i, "PrivateIp" } } }
		end
		local outputs = c.moto:stack("etcd", json.encode(template), {})
		lists_three(w, c, role_for(c, "cloudformation:DescribeStacks"),
			world.read "examples/stack-outputs.lua", "--set", "self=" .. outputs.Node1)
	end)

	it("examples/cloud-map.lua lists a service, but not with a wrong key", function(w, c)
		local id = c.moto:json("servicediscovery", CLOUD_MAP .. "CreateService", { Name = "etcd" }).Service.Id
		for i = 1, 3 do
			c.moto:json("servicediscovery", CLOUD_MAP .. "RegisterInstance",
				{ ServiceId = id, InstanceId = "n" .. i, Attributes = { AWS_INSTANCE_IPV4 = w.net .. "." .. 10 + i } })
		end
		lists_three(w, c, role_for(c, "servicediscovery:ListInstances"),
			world.read "examples/cloud-map.lua", "--set", "self=n1", "--set", "service=" .. id)
	end)

	-- The REST requests have a body, because moto rejects even boto3's signature without one.
	it("signs each protocol, and its own request with aws.credentials", function(w, c)
		provide(w, c, role_for(c, "*"), [[
			local url = os.getenv "AWS_ENDPOINT_URL"
			assert(assert(aws.request { service = "dynamodb", target = "DynamoDB_20120810.ListTables" }).TableNames)
			assert(aws.request { service = "iam", action = "ListRoles", version = "2010-05-08", endpoint = url })
			local path, body = "/clusters/a%20b/node-groups", '{"nodegroupName":"n"}'
			local _, message, code = aws.request { service = "eks", method = "POST", path = path, body = body }
			assert(code == "missing", message)
			local sign = assert(aws.credentials())
			sign.service, sign.region = "eks", "eu-west-1"
			assert(http.request { url = url .. path, body = body, sign = sign }.status == 404)
			sign.secret_key = "not-the-key"
			assert(http.request { url = url .. path, body = body, sign = sign }.status == 403)
		]])
	end)

	it("leaves no secret in the debug log or the recording", function(w, c)
		local role = role_for(c, "*")
		local text = provide(w, c, role, [[
			local function call(service, target, params) return (assert(aws.request { service = service, target = target, params = params })) end
			call("secretsmanager", "secretsmanager.CreateSecret", { Name = "s", SecretString = "Pl4nt3dA" })
			assert(call("secretsmanager", "secretsmanager.GetSecretValue", { SecretId = "s" }).SecretString == "Pl4nt3dA")
			call("ssm", "AmazonSSM.PutParameter", { Name = "p", Type = "SecureString", Value = "Pl4nt3dB" })
			assert(call("ssm", "AmazonSSM.GetParameter", { Name = "p", WithDecryption = true }).Parameter.Value == "Pl4nt3dB")
			local key = call("kms", "TrentService.CreateKey").KeyMetadata.KeyId
			local blob = call("kms", "TrentService.Encrypt", { KeyId = key, Plaintext = "Pl4nt3dC" }).CiphertextBlob
			assert(call("kms", "TrentService.Decrypt", { CiphertextBlob = blob }).Plaintext == "Pl4nt3dC")
			assert(aws.request { service = "sts", action = "GetSessionToken" })
			log.info(json.encode(aws.credentials()))
		]])
		for _, secret in ipairs { "Pl4nt3d", role.secret_key, role.token } do assert.is_nil(text:find(secret, 1, true), secret) end
		assert.matches("<SecretAccessKey>***<", text, 1, true)
		assert.matches('"action":"GetSecretValue"', text, 1, true)
	end)
end)
