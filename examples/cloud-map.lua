-- A provider for an AWS JSON API: the instances of a Cloud Map service. It needs servicediscovery:ListInstances.
-- A deregistered instance may still run, so its member stays until an operator evicts it.
local sdk = require "sdk.aws"
local SERVICE_ID = args.service or "srv-0123456789abcdef"

local function discover(ask)
	local registered, message, code = sdk.pages("ListInstances", function(token)
		local page, why, kind = aws.request {
			service = "servicediscovery", target = "Route53AutoNaming_v20170314.ListInstances",
			params = { ServiceId = SERVICE_ID, NextToken = token }, deadline = ask.deadline,
		}
		if not page then return nil, why, kind end
		if type(page.Instances) ~= "table" then return nil, "ListInstances returned no list", "parse" end
		return page.Instances, page.NextToken ~= json.null and page.NextToken or nil
	end)
	if not registered then return nil, message, code end

	local instances = {}
	for i, instance in ipairs(registered) do
		instances[i] = { id = instance.Id, address = (instance.Attributes or {}).AWS_INSTANCE_IPV4 }
	end
	return inventory { instances = instances, self = inventory.own(args.self, ask), complete = true, lag = 15 }
end

return { discover = discover, size = 3, output = { ["/run/etcd/etcd.env"] = "env" } }
