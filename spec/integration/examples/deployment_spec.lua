-- deployment_spec.lua - examples/cloud-init.yaml and examples/terraform, checked by cloud-init and OpenTofu.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cloud = require "spec.integration.cloud"
local crypto = require "core.crypto"
local fs = require "core.fs"
local json = require "core.json"
local moto = require "spec.integration.moto"
local proc = require "core.proc"
local world = require "spec.integration.world"

local CACHE = os.getenv "ETCD_BOOTSTRAP_CACHE" or os.getenv "HOME" .. "/.cache/etcd-bootstrap"
local CLOUD_INIT, TOFU = CACHE .. "/cloud-init/usr", CACHE .. "/conda/opentofu"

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
	world.it("is valid, and installs the package only if its checksum matches", function(w)
		local script = validate(w, "examples/cloud-init.yaml").runcmd[1]
		world.write(w.root .. "/p.deb", "package")
		local function boot(checksum)
			local text = script:gsub("url=%S+", "url=file://" .. w.root .. "/p.deb"):gsub("sha256=%S+", "sha256=" .. checksum)
			return assert(proc.run { "sh", "-c", 'dpkg() { echo dpkg "$1"; }; systemctl() { echo systemctl "$@"; }\n' .. text,
				timeout = 60, env = { TMPDIR = w.root } })
		end
		local good = boot(world.succeed("sha256sum", w.root .. "/p.deb"):match "%x+")
		assert.matches("dpkg --install\nsystemctl enable --now --no-block etcd-bootstrap\n", good.stdout, 1, true)
		local bad = boot(("0"):rep(64))
		assert.equal(1, bad.status)
		assert.not_matches("dpkg", bad.stdout)
	end)
end)

-- Applies a copy of the module to moto; returns its outputs.
local function apply(w, c)
	if not fs.stat(TOFU .. "/pins") then pending "OpenTofu is not installed (tools/conda/install opentofu)" end
	local dir = w.root .. "/terraform"
	world.succeed("cp", "-r", "examples/terraform", dir)
	local plugin = world.succeed("find", TOFU .. "/plugins", "-name", "terraform-provider-aws_*", "-printf", "%h")
	world.write(w.root .. "/.tofurc", ('provider_installation {\n dev_overrides {\n "hashicorp/aws" = %q\n }\n}\n'):format(plugin))
	world.write(dir .. "/moto.tf", 'provider "aws" {\n  s3_use_path_style = true\n}\n')
	world.write(dir .. "/terraform.tfvars.json", json.encode { ami = "ami-12c6146b", vpc_id = c.moto.vpc, subnet_ids = { c.moto.subnet } })
	local env = { HOME = w.root, TF_CLI_CONFIG_FILE = w.root .. "/.tofurc", AWS_ENDPOINT_URL = "http://" .. c.back .. ":5000", AWS_REGION = moto.region,
		AWS_ACCESS_KEY_ID = "test", AWS_SECRET_ACCESS_KEY = "test", AWS_EC2_METADATA_DISABLED = "true", TF_CLI_ARGS = "-no-color" }
	-- S3 Control puts the account ID before the host name, so its requests reach moto as their proxy.
	env.AWS_ENDPOINT_URL_S3_CONTROL, env.HTTP_PROXY = "http://s3-control.test", env.AWS_ENDPOINT_URL
	local function tofu(...) return succeed { TOFU .. "/bin/tofu", "-chdir=" .. dir, env = env, ... } end
	tofu("fmt", "-check", "-diff")
	tofu "validate"
	tofu("apply", "-auto-approve")
	return json.decode(tofu("output", "-json"))
end

cloud.describe("examples/terraform", function(it)
	it("creates a group whose nodes bootstrap and back up with the module's policy and permissions", function(w, c)
		local outputs = apply(w, c)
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

		local template = moto.values(c.moto:call("ec2", "DescribeLaunchTemplates"), "launchTemplateId")[1]
		local user_data = moto.values(c.moto:call("ec2", "DescribeLaunchTemplateVersions", { LaunchTemplateId = template }), "userData")[1]
		world.write(w.root .. "/user-data", crypto.unbase64(user_data))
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
