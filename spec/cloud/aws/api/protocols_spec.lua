-- aws.request with services that etcd-bootstrap itself does not use, and aws.credentials, on the test kit's HTTP mock.
-- The expected requests and host names are those of botocore 1.44.
-- SPDX-License-Identifier: MIT
local backoff = require "util.backoff"
local fake = require "spec.cloud.aws.fake"
local fresh = require "spec.support.fresh"
local json = require "core.json"
local log = require "core.log"
local mock = require "testing.http_mock"
local scratch = require "spec.support.scratch"
local tables = require "util.tables"
local task = require "core.task"

local ECS = "POST https://ecs.eu-west-1.amazonaws.com/"
local LIST = { service = "ecs", target = "AmazonEC2ContainerServiceV20141113.ListTasks" }
local STACKS = { service = "cloudformation", action = "ListStacks", version = "2010-05-15" }
local FUNCTIONS = { service = "lambda", path = "/2015-03-31/functions" }

local function with(base, more)
	local call = tables.copy(base)
	for key, value in pairs(more) do call[key] = value end
	return call
end

local function failure(name, headers)
	return { status = 400, headers = headers, body = json.encode { __type = name, message = "why" } }
end

local aws, env, here, restore
local delay = backoff.delay

before_each(function()
	here = scratch.new()
	env = { HOME = here.dir, AWS_REGION = "eu-west-1", AWS_ACCESS_KEY_ID = "AKIDOFSPEC", AWS_EC2_METADATA_DISABLED = "true",
		AWS_SECRET_ACCESS_KEY = "secret-of-spec", AWS_SESSION_TOKEN = "token-of-spec" }
	restore = fake.environment(env)
	fake.fresh()
	aws = fresh("sdk.aws", {})
	backoff.delay = function() return 0 end
	mock.start {}
end)

after_each(function()
	backoff.delay = delay
	mock.stop()
	restore()
	here:remove()
end)

-- Returns the request that was sent, and the result.
local function exchange(call, key, response)
	local server = mock.start { [key] = response or "{}" }
	local result = assert(aws.request(call))
	return server.calls[1], result
end

describe("a Query request", function()
	it("numbers list members and decodes the shape", function()
		local sent, result = exchange(
			with(STACKS, { params = { StackStatusFilter = { "A", "B" } }, shape = { ListStacksResponse = { Id = true } } }),
			"POST https://cloudformation.eu-west-1.amazonaws.com/", "<ListStacksResponse><Id>7</Id></ListStacksResponse>")
		assert.equal("Action=ListStacks&StackStatusFilter.member.1=A&StackStatusFilter.member.2=B&Version=2010-05-15", sent.body)
		assert.same({ ListStacksResponse = { Id = "7" } }, result)
	end)

	it("keeps EC2's list format with another version", function()
		local sent = exchange({ service = "ec2", action = "A", version = "2015-10-01", params = { Id = { "x" } } },
			"POST https://ec2.eu-west-1.amazonaws.com/", "<AResponse/>")
		assert.equal("Action=A&Id.1=x&Version=2015-10-01", sent.body)
	end)
end)

