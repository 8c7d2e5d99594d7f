-- The start guard's table: what a generated job does on real etcd, by set-up and event. Each cell must be as good as in
-- the best release. To check what is recorded for a release, run this spec with RELEASE=0.6.0, and with ETCD_BOOTSTRAP set
-- to the binary from tools/chaos/known_bugs/build-release.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local job_node = require "spec.integration.launch.job_node"
local quote = require "script.template.quote"
local world = require "spec.integration.world"

-- A result has one cell for each event:
--
--	late mount before the first start, first start, reboot, late mount, lost disk, replaced cluster
local RANK = {
	["-"] = 3, -- the job mounts the volume, so that cannot be late
	ok = 3,
	files = 2, -- etcd rightly stays down, but the attempt leaves files
	down = 1, -- a new node or intact data does not start
	empty = 0, -- etcd creates a WAL on the wrong disk, or as a member that has run before
	old = 0, -- the replaced cluster's data starts
}
local EARLY_START, FIRST_START, REBOOT, LATE_MOUNT, LOST_DISK = 1, 2, 3, 4, 5
local RELEASES = { ["0.5.0"] = 2, ["0.6.0"] = 3, ["0.7.0"] = 4 }

local CONFIG_FILE = "$ETCD --config-file $NODE/output"
local IF_EMPTY = "ExecStartPre=$NODE/attach-if-empty true"
local BEFORE_MOUNT = { "a volume above the data directory", EARLY_START }

