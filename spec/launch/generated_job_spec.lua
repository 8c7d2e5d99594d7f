-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local fence = require "etcd.storage.fence"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local handover = require "reconcile.handover"
local installer = require "etcd.storage.installer"
local loader = require "config.load"
local output = require "launch.output"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local REPLACED = { data_dir = { state = "member", cluster_id = "1" }, successor = { id = "2" }, me = {} }

local function texts_of(run) return { ["/job"] = handover.render(run.policy, "founder")[1].text } end

describe("launch.generated_job", function()
	local here, logged, generated_job
	before_each(function()
		here, logged = scratch.new(), ""
		local function log(line) logged = logged .. line .. "\n" end
		generated_job = fresh("launch.generated_job",
			{ ["core.log"] = setmetatable({ info = log, warn = log }, { __index = require "core.log" }) })
		here:write("data/member/snap/db", "old")
	end)
	after_each(function() here:remove() end)

	local function new_run(template, data_dir, last_outputs)
		local policy = assert(loader.load(here:write("policy.lua", ([[return { discover = static { "127.0.0.1" },
			etcd = { data_dir = %q, image = "etcd" }, output = { ["/job"] = %s } }]]):format(data_dir, template))))
		return { policy = policy, place = datadir.of(policy), state = { recall = function() return last_outputs end } }
	end

	for template, is_job in pairs {
		['"systemd-unit"'] = true, ['"upstart"'] = true, ['"static-pod"'] = true,
		["template.with_guard(function(_, guard) return guard and guard.test or '' end)"] = true,
		['"env"'] = false, ['"systemd"'] = false, ['"json"'] = false,
	} do
		it((is_job and "fences replaced data and warns of the other nodes with " or "does nothing with ") .. template, function()
			local run = new_run(template, here.dir .. "/data")
			generated_job.warn_of_others(run)
			generated_job.fence(run, REPLACED)
			assert.same({ is_job, is_job }, { fence.find(run.place) ~= nil, logged:find "start etcd without `run`" ~= nil })
		end)
	end

	it("fences the data of a job that an earlier --output named, until that data is moved aside", function()
		local run = new_run('"env"', here.dir .. "/data", texts_of(new_run('"upstart"', "/data")))
		generated_job.fence(run, REPLACED)
		assert.matches("cluster 1 was replaced by cluster 2", fs.read(assert(fence.find(run.place))))
		assert.equal("old", fs.read(assert(installer.aside(run.place, 0)) .. "/snap/db"))
		assert.is_nil(fence.find(run.place))
	end)

	for name, case in pairs {
		["nothing for etcd itself"] = { "^$", "\127ELF" },
		["a wrapper that is named etcd"] = { "reads the job's.*may not see /data/member/wal", "#!/bin/sh" },
		["nothing for a configuration file"] = { "^$", "\127ELF", "--config-file=/etcd.yaml" },
		["hidden data"] = { "unguarded, because the policy sets etcd.data_dir = false", "\127ELF", hidden = true },
	} do
		it("reports " .. name, function()
			local run = new_run('"upstart"', not case.hidden and "/data")
			local config = { exec = { here:write("etcd", case[2], "0755"), case[3] }, env = {}, claimed = 1 }
			generated_job.report_unguarded(run, config, texts_of(run))
			assert.matches(case[1], logged)
		end)
	end

	it("reports a drop-in that removes the guard", function()
		local run = new_run('"systemd-unit"', "/data")
		here:write("job.service.d/a.conf", "[Service]\r\nEnvironment=\r\n")
		generated_job.report_unguarded(run, {}, { [here.dir .. "/job.service"] = texts_of(run)["/job"] })
		assert.matches("unguarded, because a drop%-in clears Environment=", logged)
	end)

	it("replaces the guard's own fence, which the job would remove from replaced data", function()
		local path = here:write("data/proxy", "no data\n")
		generated_job.fence(new_run('"upstart"', here.dir .. "/data"), REPLACED)
		assert.matches("was replaced", fs.read(path))
	end)

	it("has the operator unmask a unit that cannot be written", function()
		local path = here.dir .. "/etcd.service"
		assert.equal(0, proc.run { "ln", "-s", "/dev/null", path, timeout = 30 }.status)
		assert.matches("systemctl unmask etcd.service", output.misplaced { { path = path, text = "x" } })
	end)
end)
