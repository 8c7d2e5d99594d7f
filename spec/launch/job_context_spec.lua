-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local tables = require "util.tables"

local MOUNTINFO = "1 1 8:1 / / rw\n2 1 8:2 / /vol rw\n3 1 8:3 / /fast rw\n"
local FSTAB = "/dev/sdb /vol ext4 nofail\n"
local IF_EMPTY = "ExecStartPre=sh -c 'test -e /vol/etcd || $DIR/inner'"

-- Each has the fields that must be set. The data is in /vol/etcd, and $DIR/inner is a script that mounts /vol.
local CASES = {
	["nothing for a plain job"] = { "" },
	["nothing in a comment"] = { "", script = "# mount /vol; ls; etcd --config-file x" },
	["nothing in a copy of certificates"] = { "", script = "cp /certs/* /run/tls" },
	["nothing in a copy of the data"] = { "", script = "cp -a /vol/etcd /backup" },
	["nothing in another mount"] = { "", script = "ls /x || mount /x; umount /vol" },
	["nothing in an output that no command names"] = { "", output = "env" },
	["nothing in an unrelated pre-start"] = { "", drop_in = "ExecStartPre=/bin/true" },
	["no mount in a dependency"] = { "wal_volume", wal = "/fast/wal", drop_in = "After=fast.mount /fast" },
	["no mount in a container with the same paths"] = { "wal_volume", wal = "/fast/wal", script = "docker run -v /fast:/fast" },
	["a WAL volume from another path"] = { "mounts_unfenced wal_volume", wal = "/fast/wal", drop_in = "BindPaths=/a:/fast" },
	["a mount onto an empty directory"] = { "mounts_unfenced", script = '[ "$(ls -A /vol)" ] || mount /dev/sdb "$dir" 2>&1' },
	["a mount in a second script, despite /etc/fstab"] = { "mounts_unfenced", script = "test -e /vol/etcd || $DIR/inner", fstab = FSTAB },
	["a link to the data's parent"] = { "copies", script = "ln -sfn /mnt/a /vol/" },
	["a configuration file"] = { "own_peers", output = "yaml" },
	["an output that the wrapper reads"] = { "own_peers", output = "shell", script = ". $DIR/output" },
	["a drop-in that mounts"] = { "fences_again", drop_in = "\rExecStartPre=-$DIR/inner\r" },
	["a mount that a drop-in may skip"] = { "fences_again mounts_unfenced requires_volume", drop_in = IF_EMPTY,
		script = "docker run --mount type=bind,src=/vol,dst=/vol" },
	["a mount that a drop-in only names"] = { "fences_again mounts_unfenced", drop_in = "Environment=HOOK=$DIR/inner\nExecStartPre=ls /vol" },
	["a mount that the wrapper may repeat"] = { "fences_again mounts_unfenced", drop_in = IF_EMPTY, script = "$DIR/inner" },
	["a mount that a container may replace"] = { "fences_again mounts_unfenced", drop_in = IF_EMPTY, script = "docker run -v /a:/vol" },
	["a drop-in's mount of an unknown path"] = { "fences_again mounts_unfenced", drop_in = "ExecStartPre=sh -c 'ls /mnt/vol/* || mount $X'" },
	["a unit that may have no shell"] = { "", drop_in = "ExecStartPre=+mount /vol\nNoExecPaths=/" },
	["a unit that hides the shell"] = { "", drop_in = "ExecStartPre=+mount /vol\nInaccessiblePaths=/home /usr/bin/dash" },
	["a unit that hides something else"] = { "fences_again", drop_in = "ExecStartPre=+mount /vol\nInaccessiblePaths=/home" },
	["a unit with an empty root"] = { "", drop_in = "ExecStartPre=+mount /vol\nTemporaryFileSystem=/:ro" },
	["a unit with its own search path"] = { "", drop_in = "ExecStartPre=+mount /vol\nExecSearchPath=/opt/etcd" },
	["a volume that is mounted at boot"] = { "in_fstab requires_volume", fstab = FSTAB },
	["a volume that a drop-in may mount"] = { "in_fstab", fstab = FSTAB, drop_in = "ExecStartPre=mount /dev/sdb" },
	["a wait that must follow the drop-ins"] = { "fences_again in_fstab own_peers requires_volume", fstab = FSTAB, output = "yaml" },
	["nothing in a variable with another path"] = { "", script = 'TLS=/run/tls\nmount -t tmpfs x "$TLS"\ncp /certs/* "${TLS}"' },
	["nothing in a message"] = { "", script = '[ -d "$D/member" ] || echo "did you mount $D"' },
	["nothing in a mount that tests with mountpoint"] = { "", script = "[ -d /vol ] || mkdir /vol; mountpoint /vol || mount /vol" },
	["a mount over two lines"] = { "mounts_unfenced", script = "ls /vol/* || mount /dev/sdb \\\n /vol -o noatime # data" },
	["an archive that is unpacked"] = { "copies", script = "tar -C /vol -xf /saved.tar" },
	["a drop-in that restores"] = { "drop_in_restores fences_again",
		drop_in = "ExecStartPre=-etcdutl snapshot restore /a --data-dir=/vol/etcd --initial-cluster-token $ETCD_INITIAL_CLUSTER_TOKEN" },
	["a restore with the job's peers"] = { "drop_in_restores fences_again own_peers restore_reads_peers",
		drop_in = "ExecStartPre=etcdutl snapshot restore /a --initial-cluster=${ETCD_INITIAL_CLUSTER}" },
	["nothing in a wrapper's restore"] = { "", script = "etcdutl snapshot restore /a" },
	["nothing in a restore if the unit has its own command"] = { "", drop_in = "ExecStartPre=etcdutl snapshot restore /a\nExecStart=etcd" },
	["nothing in a restore after the stop"] = { "", drop_in = "ExecStopPost=etcdutl snapshot restore /a" },
	["nothing in a snapshot that is saved"] = { "", drop_in = "ExecStartPre=$DIR/wrapper",
		script = "etcdctl snapshot save /a || echo try etcdutl snapshot restore /b" },
	["nothing in a drop-in's first-line comment"] = { "", head = "# cp -a /backup /vol/etcd\n" },
	["nothing in a noauto entry"] = { "", fstab = "/dev/sdb /vol ext4 noauto\n" },
}