-- A row has a name, the results of RELEASES, and a JobSetup. With `rerun`, `run` is repeated after the first start, as it
-- advises. With `mounted_first`, the volume is still mounted from `run` at the first start.
--
-- `now` is today's result, unless every cell is right. A cell may be worse than a release's only if `excluded_by` maps it
-- to the row and cell of a case that looks the same to the job, and needs the opposite.
local ROWS = {
	{ "a mounted volume",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "files ok ok files files ok" },
	{ "a volume above the data directory",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "empty down ok files files ok",
		volume = "above" },
	{ "a WAL volume",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "empty down ok ok ok ok",
		volume = "wal" },
	{ "a user who cannot read the data",
		"empty ok ok empty empty old", "ok down down ok ok ok", "files ok ok files files ok",
		drop_in = "User=nobody\nExecStart=\nExecStart=+$ETCD --logger=zap" },
	{ "a read-only /etc",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "empty ok ok empty empty ok",
		read_only = true },

	{ "--config-file",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "files ok ok empty empty ok",
		exec = CONFIG_FILE, output = "yaml" },
	{ "--config-file, and a volume above the data directory",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "empty ok ok empty empty ok",
		exec = CONFIG_FILE, output = "yaml", volume = "above" },
	{ "--config-file, and a WAL volume",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "empty ok ok empty empty ok",
		exec = CONFIG_FILE, output = "yaml", volume = "wal" },
	{ "--config-file, and a volume in /etc/fstab",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "files ok ok empty empty ok",
		exec = CONFIG_FILE, output = "yaml", fstab = true },
	{ "--config-file in a drop-in",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "files ok ok empty empty ok",
		drop_in = "ExecStart=\nExecStart=" .. CONFIG_FILE, output = "yaml" },
	{ "a container's --env-file",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "files ok ok empty empty ok",
		exec = "$NODE/container --env-file $NODE/output $ETCD", output = "docker" },
	{ "a drop-in's EnvironmentFile=",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "files ok ok empty empty ok",
		drop_in = "EnvironmentFile=$NODE/peers" },
	{ "a drop-in that clears EnvironmentFile=",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "files ok ok empty empty ok",
		drop_in = "EnvironmentFile=" },
	{ "a wrapper with hidden peers, and a volume in /etc/fstab",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "files ok ok empty empty ok",
		exec = "$NODE/opaque $ETCD", fstab = true },
	{ "a wrapper with hidden peers, and a WAL volume in /etc/fstab",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "empty ok ok empty empty ok",
		exec = "$NODE/opaque $ETCD", fstab = true, volume = "wal" },
	{ "a wrapper with hidden peers",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "files ok ok empty empty ok",
		exec = "$NODE/opaque $ETCD",
		now = "ok ok ok empty ok ok",
		excluded_by = { [LATE_MOUNT] = { "a wrapper with a hidden mount onto an empty directory", REBOOT } } },
	{ "a wrapper with hidden peers, and RequiresMountsFor=",
		"- ok ok - empty old", "- ok ok - ok old", "- ok ok - empty ok",
		mounts = true, exec = "$NODE/opaque $ETCD", fstab = true, mount_unit = true,
		drop_in = "[Unit]\nRequiresMountsFor=$NODE/point" },

	{ "a drop-in that mounts",
		"- ok ok - empty old", "- ok ok - ok old", "- ok ok - files ok",
		mounts = true, early = true, drop_in = "ExecStartPre=$NODE/attach true" },
	{ "a later drop-in that mounts",
		"- ok ok - empty old", "- down down - ok ok", "- ok ok - files ok",
		mounts = true, drop_in = "ExecStartPre=$NODE/attach true" },
	{ "a drop-in that mounts, and --config-file",
		"- ok ok - empty old", "- ok ok - ok old", "- ok ok - empty ok",
		mounts = true, early = true, drop_in = "ExecStartPre=$NODE/attach true", exec = CONFIG_FILE, output = "yaml" },
	{ "a drop-in that mounts, and a read-only /etc",
		"- ok ok - empty old", "- ok ok - ok old", "- ok ok - empty ok",
		mounts = true, early = true, drop_in = "ExecStartPre=$NODE/attach true", read_only = true },
	{ "a drop-in that mounts, and replaces all commands",
		"- ok ok - empty old", "- ok ok - empty old", "- ok ok - files ok",
		mounts = true, drop_in = "ExecStartPre=\nExecStartPre=$NODE/attach true\nExecStart=\nExecStart=$ETCD --logger=zap" },
	{ "a drop-in that mounts the WAL volume",
		"- ok ok - empty old", "- ok ok - ok old", "- ok ok - ok ok",
		mounts = true, early = true, drop_in = "ExecStartPre=$NODE/attach true", volume = "wal" },
	{ "a later drop-in that mounts the WAL volume",
		"- ok ok - empty old", "- down down - ok ok", "- ok ok - ok ok",
		mounts = true, drop_in = "ExecStartPre=$NODE/attach true", volume = "wal" },
	{ "a later drop-in that mounts onto an empty directory",
		"- ok ok - empty old", "- ok down - ok ok", "- ok ok - files ok",
		mounts = true, mounted_first = true, drop_in = IF_EMPTY },
	{ "a drop-in that mounts onto an empty parent directory",
		"- ok ok - empty old", "- ok ok - ok old", "- ok ok - files ok",
		mounts = true, early = true, drop_in = IF_EMPTY, volume = "above" },
	{ "a later drop-in that mounts onto an empty parent directory",
		"- ok ok - empty old", "- down down - ok ok", "- ok ok - files ok",
		mounts = true, drop_in = IF_EMPTY, volume = "above",
		now = "- down down - ok ok", excluded_by = { [FIRST_START] = BEFORE_MOUNT, [REBOOT] = BEFORE_MOUNT } },
	{ "a drop-in that mounts onto an empty directory, and a read-only /etc",
		"- ok ok - empty old", "- ok ok - ok old", "- ok ok - empty ok",
		mounts = true, early = true, drop_in = IF_EMPTY, read_only = true },
	{ "a later drop-in that mounts onto an empty directory, and a read-only /etc",
		"- ok ok - empty old", "- ok down - ok ok", "- ok ok - empty ok",
		mounts = true, mounted_first = true, drop_in = IF_EMPTY, read_only = true,
		now = "- ok down - ok ok", excluded_by = { [REBOOT] = { "a read-only /etc", LATE_MOUNT } } },
	{ "a drop-in with a private mount",
		"- ok ok - empty old", "- down down - ok ok", "- ok ok - files ok",
		mounts = true, drop_in = "ExecStart=\nExecStart=$NODE/private $ETCD --logger=zap" },
	{ "a wrapper that mounts",
		"- ok ok - empty old", "- down down - ok ok", "- ok ok - files ok",
		mounts = true, exec = "$NODE/attach $ETCD" },
	{ "a wrapper that mounts onto an empty directory",
		"- ok ok - empty old", "- down down - ok ok", "- down down - ok ok",
		mounts = true, exec = "$NODE/attach-if-empty $ETCD" },
	{ "a wrapper with a hidden mount onto an empty directory",
		"- ok ok - empty old", "- ok down - ok ok", "- ok ok - files ok",
		mounts = true, mounted_first = true, exec = "$NODE/opaque-attach $ETCD" },
	{ "a wrapper that mounts the WAL volume",
		"- ok ok - empty old", "- down down - ok ok", "- ok ok - ok ok",
		mounts = true, exec = "$NODE/attach $ETCD", volume = "wal" },
	{ "a container with its own mount, and a second `run`",
		"- ok ok - files old", "- down down - ok ok", "- ok ok - files ok",
		mounts = true, exec = "$NODE/daemon $ETCD", rerun = true },
	{ "a container with its own mount",
		"- ok ok - empty old", "- down down - ok ok", "- ok ok - empty ok",
		mounts = true, exec = "$NODE/daemon $ETCD",
		now = "- ok ok - empty ok", excluded_by = { [LOST_DISK] = { "a container with its own mount", FIRST_START } } },

	{ "upstart",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "files ok ok files files ok",
		upstart = true },
	{ "upstart, and a volume above the data directory",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "empty ok ok files files ok",
		upstart = true, volume = "above" },
	{ "upstart, and a read-only /etc",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "files ok ok files files ok",
		upstart = true, read_only = true },
	{ "upstart, and --config-file",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "files ok ok empty empty ok",
		upstart = true, exec = CONFIG_FILE, output = "yaml" },
	{ "upstart, and an override of the script",
		"empty ok ok empty empty old", "ok ok ok ok ok old", "empty ok ok empty empty ok",
		upstart = true, drop_in = "script\nexec $ETCD --logger=zap\nend script" },
	{ "upstart, and an override of the pre-start",
		"empty ok ok empty empty old", "empty ok ok empty empty old", "files ok ok files files ok",
		upstart = true, drop_in = "pre-start script\ntrue\nend script" },
	{ "upstart, and a wrapper that mounts onto an empty directory",
		"- ok ok - empty old", "- ok down - ok ok", "- ok ok - files ok",
		upstart = true, mounts = true, mounted_first = true, exec = "$NODE/attach-if-empty $ETCD" },
}

