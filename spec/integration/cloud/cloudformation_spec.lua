-- cloudformation_spec.lua - examples/cloudformation.yaml and examples/cloudformation-supervised.yaml, deployed to moto:
-- their machines found a cluster with their role's own keys and policy, checked, and are replaced one after another.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local proc = require "core.proc"
local cloud = require "spec.integration.cloud"
local moto = require "spec.integration.moto"
local world = require "spec.integration.world"

local TEMPLATE, SUPERVISED = "examples/cloudformation.yaml", "examples/cloudformation-supervised.yaml"

local function deploy(c, path)
	return c.moto:stack("etcd", assert(world.read(world.here .. "/" .. (path or TEMPLATE))),
		{ Image = "ami-12c6146b", Vpc = c.moto.vpc, Subnets = c.moto.subnet })
end

-- The stack's policy in a role made by hand: moto keeps that of a stack as Python prints it, and cannot
-- check it.
local function role(c, outputs, name)
	local text = c.moto:call("iam", "GetRolePolicy", { RoleName = outputs.Role, PolicyName = name or "discovery" })
	return c.moto:role("machine", (moto.values(text, "PolicyDocument")[1]:gsub("'", "\"")))
end

local function program(w, name, line)
	world.succeed("mkdir", "-p", w.root .. "/bin")
	world.write(w.root .. "/bin/" .. name, "#!/bin/sh\n" .. line .. "\n")
	world.succeed("chmod", "+x", w.root .. "/bin/" .. name)
end

-- Runs the user data with /etc below the world, and programs that only note what they are told; `enable`
-- is the exit status of systemctl.
local function boot_script(w, c, enable)
	local text = c.moto:user_data():gsub("/etc/", w.root .. "/etc/")
	program(w, "systemctl", ("echo systemctl \"$@\" >>%s/calls; exit %d"):format(w.root, enable or 0))
	for _, name in ipairs { "cfn-signal", "etcd-bootstrap" } do
		program(w, name, ("echo %s \"$@\" >>%s/calls"):format(name, w.root))
	end
	world.succeed("mkdir", "-p", w.root .. "/etc/systemd/system")
	world.write(w.root .. "/user-data", text)
	assert(proc.run { "bash", w.root .. "/user-data", timeout = 20,
		env = { PATH = w.root .. "/bin:" .. os.getenv "PATH" } })
	return assert(world.read(w.root .. "/calls"))
end

local function names(list)
	local all = {}
	for i, one in ipairs(list) do
		all[i] = one.id
	end
	return table.concat(all, " ")
end

-- The group `lifecycle` boots the user data. These tests cover what it does not.
local function common_tests(it, path, unit)
	it("installs " .. unit .. ", and signals its failure", function(w, c)
		deploy(c, path)
		assert.matches("cfn-signal --exit-code 3 ", boot_script(w, c, 3), 1, true)
		assert.matches("<<'END'\n" .. world.read(unit):match "\n(.*)" .. "END\n", c.moto:user_data(), 1, true)
	end)

	it("allows only tokens that stay text in the policy", function()
		local allowed = world.read(path):match '\n  Token:.-AllowedPattern: "(.-)"' -- moto does not enforce it
		assert.equal("etcd-cluster", ("etcd-cluster"):match(allowed))
		assert.not_matches(allowed, "\"'\\\r\n $`")
	end)
end

