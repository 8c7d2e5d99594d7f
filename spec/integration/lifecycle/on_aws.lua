-- Runs a deployment of lifecycle.lua on the instances of an Auto Scaling group in moto.
-- SPDX-License-Identifier: MIT
local busted = require "busted"
local lifecycle = require "spec.integration.lifecycle.lifecycle"
local nodes = require "spec.integration.lifecycle.nodes"

-- Makes a mock's port reachable from the nodes, and returns its URL there.
local function expose(c, url)
	local address = nodes.HOST .. url:match ":%d+$"
	c:route(address, address, url:match "//(.+)")
	return "http://" .. address
end

-- Returns a test. `create` returns the name of an Auto Scaling group, on whose instances the deployment runs.
return function(create, deployment)
	return function(w, c)
		local missing = nodes.missing(deployment.kind)
		if missing then busted.pending(missing) end
		local site <close> = nodes.site(w, deployment.kind)
		c.moto:network(nodes.SUBNET)
		local group, api = create(w, c), expose(c, c.url)
		local user_data = c.moto:user_data()
		deployment.instances, deployment.events = c.moto:members(group), deployment.events or lifecycle.REBOOT
		function deployment.prepare(node)
			local metadata = expose(c, c:metadata({ id = node.name, address = node.address }, { group = group }))
			node:write("/etc/systemd/system.conf",
				("[Manager]\nDefaultEnvironment=AWS_ENDPOINT_URL=%s AWS_EC2_METADATA_SERVICE_ENDPOINT=%s\n"):format(api, metadata))
			if user_data then node:seed(user_data) end
		end
		lifecycle.run(site, deployment)
	end
end