local BEFORE, AROUND, HIDDEN = "ExecStartPre=$NODE/restore true", "$NODE/restore $ETCD", "$NODE/opaque $ETCD"

-- Jobs that restore a snapshot if they find no data. A row has a name, the results of 0.7.0 and 0.8.0, and a JobSetup, whose
-- drop-in is installed before `run`. The events are a lost disk without the snapshot, and one with it.
-- `note` is a whole second drop-in, `later` has settings that are added after `run`, and `damaged` corrupts the snapshot.
local RESTORE_RELEASES = { ["0.7.0"] = 2, ["0.8.0"] = 3 }
local RESTORES = {
	{ "a drop-in", "files ok", "ok down", drop_in = BEFORE },
	{ "a drop-in that calls etcdctl", "files ok", "ok down", drop_in = BEFORE, program = "etcdctl", volume = "above" },
	{ "a drop-in that uses the job's variables", "files ok", "ok down", drop_in = BEFORE, peers = "$ETCD_INITIAL_CLUSTER" },
	{ "a drop-in, and --config-file", "empty ok", "ok down", drop_in = BEFORE, exec = CONFIG_FILE, output = "yaml" },
	{ "a drop-in, and a wrapper with hidden peers", "empty ok", "ok down", drop_in = BEFORE, exec = HIDDEN },
	{ "a drop-in, and a wrapper with more rights than the unit", "empty ok", "ok down", exec = "$NODE/writable " .. HIDDEN,
		drop_in = "ExecStartPre=+$NODE/restore true\nReadOnlyPaths=$NODE/point", mount_unit = true },
	{ "a drop-in with PermissionsStartOnly=, and such a wrapper", "empty ok", "ok down", exec = "$NODE/writable " .. HIDDEN,
		drop_in = BEFORE .. "\nPermissionsStartOnly=true\nReadOnlyPaths=$NODE/point", mount_unit = true },
	{ "a drop-in that gives root's new disk to User=", "files ok", "ok down", exec = "$NODE/usr/local/bin/etcd",
		drop_in = "User=etcd\nExecStartPre=+chmod 755 $NODE/.. $NODE\nExecStartPre=+$NODE/restore chown -R etcd $NODE/point\n"
			.. "ExecStopPost=+chown -R root $NODE/point", mount_unit = true },
	{ "a script that a drop-in finds on the PATH", "files ok", "ok down", drop_in = "ExecStartPre=restore-etcd true" },
	{ "a drop-in, and a PATH without systemctl", "empty ok", "ok down",
		drop_in = "Environment=PATH=/opt/etcd\nExecStartPre=env PATH=/usr/bin:/bin $NODE/restore true" },
	{ "upstart, and an override of the pre-start", "files ok", "ok ok", upstart = true,
		drop_in = "pre-start script\n$NODE/restore true\nend script" },
}

