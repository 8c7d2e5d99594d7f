-- The arguments of `etcdutl snapshot restore`, and the shell commands that `diagnose` prints for an operator who
-- rebuilds a cluster from a snapshot. etcd-bootstrap never executes those commands. Pure.
--
-- It is etcdutl of 3.6 or later that restores, whatever etcd is to run on it.  An older etcdutl, and
-- etcdctl, leave the members of the lost cluster in the database: etcd 3.6 panics on such a directory,
-- and 3.7 calls the old machines.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local etcd_version = require "etcd.version"
local initial_cluster = require "launch.initial_cluster"
local tables = require "util.tables"

local restore = {}

-- How much further the revisions of the new cluster are: more than were written since the snapshot.
local BUMP = 1000000000

local function word(text)
	if text:find "^[%w_@%%+=:,./-]+$" then return text end
	return "'" .. text:gsub("'", "'\\''") .. "'"
end

local function words(...)
	local list = {}
	for i, text in ipairs { ... } do list[i] = word(text) end
	return table.concat(list, " ")
end

-- How etcdctl is let in where etcd wants certificates.
local function access(set)
	local tls, flags = set.tls, {}
	local function add(flag, value)
		if value then table.insert(flags, flag .. "=" .. word(value)) end
	end
	add("--cacert", tls.ca)
	add("--cert", tls.probe_cert or tls.cert)
	add("--key", tls.probe_key or tls.key)
	if set.scheme == "https" and (tls.auto or not tls.verify) then table.insert(flags, "--insecure-skip-tls-verify") end
	return flags[1] and " " .. table.concat(flags, " ") or ""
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

-- o: {lost = id, best = who is asked for the snapshot, nil: nobody can be, founders = the new members,
-- etcd = the policy's, token = the configured one, version = etcd's, etcdutl = the result of etcdutl.find}
-- The token makes of the same addresses another cluster than the one that was lost, so that no old disk
-- can come back; whoever works it out again for this loss gets the same.
---@return Restoration
function restore.commands(o)
	local hex = etcd.hex(o.lost)
	local set = o.etcd
	local dir = set.data_dir or "/var/tmp/etcd"
	local file = ("%s.%s.snapshot"):format(dir, hex)
	local made = { token = ("%s-after-%s"):format(o.token, hex), file = file, snapshot = {}, machines = {} }
	made.cluster_id = etcd.identify(o.founders, made.token)
	if o.best then
		table.insert(made.snapshot, ("%setcdctl --endpoints=%s%s snapshot save %s"):format(
			etcd_version.at_least(o.version, "3.4") == false and "ETCDCTL_API=3 " or "",
			word(o.best.client_url), access(set), word(file)))
	else
		table.insert(made.snapshot, "cp " .. words((set.data_dir or "DATA_DIR") .. "/member/snap/db", file))
	end
	for i, founder in ipairs(o.founders) do
		made.machines[i] = { name = founder.name, commands = on_machine(o, founder, made.token, file) }
	end
	return made
end

return restore
