-- The commands of a restore: what each etcd's tools want, and words that a shell reads as they were meant.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local fs = require "core.fs"
local proc = require "core.proc"
local restore = require "restore.restore_commands"
local scratch = require "spec.support.scratch"

local FOUNDERS = {
	{ name = "a", peer_urls = { "http://10.0.0.1:2380" } },
	{ name = "b", peer_urls = { "http://10.0.0.2:2380", "http://10.1.0.2:2380" } },
}

local function commands(o)
	local set = { data_dir = "/var/lib/etcd", extra = {}, scheme = "http", tls = { verify = true } }
	for key, value in pairs(o.etcd or {}) do set[key] = value end
	return restore.commands { lost = "255", best = not o.nobody and { client_url = set.scheme .. "://10.0.0.1:2379" } or nil,
		account = o.account, founders = FOUNDERS, etcd = set, token = "t" }
end

describe("restore", function()
	it("takes a snapshot, restores it on each machine and moves what was there aside", function()
		local r = commands {}
		assert.equal("t-after-ff", r.token)
		assert.equal((etcd.identify(FOUNDERS, "t-after-ff")), r.cluster_id)
		assert.same({ "env ETCDCTL_API=3 ETCDCTL_ENDPOINTS=http://10.0.0.1:2379 etcdctl snapshot save /var/lib/etcd.ff.snapshot" }, r.snapshot)
		assert.same({ "a", "b" }, { r.machines[1].name, r.machines[2].name })
		assert.same({
			"mkdir -p -m 700 /var/lib/etcd",
			"rm -rf /var/lib/etcd/member.restoring-ff",
			"etcdutl snapshot restore /var/lib/etcd.ff.snapshot --name=b --initial-cluster=a=http://10.0.0.1:2380,"
				.. "b=http://10.0.0.2:2380,b=http://10.1.0.2:2380 --initial-cluster-token=t-after-ff "
				.. "--initial-advertise-peer-urls=http://10.0.0.2:2380,http://10.1.0.2:2380 --data-dir=/var/lib/etcd/member.restoring-ff "
				.. "--bump-revision=1000000000 --mark-compacted",
			"test ! -e /var/lib/etcd/member || mv -T /var/lib/etcd/member /var/lib/etcd/member.aside-$(date -u +%Y%m%dT%H%M%SZ)",
			"mv -T /var/lib/etcd/member.restoring-ff/member /var/lib/etcd/member",
			"rmdir /var/lib/etcd/member.restoring-ff",
			"test $(id -u) != 0 || chown -R --reference=/var/lib/etcd /var/lib/etcd/member",
		}, r.machines[2].commands)
	end)

	it("restores by a tool that takes the lost members out of the data", function()
		assert.equal("etcdutl snapshot restore ", commands {}.machines[1].commands[3]:sub(1, 25))
	end)

	it("copies the database where no client port answers, and has its missing digest forgiven", function()
		local r = commands { nobody = true }
		assert.same({ "cp /var/lib/etcd/member/snap/db /var/lib/etcd.ff.snapshot" }, r.snapshot)
		assert.truthy(r.machines[1].commands[3]:find(" --skip-hash-check", 1, true))
	end)

	it("brings a log of its own place there", function()
		local list = commands { etcd = { extra = { ETCD_WAL_DIR = "/wal" } } }.machines[1].commands
		assert.equal("rm -rf /var/lib/etcd/member.restoring-ff /wal.restoring-ff", list[2])
		assert.truthy(list[3]:find(" --wal-dir=/wal.restoring-ff", 1, true))
		assert.same({ "test ! -e /wal || mv -T /wal /wal.aside-$(date -u +%Y%m%dT%H%M%SZ)", "mv -T /wal.restoring-ff /wal" }, { list[4], list[7] })
		assert.equal("test $(id -u) != 0 || chown -R --reference=/var/lib/etcd /var/lib/etcd/member /wal", list[#list])
	end)

	it("names the certificates that etcdctl needs", function()
		local set = { scheme = "https", tls = { ca = "/ca", cert = "/c", key = "/k", probe_cert = "/p",
			probe_key = "/q", verify = false } }
		assert.truthy(commands({ etcd = set }).snapshot[1]:find(
			" ETCDCTL_CACERT=/ca ETCDCTL_CERT=/p ETCDCTL_KEY=/q ETCDCTL_INSECURE_SKIP_TLS_VERIFY=true etcdctl snapshot save ", 1, true))
		set = { scheme = "https", tls = { ca = "/ca", verify = true } }
		assert.truthy(commands({ etcd = set }).snapshot[1]:find(" ETCDCTL_CACERT=/ca etcdctl snapshot save ", 1, true))
	end)

	it("goes as well for a machine that was restored before", function()
		local s = scratch.new()
		local data = s:path "it's data"
		s:write("tools/etcdutl", "#!/bin/sh\nfor word; do case $word in --data-dir=*) mkdir -p \"${word#*=}/member\";; esac; done\n", "0755")
		s:write("tools/date", ("#!/bin/sh\necho x >>'%s'\nwc -l <'%s'\n"):format(s:path "now", s:path "now"), "0755") -- it never stands still
		local script = table.concat(commands { etcd = { data_dir = data } }.machines[1].commands, "\n")
		for _ = 1, 3 do
			local ran = assert(proc.run { "sh", "-ec", script, timeout = 20, env = { PATH = s:path "tools" .. ":" .. os.getenv "PATH" } })
			assert.equal(0, ran.status, ran.stderr)
		end
		local left = fs.list(data)
		s:remove()
		assert.same({ "member", "member.aside-1", "member.aside-2" }, left)
	end)

	it("leaves no new log beside the old database, nor an old one beside the new, wherever it is cut short", function()
		local s = scratch.new()
		local data, wal = s:path "data", s:path "wal"
		s:write("tools/etcdutl", [[#!/bin/sh
for word; do case $word in
--data-dir=*) mkdir -p "${word#*=}/member"; echo new >"${word#*=}/member/of";;
--wal-dir=*) mkdir -p "${word#*=}"; echo new >"${word#*=}/of";;
esac; done
]], "0755")
		local list = commands { etcd = { data_dir = data, extra = { ETCD_WAL_DIR = wal } } }.machines[1].commands
		local seen = {}
		for cut = 3, #list do
			assert(os.execute(("rm -rf %s* %s*; mkdir -p %s/member %s; echo old | tee %s/member/of >%s/of"):format(data, wal, data, wal, data, wal)))
			local ran = assert(proc.run { "sh", "-ec", table.concat(list, "\n", 1, cut), timeout = 20,
				env = { PATH = s:path "tools" .. ":" .. os.getenv "PATH" } })
			assert.equal(0, ran.status, ran.stderr)
			seen[#seen + 1] = ("%s %s"):format((fs.read(data .. "/member/of") or "none"):match "%a+", (fs.read(wal .. "/of") or "none"):match "%a+")
		end
		s:remove()
		assert.equal("old old, old none, none none, new none, new new, new new, new new", table.concat(seen, ", "))
	end)

	it("names the account instead of its IDs, and saves the snapshot outside its directories", function()
		local r = commands { account = { name = "etcd", uid = 107, gid = 108, data_dir = "/var/lib/etcd/default",
			data = { path = "/var/lib/etcd", owned = true } } }
		assert.equal("/var/lib/etcd.ff.snapshot", r.file)
		local text = table.concat(r.machines[1].commands, "\n")
		assert.matches("setpriv --reuid=etcd --regid=$(id -g etcd) --init-groups) etcdutl ", text, 1, true)
		assert.not_matches("10[78]", text)
	end)

	it("quotes the paths in the account's commands", function()
		local s = scratch.new()
		finally(function() s:remove() end)
		local top = s:path "it's $HOME"
		s:write("tools/setpriv", '#!/bin/sh\nshift 3; exec "$@"\n', "0755")
		s:write("tools/etcdutl", [[#!/bin/sh -e
for word; do case $word in
--data-dir=*) mkdir "${word#*=}" "${word#*=}/member"; cp "$3" "${word#*=}/member/db";;
--wal-dir=*) mkdir -p "${word#*=}"; touch "${word#*=}/0.wal";;
esac; done
]], "0755")
		s:write("it's $HOME/a 'b'/member/snap/db", "keys")
		local r = commands { nobody = true, account = { uid = proc.uid(), gid = 4001, data_dir = top .. "/a 'b'",
			wal_dir = top .. " wal", data = { path = top, owned = false } } }
		local script = r.snapshot[1] .. "\n" .. table.concat(r.machines[1].commands, "\n")
		local ran = assert(proc.run { "sh", "-ec", script, timeout = 20, env = { PATH = s:path "tools" .. ":" .. os.getenv "PATH" } })
		assert.equal(0, ran.status, ran.stderr)
		assert.same({ "keys", { "0.wal" } }, { fs.read(top .. "/a 'b'/member/db"), fs.list(top .. " wal") })
	end)

	it("has a shell read every word as it was meant", function()
		local r = commands { etcd = { data_dir = "/tmp/it's $HOME" } }
		local ran = assert(proc.run { "sh", "-c", "printf %s " .. r.snapshot[1]:match "save (.*)$", timeout = 10 })
		assert.equal("/tmp/it's $HOME.ff.snapshot", ran.stdout)
	end)
end)