-- The same for jobs that must stay down in both events. A wrapper may hide its peers, and then only the fence holds etcd back.
local FENCED = {
	{ "a wrapper", "files ok", "ok down", exec = AROUND },
	{ "upstart, and a wrapper", "files ok", "ok down", upstart = true, exec = AROUND },
	{ "a wrapper, and --config-file", "empty ok", "ok down", exec = "$NODE/restore " .. CONFIG_FILE, output = "yaml" },
	{ "a drop-in that replaces the command", "files ok", "ok down", drop_in = "ExecStart=\nExecStart=" .. AROUND .. " --logger=zap" },
	{ "a first-line comment", "empty empty", "ok down", exec = HIDDEN, note = "# Use etcdutl snapshot restore by hand.\n[Service]\n" },
	{ "a description", "empty empty", "ok down", exec = HIDDEN, note = "[Unit]\nDescription=see the snapshot restore steps\n" },
	{ "a hook after the stop", "empty empty", "ok down", exec = HIDDEN, drop_in = "ExecStopPost=-/bin/true $NODE/restore" },
	{ "a wrapper with hidden peers", "empty ok", "ok down", exec = "$NODE/restore " .. HIDDEN },
	{ "a drop-in, and a later command", "empty ok", "ok down", drop_in = BEFORE,
		later = "ExecStart=\nExecStart=" .. HIDDEN .. " --logger=zap" },
	{ "a drop-in whose snapshot is damaged", "empty empty", "ok down", exec = HIDDEN, damaged = true,
		drop_in = "ExecStartPre=-$NODE/restore true" },
}

local function sh(script, node)
	return world.succeed("sh", "-ec", 'cd "$0"; mkdir -p data; ' .. script, node.dir, node.point)
end

-- Starts the job where etcd must stay down, and then undoes what it has done to the disks. The state directory is kept.
local function start_without_data(node, lose)
	local function files() return sh('find volume data "$1" | sort', node) end
	node:power_off()
	sh("rm -rf saved; mkdir saved; cp -a data saved", node)
	if lose then
		sh("mv volume saved; mkdir -m 0700 volume", node)
		node:mount()
	end
	local before, result = files(), node:start()
	node:power_off()
	local cell = result ~= "down" and "empty" or files() ~= before and "files" or "ok"
	sh('find "$1" -mindepth 1 -delete; for name in $(ls saved); do rm -r $name; mv saved/$name .; done', node)
	return cell
