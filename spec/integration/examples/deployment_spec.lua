-- deployment_spec.lua - examples/cloud-init.yaml and examples/terraform, checked by cloud-init and OpenTofu.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cloud = require "spec.integration.cloud"
local fs = require "core.fs"
local json = require "core.json"
local moto = require "spec.integration.moto"
local proc = require "core.proc"
local terraform = require "spec.integration.terraform"
local world = require "spec.integration.world"

local CACHE = os.getenv "ETCD_BOOTSTRAP_CACHE" or os.getenv "HOME" .. "/.cache/etcd-bootstrap"
local CLOUD_INIT = CACHE .. "/cloud-init/usr"

local function succeed(argv)
	argv.timeout = 600
	local result = assert(proc.run(argv))
	assert.equal(0, result.status, result.stderr .. result.stdout:sub(-1000))
	return result.stdout
end

-- Validates user data and the policy in it; returns the decoded user data.
local function validate(w, path)
	if not fs.stat(CLOUD_INIT) then pending "cloud-init is not installed (tools/deps deploy)" end
	-- Without a network, because cloud-init may look for a metadata service.
	succeed { "unshare", "--map-root-user", "--net", "/usr/bin/python3", CLOUD_INIT .. "/bin/cloud-init", "schema", "--config-file", path,
		env = { PYTHONPATH = CLOUD_INIT .. "/lib/python3/dist-packages" } }
	local config = json.decode(succeed { "/usr/bin/python3", "-c", "import json, sys, yaml; print(json.dumps(yaml.safe_load(open(sys.argv[1]))))", path })
	assert.equal("/etc/etcd-bootstrap.lua", config.write_files[1].path)
	world.write(w.root .. "/policy.lua", config.write_files[1].content)
	succeed { world.binary, "check", w.root .. "/policy.lua" }
	return config
end

describe("examples/cloud-init.yaml", function()
	world.it("is valid, and installs no package with a wrong checksum", function(w)
		local script = validate(w, "examples/cloud-init.yaml").runcmd[1]
		world.write(w.root .. "/p.deb", "package")
		script = script:gsub("url=%S+", "url=file://" .. w.root .. "/p.deb"):gsub("sha256=%S+", "sha256=" .. ("0"):rep(64))
		local bad = assert(proc.run { "sh", "-c", "dpkg() { echo dpkg; }; systemctl() { :; }\n" .. script,
			timeout = 60, env = { TMPDIR = w.root } })
		assert.matches("p.deb: FAILED", bad.stdout)
		assert.equal(1, bad.status)
		assert.not_matches("dpkg", bad.stdout)
	end)
end)

cloud.describe("examples/terraform", function(it)
	if terraform.missing then return pending(terraform.missing) end

	it("refuses a token that would not stay text in the policy", function(w, c)
		assert.error_matches(function() terraform.apply(w, c, { token = 'a" .. os.getenv "HOME' }) end, "The token must")
	end)

	it("creates a group whose nodes bootstrap and back up with the module's policy and permissions", function(w, c)
		local outputs = terraform.apply(w, c)
		local name, bucket = outputs.autoscaling_group.value, outputs.backup_bucket.value
		local hooks = moto.values(c.moto:call("autoscaling", "DescribeLifecycleHooks", { AutoScalingGroupName = name }), "LifecycleHookName")
		table.sort(hooks)
		assert.same({ "leave", "voter" }, hooks)

		local clients = c.moto:call("ec2", "DescribeSecurityGroups", { ["GroupId.1"] = outputs.client_security_group.value })
		local egress = clients:match "<ipPermissionsEgress>(.-)</ipPermissionsEgress>" or ""
		assert.same({ "2379" }, moto.values(egress, "toPort"))
		assert.equal(1, #moto.values(egress, "groupId"))
		-- The provider's default of 10 minutes is shorter than the last member holds its termination hook.
		for _, resource in ipairs(json.decode(world.read(w.root .. "/terraform/terraform.tfstate")).resources) do
			if resource.type == "aws_autoscaling_group" then assert.same("20m", resource.instances[1].attributes.timeouts.delete) end
		end

		world.write(w.root .. "/user-data", c.moto:user_data())
		local policy = validate(w, w.root .. "/user-data").write_files[1].content
		for _, key in ipairs { "discover", "backup", "register" } do w.policy[key] = assert(policy:match(key .. " = ([^\n]+),\n")) end

		local document = moto.values(c.moto:call("iam", "GetRolePolicy", { RoleName = outputs.node_role.value, PolicyName = "node" }), "PolicyDocument")[1]
		document = document:gsub("%%(%x%x)", function(hex) return string.char(tonumber(hex, 16)) end)
		local group = c.moto:members(name)
		assert.equal(3, #group)
		local nodes = c:machines(group, { group = name, role = c.moto:role("node", document) })
		c.moto:auth(true)
		for _, node in ipairs(group) do
			w:boot(node.id, { verb = "supervise", policy = { keep = "{ interval = 0.5, lease = 2, listen = false }" } })
		end
		w:converge(nodes, 90)
		world.wait(function() return c.moto:rest("s3", "GET", "/" .. bucket):find "<Key>etcd/[^<]+%.json</Key>" end, 60, "a backup in the bucket")
		for _, node in ipairs(group) do w.machines[node.id].run:kill "TERM" end
		for _, node in ipairs(group) do assert.equal(0, w.machines[node.id].run:exit(30)) end
	end)
end)
