-- What is wrong with a request to AWS, by its author.
-- SPDX-License-Identifier: MIT
local arguments = require "cloud.aws.api.arguments"

describe("cloud.aws.api.arguments", function()
	local EC2, ROUTE53 = { service = "ec2", action = "DescribeTags" }, { service = "route53", shape = { A = true } }
	local bugs = {
		{ false, "expected a table of options" }, { {}, "service: expected a signing name .*, got nothing" },
		{ { service = "ec3" }, "a request to ec3 needs `action` and `version`" }, { { service = "ec2" }, "action: expected an API action such as" },
		{ EC2, "unknown option parms; did you mean params%?", parms = {} }, { EC2, "unknown option regoin; did you mean region%?", regoin = "x" },
		{ EC2, "region: expected a region name .*, got 5", region = 5 }, { EC2, "region: .*, got \"a.b/\"", region = "a.b/" },
		{ EC2, "action: .* got \"A B\"", action = "A B" }, { EC2, "params: expected a map of API parameters, such as", params = "x" },
		{ EC2, "params: expected a map of API parameters, such as", params = { "x" } },
		{ EC2, "params: a: expected a string", params = { a = print } }, { EC2, "shape: expected a table of XML element names", shape = "x" },
		{ EC2, "shape: expected a table of XML element names", shape = { A = 1 } },
		{ EC2, "deadline: expected an absolute time", deadline = "x" },
		{ EC2, "path: expected no value in a Query request to ec2 %(the option is for REST requests only%), got \"/x\"", path = "/x" },
		{ EC2, "bucket: expected no value .* ec2 %(the option is for s3 only%)", bucket = "b" },
		{ { service = "s3" }, "bucket: expected a bucket name", bucket = 7 },
		{ ROUTE53, "bucket: expected no value .* route53", bucket = "b" }, { ROUTE53, "params: expected no value .* route53", params = {} },
		{ ROUTE53, "method: expected an HTTP method such as \"GET\"", method = "get it" }, { ROUTE53, "query: expected a map", query = { a = {} } },
		{ ROUTE53, "body: expected a string", body = {} },
		{ ROUTE53, "headers: expected a map", headers = "x" }, { ROUTE53, "headers: .* single%-line", headers = { ["x-a"] = "b\r\nEvil: 1" } },
		{ ROUTE53, "headers: ", headers = { ["x-a:"] = "b" } }, { ROUTE53, "expect: expected a list of HTTP statuses", expect = 404 },
		{ ROUTE53, "expect: ", expect = { "404" } },
		{ { service = "route53" }, "shape: expected a table of XML element names .*xml.decode" },
		{ ROUTE53, "path: expected a percent%-encoded URL path .* got 5", path = 5 },
	}
	for i, case in ipairs(bugs) do
		it(("names what is wrong (%d)"):format(i), function()
			local o = case[1] and {}
			for _, from in ipairs(o and { case[1], case } or {}) do
				for name, value in pairs(from) do if type(name) == "string" then o[name] = value end end
			end
			assert.matches("^aws.request: .*" .. case[2], arguments.problem(o))
		end)
	end

	it("has nothing against what each service takes", function()
		for _, o in ipairs {
			{ service = "ec2", action = "DescribeTags", region = "eu-west-1", params = { Filter = { { Name = "key", Value = { "k" } } }, DryRun = false },
				deadline = 7, patience = 1, permission = "ec2:DescribeTags", headers = { ["x-a"] = "b" }, expect = { 400, 404 }, shape = { A = true } },
			{ service = "route53", method = "POST", path = "/2013-04-01/a%20b", query = { name = "a", maxitems = 1, all = true }, body = "", shape = { A = {} } },
			{ service = "s3", bucket = "my-bucket.1", path = "/k" },
		} do
			assert.is_nil(arguments.problem(o))
		end
	end)
end)
