-- Unusual but correct uses that the manuals of 0.5.0 and 0.6.0 allow. ETCD_BOOTSTRAP= runs them on another binary.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"

-- Each changes the policy `p`, whose provider is `list`.
local STRICT = {
	["a provider that repeats its last list"] = [[local last
		p.discover = function(ask) local found, why, code = list(ask); last = found or last; return last, why, code end]],
	["a provider whose file exists only on the nodes"] = [[p.discover = function()
		local text, why, code = fs.read "nodes.json"
		if not text then return nil, why, code end
		return inventory(json.decode(text))
	end]],
	["a local named steady"] = [[local steady = { decide = function(_, f) return steady.decide(f) end }
		p.decide = function(f) return steady:decide(f) end]],
	["a decide that adds a fact"] = "p.decide = function(f) f.mine = true; return f.mine and steady.decide(f) end",
	["an output for a client"] = [[p.output["app.env"] = template.text "ETCD_ENDPOINTS={{endpoints}}\n"]],
	["a unit that extends the built-in drop-in"] = [[p.output["etcd.service"] = function(config)
		return require "templates.systemd"(config) .. "ExecStartPre=etcd-bootstrap run --no-exec\nExecStart=etcd\n"
	end]],
	["a job for hidden data"] = [[p.etcd.data_dir, p.output["etcd.conf"] = false, "upstart"]],
}

describe("a user's", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function run(change, command, ...)
		here:write("policy.lua", ([[local list = static { "127.0.0.1", "127.0.0.2", "127.0.0.3" }
			local p = { discover = list, size = 3, etcd = { data_dir = %q, token = "t" }, output = { ["-"] = "env" } }
			%s
			return p]]):format(here.dir .. "/data", change))
		local result = assert(proc.run { "env", "-C", here.dir, scripts.binary, command, "policy.lua", timeout = 60, ... })
		assert.equal(0, result.status, result.stderr)
		return result.stdout
	end

	for name, change in pairs(STRICT) do
		it("policy passes `check --strict` with " .. name, function() run(change, "check", "--strict") end)
	end

	for name, lines in pairs {
		["systemd-unit"] = { "ExecStart=/opt/etcd %-%-max%-txn%-ops=256", "Type=notify", "Restart=on%-failure" },
		upstart = { 'exec /opt/etcd "%-%-max%-txn%-ops=256"', "respawn" },
	} do
		it("template can pass its own configuration to " .. name, function()
			local job = run(([[p.output["-"] = function(c)
				return template.render(%q, { role = c.role, pairs = c.pairs, env = c.env, member_id = c.member_id,
					exec = { "/opt/etcd", "--max-txn-ops=256" } })
			end]]):format(name), "render")
			for _, line in ipairs(lines) do assert.matches("\n" .. line .. "\n", job) end
			assert.matches("ETCD_INITIAL_CLUSTER=[^\n]*,[^\n]*,", job)
		end)
	end

	it("template can use the guard's test as a script of its own", function()
		local script = run([[p.output["-"] = template.with_guard(function(_, guard)
			return guard and ("%s || { echo %s %s; exit 7; }\n"):format(guard.test, guard.member, guard.refusal) or ""
		end)]], "render"):match "([^\n]+)\n*$"
		local function status() return proc.run { "bash", "-euo", "pipefail", "-c", script, timeout = 30 }.status end
		assert.equal(7, status())
		here:write("data/member/wal/0000000000000000-0000000000000000.wal", "")
		assert.equal(0, status())
	end)
end)
