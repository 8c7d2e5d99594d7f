-- Follows docs/guides/templates.md in a copy of examples/custom-templates.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local paths = require "util.paths"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local workdir = require "spec.support.workdir"

local PAGE = assert(fs.read "docs/guides/templates.md")
local BIN = assert(paths.absolute(os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap")):match "^(.*)/"

describe("docs/guides/templates.md", function()
	local here
	before_each(function()
		here = scratch.new()
		assert.equal(0, proc.run { "cp", "-r", "examples/custom-templates/.", here.dir, timeout = 60 }.status)
	end)
	after_each(function() here:remove() end)

	it("shows the templates as they are", function()
		local count = 0
		for name, text in PAGE:gmatch "`(templates/%S+)`:\n\n```%a+\n(.-)```" do
			assert.equal(text, fs.read(here:path(name)):sub(-#text))
			count = count + 1
		end
		assert.equal(1, count)
	end)

	it("has policies that pass check --strict", function()
		here:write("bin/systemctl", "#!/bin/sh\n", "0755")
		for format in ("systemd upstart lua"):gmatch "%S+" do
			workdir.run(here.dir, 0, "check", "--strict", "policy.lua", "--set", "format=" .. format)
		end
	end)

	for block in PAGE:gmatch "```console(\n.-)```" do
		it("shows the output of " .. block:match "%$ ([^\n]*)", function()
			local script = 'exec 2>&1; cd "$0"; PATH=$1:$PATH'
			for command in block:gmatch "\n%$ ([^\n]*)" do script = script .. "\n" .. command end
			local pattern = block:gsub("\n%$ [^\n]*", ""):sub(2):gsub("%p", "%%%0"):gsub("%%%.%%%.%%%.", ".-")
			assert.matches("^" .. pattern .. "$", proc.run { "sh", "-c", script, here.dir, BIN, timeout = 60 }.stdout)
		end)
	end
end)