describe("a JSON request", function()
	it("sends the target and the parameters, and decodes the response", function()
		local sent, result = exchange(with(LIST, { params = { maxResults = 5, tags = json.list {} } }), ECS, '{"taskArns":["a"]}')
		assert.equal('{"maxResults":5,"tags":[]}', sent.body)
		assert.same({ ["x-amz-target"] = LIST.target, ["content-type"] = "application/x-amz-json-1.1" }, sent.headers)
		assert.same({ taskArns = { "a" } }, result)
	end)

	it("treats missing parameters and an empty response as empty objects", function()
		local sent, result = exchange(LIST, ECS, "")
		assert.same({ "{}", {} }, { sent.body, result })
	end)

	it("uses JSON 1.0 for DynamoDB, or if a header says so", function()
		local old = "application/x-amz-json-1.0"
		assert.equal(old, exchange({ service = "dynamodb", target = "DynamoDB_20120810.ListTables" },
			"POST https://dynamodb.eu-west-1.amazonaws.com/").headers["content-type"])
		assert.equal(old, exchange(with(LIST, { headers = { ["Content-Type"] = old } }), ECS).headers["content-type"])
	end)

	it("retries after throttling, expired keys and responses that are not JSON objects", function()
		mock.start { [ECS] = { failure "a#ThrottlingException", failure "ExpiredTokenException", "<html/>", "[]", "null", "{", "{}" } }
		assert.equal(7, select(2, assert(aws.request(LIST))).attempts)
	end)

	it("does not quote a malformed response, which may hold a secret", function()
		backoff.delay = function() return 100 end
		mock.start { [ECS] = '{"SecretString":"hunter2"' }
		local _, message, code = aws.request(LIST)
		assert.equal("parse", code)
		assert.not_matches("hunter2", message)
	end)

	it("corrects a skewed clock", function()
		local date = os.date("!%a, %d %b %Y %H:%M:%S GMT", os.time() + 7200)
		local server = mock.start { [ECS] = { failure("InvalidSignatureException", { Date = date }), "{}" } }
		assert(aws.request(LIST))
		assert.near(7200, server.calls[2].sign.time - server.calls[1].sign.time, 60)
	end)

	for _, case in ipairs {
		{ "missing", "ClusterNotFoundException: why", failure "com.amazonaws.ecs#ClusterNotFoundException" },
		{ "missing", "QueueDoesNotExist: why", failure "com.amazonaws.sqs#QueueDoesNotExist" },
		{ "conflict", "ConditionalCheckFailedException", failure "ConditionalCheckFailedException" },
		{ "denied", "lack the permission ecs:ListTasks", failure "AccessDeniedException" },
		{ "auth", "UnrecognizedClientException: no", { status = 403, body = '{"Message":"no"}',
			headers = { ["x-amzn-ErrorType"] = "UnrecognizedClientException:http://internal.example/#x" } } },
		{ "auth", "SignatureDoesNotMatch", { status = 403, body = "<Error><Code>SignatureDoesNotMatch</Code></Error>" } },
		{ "http", "status 400: Odd$", { status = 400, body = '{"code":"Odd","message":null}' } },
		{ "http", "has no AWS error code", { status = 404, body = '{"__type":5,"code":404}' } },
	} do
		it(("reports %q as %s"):format(case[2], case[1]), function()
			mock.start { [ECS] = case[3] }
			local result, message, code = aws.request(LIST)
			assert.same({ nil, case[1] }, { result, code })
			assert.matches("^ecs ListTasks in eu%-west%-1: .*" .. case[2], message)
		end)
	end
end)

