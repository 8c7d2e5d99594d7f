-- A node whose etcd is started by a generated job, under a real systemd. Its data is on a volume, which `run` always sees.
-- An upstart job runs as a unit whose commands are the job's stanzas.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local quote = require "script.template.quote"
local readers = require "spec.support.readers"
local systemd = require "spec.integration.systemd"
local world = require "spec.integration.world"

local job_node = {}

---In each text, $NODE is the node's directory, which has the SCRIPTS, and $ETCD is etcd's path.
---@class JobSetup
---@field volume "data"|"above"|"wal"|nil  where the volume is mounted; by default at the data directory
---@field separate_wal boolean?  the WAL is not on the data's volume
---@field mounts boolean?  the job mounts the volume, which is otherwise mounted at boot
---@field fstab boolean?  /etc/fstab lists the volume
---@field link boolean?  /etc/fstab and the policy name the data's volume by a symbolic link
---@field mount_unit boolean?  systemd has made a unit of that entry, whose mount point is then $NODE/point
---@field upstart boolean?
---@field exec string?  the policy's command, separated by spaces
---@field output string?  the template of a second output, $NODE/output
---@field drop_in string?  the unit's drop-in, or the upstart job's override. It is installed after `run`
---@field early boolean?  the drop-in is installed before `run`
---@field read_only boolean?  /etc is read-only

local SCRIPTS = {
	attach = 'mountpoint -q $POINT || mount --bind $NODE/volume $POINT; exec "$@"',
	["attach-if-empty"] = 'test -n "$(ls -A $POINT)" || mount --bind $NODE/volume $POINT; exec "$@"',
	private = 'exec unshare -m $NODE/attach "$@"',
	daemon = '$NODE/private "$@"; exit', -- as with Docker, the job's main process does not see the mount
	["with-fstab"] = 'mount --bind $NODE/etc/fstab /etc/fstab; exec "$@"',
	container = [[exec xargs -d '\n' -a "$2" sh -c 'exec env -i "$@" "$0" --logger=zap' "$3"]],
	-- These replace the two variables, and mount the volume, in ways that `run` cannot see.
	opaque = 'set -a; . $NODE/pe?rs; exec "$@"',
	["opaque-attach"] = 'exec $NODE/at?ach-if-empty "$@"',
	writable = 'exec $NODE/re?ount "$@"',
	remount = 'mount -o remount,bind,rw $POINT; exec "$@"',
	-- A pre-start that would wait for the data ends instead.
	["bin/initctl"] = 'echo "etcd stop/pre-start"', ["bin/sleep"] = "", ["bin/logger"] = "",
}
local STANZAS = { ExecStartPre = "pre%-start script", ExecStart = "script", ExecStopPost = "post%-stop script" }

local Node = {}
Node.__index = Node

function Node:expand(text)
	return (text:gsub("%$([%u_]+)", { NODE = self.dir, ETCD = self.etcd, POINT = quote.sh(self.point) }))
end

function Node:save(path, text)
	assert(fs.write(self.dir .. "/" .. path, text, { mode = "0755" }))
end

function Node:must(...)
	local result = self.enter(...)
	assert.equal(0, result.status, result.stderr)
	return result.stdout
end

function Node:install_drop_in()
	local text = self:expand(self.setup.drop_in or "") .. "\n"
	if self.setup.upstart then return self:save("etcd.override", text) end
	self:save("units/etcd.service.d/user.conf", "[Service]\n" .. text)
end

---Starts a command of etcd-bootstrap. `o` is as for World:boot.
function Node:spawn(command, o)
	o.policy, o.wrap = o.policy or self.policy, { self.dir .. "/private", self.dir .. "/with-fstab" }
	return self.world:beside(self.name, command, o)
end

---Runs a command of etcd-bootstrap to its expected exit status, and returns its log.
function Node:command(status, command, ...)
	local run = self:spawn(command, { ... })
	assert.equal(status, run:exit(60), run:log())
	return run:log()
end