describe("launch.job_context", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function inspect(case)
		local function write(name, head, text) return here:write(name, head .. (text or ""):gsub("%$DIR", here.dir), "0755") end
		local files = { ["/proc/self/mountinfo"] = MOUNTINFO, ["/etc/fstab"] = case.fstab or "" }
		local job_context = fresh("launch.job_context",
			{ ["core.fs"] = setmetatable({ read = function(path) return files[path] or fs.read(path) end }, { __index = fs }) })
		write("inner", "#!/bin/sh\n", "mount /dev/sdb /vol")
		write("job.service.d/a.conf", (case.head or "") .. "[Service]\n", case.drop_in)
		local config = { role = "member", env = { ETCD_DATA_DIR = "/vol/etcd" }, pairs = { { "ETCD_INITIAL_CLUSTER", "a=b" } },
			wal_dir = case.wal, exec = { write("wrapper", "#!/bin/sh\n", case.script) } }
		return job_context.inspect(config, here.dir .. "/job.service",
			{ case.output and { path = here.dir .. "/output", template = case.output } })
	end

	for name, case in pairs(CASES) do
		it("finds " .. name, function()
			local job, found = inspect(case), {}
			assert.equal(case.wal and "/fast" or "/vol", job.volume)
			assert.equal(case.wal or "/vol/etcd/member/wal", job.resolved_wal)
			job.volume, job.resolved_wal, job.plain_directory = nil, nil, nil
			for key, value in pairs(job) do found[key] = value or nil end
			assert.equal(case[1], table.concat(tables.sorted(found), " "))
		end)
	end

	it("reads random scripts and drop-ins", function()
		math.randomseed(tonumber(os.getenv "SEED") or 1)
		local parts = { "mount ", "cp ", " ", "\n", "\r", "\0", "\255", "'", '"', "\\", "%", "$", ":", "/", "/vol", "#", ";",
			"$DIR", "$DIR/wrapper ", "ExecStartPre=", "snapshot restore ", ("x"):rep(5000) }
		for _ = 1, 100 do
			local text = ""
			for _ = 1, math.random(30) do text = text .. parts[math.random(#parts)] end
			assert.equal("/vol", inspect { script = text, drop_in = text }.volume)
		end
	end)
end)