end

local function late_mount(node)
	return node.setup.mounts and "-" or start_without_data(node)
end

-- If the job does not start, `run` starts etcd, so that there is data for the other events.
local function first_start(node, w)
	if node.setup.mounted_first then node:must(node.dir .. "/attach", "true") end
	node:mount()
	local by_run = node:start() ~= "created" and node:spawn("run", { policy = { output = '{ ["-"] = "shell" }' } })
	w:must_put("b", "key", "value")
	if by_run then
		by_run:kill "KILL"
		by_run:exit()
		return "down"
	end
	node:must("systemctl", "start", "etcd") -- waits for ExecStartPost=
	if node.setup.rerun then
		node:command(0, "run", "--no-exec")
		node:load()
	end
	return "ok"
end

local function replaced_cluster(node, w)
	assert.equal(0, (w:ends("a", { verb = "recover", "--yes", "--override", "survivors" })))
	w:boot "a"
	w:converge "a"
	node:command(4, "run", "--no-exec")
	return node:reboot() == "down" and "ok" or "old"
end

local function new_node(w, row)
	local node = job_node.new(w, "b", row)
	if row.output == "yaml" then node.policy.etcd = ("{ data_dir = %q, token = %q, extra = { ETCD_LOGGER = 'zap', ETCD_WAL_DIR = %q } }")
		:format(w.machines.b.data, "world-" .. w.net, w.machines.b.wal) end
	return node
end

-- Node a is down during the events, because it would refuse an empty initial member by itself.
local function live(w, row)
	w:list { "a", "b" }
	local node = new_node(w, row)
	node:save("peers", ("ETCD_INITIAL_CLUSTER_STATE=new\nETCD_INITIAL_CLUSTER=a=%s,b=%s\n"):format(w:peer "a", w:peer "b"))
	local peer = w:boot("a", { "--no-exec" })
	node:command(0, "run", "--no-exec")
	assert.equal(0, peer:exit())
	node:load()
	local cells = { late_mount(node) }
	w:process("a", { "sh", "-ac", '. "$0"; exec "$1"', w.machines.a.output, world.etcd })
	cells[2] = first_start(node, w)
	w:kill "a"
	cells[3] = node:reboot() == "opened" and "ok" or "down"
	cells[4] = late_mount(node)
	cells[5] = start_without_data(node, "lost")
	assert.equal(cells[3] == "ok", node:reboot() == "opened", "the data has returned")
	node:power_off()
	cells[6] = replaced_cluster(node, w)
	w:stop "b" -- removes its cgroup
	return table.concat(cells, " ")
end

local RESTORE = [[
#!/bin/sh -e
if test -f $NODE/snapshot && ! test -d %s/member; then
	env -i %s snapshot restore $NODE/snapshot --data-dir %s --wal-dir %s \
		--name b --initial-cluster "%s" --initial-advertise-peer-urls %s
fi
exec "$@"
]]

-- Returns a node whose job has been started, and whose etcd has a key. The file `later` is a snapshot with that key.
local function restoring_node(w, row)
	w:list { "b" }
	row.early = true
	local node, machine, peers = new_node(w, row), w.machines.b, "b=" .. w:peer "b"
	local program = world.succeed("sh", "-c", 'command -v "$0"', row.program or "etcdutl"):match "[^\n]+"
	node:save("restore", node:expand(RESTORE):format(quote.sh(machine.data), program, quote.sh(machine.data),
		quote.sh(machine.wal or machine.data .. "/member/wal"), row.peers or peers, w:peer "b"))
	node:save("peers", "ETCD_INITIAL_CLUSTER_STATE=new\nETCD_INITIAL_CLUSTER=" .. peers)
	sh("cp restore usr/local/bin/restore-etcd", node)
	machine.env = { PATH = node.dir .. "/usr/local/bin:" .. os.getenv "PATH" }
	if row.note then node:save("units/etcd.service.d/note.conf", row.note) end
	node:command(0, "run", "--no-exec")
	node:load(row.later)
	assert.equal("created", node:reboot())
	w:must_put("b", "key", "value")
	node:must("systemctl", "start", "etcd") -- waits for ExecStartPost=
	world.succeed("etcdctl", "--endpoints", w:client "b", "snapshot", "save", node.dir .. "/later")
	node:power_off()
	return node
