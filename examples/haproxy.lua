-- A custom template: writes the members as an HAProxy backend, and reloads HAProxy when they change.
local function servers(config)
	local lines = { "backend etcd\n" }
	for i, url in ipairs(config.endpoints) do
		lines[#lines + 1] = ("\tserver etcd%d %s check\n"):format(i, url:match "//(.*)$")
	end
	return table.concat(lines)
end

return {
	discover = aws.asg(),
	decide   = standby {}, -- this node runs HAProxy, not etcd
	output   = {
		["/etc/haproxy/conf.d/etcd.cfg"] = { template = servers, reload = { "systemctl", "reload", "haproxy" } },
	},
}
