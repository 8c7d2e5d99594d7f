-- A volume that was mounted by hand holds the data and state directories, and is missing after a reboot.
-- Invariant: a node creates no cluster while that volume is missing or its records cannot be read, unless told to.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local world = require "spec.integration.world"

local MOUNT = "mount --bind disk mnt;"
local OWN_DEVICE = "mount -t tmpfs none mnt;"
local NO_PROC = "mount -t tmpfs none /proc;"
local AS_USER = "set -- setpriv --reuid=4001 --regid=4001 --clear-groups ../program \"${@:2}\";"
local HELD = "/mnt held etcd's data at the last start and is not mounted"
local FOREIGN = "is another cluster's"

local function node(w, name)
	if proc.uid() ~= 0 or assert(proc.run { "unshare", "-m", "true", timeout = 20 }).status ~= 0 then
		busted.pending "no rights to mount"
	end
	local m = w:machine(name)
	assert(fs.mkdir(m.dir .. "/disk") and fs.mkdir(m.dir .. "/mnt"))
	m.data = m.dir .. "/mnt/data"
	return m
end

local function shell(m, script)
	return world.succeed("sh", "-ec", 'cd "$0"; ' .. script, m.dir)
end

-- Returns the options of a command that runs after a script, in the node's directory and with mounts of its own.
local function after(m, script, options)
	options = options or {}
	options.wrap = { "unshare", "-m", "bash", "-ec", ('cd "$0"; %s exec "$@"'):format(script), m.dir }
	return options
end

-- Mounts a file with this text and mode as /etc/fstab.
local function fstab(m, text, mode)
	assert(fs.write(m.dir .. "/fstab", text, { mode = mode or "0644" }))
	return "mount --bind fstab /etc/fstab;"
end

local function for_user(w, m)
	world.succeed("install", "-m", "755", world.binary, w.root .. "/program")
	shell(m, "chmod a+rx ..; chmod a+r ../list.json; chown -R 4001:4001 .")
end

local function stopped_cluster(w, script, options)
	local a = node(w, "a")
	w:list { "a" }
	w:boot("a", after(a, script or MOUNT, options))
	w:must_put("a", "key", "value")
	w:stop "a"
	return a
end

local function waits(w, m, script, text, options)
	options = options or {}
	table.insert(options, "--no-exec")
	local run = w:boot(m.name, after(m, script, options))
	world.wait(function() return run.done or run:log():find(text, 1, true), run:log() end, 20, "the node says: " .. text)
	w:kill(m.name)
	world.invariant(assert.is_false, run.done.status == 0 or w:claimed(m.name), run:log())
	assert.matches(text, run:log(), 1, true)
	return run:log()
end

local function bootstraps(w, m, script, options)
	options = options or {}
	table.insert(options, "--no-exec")
	local status, run = w:ends(m.name, after(m, script, options))
	assert.equal(0, status, run:log())
	assert.equal("new", w:env(m.name).ETCD_INITIAL_CLUSTER_STATE)
	assert(fs.remove(m.output))
end

local function entry_of(m)
	return shell(m, "echo $PWD/.etcd-bootstrap/*.json"):match "[^\n]*"
end

-- Returns a function that undoes whatever a bootstrap does without the volume.
local function checkpoint(m)
	shell(m, "cp -a .etcd-bootstrap entries")
	return function() shell(m, "rm -rf mnt/* .etcd-bootstrap; cp -a entries .etcd-bootstrap") end
end

local function restore_by_etcdctl(w, file, token)
	local a = w:machine "a"
	world.succeed("rm", "-r", a.data, a.wal)
	world.succeed("etcdctl", "snapshot", "restore", file, "--data-dir", a.data, "--wal-dir", a.wal, "--name=a",
		"--initial-cluster=a=" .. w:peer "a", "--initial-advertise-peer-urls", w:peer "a", "--initial-cluster-token", token)
end

-- Writes until the node's WAL has a second segment.
local function fill_segment(w, m)
	w:must_work(m.name)
	shell(m, ("until ls %s/0*1-*.wal; do head -c 1400000 /dev/zero | etcdctl --endpoints %s put large; done")
		:format(m.wal, w:client(m.name)))
	w:must_put(m.name, "filled", "yes")
end