function Node:translate_upstart()
	local text = "\n" .. world.read(self.dir .. "/etcd.override") .. world.read(self.job)
	local unit, head = "[Service]\n", self:expand "#!/bin/sh -e\nunset MAINPID SERVICE_RESULT\nPATH=$NODE/bin:$PATH\n"
	local env = readers.upstart(self.job)
	env.UPSTART_JOB, env.UPSTART_CONFDIR = "etcd", self.dir
	for key, value in pairs(env) do head = ("%sexport %s=%s\n"):format(head, key, quote.sh(value)) end
	for key, stanza in pairs(STANZAS) do
		local body = text:match("\n" .. stanza .. "\n(.-)end script\n") or key == "ExecStart" and text:match "\nexec [^\n]*"
		self:save(key, head .. (body or ""))
		unit = ("%s%s=%s/%s\n"):format(unit, key, self.dir, key)
	end
	self:save("units/etcd.service", unit)
end

---Loads the job, with further settings for the unit.
function Node:load(settings)
	self:install_drop_in()
	if self.setup.upstart then self:translate_upstart() end
	self:save("units/etcd.service.d/test.conf", self:expand("[Service]\nStandardError=append:$NODE/log\nRestart=no\n"
		.. "StartLimitInterval=0\nKillSignal=SIGKILL\n" .. (settings or "") .. "\n"))
	self:must("systemctl", "daemon-reload")
end

---Stops the job, and unmounts the volume.
function Node:power_off()
	self.enter("systemctl", "stop", "etcd")
	self.enter("umount", self.point)
end

---Mounts the volume, unless that is up to the job.
function Node:mount()
	if not self.setup.mounts then self:must(self.dir .. "/attach", "true") end
end

function Node:log()
	return world.read(self.dir .. "/log")
end

---Starts the job once, and returns whether etcd has opened a WAL, has created one, or is down.
---@return "opened"|"created"|"down"
function Node:start()
	world.write(self.dir .. "/log", "")
	self.enter("systemctl", "reset-failed", "etcd")
	self:must("systemctl", "start", "--no-block", "etcd")
	return world.wait(function()
		local failed = self.enter("systemctl", "is-failed", "etcd").status == 0
		return self:log():find '"restarting local member"' and "opened"
			or self:log():find '"starting local member"' and "created" or failed and "down"
	end, 30, "the job has started or failed")
end

function Node:reboot()
	self:power_off()
	self:mount()
	return self:start()
end

local function policy_of(node)
	local setup = node.setup
	local second = setup.output and ("[%q] = %q"):format(node.dir .. "/output", setup.output) or ""
	return { finish = "true",
		output = ("{ [%q] = %q, %s }"):format(node.job, setup.upstart and "upstart" or "systemd-unit", second),
		exec = "{ " .. node:expand((setup.exec or "$ETCD") .. " --logger=zap"):gsub("%S+", '"%0",') .. " }" }
end

---@param setup JobSetup
function job_node.new(w, name, setup)
	local machine = w:machine(name)
	local dir, etcd = machine.dir, world.succeed("sh", "-c", "command -v " .. world.etcd):gsub("%s+$", "")
	local point = dir .. (setup.mount_unit and "/point" or [[/it's a "100%n" ${HOME} ; `id` \ [a]*]])
	local node = setmetatable({ world = w, name = name, setup = setup, dir = dir, etcd = etcd, point = point,
		volume = dir .. "/volume", job = dir .. (setup.upstart and "/etcd.conf" or "/units/etcd.service") }, Node)
	if setup.volume == "wal" then
		machine.wal = point .. "/wal"
	else
		machine.data = setup.volume == "above" and point .. "/lib/etcd" or point
		machine.wal = setup.separate_wal and dir .. "/wal" or machine.wal
	end
	for _, path in ipairs { point, node.volume, dir .. "/bin", dir .. "/units/etcd.service.d" } do
		assert(fs.mkdir(path, { mode = "0700" }))
	end
	for script, text in pairs(SCRIPTS) do node:save(script, "#!/bin/sh -e\n" .. node:expand(text) .. "\n") end
	if setup.link then
		world.succeed("ln", "-s", point, dir .. "/link")
		point, machine.data = dir .. "/link", dir .. "/link"
	end
	node.enter, node.policy = systemd.boot(w, name, etcd), policy_of(node)
	local units, escaped = dir .. "/units", point:gsub("[ \\]", { [" "] = "\\040", ["\\"] = "\\134" })
	node:save("etc/fstab", setup.fstab and ("%s %s none bind,nofail\n"):format(node.volume, escaped) or "")
	if setup.mount_unit then node:must("/lib/systemd/system-generators/systemd-fstab-generator", units, units, units) end
	if setup.read_only then node:must("mount", "-o", "remount,bind,ro", "/etc") end
	if setup.early then node:install_drop_in() end
	return node
end

return job_node
