-- What a generated job does on real etcd if it finds a WAL without the database.
--
-- Invariant: etcd does not serve without keys that its WAL cannot rebuild, and intact data starts.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local job_node = require "spec.integration.launch.job_node"
local world = require "spec.integration.world"

local ATTACH, IF_EMPTY = "ExecStartPre=$NODE/attach true", "ExecStartPre=$NODE/attach-if-empty true"

-- A row has a name, a JobSetup, and the results of a reboot, a late mount and a lost `member` directory. `partial` means
-- that etcd starts without its database, and `-` that the job mounts the volume. In all rows, the WAL is kept apart.
-- 0.7.0 has `ok` for each reboot, and `partial` for the rest.
local ROWS = {
	{ "a WAL volume", "ok ok ok", volume = "wal" },
	{ "a drop-in that mounts the WAL volume", "ok - ok", volume = "wal", mounts = true, early = true, drop_in = ATTACH },
	{ "a data volume in /etc/fstab", "ok ok ok", fstab = true },
	{ "a data volume in /etc/fstab, and upstart", "ok ok ok", fstab = true, upstart = true },
	{ "a data volume in /etc/fstab, and a wrapper", "ok ok ok", fstab = true, exec = "$NODE/opaque $ETCD" },
	{ "a data volume in /etc/fstab, and a drop-in that mounts something else", "ok ok ok", fstab = true, early = true,
		drop_in = "ExecStartPre=mount --bind $NODE/bin $NODE/bin" },
	{ "a data volume in /etc/fstab, and a later drop-in that replaces the command", "ok ok ok", fstab = true,
		drop_in = "ExecStart=\nExecStart=$ETCD --logger=zap" },
	{ "a data volume in /etc/fstab, and a later drop-in that hides the shell", "ok ok ok", fstab = true,
		drop_in = "InaccessiblePaths=/bin/sh" },
	{ "a data volume that /etc/fstab names by a link", "ok ok ok", fstab = true, link = true },
	{ "a data volume in /etc/fstab, and a drop-in whose mount fails", "ok ok ok", fstab = true, early = true,
		drop_in = "ExecStartPre=-/bin/sh -c 'mountpoint -q $$UNSET || mount $NODE/missing $$UNSET'" },
	{ "a data volume in /etc/fstab, and a drop-in that skips its mount", "ok ok ok", fstab = true, early = true,
		drop_in = "ExecStartPre=-/bin/sh -c 'test -e $NODE/missing && mount $NODE/missing $$UNSET'" },
	{ "a drop-in that mounts by a link onto an empty directory", "ok - ok", fstab = true, link = true, mounts = true, early = true,
		drop_in = "ExecStartPre=/bin/sh -c 'ls -A $NODE/link/ | grep -q . || mount --bind $NODE/volume $NODE/link'" },
	{ "a drop-in that mounts the data volume", "ok - ok", mounts = true, early = true, drop_in = ATTACH },
	{ "a drop-in that mounts onto an empty directory", "ok - ok", mounts = true, early = true, drop_in = IF_EMPTY },
	-- The volume arrives after the guard has run.
	{ "a later drop-in that mounts onto an empty directory", "ok - partial", mounts = true, drop_in = IF_EMPTY },
	{ "a wrapper that mounts onto an empty directory", "ok - partial", mounts = true, exec = "$NODE/attach-if-empty $ETCD" },
	{ "a wrapper with a hidden mount onto an empty directory", "ok - partial", mounts = true, exec = "$NODE/opaque-attach $ETCD" },
	-- This late mount looks like the reboots in the rows above, in which intact data must start.
	{ "a data volume that is not in /etc/fstab", "ok partial ok" },
}

-- Returns the node of a one-member cluster that has a key. A wrapper may need the mount for its first start.
local function started_node(w, setup)
	w:list { "a" }
	local node = job_node.new(w, "a", setup)
	node:save("peers", "")
	node:command(0, "run", "--no-exec")
	node:load()
	node:must(node.dir .. "/attach", "true")
	assert.equal("created", node:start())
	w:must_put("a", "key", "value")
	return node
end

-- Afterwards, the key is only in the database.
local function recover(node)
	node:power_off()
	node:command(0, "recover", "--yes")
	if node.setup.drop_in and not node.setup.early then node:save("units/etcd.service.d/user.conf", "") end
	node:command(0, "run", "--no-exec")
	node:load()
end

local function sh(node, script)
	local data = node.setup.volume == "wal" and node.world.machines.a.data or node.volume
	return world.succeed("sh", "-ec", 'cd "$0"; ' .. script, data, node.dir, node.point)
end

-- Starts the job where etcd should stay down, and then puts the data back.
local function start_without_database(node, prepare)
	node:power_off()
	sh(node, 'rm -rf "$1/saved"; mkdir "$1/saved"; cp -a member "$1/saved"')
	prepare()
	local result = node:start() == "down" and "ok" or "partial"
	node:power_off()
	sh(node, 'find "$2" -mindepth 1 -delete; rm -rf member; mv "$1/saved/member" .')
	return result
end

describe("a generated job", function()
	for name, setup in pairs { ["a unit"] = {}, ["an upstart job"] = { upstart = true }, ["a WAL volume"] = { volume = "wal" },
		["a drop-in that mounts"] = { mounts = true, early = true, drop_in = IF_EMPTY } } do
		world.it("starts without its database only until a recovery, with " .. name, function(w)
			local node = started_node(w, setup)
			local function restart_after(script)
				node:power_off()
				sh(node, "cd member/snap; " .. script)
				return node:reboot()
			end
			node:command(0, "run", "--no-exec")
			node:load()
			assert.equal("opened", restart_after "rm ./*")
			w:must_get("a", "key", "value")

			recover(node)
			for _, script in ipairs { 'mkdir "$1/saved"; mv ./* "$1/saved"', "touch db" } do
				world.invariant(assert.equal, "down", restart_after(script))
				assert.matches("is missing or empty.*member and proxy", node:log())
			end
			assert.equal("opened", restart_after 'mv "$1"/saved/* .')
			w:must_get("a", "key", "value")
			w:stop "a"
		end)
	end

	for _, row in ipairs(ROWS) do
		world.it("starts a separate WAL only with its database, with " .. row[1], function(w)
			row.separate_wal = true
			local node = started_node(w, row)
			recover(node)
			local reboot = node:reboot() == "opened" and "ok" or "down"
			local late_mount = row.mounts and "-" or start_without_database(node, function() end)
			local lost = start_without_database(node, function()
				sh(node, "rm -r member")
				node:mount()
			end)
			assert.equal(row[2], table.concat({ reboot, late_mount, lost }, " "))
			assert.equal("opened", node:reboot())
			w:must_get("a", "key", "value")
			w:stop "a"
		end)
	end

	world.it("starts data that was moved off its volume, although /etc/fstab still has that", function(w)
		local node = started_node(w, { separate_wal = true, fstab = true })
		recover(node)
		sh(node, 'cp -a member "$2"')
		assert.equal("opened", node:start())
		w:must_get("a", "key", "value")
		w:stop "a"
	end)
end)