cloud.describe(TEMPLATE, function(it)
	it("asks for tokens, keeps tags out of the metadata, and opens etcd's ports to its own groups", function(_, c)
		local outputs = deploy(c)
		local text = c.moto:launch_template()
		assert.is_truthy(text:find("<httpTokens>required</httpTokens>", 1, true))
		assert.is_nil(text:find("<instanceMetadataTags>enabled</instanceMetadataTags>", 1, true))
		assert.is_truthy(text:find "<iamInstanceProfile><arn>arn:aws:iam::")
		local rules = c.moto:call("ec2", "DescribeSecurityGroups",
			{ ["Filter.1.Name"] = "ip-permission.group-id", ["Filter.1.Value.1"] = outputs.Clients })
		assert.same({ "2379", "2379" }, { moto.values(rules, "fromPort")[1], moto.values(rules, "toPort")[1] })
		assert.is_nil(rules:find("0.0.0.0/0", 1, true) and rules:match "<ipPermissions>.-0%.0%.0%.0/0.-</ipPermissions>")
	end)

	common_tests(it, TEMPLATE, "examples/etcd.service")

	it("its machines found a cluster, and are replaced one by one", function(w, c)
		local outputs = deploy(c)
		local group, seen = c.moto:members(outputs.Group), { role = role(c, outputs) }
		c.moto:auth(true)
		w.policy.finish = "true"
		w:boot_all(c:machines(group, seen))
		w:converge(names(group), 90)
		w:must_put(group[1].id, "k", "v")
		w.etcd.token = '"set-by-a-stack-update"'
		for _ = 1, 3 do
			local old = table.remove(group, 1)
			w:kill(old.id)
			local new = c:terminate(old)
			group[#group + 1] = new
			c:machines({ new }, seen)
			w:boot(new.id)
			local finish = w:beside(new.id, "finish", { "--gate" })
			assert.equal(0, finish:exit(90), finish:log())
			w:converge(names(group), 30)
			w:must_get(new.id, "k", "v")
		end
	end)
end)

cloud.describe(SUPERVISED, function(it)
	common_tests(it, SUPERVISED, "examples/etcd-supervised.service")

	it("signals only once the next node may be replaced", function(w, c)
		deploy(c, SUPERVISED)
		assert.matches("\netcd%-bootstrap finish %-%-gate [^\n]+\ncfn%-signal %-%-exit%-code 0 ", boot_script(w, c))
	end)

	it("its machines are kept, back up to its bucket, and leave before they end", function(w, c)
		local outputs = deploy(c, SUPERVISED)
		local group, seen = c.moto:members(outputs.Group), { role = role(c, outputs, "node") }
		c.moto:auth(true)
		w.policy.backup = ("{ to = s3 { bucket = %q, prefix = 'etcd/' } }"):format(outputs.Backups)
		w.policy.register = "{ aws.in_service { hook = 'voter' } }"
		c:machines(group, seen)
		for _, one in ipairs(group) do
			w:boot(one.id, { verb = "supervise", policy = { keep = ("{ interval = 0.5, lease = 2, listen = '%s:2382' }"):format(one.address) } })
		end
		w:converge(names(group), 90)
		world.wait(function()
			return c.moto:rest("s3", "GET", "/" .. outputs.Backups):find "<Key>etcd/[^<]+%.json</Key>"
		end, 60, "a backup in the bucket")
		local finish = w:beside(group[1].id, "finish", { "--gate", policy = { keep = "{ listen = false }" } })
		assert.equal(0, finish:exit(60), finish:log())

		-- The hook holds the machine until it has left.
		local old = table.remove(group, 1)
		assert.is_nil(c.moto:terminate(old, { by_group = true }))
		c:fault { route = "metadata " .. old.id, path = "autoscaling/target-lifecycle-state$", status = 200, body = "Terminated" }
		assert.equal(0, w.machines[old.id].run:exit(60))
		w:converge(names(group))
		assert.is_truthy(c:log { action = "RecordLifecycleActionHeartbeat", status = 200 }[1])
		assert.equal(1, #c:log { action = "CompleteLifecycleAction", status = 200 })
		for _, one in ipairs(c.moto:members(outputs.Group)) do assert.not_equal(old.id, one.id) end
		for _, one in ipairs(group) do w.machines[one.id].run:kill "TERM" end
		for _, one in ipairs(group) do assert.equal(0, w.machines[one.id].run:exit(30)) end
	end)
end)
