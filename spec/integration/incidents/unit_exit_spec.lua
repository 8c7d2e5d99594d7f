-- etcd exits at each start of a systemd unit that has no supervisor, and an operator follows `diagnose`.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local systemd = require "spec.integration.systemd"
local world = require "spec.integration.world"

local UNIT = [[
[Service]
Type=notify
RuntimeDirectory=etcd
EnvironmentFile=-/run/etcd/etcd.env
ExecStartPre=%s/usr/bin/env etcd-bootstrap run --no-exec --output /run/etcd/etcd.env /etc/etcd-bootstrap.lua
ExecStart=/usr/local/bin/%s %s
User=%s
Restart=on-failure
RestartSec=600
]]

-- Returns functions that restart the unit with other settings, return the advice, and run a command.
local function node(w)
	local dir = w:machine "a".dir
	world.succeed("mkdir", "-p", dir .. "/units")
	local etcd = world.succeed("sh", "-c", "command -v " .. world.etcd):gsub("%s+$", "")
	local enter = systemd.boot(w, "a", etcd)
	assert.equal(0, enter("systemctl", "start", "systemd-journald").status)
	world.write(dir .. "/etc/etcd-bootstrap.lua", ([[return { discover = static { { id = "a", address = %q }, self = "a" },
		etcd = { data_dir = "/var/lib/etcd" } }]]):format(w:address "a"))
	local function restart(o)
		world.write(dir .. "/units/kv.service", UNIT:format(o.prefix or "", etcd:match "[^/]+$", o.flags or "", o.user or ""))
		enter("sh", "-c", "systemctl daemon-reload; systemctl stop kv; systemctl start kv")
	end
	local function advice()
		return enter("/usr/local/bin/etcd-bootstrap", "diagnose").stdout:match "what to do:\n(.*)"
	end
	return restart, advice, enter
end

describe("diagnose beside a unit without a supervisor", function()
	world.it("quotes why etcd exits, and blames no directory", function(w)
		local restart, advice, enter = node(w)
		for _, data in ipairs { "empty", "member" } do
			restart { flags = "--name old" }
			assert.not_matches("chown", advice())
			world.await_match("^[^\n]*kv.service[^\n]*conflicting environment variable[^\n]*ExecStart=", advice)
			restart {}
			w:must_put("a", "k", data)
		end
		restart { flags = "--auth-token nonsense" }
		assert.matches("The cause is unknown.*journalctl %-u kv.service", world.await_match("invalid auth options", advice))
		restart {}
		enter("systemctl", "stop", "kv")
		assert.not_matches("exited", advice())
		w:stop "a"
	end)

	for who, prefix in pairs { root = "+", ["that user"] = "" } do
		world.it(("gives root's directories to the unit's user, if `run` is %s"):format(who), function(w)
			local restart, advice, enter = node(w)
			enter("mkdir", "/var/lib/etcd", "/var/lib/etcd.state")
			restart { user = "etcd", prefix = prefix }
			local command = world.await_match("^[^\n]*chown", advice):match "`([^`]*chown %-R[^`]*)`"
			assert.equal(0, enter("sh", "-c", command).status, command)
			restart { user = "etcd", prefix = prefix }
			w:must_put("a", "k", "v")
			w:stop "a"
		end)
	end
end)
