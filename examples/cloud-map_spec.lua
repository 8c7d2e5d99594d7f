-- Run it with: etcd-bootstrap test examples/cloud-map_spec.lua
local API = "POST http://aws/"

local function page(id, address, token)
	return json.encode { Instances = { { Id = id, Attributes = { AWS_INSTANCE_IPV4 = address } } }, NextToken = token }
end

describe("cloud-map.lua", function()
	local policy = testing.load("cloud-map.lua", { set = { service = "srv-1", self = "a" } })

	before_each(function()
		testing.env {
			AWS_ENDPOINT_URL = "http://aws", AWS_REGION = "eu-west-1",
			AWS_ACCESS_KEY_ID = "AKIDEXAMPLE", AWS_SECRET_ACCESS_KEY = "example-secret",
		}
	end)

	it("reads every page, and does not declare unlisted instances dead", function()
		local cloud = testing.http { [API] = { page("a", "10.0.0.1", "more"), page("b", "10.0.0.2", json.null) } }
		local list = assert(policy.discover())
		assert.equal("10.0.0.2", list.instances[2].addresses.private_v4)
		assert.same({ true, "unknown" }, { list.complete, list.gone })
		assert.same({ ServiceId = "srv-1", NextToken = "more" }, json.decode(cloud.calls[2].body))
	end)

	it("returns an error instead of a partial list", function()
		for code, second in pairs { denied = { status = 400, body = '{"__type":"AccessDeniedException"}' }, parse = "{}" } do
			testing.http { [API] = { page("a", "10.0.0.1", "more"), second } }
			assert.equal(code, (select(3, policy.discover())))
		end
	end)
end)
