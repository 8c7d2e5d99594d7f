-- Posts membership changes, safety gate refusals, repairs, restarts, forks and failed backups to a chat webhook.
local hook = args.hook or "https://chat.example.com/hooks/etcd"

local function tell(event)
	if event.kind == "plan" or event.kind == "output" then return end
	local what = event.node and ("%s %s on %s"):format(event.kind, event.action, event.node) or event.action
	local text = ("etcd: %s: %s"):format(what, event.message or event.reason)
	local answer, why = http.request { url = hook, body = json.encode { text = text } }
	if not answer or answer.status >= 300 then log.warn("chat webhook failed: " .. (answer and answer.status or why)) end
end

return {
	discover = aws.asg(),
	on       = tell,
	output   = { ["/run/etcd/etcd.env"] = "env" },
	exec     = { "etcd" },
}
