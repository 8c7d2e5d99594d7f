-- Run it with: etcd-bootstrap test examples/custom-templates
-- SPDX-License-Identifier: MIT
local DATA_DIR = [[/srv/it's "100%" $HOME]]

-- Returns the only output of a sample node.
local function render(format, role)
	local policy = testing.load("policy.lua", { set = { format = format, data_dir = DATA_DIR } })
	local _, text = next(testing.render(policy, role))
	return text
end

for format, data_dir_line in pairs {
	env     = [[ETCD_DATA_DIR='/srv/it'\''s "100%" $HOME']],
	lua     = [[ETCD_DATA_DIR="/srv/it's \"100%\" \$HOME"]],
	systemd = [[Environment="ETCD_DATA_DIR=/srv/it's \"100%%\" $HOME"]],
	upstart = [[env ETCD_DATA_DIR='/srv/it'"'"'s "100%" $HOME']],
} do
	describe("the " .. format .. " template", function()
		it("bootstraps a new cluster with the generated token", function()
			local text = render(format, "founder")
			assert.matches("ETCD_INITIAL_CLUSTER_STATE=%p?new", text)
			assert.matches("ETCD_INITIAL_CLUSTER_TOKEN=%p?.+%-%x+", text)
		end)

		it("tells a joining node that the cluster exists", function()
			assert.matches("ETCD_INITIAL_CLUSTER_STATE=%p?existing", render(format, "joiner"))
		end)

		it("quotes special characters", function()
			assert.matches("\n" .. data_dir_line .. "\n", render(format, "founder"), 1, true)
		end)

		it("writes nothing for a standby", function()
			assert.equal("", render(format, "standby"))
		end)
	end)
end