describe("a node whose volume is not mounted", function()
	world.it("creates no cluster by any route, and names what lifts the wait", function(w)
		local a = stopped_cluster(w)
		local log = waits(w, a, "", HELD)
		for _, remedy in ipairs { "`etcd-bootstrap restore`", "`--override previous-cluster`", "`rebootstrap`" } do
			assert.matches(remedy, log, 1, true)
		end
		waits(w, a, "", HELD, { policy = { found = '"refused"' }, "--override", "roll-call" })
		waits(w, a, "", HELD, { etcd = { peer_port = "2390" } })
		waits(w, a, "", HELD, { etcd = { data_dir = ("%q"):format(a.dir .. "/typo") } })
		waits(w, a, "", "[data-dir]",
			{ policy = { decide = 'function(f) return { action = "claim", reason = "x", members = f.founding.list } end' } })
		w:list { { "a", address = w:address "b" } }
		waits(w, a, "", HELD)
	end)

	world.it("bootstraps if an operator says so, on a mounted volume, and by another host's or release's entry", function(w)
		local a = stopped_cluster(w)
		local undo = checkpoint(a)
		for _, case in ipairs {
			{ "", { "--override", "previous-cluster" } },
			{ "", { policy = { rebootstrap = "true" } } },
			{ OWN_DEVICE },
			{ "mkdir -p mnt/data mnt/data.state; for d in mnt/*; do mount -t tmpfs -o mode=700 none $d; done;" },
			{ "mount -t tmpfs none mnt; " .. NO_PROC },
		} do
			bootstraps(w, a, table.unpack(case))
			undo()
		end
		local entry = assert(json.decode(assert(fs.read(entry_of(a)))))
		entry.machine, entry.peer_url = "0", w:peer "b"
		world.write(entry_of(a), json.encode(entry))
		bootstraps(w, a, "")
		undo()
		entry.peer_url, entry.machine, entry.mounts = w:peer "a", nil, nil
		world.write(entry_of(a), json.encode(entry))
		bootstraps(w, a, "")
	end)

	world.it("starts data that was moved off the volume, and then expects the volume no longer", function(w)
		local a = stopped_cluster(w)
		shell(a, "mv disk/* mnt")
		w:boot "a"
		w:must_get("a", "key", "value")
		w:stop "a"
		w:wipe "a"
		bootstraps(w, a, "")
	end)

	world.it("leaves the decision to a state directory on another disk", function(w)
		w.policy.state_dir = function(m) return ("%q"):format(m.dir .. "/state") end
		local a = stopped_cluster(w)
		waits(w, a, "", "delete " .. a.dir .. "/state/volumes.json")
		shell(a, "rm state/volumes.json")
		waits(w, a, "", "[previous-cluster]")
		shell(a, "rm -r state")
		waits(w, a, "", HELD)
	end)

	for name, case in pairs {
		["XDG_STATE_HOME is on the volume"] = { "/mnt/xdg", MOUNT },
		["XDG_STATE_HOME is on a volume above it"] = { "/mnt/xdg", MOUNT .. "mkdir in mnt/data; mount --bind in mnt/data;" },
		["only the service has XDG_STATE_HOME"] = { "/xdg", MOUNT },
	} do
		world.it("finds its record although " .. name, function(w)
			local env = { XDG_STATE_HOME = w:machine "a".dir .. case[1] }
			waits(w, stopped_cluster(w, case[2], { env = env }), "", "held etcd's data at the last start")
		end)
	end

	world.it("as root heeds the record of the user who owns the policy's directory", function(w)
		local a = stopped_cluster(w)
		shell(a, "chown -R 4001 .")
		waits(w, a, "", HELD)
	end)

	world.it("does not start etcd on a separate WAL alone, and names every missing volume", function(w)
		w:machine("a", { volume = "log" })
		local log = "mkdir -p disk2; mount --bind disk2 log;"
		local a = stopped_cluster(w, MOUNT .. log)
		assert.matches("/log held etcd's data", waits(w, a, "", HELD), 1, true)
		waits(w, a, log, HELD)
		w:boot("a", after(a, log .. OWN_DEVICE))
		w:must_get("a", "key", "value")
	end)

	world.it("does not start a restored WAL on the database of a volume that returns", function(w)
		w:machine("a", { volume = "log" })
		w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/backups")
		local a = node(w, "a")
		w:list { "a" }
		w:boot("a", after(a, MOUNT))
		w:must_put("a", "key", "value")
		assert.equal(0, w:beside("a", "backup", after(a, MOUNT)):exit())
		w:stop "a"
		assert.equal(0, (w:ends("a", { verb = "restore", "latest", "--aside" })))
		w:boot "a"
		w:must_put("a", "key", "newer")
		w:stop "a"
		local log = waits(w, a, MOUNT, FOREIGN)
		local report = w:beside("a", "diagnose", after(a, MOUNT))
		report:exit(60)
		assert.matches(FOREIGN, report:stdout(), 1, true)
		for _, misleading in ipairs { "older than the WAL", "SNAPSHOT_COUNT" } do
			assert.not_matches(misleading, log .. report:stdout(), 1, true)
		end
		waits(w, a, MOUNT, FOREIGN, { "--override", "previous-cluster" })
		shell(a, "rm -r disk/*; mv mnt/* disk")
		w:boot("a", after(a, MOUNT))
		w:must_get("a", "key", "newer")
	end)

	world.it("does not pair a restored member's WAL or database with a replaced volume that returns", function(w)
		w:machine("a", { volume = "log" })
		w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/backups")
		local function volumes(data, wal)
			return ("mkdir -p %s %s; mount --bind %s mnt; mount --bind %s log;"):format(data, wal, data, wal)
		end
		local old, new = volumes("disk", "wal"), volumes("disk2", "wal2")
		local a = stopped_cluster(w, old)
		w:boot("a", after(a, old))
		w:must_work "a"
		assert.equal(0, w:beside("a", "backup", after(a, old)):exit())
		w:stop "a"
		assert.equal(0, (w:ends("a", after(a, new, { verb = "restore", "latest" }))))
		waits(w, a, volumes("disk", "wal2"), FOREIGN)
		w:boot("a", after(a, new))
		w:must_put("a", "key", "newer")
		w:stop "a"
		waits(w, a, volumes("disk", "wal2"), FOREIGN)
		waits(w, a, volumes("disk2", "wal"), FOREIGN)
		w:boot("a", after(a, new))
		w:must_get("a", "key", "newer")
		w:stop "a"
		w:boot("a", after(a, old))
		w:must_get("a", "key", "value")
	end)

	world.it("starts a separate WAL that etcdctl has restored, although the database lists only the former member", function(w)
		w:machine("a", { volume = "log" })
		local file = w.root .. "/snapshot.db"
		w:founded "a"
		w:must_put("a", "key", "value")
		for _, token in ipairs { "first", "second", "first" } do
			world.succeed("etcdctl", "--endpoints", w:client "a", "snapshot", "save", file)
			w:stop "a"
			restore_by_etcdctl(w, file, token)
			w:boot "a"
			w:must_get("a", "key", "value")
		end
	end)

	world.it("does not pair the WAL of a member that has joined a restored cluster with its former database", function(w)
		local b = w:machine("b", { volume = "log" })
		w:founded "a b"
		for i = 1, 20 do w:must_put("b", "key", tostring(i)) end
		world.succeed("etcdctl", "--endpoints", w:client "a", "snapshot", "save", w.root .. "/snapshot.db")
		for _, name in ipairs { "b", "a" } do w:stop(name) end
		shell(b, "mv data/member old; rm -r log/*")
		w:list({ "a" }, "a")
		assert.equal(0, (w:ends("a", { verb = "restore", w.root .. "/snapshot.db", "--aside" })))
		w:boot "a"
		w:must_work "a"
		w:boot "b"
		assert.equal(0, w:beside("b", "finish"):exit())
		w:kill "b"
		shell(b, "cp old/snap/db data/member/snap/db")
		waits(w, b, "", FOREIGN)
	end)

	world.it("does not pair a long WAL of a cluster that was bootstrapped again with a former database", function(w)
		local b = w:machine("b", { volume = "log" })
		w:founded "a b"
		for i = 1, 20 do w:must_put("b", "key", tostring(i)) end
		for _, name in ipairs { "b", "a" } do w:stop(name) end
		shell(b, "mv data/member old; rm -r log/*")
		w:wipe "a"
		w.etcd.token = '"second"'
		w:list({ "a" }, "a")
		w:boot "a"
		w:must_work "a"
		w:boot "b"
		assert.equal(0, w:beside("b", "finish"):exit())
		fill_segment(w, b)
		w:kill "b"
		assert.equal(0, (w:ends("b", { "--no-exec" })))
		shell(b, "cp old/snap/db data/member/snap/db")
		waits(w, b, "", FOREIGN)
	end)

	world.it("starts a long WAL whose member, restored by etcdctl, is not yet in its database", function(w)
		local a, file = w:machine("a", { volume = "log" }), w.root .. "/snapshot.db"
		w:founded "a"
		world.succeed("etcdctl", "--endpoints", w:client "a", "snapshot", "save", file)
		w:stop "a"
		restore_by_etcdctl(w, file, "second")
		shell(a, "cp data/member/snap/db restored")
		w:boot "a"
		fill_segment(w, a)
		w:stop "a"
		shell(a, "cp restored data/member/snap/db")
		w:boot "a"
		w:must_get("a", "filled", "yes")
	end)

	world.it("gives the data on the volume up only once its new cluster has had quorum", function(w)
		local a = stopped_cluster(w)
		local undo, override = checkpoint(a), { "--override", "previous-cluster" }
		w:list { "a", "b" }
		w:boot("b", { "--no-exec" })
		bootstraps(w, a, "", { table.unpack(override) })
		assert.equal(0, (w:ends("a", after(a, MOUNT, { "--no-exec" }))))
		undo()
		w:kill "b"
		w:wipe "b"
		w:boot("a", override)
		w:boot "b"
		w:converge "a b"
		assert.equal(0, w:beside("a", "finish"):exit())
		w:kill "a"
		w:kill "b"
		waits(w, a, MOUNT, "has the outdated data of member")
	end)

	world.it("does not revive the data that it has left on the volume, unless an operator says so", function(w)
		local a = stopped_cluster(w)
		w.etcd.token = '"other"'
		w:boot("a", { "--override", "previous-cluster" })
		w:must_put("a", "key", "newer")
		w:stop "a"
		waits(w, a, MOUNT, "has the outdated data of member")
		w:boot "a"
		w:must_get("a", "key", "newer")
		w:stop "a"
		waits(w, a, MOUNT, "whose data was on the root file system")
		w:boot("a", after(a, MOUNT, { "--override", "previous-cluster" }))
		w:must_get("a", "key", "value")
		w:stop "a"
		waits(w, a, "", "whose data was on the volume at " .. a.dir .. "/mnt")
	end)

	world.it("falls back on /var/tmp, with a warning, if it can write nowhere else outside the volume", function(w)
		local a, warning = node(w, "a"), "is not in /etc/fstab, and no lasting directory outside it is writable"
		w:list { "a" }
		for_user(w, a)
		shell(a, "chown 0 .; chmod 755 .; mkdir -m 1777 tmp")
		w.policy.output = ('{ [%q] = "env" }'):format(a.dir .. "/tmp/etcd.env")
		world.succeed("sh", "-c", 'install -m 755 "$(command -v "$0")" "$1"', world.etcd, w.root .. "/etcd")
		w.policy.exec = ("{ %q }"):format(w.root .. "/etcd")
		local script, env = "mount --bind tmp /var/tmp;" .. AS_USER, { HOME = a.dir .. "/mnt" }
		w:boot("a", after(a, MOUNT .. script, { env = env })):says(warning)
		w:must_put("a", "key", "value")
		w:stop "a"
		waits(w, a, script, HELD, { env = env })
		local listed = fstab(a, ("/dev/x %s/mnt ext4\n"):format(a.dir))
		local status, run = w:ends("a", after(a, listed .. MOUNT .. script, { "--no-exec", env = env }))
		assert.same({ 0, "" }, { status, shell(a, "find tmp -name '*.json'") })
		assert.not_matches(warning, run:log(), 1, true)
	end)

	world.it("expects the volume in the same container, but not in a new one", function(w)
		local function container(layer)
			return ([[mkdir -p layers root; mount -t tmpfs none layers; mkdir layers/%s layers/work
				mount -t overlay -o lowerdir=/,upperdir=$0/layers/%s,workdir=$0/layers/work none root
				mount -t proc none root/proc; mount --rbind /dev root/dev; mkdir -p "root${0%%/*}"
				mount --rbind "${0%%/*}" "root${0%%/*}"; set -- chroot root "$@";]]):format(layer, layer)
		end
		local a = stopped_cluster(w, MOUNT .. container "first")
		waits(w, a, container "first", HELD)
		waits(w, a, container "first" .. "umount root/proc;", "and may not be mounted")
		waits(w, a, "", HELD)
		bootstraps(w, a, container "second")
	end)

	world.it("waits if the data was moved to it since the last start, and the state directory follows", function(w)
		local a = node(w, "a")
		a.data = a.dir .. "/old"
		w:list { "a" }
		w:boot "a"
		w:must_put("a", "key", "value")
		w:stop "a"
		shell(a, "mv old disk/data; ln -s mnt/data old")
		a.data = a.dir .. "/mnt/data"
		waits(w, a, "", "/old is a dangling symbolic link")
		waits(w, a, "mkdir mnt/data;", "/old held etcd's data at the last start")
	end)

	for _, command in ipairs { "run", "supervise" } do
		world.it(command .. " uses the volume's own state directory once it is mounted", function(w)
			local a = stopped_cluster(w, MOUNT, { verb = command })
			local journal = a.dir .. "/disk/data.state/journal.json"
			if command == "supervise" then shell(a, "cp -a disk/data.state mnt") end -- as a move to the volume may leave it
			local record = assert(json.decode(assert(fs.read(journal))))
			record.asides = { { path = "kept", why = "", at = 1 } }
			world.write(journal, json.encode(record))
			local run = w:boot("a", after(a, "", { verb = command }))
			run:says(HELD)
			local inside = ("nsenter -m -t %d sh -ec 'cd \"$0\"; %%s' $PWD"):format(run.pid)
			shell(a, inside:format(MOUNT))
			w:must_get("a", "key", "value")
			if command == "supervise" then shell(a, inside:format "! flock -n mnt/data.state/lock true") end
			w:stop "a"
			assert.matches('"kept"', assert(fs.read(journal)))
			assert.not_matches("warn.*state directory", run:log())
		end)
	end

	world.it("does not restore by itself, but does for an operator", function(w)
		w.policy.backup = ('{ to = directory { path = %q }, restore = "auto" }'):format(w.root .. "/backups")
		local a = node(w, "a")
		w:list { "a" }
		w:boot("a", after(a, MOUNT))
		w:must_put("a", "key", "value")
		assert.equal(0, w:beside("a", "backup", after(a, MOUNT)):exit())
		w:stop "a"
		local undo = checkpoint(a)
		waits(w, a, "", HELD)
		local status, restore = w:ends("a", { verb = "restore", "latest" })
		assert.equal(0, status, restore:log())
		undo()
		w:boot("a", { verb = "supervise" }):says(HELD)
		restore = w:beside("a", "restore", { "latest", "--cluster", "--yes" })
		assert.equal(0, restore:exit(), restore:log())
		w:must_get("a", "key", "value")
		w:stop "a"
	end)

	world.it("joins a cluster that has quorum without it, unless the marker names another", function(w)
		local a = node(w, "a")
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker")
		w:list { "a", "b", "c" }
		w:boot("a", after(a, MOUNT))
		w:boot_all "b c"
		local id = w:settle "a b c"
		w:must_put("a", "key", "value")
		w:kill "a"
		w:must_put("b", "other", "value")
		local marker = assert(json.decode(assert(fs.read(w.root .. "/marker"))))
		marker.cluster_id, marker.confirmed = "1234", true
		world.write(w.root .. "/foreign", json.encode(marker))
		assert.equal(5, (w:ends("a", { policy = { marker = ("file { path = %q }"):format(w.root .. "/foreign") } })))
		assert.equal("a b c", w:members "b".names)
		w:boot "a":says(HELD .. ". A cluster has quorum")
		assert.equal(id, w:converge "a b c")
		w:must_get("a", "key", "value")
		w:kill "a"
		w:boot("a", after(a, MOUNT)):says "has the outdated data of member"
		assert.equal(id, w:converge "a b c")
		w:must_get("a", "other", "value")
	end)
end)

