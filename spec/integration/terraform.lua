-- Deploys examples/terraform to moto with OpenTofu.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local isolated = require "spec.integration.isolated"
local json = require "core.json"
local moto = require "spec.integration.moto"
local release = require "spec.release.release"
local world = require "spec.integration.world"

local terraform = {}

local TOFU = isolated.cache .. "/conda/opentofu"

terraform.missing = not fs.stat(TOFU .. "/pins") and "OpenTofu is not installed (tools/conda/install opentofu)"

---Applies a copy of the module with these optional variables, and returns its outputs.
function terraform.apply(w, c, variables)
	local dir = w.root .. "/terraform"
	world.succeed("cp", "-r", "examples/terraform", dir)
	local plugin = world.succeed("find", TOFU .. "/plugins", "-name", "terraform-provider-aws_*", "-printf", "%h")
	world.write(w.root .. "/.tofurc", ('provider_installation {\n dev_overrides {\n "hashicorp/aws" = %q\n }\n}\n'):format(plugin))
	world.write(dir .. "/moto.tf", 'provider "aws" {\n  s3_use_path_style = true\n}\n')
	world.write(dir .. "/terraform.tfvars.json", json.encode { ami = "ami-12c6146b", vpc_id = c.moto.vpc, subnet_ids = { c.moto.subnet } })
	world.write(dir .. "/test.auto.tfvars.json", json.encode(variables or {}))
	local env = { HOME = w.root, TF_CLI_CONFIG_FILE = w.root .. "/.tofurc", AWS_ENDPOINT_URL = "http://" .. c.back .. ":5000", AWS_REGION = moto.region,
		AWS_ACCESS_KEY_ID = "test", AWS_SECRET_ACCESS_KEY = "test", AWS_EC2_METADATA_DISABLED = "true", TF_CLI_ARGS = "-no-color" }
	-- S3 Control puts the account ID before the host name, so its requests reach moto as their proxy.
	env.AWS_ENDPOINT_URL_S3_CONTROL, env.HTTP_PROXY = "http://s3-control.test", env.AWS_ENDPOINT_URL
	local function tofu(...) return release.run { TOFU .. "/bin/tofu", "-chdir=" .. dir, env = env, ... } end
	tofu("fmt", "-check", "-diff")
	tofu "validate"
	tofu("apply", "-auto-approve")
	return json.decode(tofu("output", "-json"))
end

return terraform
