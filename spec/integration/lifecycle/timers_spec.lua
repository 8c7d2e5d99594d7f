-- examples/timers, installed as its guide says. The eviction happens on the shipped schedule. For the other runs,
-- systemd or cron gets a further time at which to start the same job.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local lifecycle = require "spec.integration.lifecycle.lifecycle"
local manual = require "spec.integration.lifecycle.manual"
local nodes = require "spec.integration.lifecycle.nodes"
local world = require "spec.integration.world"

local GUIDE, RUN_GUIDE = "guides/timers.md", "guides/systemd-and-upstart.md"
local COMMANDS = { "evict", "backup", "defrag" }
local POLICY = manual.block(RUN_GUIDE, "discover")
	:gsub("return {", '%0 backup = { to = directory { path = "/srv/store" } },')

---@class Scheduler  in each field, JOB stands for a command
---@field fire string  the script that makes the job due
---@field ended string  the pattern that the journal has after a run
---@field failed string  the pattern that it has before that, if the run has failed

local DROP_IN = "/etc/systemd/system/etcd-JOB.timer.d/now.conf"

-- A reload fires the other jobs' drop-ins again, and a job that is still running ignores its timer. So a job reloads
-- systemd only the first time.
---@type Scheduler
local SYSTEMD = {
	fire = "systemctl stop etcd-JOB.timer\nif [ ! -e " .. DROP_IN .. " ]; then\n"
		.. manual.save(DROP_IN, "[Timer]\nOnActiveSec=1s\nAccuracySec=1ms\nRandomizedDelaySec=0\n")
		.. "systemctl daemon-reload\nfi\nsystemctl start etcd-JOB.timer",
	ended = "F[%l ]+ etcd%-maintenance@JOB%.service", -- Finished, or Failed to start
	failed = "etcd%-maintenance@JOB%.service: Failed with result",
}

---@type Scheduler
local CRON = {
	fire = [[sed -n '/^[A-Z]*=/p; / JOB/s/^[^#]* root /@reboot root /p' /etc/cron.d/etcd-maintenance >/etc/cron.d/now
		rm -f /run/crond.reboot; systemctl reset-failed cron; systemctl restart cron]],
	ended = "%(root%) END [^\n]* JOB",
	failed = 'Subject: Cron [^\n]*" JOB',
}

-- Sends mail and the end of each job to the journal.
local WATCH_CRON = manual.save("/usr/sbin/sendmail", "#!/bin/sh\nexec logger -t mail\n")
	.. "chmod +x /usr/sbin/sendmail; echo 'EXTRA_OPTS=\"-L 3\"' >/etc/default/cron; systemctl restart cron\n"

local function job(text, command)
	return (text:gsub("JOB", command))
end

-- Has these nodes run a command at once, and waits until each has logged the pattern and then ended its run.
local function fire(life, list, command, pattern)
	local scheduler, offsets, scripts = life.deployment.scheduler, {}, {}
	for i, node in ipairs(list) do
		offsets[i] = #node:journal()
		scripts[i] = node:spawn(job(scheduler.fire, command))
	end
	for i, node in ipairs(list) do
		scripts[i]()
		world.wait(function()
			local journal = node:journal():sub(offsets[i])
			local without_etcd = journal:gsub('[^\n]*{"level":[^\n]*\n', "")
			return journal:find(pattern) and journal:find(job(scheduler.ended, command)), without_etcd:sub(1, 4000)
		end, 30, ("%s on %s logs %s, and ends"):format(command, node.name, pattern))
	end
end

local function assert_no_failure(life)
	for _, node in ipairs(life.nodes) do
		assert.is_nil(node:journal():match(job(life.deployment.scheduler.failed, "%%l+")), node.name)
	end
end

local function assert_fails(life, command, pattern)
	local node = life.nodes[1]
	local offset = #node:journal()
	fire(life, { node }, command, pattern)
	world.await_match(job(life.deployment.scheduler.failed, command), function() return node:journal():sub(offset) end)
end

local function edit_policy(life, node, script)
	node:run(("sed -i '%s' %s"):format(script, life.deployment.path))
end

local events = {}

function events.all_at_once(life)
	fire(life, life.nodes, "evict", "nothing is left to evict")
	fire(life, life.nodes, "backup", "saved backup")
	fire(life, life.nodes, "defrag", "defragmented .*defragmented .*defragmented ")
	assert_no_failure(life)
	-- The nodes share no directory, so three processes on one of them compete for the store.
	local names = life.nodes[1]:run("seq 3 | xargs -P 3 -I @ etcd-bootstrap backup " .. life.deployment.path)
	assert.equal(3, select(2, names:gsub("%.db\n", "")))
	local verify = "setpriv --reuid etcd etcd-bootstrap backup --verify latest " .. life.deployment.path
	assert.matches("%.db: ok", life.nodes[1]:run(verify))