end

local function live_restore(w, row)
	local node = restoring_node(w, row)
	sh("find data -mindepth 1 -delete", node)
	local lost = start_without_data(node, "lost")
	sh("find volume data -mindepth 1 -delete; mv later snapshot", node)
	if row.damaged then sh("printf damage | dd of=snapshot bs=1 seek=4000 conv=notrunc", node) end
	local result = node:reboot()
	if result == "opened" then w:must_get("b", "key", "value") end
	w:stop "b"
	return lost .. " " .. ({ opened = "ok", created = "empty", down = "down" })[result]
end

local function today(row)
	return row.now or row.mounts and "- ok ok - ok ok" or "ok ok ok ok ok ok"
end

local function ranks(result)
	local list = {}
	for cell in result:gmatch "%S+" do table.insert(list, RANK[cell]) end
	return list
end

describe("a generated job", function()
	for _, row in ipairs(ROWS) do
		world.it("starts only what it should with " .. row[1], function(w)
			assert.equal(row[RELEASES[os.getenv "RELEASE"]] or today(row), live(w, row))
		end)
	end

	for _, row in ipairs(RESTORES) do
		world.it("starts only on data if it restores a snapshot in " .. row[1], function(w)
			assert.equal(row[RESTORE_RELEASES[os.getenv "RELEASE"]] or "ok ok", live_restore(w, row))
		end)
	end

	for _, row in ipairs(FENCED) do
		world.it("stays down on a lost disk despite a restore in " .. row[1], function(w)
			assert.equal(row[RESTORE_RELEASES[os.getenv "RELEASE"]] or "ok down", live_restore(w, row))
		end)
	end

	world.it("stays down without its database, if it restores a snapshot and cannot put the fence back #invariant", function(w)
		local node = restoring_node(w, { exec = "$NODE/writable $ETCD", mount_unit = true,
			drop_in = "ExecStartPre=+$NODE/restore true\nReadOnlyPaths=$NODE/point" })
		sh("find volume data -mindepth 1 -delete; mv later snapshot", node)
		assert.equal("opened", node:reboot())
		node:power_off()
		node:command(0, "run", "--no-exec")
		node:load()
		sh("rm volume/member/snap/*", node)
		assert.equal("down", node:reboot())
		w:stop "b"
	end)

	world.it("starts on a WAL that only a drop-in names, if it restores a snapshot", function(w)
		w:list { "b" }
		local node = new_node(w, { early = true, drop_in = "ExecStartPre=-etcdutl snapshot restore $NODE/snapshot" })
		node:command(0, "run", "--no-exec")
		node:load()
		assert.equal("created", node:reboot())
		node:must("systemctl", "start", "etcd") -- waits for ExecStartPost=
		node:power_off()
		sh("mv volume/member/wal wal", node)
		node:load "Environment=ETCD_WAL_DIR=$NODE/wal"
		assert.equal("opened", node:reboot())
		w:stop "b"
	end)

	it("is in every cell as good as the best release", function()
		local now = {}
		for _, row in ipairs(ROWS) do now[row[1]] = ranks(today(row)) end
		for _, row in ipairs(ROWS) do
			for release, column in pairs(RELEASES) do
				for cell, rank in ipairs(ranks(row[column])) do
					local name, event = table.unpack((row.excluded_by or {})[cell] or { row[1], cell })
					assert(now[name][event] >= rank, ("%s: cell %d was better in %s"):format(row[1], cell, release))
				end
			end
		end
	end)
end)
