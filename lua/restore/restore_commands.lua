-- The arguments of `etcdutl snapshot restore`, and the shell commands that `diagnose` prints for an operator who
-- rebuilds a cluster from a snapshot. etcd-bootstrap never executes those commands. Pure.
--
-- It is etcdutl of 3.6 or later that restores, whatever etcd is to run on it.  An older etcdutl, and
-- etcdctl, leave the members of the lost cluster in the database: etcd 3.6 panics on such a directory,
-- and 3.7 calls the old machines.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local etcdctl = require "etcd.etcdctl"
local initial_cluster = require "launch.initial_cluster"
local shell = require "util.shell"
local tables = require "util.tables"

local restore = {}

-- How much further the revisions of the new cluster are: more than were written since the snapshot.
local BUMP = 1000000000

local word = shell.word

local function words(...)
	local list = {}
	for i, text in ipairs { ... } do list[i] = word(text) end
	return table.concat(list, " ")
end

-- What is in its place already goes aside, under a name of its own each time: a cluster may be lost again.
local function aside(path)
	return ("test ! -e %s || mv -T %s %s$(date -u +%%Y%%m%%dT%%H%%M%%SZ)"):format(word(path), word(path),
		word(path .. ".aside-"))
end

---Returns the argument list that builds a member's data from a snapshot file.
---@param file string
---@param target RestoreTarget
---@param options {checksum: any, program: string?}  checksum: the file ends in its SHA-256, unlike a copy of a database
---@return table  for proc.run
function restore.etcdutl(file, target, options)
	local own, bump = tables.find(target.members, "name", target.name), target.bump or BUMP
	assert(own, "internal error: restore.etcdutl: this node is not a member of the new cluster")
	local argv = {
		options.program or "etcdutl", "snapshot", "restore", file, "--name=" .. own.name,
		"--initial-cluster=" .. initial_cluster.format(target.members), "--initial-cluster-token=" .. target.token,
		"--initial-advertise-peer-urls=" .. table.concat(own.peer_urls, ","), "--data-dir=" .. target.data_dir,
	}
	if target.wal_dir then table.insert(argv, "--wal-dir=" .. target.wal_dir) end
	if bump ~= 0 then -- etcdutl rejects --mark-compacted without a bump
		table.insert(argv, ("--bump-revision=%d"):format(bump))
		table.insert(argv, "--mark-compacted")
	end
	if not options.checksum then table.insert(argv, "--skip-hash-check") end
	return argv
end

local function command_line(argv)
	local list = {}
	for i, argument in ipairs(argv) do
		local flag, value = argument:match "^(%-%-[%l-]+=)(.*)$"
		list[i] = flag and flag .. word(value) or word(argument)
	end
	return table.concat(list, " ")
end

-- What is to be run on the machine of one founder.  A restore that failed leaves its directory behind, which the next
-- one would refuse.
-- o: {lost = id of the cluster that the snapshot is of, founders, etcd = the policy's, best = anything: the snapshot
-- ends in its digest, wal_dir, etcdutl = the result of etcdutl.find}
---@param o table
---@param founder Founder
---@param token string
---@param file string  the snapshot
---@return string[]
local function on_machine(o, founder, token, file)
	local set, dir = o.etcd, o.etcd.data_dir or "DATA_DIR"
	local wal, suffix = o.wal_dir or set.extra.ETCD_WAL_DIR, ".restoring-" .. etcd.hex(o.lost)
	local made, made_wal = dir .. "/member" .. suffix, wal and wal .. suffix
	local line = command_line(restore.etcdutl(file,
		{ data_dir = made, wal_dir = made_wal, members = o.founders, name = founder.name, token = token },
		{ checksum = o.best, program = o.etcdutl }))
	local list = { "mkdir -p -m 700 " .. word(dir), "rm -rf " .. words(made, made_wal), line }
	-- A log of its own place is the first to go and the last to come.  Cut short anywhere, this leaves no log beside the
	-- database of another cluster: etcd would start on both, and serve the old data.  `mv -T` overwrites nothing that
	-- holds something.
	if wal then table.insert(list, aside(wal)) end
	table.insert(list, aside(dir .. "/member"))
	table.insert(list, "mv -T " .. words(made .. "/member", dir .. "/member"))
	if wal then table.insert(list, "mv -T " .. words(made_wal, wal)) end
	table.insert(list, "rmdir " .. word(made))
	-- Who is not root can give nothing away.
	local give = "test $(id -u) != 0 || chown -R --reference=%s %s"
	table.insert(list, give:format(word(dir), words(dir .. "/member", wal)))
	return list
end

