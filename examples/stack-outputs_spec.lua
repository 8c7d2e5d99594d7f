-- Run it with: etcd-bootstrap test examples/stack-outputs_spec.lua
local API = "POST http://aws/"

local STACK = [[<DescribeStacksResponse><DescribeStacksResult><Stacks><member><Outputs>
	<member><OutputKey>Node1</OutputKey><OutputValue>10.0.0.1</OutputValue></member>
	<member><OutputKey>Bucket</OutputKey><OutputValue>backups</OutputValue></member>
	<member><OutputKey>Node2</OutputKey><OutputValue>10.0.0.2</OutputValue></member>
</Outputs></member></Stacks></DescribeStacksResult></DescribeStacksResponse>]]

describe("stack-outputs.lua", function()
	local policy = testing.load("stack-outputs.lua", { set = { self = "10.0.0.1" } })

	before_each(function()
		testing.env {
			AWS_ENDPOINT_URL = "http://aws", AWS_REGION = "eu-west-1",
			AWS_ACCESS_KEY_ID = "AKIDEXAMPLE", AWS_SECRET_ACCESS_KEY = "example-secret",
		}
	end)

	it("lists the node outputs, and does not declare unlisted instances dead", function()
		local cloud = testing.http { [API] = STACK }
		local list = assert(policy.discover())
		assert.equal("10.0.0.2", list.instances[2].addresses.private_v4)
		assert.same({ 2, true, "unknown" }, { #list.instances, list.complete, list.gone })
		assert.equal("Action=DescribeStacks&StackName=etcd&Version=2010-05-15", cloud.calls[1].body)
	end)

	it("returns an error instead of an empty list", function()
		local denied = { status = 403, body = "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>" }
		for code, response in pairs { denied = denied, missing = STACK:gsub("<Outputs>.*</Outputs>", "") } do
			testing.http { [API] = response }
			assert.equal(code, (select(3, policy.discover())))
		end
	end)
end)