describe("a REST request", function()
	it("repeats the name of a list, labels a JSON body, and returns the response body", function()
		local sent, result = exchange({ service = "eks", method = "POST", path = "/a%3Ab", query = { k = { "x", "y" } }, body = "{}" },
			"POST https://eks.eu-west-1.amazonaws.com/a%3Ab?k=x&k=y", '{"a":1}')
		assert.same({ "application/json", '{"a":1}' }, { sent.headers["content-type"], result })
	end)

	it("returns false for an expected status", function()
		mock.start { ["GET https://lambda.eu-west-1.amazonaws.com/2015-03-31/functions"] = {
			status = 404, headers = { ["x-amzn-ErrorType"] = "ResourceNotFoundException" } } }
		local result, response = aws.request(with(FUNCTIONS, { expect = { 404 } }))
		assert.same({ false, "ResourceNotFoundException" }, { result, response.error.code })
	end)

	it("fails without a retry if a Lambda function failed, whatever its error is called", function()
		local path = FUNCTIONS.path .. "/f/invocations"
		for _, body in ipairs { '{"errorType":"TypeError","errorMessage":"why"}', '{"code":"ThrottlingException"}', "null" } do
			local server = mock.start { ["POST https://lambda.eu-west-1.amazonaws.com" .. path] = {
				status = 200, headers = { ["X-Amz-Function-Error"] = "Unhandled" }, body = body } }
			local result, message, code, response = aws.request { service = "lambda", method = "POST", path = path }
			assert.same({ nil, "http", 1 }, { result, code, #server.calls })
			assert.matches("the Lambda function failed; check its log (Unhandled: " .. body, message, 1, true)
			assert.same({ 200, body, "Unhandled" }, { response.status, response.body, response.error.code })
		end
	end)

	for service, endpoint in pairs {
		["execute-api"] = "https://id.execute-api.eu-west-1.amazonaws.com", lambda = "https://id.lambda-url.eu-west-1.on.aws",
	} do
		it("does not blame a proxy for a refusal by " .. endpoint, function()
			mock.start { ["GET " .. endpoint .. "/a"] = { status = 403, body = '{"message":"Forbidden"}' } }
			local _, message = aws.request { service = service, endpoint = endpoint, path = "/a" }
			assert.equal(service .. ' GET /a in eu-west-1: status 403: {"message":"Forbidden"}', message)
		end)
	end

	it("asks API Gateway's management API for JSON unless a header says otherwise", function()
		local call, key = { service = "apigateway", path = "/restapis" }, "GET https://apigateway.eu-west-1.amazonaws.com/restapis"
		assert.equal("application/json", exchange(call, key).headers.accept)
		assert.equal("application/yaml", exchange(with(call, { headers = { Accept = "application/yaml" } }), key).headers.accept)
		local hal = "application/hal+json"
		assert.equal(hal, exchange(with(call, { headers = { Accept = hal } }), key).headers.accept)
	end)

	it("does not mistake a gateway's JSON error for a missing S3 object", function()
		mock.start { ["GET https://s3.eu-west-1.amazonaws.com/k"] = { status = 404, body = '{"code":"NotFound"}' } }
		assert.equal("http", (select(3, aws.request { service = "s3", path = "/k", expect = { 404 } })))
	end)
end)

describe("the endpoint", function()
	local FIPS = { AWS_USE_FIPS_ENDPOINT = "true", AWS_REGION = "us-gov-west-1" }
	for _, case in ipairs {
		{ "ecs", "https://ecs.cn-north-1.amazonaws.com.cn", { AWS_REGION = "cn-north-1" } },
		{ "ecs", "https://ecs.eu-west-1.api.aws", { AWS_USE_DUALSTACK_ENDPOINT = "true" } },
		{ "ecs", "https://ecs-fips.us-gov-west-1.amazonaws.com", FIPS },
		{ "ssm", "https://ssm.us-gov-west-1.amazonaws.com", FIPS },
		{ "ecs", "http://all", { AWS_ENDPOINT_URL = "http://all" } },
		{ "acm-pca", "http://own", { AWS_ENDPOINT_URL = "http://all", AWS_ENDPOINT_URL_ACM_PCA = "http://own" } },
		{ "secretsmanager", "http://own", { AWS_ENDPOINT_URL_SECRETS_MANAGER = "http://own" } },
	} do
		it(("of %s can be %s"):format(case[1], case[2]), function()
			for name, value in pairs(case[3]) do env[name] = value end
			assert.equal(case[1], exchange({ service = case[1], target = "A.B" }, "POST " .. case[2] .. "/").sign.service)
		end)
	end

	it("can be given for a service whose FIPS name is irregular", function()
		env.AWS_USE_FIPS_ENDPOINT = "true"
		local url = "https://fips.eks.us-east-2.amazonaws.com"
		assert.equal("us-east-2", exchange({ service = "eks", path = "/", endpoint = url }, "GET " .. url .. "/").sign.region)
	end)

	it("can come from the profile", function()
		env.AWS_CONFIG_FILE = here:write("config", "[default]\nservices = s\n[services s]\necs =\n  endpoint_url = http://own\n")
		assert.equal("ecs", exchange(LIST, "POST http://own/").sign.service)
	end)

	for url, region in pairs {
		["https://iam.amazonaws.com"] = "us-east-1", ["https://iam.cn-north-1.amazonaws.com.cn"] = "cn-north-1",
		["https://api.ecr.us-gov-east-1.amazonaws.com"] = "us-gov-east-1", ["http://proxy.my-rack-1.example"] = "eu-west-1",
		["https://vpce-1.ecs.us-west-2.vpce.amazonaws.com"] = "us-west-2", ["https://id.lambda-url.us-west-2.on.aws"] = "us-west-2",
		["https://iam.us-gov.amazonaws.com"] = "us-gov-west-1", ["https://iam.us-gov.api.aws"] = "us-gov-west-1",
		["https://iam.global.api.aws"] = "us-east-1", ["https://iam.global.api.aws.example"] = "eu-west-1",
	} do
		it(("%s is signed for %s unless a region is given"):format(url, region), function()
			local key = "POST " .. url .. "/"
			assert.equal(region, exchange(with(LIST, { endpoint = url }), key).sign.region)
			assert.equal("sa-east-1", exchange(with(LIST, { endpoint = url, region = "sa-east-1" }), key).sign.region)
		end)
	end

	it("does not imply us-east-1, as it does for S3", function()
		env.AWS_REGION = nil
		assert.matches("cannot determine the AWS region", (select(2, aws.request(with(LIST, { endpoint = "http://own" })))))
	end)
end)

describe("an invalid request", function()
	for i, case in ipairs {
		{ "service: expected", with(LIST, { service = "other.example/" }) }, { "service: expected", with(LIST, { service = "ECS" }) },
		{ "target: expected", with(LIST, { target = "A.B\r\nX: y" }) }, { "target: expected", with(LIST, { target = "ListTasks" }) },
		{ "did you mean target", { service = "ecs", traget = "A.B" } },
		{ "version: expected an API version", { service = "sns", action = "ListTopics" } },
		{ "action: expected", { service = "sns", version = "2010-03-31" } },
		{ "action: expected no value", with(LIST, { action = "A" }) }, { "version: expected no value", with(LIST, { version = "1.0" }) },
		{ "shape: expected no value", with(LIST, { shape = { A = true } }) }, { "path: expected no value", with(STACKS, { path = "/" }) },
		{ "params: expected no value", with(FUNCTIONS, { params = {} }) },
		{ "params: json.encode", with(LIST, { params = { a = print } }) },
	} do
		it(("raises %q (%d)"):format(case[1], i), function()
			assert.error_matches(function() aws.request(case[2]) end, "aws.request: .*" .. case[1])
		end)
	end
end)

describe("aws.credentials", function()
	it("returns a copy of the keys, which logs redact", function()
		aws.credentials().secret_key = "changed"
		assert.same({ access_key = "AKIDOFSPEC", secret_key = "secret-of-spec", token = "token-of-spec" }, aws.credentials())
		assert.equal("[secret] [secret] [secret]", log.redact "AKIDOFSPEC secret-of-spec token-of-spec")
	end)

	it("renews keys that expire, and fails without a source", function()
		env.AWS_ACCESS_KEY_ID, env.AWS_SECRET_ACCESS_KEY, env.AWS_SESSION_TOKEN = nil, nil, nil
		assert.matches("no AWS credentials", (select(2, aws.credentials())))
		local expires, clock = os.time() + 3600, require "util.task"
		local function keys(id)
			return json.encode { AccessKeyId = id, SecretAccessKey = "s-" .. id, Token = "t-" .. id, Expiration = os.date("!%FT%TZ", expires) }
		end
		env.AWS_CONTAINER_CREDENTIALS_FULL_URI = "http://127.0.0.1/keys"
		mock.start { ["GET http://127.0.0.1/keys"] = { keys "AKFIRST", keys "AKSECOND" } }
		assert.equal(expires, aws.credentials().expires)
		assert.equal("AKFIRST", aws.credentials().access_key)
		finally(function() clock.now = nil end)
		clock.now = function() return task.now() + 3500 end
		assert.equal("AKSECOND", aws.credentials().access_key)
	end)

	it("raises in a pure function even if the keys are cached", function()
		assert(aws.credentials())
		local ok, message = task.pure("decide", 5, aws.credentials)
		assert.is_false(ok)
		assert.matches("decide", message)
	end)
end)
