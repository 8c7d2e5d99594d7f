-- A provider for an AWS Query (XML) API: the IP addresses in a CloudFormation stack's outputs Node1, Node2 and so on.
-- It needs cloudformation:DescribeStacks. Outputs appear once the stack is complete, so it must not wait for etcd.
-- An unlisted instance may still run, so its member stays until an operator evicts it.
local STACKS = { member = { Outputs = { member = { { OutputKey = true, OutputValue = true } } } } }

local function discover(ask)
	local document, message, code = aws.request {
		service = "cloudformation", action = "DescribeStacks", version = "2010-05-15", deadline = ask.deadline,
		params = { StackName = args.stack or "etcd" }, -- one stack, so one page
		shape = { DescribeStacksResponse = { DescribeStacksResult = { Stacks = STACKS } } },
	}
	if not document then return nil, message, code end
	local result = document.DescribeStacksResponse.DescribeStacksResult
	local stack = result and result.Stacks and result.Stacks.member
	if not (stack and stack.Outputs) then return nil, "the stack has no outputs yet", "missing" end

	local instances = {}
	for _, output in ipairs(stack.Outputs.member) do
		if output.OutputKey:find "^Node%d+$" then table.insert(instances, { address = output.OutputValue }) end
	end
	return inventory { instances = instances, self = inventory.own(args.self, ask), complete = true, lag = 15 }
end

return { discover = discover, size = 3, output = { ["/run/etcd/etcd.env"] = "env" } }