-- Returns a path as the account's commands name it. They start in its tree, whose parents may be closed to it.
---@param account EtcdAccount
local function within(account, path)
	local top = account.data.path
	return (path .. "/"):sub(1, #top + 1) == top .. "/" and "." .. path:sub(#top + 1) or path
end

-- Returns a command that root runs as the account, without root's variables and controlling terminal.
---@param account EtcdAccount
local function as_account(account, command)
	local name = account.name
	local ids = name and ("--reuid=%s --regid=$(id -g %s) --init-groups"):format(name, name)
		or ("--reuid=%d --regid=%d --clear-groups"):format(account.uid, account.gid)
	return ('(cd %s && env -i PATH="$PATH" $(test $(id -u) != 0 || echo setsid -w setpriv %s) %s)')
		:format(word(account.data.path), ids, command)
end

---@param account EtcdAccount
local function owner(account)
	return account.name and account.name .. ":" or ("%d:%d"):format(account.uid, account.gid)
end

-- Returns a command that creates a directory for the account. Only root may be able to change its parent.
---@param account EtcdAccount
local function provide(account, path)
	return ("mkdir -p -m 700 %s && { test $(id -u) != 0 || find %s -maxdepth 0 -type d -user 0 -exec chown %s {} +; }")
		:format(word(path), word(path), owner(account))
end

-- Like on_machine, and in the same order. Root touches no path that the account can change.
---@param o table
---@param founder Founder
---@param token string
---@param file string  the snapshot
---@return string[]
local function on_machine_as_account(o, founder, token, file)
	local account, list = o.account, {}
	local function add(command) table.insert(list, command) end
	local function as_user(command) add(as_account(account, command)) end
	local dir, wal = within(account, account.data_dir), account.wal_dir and within(account, account.wal_dir)
	-- The account could not delete what root's commands have left under their name.
	local suffix, wal_by_root = (".restoring-%s.d"):format(etcd.hex(o.lost)), wal and not account.wal
	local work, wal_work = dir .. "/member" .. suffix, wal and wal .. suffix
	local in_wal_parent = wal_by_root and add or as_user
	local make_in_wal_parent = wal_by_root and function(path) add(provide(account, path)) end
		or function(path) as_user("mkdir -p -m 700 " .. word(path)) end
	local function clean_up()
		as_user("rm -rf " .. word(work))
		if wal then in_wal_parent("rm -rf " .. word(wal_work)) end
	end
	for _, tree in ipairs { account.data, account.wal } do
		local command = provide(account, tree.path)
		if not tree.owned then command = ("test -e %s || { %s; }"):format(word(tree.path), command) end
		if command ~= list[1] then add(command) end
	end
	clean_up()
	as_user("mkdir -p -m 700 " .. words(dir, work))
	if wal then make_in_wal_parent(wal_work) end
	add(("test $(id -u) != 0 || chown -h %s %s"):format(owner(account), word(file))) -- etcdutl reopens its standard input
	local function via_cwd(path) return (path:gsub("^%.", "/proc/self/cwd")) end -- etcdutl makes its paths absolute
	local build = command_line(restore.etcdutl("/proc/self/fd/0", { data_dir = via_cwd(work .. "/data"),
		wal_dir = wal and via_cwd(wal_work .. "/wal"), members = o.founders, name = founder.name, token = token },
		{ checksum = o.best, program = o.etcdutl }))
	add(("%s <%s"):format(as_account(account, build), word(file)))
	if wal then in_wal_parent("sh -c " .. word(aside(wal))) end
	as_user("sh -c " .. word(aside(dir .. "/member")))
	as_user("mv -T " .. words(work .. "/data/member", dir .. "/member"))
	if wal then
		-- If root moved the directory, it could put the account's link where root trusts it. The WAL is a single file.
		make_in_wal_parent(wal)
		as_user(("find %s -name '*.wal' -exec mv -t %s {} +"):format(word(wal_work .. "/wal"), word(wal)))
	end
	clean_up()
	return list
end

-- A copy that fails must not replace an earlier one.
---@param account EtcdAccount
local function copy_as_account(account, file)
	local read = as_account(account, "cat " .. word(within(account, account.data_dir) .. "/member/snap/db"))
	return ("(umask 077 && %s >%s) && mv -T %s"):format(read, word(file .. ".part"), words(file .. ".part", file))
end

-- o: {lost = id, best = who is asked for the snapshot, nil: nobody can be, founders = the new members,
-- etcd = the policy's, token = the configured one, etcdutl = the result of etcdutl.find,
-- account = the result of etcd_account.find}
-- The token makes of the same addresses another cluster than the one that was lost, so that no old disk
-- can come back; whoever works it out again for this loss gets the same.
---@return Restoration
function restore.commands(o)
	local hex = etcd.hex(o.lost)
	local set = o.etcd
	local dir = o.account and o.account.data.path or set.data_dir or "/var/tmp/etcd"
	local file = ("%s.%s.snapshot"):format(dir, hex)
	local made = { token = ("%s-after-%s"):format(o.token, hex), file = file, snapshot = {}, machines = {} }
	made.cluster_id = etcd.identify(o.founders, made.token)
	if o.best then
		-- With `env`, it also works as a list of arguments, or after another command such as `timeout`.
		table.insert(made.snapshot,
			"env " .. etcdctl.command(etcdctl.access(set), { o.best.client_url }, "snapshot", "save", file))
	elseif o.account then
		table.insert(made.snapshot, copy_as_account(o.account, file))
	else
		table.insert(made.snapshot, "cp " .. words((set.data_dir or "DATA_DIR") .. "/member/snap/db", file))
	end
	local steps = o.account and on_machine_as_account or on_machine
	for i, founder in ipairs(o.founders) do
		made.machines[i] = { name = founder.name, commands = steps(o, founder, made.token, file) }
	end
	return made
end

return restore