describe("a node that cannot read its evidence", function()
	world.it("starts intact data without /proc, but takes no unlisted volume for mounted", function(w)
		local a = stopped_cluster(w)
		local listed = fstab(a, ("/dev/x %s/mnt ext4 nofail\n"):format(a.dir))
		w:boot("a", after(a, listed .. MOUNT .. NO_PROC))
		w:must_get("a", "key", "value")
		w:stop "a"
		waits(w, a, NO_PROC, "/mnt held etcd's data at the last start and may not be mounted (cannot read /proc/")
		shell(a, "rm -r .etcd-bootstrap")
		waits(w, a, listed .. NO_PROC, "/mnt is in /etc/fstab and may not be mounted (cannot read /proc/")
		bootstraps(w, a, listed .. OWN_DEVICE .. NO_PROC)
		shell(a, "rm -r .etcd-bootstrap") -- that start has recorded its volume
		bootstraps(w, a, fstab(a, "") .. NO_PROC)
	end)

	world.it("records a volume by its device if it has never had /proc", function(w)
		local a = node(w, "a")
		w:list { "a" }
		bootstraps(w, a, OWN_DEVICE .. NO_PROC)
		waits(w, a, NO_PROC, "/mnt held etcd's data at the last start and may not be mounted")
	end)

	world.it("neither bootstraps nor restores while /etc/fstab is unreadable, nor trusts an empty store", function(w)
		local a = node(w, "a")
		w:list { "a" }
		for_user(w, a)
		local script = fstab(a, "", "0600") .. AS_USER
		shell(a, "chown 0 fstab; touch snapshot.db")
		waits(w, a, script, "cannot read /etc/fstab: Permission denied")
		local status, restore = w:ends("a", after(a, script, { verb = "restore", a.dir .. "/snapshot.db" }))
		assert.equal(4, status, restore:log())
		assert.matches("cannot read /etc/fstab", restore:log())
		script = "mount -t tmpfs none /proc; mkdir /proc/self; touch /proc/self/mountinfo;" .. script -- no volume holds x
		for key, store in pairs { backup = "{ to = directory { path = %q } }", marker = "file { path = %q }" } do
			waits(w, a, script, "cannot tell whether the volume of", { "--override", "roll-call", etcd = { data_dir = "false" },
				policy = { found = '"refused"', state_dir = ("%q"):format(a.dir .. "/state"), [key] = store:format(a.dir .. "/x") } })
		end
		bootstraps(w, a, script, { "--override", "previous-cluster" })
	end)

	world.it("waits while a record is unreadable, but not for a directory that it could never have written", function(w)
		local a = stopped_cluster(w)
		for_user(w, a)
		for _, path in ipairs { ".etcd-bootstrap", entry_of(a) } do
			shell(a, "chmod 0 " .. path)
			waits(w, a, AS_USER, "Permission denied. Make that")
			shell(a, "chmod u+rwx " .. path)
		end
		shell(a, [[sed -i 's/^{/{"format":2,/' .etcd-bootstrap/*.json]])
		waits(w, a, AS_USER, entry_of(a))
		shell(a, "chown -R 0 .etcd-bootstrap; mkdir -m 700 home; rm -r disk/data")
		local options = { env = { HOME = a.dir .. "/home", XDG_STATE_HOME = "/dev/null" } }
		for _, name in ipairs { "journal.json", "volumes.json" } do
			shell(a, "chown 0 disk/data.state/" .. name)
			waits(w, a, MOUNT .. AS_USER, name .. ": Permission denied. Make that")
			shell(a, "chown 4001 disk/data.state/" .. name)
		end
		waits(w, a, MOUNT .. AS_USER, "[previous-cluster]")
		shell(a, "rm -r disk/*; install -d -o 4001 disk/data disk/data/default/member/snap")
		shell(a, "install -m 600 /dev/null disk/data/default/member/snap/db")
		waits(w, a, MOUNT .. AS_USER, "default/member/snap/db: Permission denied. Make that")
		shell(a, "rm -r disk/data/default; mkdir -m 700 disk/data/lost+found")
		bootstraps(w, a, fstab(a, ("/dev/x %s/mnt ext4\n"):format(a.dir)) .. MOUNT .. AS_USER, options)
	end)
end)