end

-- Since `all_at_once`, the timers fire a second after they start. The first node has no quorum until the others boot.
function events.during_boot(life)
	nodes.power_off(life.nodes)
	local first = life.nodes[1]
	first:power_on()
	world.await_match("etcd%-maintenance@backup%.service +start +waiting", function()
		return first:run "systemctl list-jobs"
	end)
	for i = 2, #life.nodes do life.nodes[i]:power_on() end
	for _, node in ipairs(life.nodes) do
		for _, command in ipairs(COMMANDS) do node:await(job(SYSTEMD.ended, command)) end
	end
	assert_no_failure(life)
end

-- The grace period is longer than a run, so it has to continue in the state directory.
function events.dead_member(life)
	local dead = table.remove(life.nodes)
	life.ids[dead.name] = nil
	nodes.power_off { dead }
	for _, node in ipairs(life.nodes) do edit_policy(life, node, "s/return {/& timeout = 5,/") end
	fire(life, life.nodes, "defrag", "timed out after 5 s")
	for _, node in ipairs(life.nodes) do
		edit_policy(life, node,
			('s/%q/{ address = &, state = "dead" }/; s/evict_after = 1/evict_after = 25/'):format(dead.address))
	end
	fire(life, life.nodes, "evict", "gave up after 5 s[^\n]*grace period")
	world.wait(function()
		local members = life.world:members(life.nodes[1].name)
		return members and #members.all == #life.nodes
	end, 150, "the dead member is evicted", 1)
	fire(life, life.nodes, "evict", "nothing is left to evict")
	assert_no_failure(life)
	for _, node in ipairs(life.nodes) do
		assert.equal("", node:run "find /var/lib/etcd.state ! -user $(stat -c %U /var/lib/etcd)")
	end
end

function events.failures(life)
	local node, other = life.nodes[1], life.nodes[2]
	node:run "mount --bind -o ro /srv/store /srv/store"
	assert_fails(life, "backup", "Read%-only file system")
	node:run("umount /srv/store; etcd-bootstrap pause " .. life.deployment.path)
	assert_fails(life, "defrag", "paused")
	nodes.power_off { other }
	assert_fails(life, "backup", "cannot take a backup")
	other:power_on()
	edit_policy(life, node, "s/timeout/timeuot/")
	for _, command in ipairs(COMMANDS) do assert_fails(life, command, "timeuot") end
end

local function maintains(name, deployment)
	deployment.policy, deployment.own_events = POLICY, events
	deployment.path = deployment.path or "/etc/etcd-bootstrap.lua"
	deployment.setup = "install -d -o etcd /srv/store\ncd $(dirname $(command -v etcd-bootstrap))/../share/doc\n"
		.. "cd etcd-bootstrap/examples\n" .. deployment.setup
	lifecycle.it(name, deployment)
end

-- timers.target is masked on the nodes, to keep Debian's timers out.
local TIMERS = manual.block(GUIDE, "systemctl enable")
	.. "cp -P /etc/systemd/system/timers.target.wants/etcd-* /etc/systemd/system/multi-user.target.wants\n"
local UNIT = manual.block(RUN_GUIDE, "cp etcd.service")
local UPSTART = manual.file(RUN_GUIDE, "/etc/init/etcd.conf") .. manual.block(RUN_GUIDE, "initctl start")
local CRON_FILE = WATCH_CRON .. manual.block(GUIDE, "/etc/cron.d")

describe("a cluster is maintained, and only failures are reported, by", function()
	maintains("the deb's timers", {
		scheduler = SYSTEMD, setup = UNIT .. TIMERS, events = { "all_at_once", "during_boot", "dead_member", "failures" },
	})

	maintains("the tarball's timers, with another policy and its arguments", {
		image = manual.TARBALL, scheduler = SYSTEMD, path = "/etc/etcd-bootstrap/policy.lua", events = { "all_at_once" },
		setup = [[mkdir /etc/etcd-bootstrap; mv /etc/etcd-bootstrap.lua /etc/etcd-bootstrap/policy.lua
			sed -i 's|bootstrap.lua|bootstrap/policy.lua|' etcd.service
		]] .. UNIT .. manual.file(GUIDE, "/etc/systemd/system/etcd-maintenance@.service.d/policy.conf") .. TIMERS,
	})

	maintains("the deb's cron file, under upstart", {
		image = manual.UPSTART, scheduler = CRON, setup = UPSTART .. CRON_FILE,
		events = { "all_at_once", "dead_member", "failures" },
	})

	maintains("the tarball's cron file", {
		image = manual.TARBALL, scheduler = CRON, setup = UNIT .. CRON_FILE, events = { "all_at_once" },
	})
end)
