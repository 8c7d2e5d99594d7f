-- units_spec.lua - every systemd unit, drop-in or setting that we ship, print or quote passes `systemd-analyze verify`.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local starters = require "cli.starter_policies"
local units = require "spec.support.units"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"

local function output(...)
	local result = assert(proc.run { timeout = 60, ... })
	assert.equal(0, result.status, result.stderr)
	return result.stdout
end

local function read(path)
	local file <close> = assert(io.open(path))
	return file:read "a"
end

describe("systemd", function()
	local here, verified
	before_each(function()
		if not proc.run { "systemd-analyze", "--version", timeout = 20 } then pending "no systemd-analyze here" end
		here, verified = scratch.new(), {}
	end)
	after_each(function() if here then here:remove() end end)

	-- Returns the complaints about what `find` finds in the texts, and how much it has found.
	local function verify(texts, find)
		local complaints, count = {}, 0
		for name, text in pairs(texts) do
			for _, unit in ipairs(find(text)) do
				verified[unit.text], count = verified[unit.text] or units.complaints(here, unit.text), count + 1
				if verified[unit.text] ~= "" then
					table.insert(complaints, ("%s:%d: %s"):format(name, unit.line, verified[unit.text]))
				end
			end
		end
		return table.concat(complaints, "\n"), count
	end

	local function assert_valid(texts, find, at_least)
		local complaints, count = verify(texts, find)
		assert.equal("", complaints)
		assert(count >= at_least, ("found only %d"):format(count))
	end

	local function shipped()
		local texts = {}
		for path in output("grep", "-rlI", "=", "README.md", "SECURITY.md", "docs", "examples", "lua", "tools/packaging")
			:gmatch "[^\n]+" do
			texts[path] = read(path)
		end
		for _, provider in ipairs(starters.providers()) do texts["init " .. provider] = starters.render(provider) end
		return texts
	end

	it("accepts every unit and drop-in in the examples, the manual and the sources", function()
		assert_valid(shipped(), units.blocks, 20)
	end)

	it("accepts every setting that they quote", function()
		assert_valid(shipped(), units.settings, 15)
	end)

	it("accepts what the templates write", function()
		local texts = {}
		local function render(name, ...)
			for path, text in pairs(json.decode(output(BINARY, "render", "--json", ...)).outputs) do
				texts[name .. " as " .. path] = text
			end
		end
		for name in output("ls", "lua/templates"):gmatch "(systemd%S*)%.lua" do
			render(name, "examples/static.lua", "--output", "/etc/systemd/system/etcd.service=" .. name)
		end
		render("drop-in.conf", "examples/custom-templates/policy.lua", "--set", "format=systemd")
		assert_valid(texts, units.blocks, 3)
	end)

	for fault, text in pairs {
		["a comment after a header"] = "--\t[Service]  # in a.conf\n--\tTimeoutStartSec=0\nreturn {}\n",
		["a comment after a value"] = "```ini\n[Service]\nRestartSec=5 # seconds\n```\n",
		["an unknown key"] = "  cat <<END\n  [Unit]\n\n  Aftre=a.service\n  END\n",
		["a key in the wrong section"] = "# [Service]\n#\n# RequiresMountsFor=/a\n",
		["a timer without a time"] = "[Timer]\nPersistent=true\n",
	} do
		it("rejects a sample with " .. fault, function()
			assert.matches("^sample:%d: ", (verify({ sample = text }, units.blocks)))
		end)
	end

	it("rejects a sample with a wrong quoted setting", function()
		assert.matches("^sample:1: .*sometimes", (verify({ sample = "Set `Restart=sometimes`.\n" }, units.settings)))
	end)
end)
