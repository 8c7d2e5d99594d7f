-- Asks a webhook before another node's member is evicted. Status 200 approves; anything else delays the eviction.
local sdk = require "sdk.facts"

local hook = args.hook or "https://inventory.example.com/etcd/evictions"

local function approve(plan, facts)
	local member = assert(sdk.find(facts.cluster.members, plan.member))
	local response, message = http.request {
		url = hook, headers = { ["Content-Type"] = "application/json" },
		body = json.encode { name = member.name, id = member.id, reason = plan.reason },
	}
	if not response then return false, message end
	if response.status == 200 then return true end
	return false, ("the webhook responded with status %d: %s"):format(response.status, response.body)
end

return { discover = aws.asg(), approve = approve, output = { ["/run/etcd/etcd.env"] = "env" }, exec = { "etcd" } }
