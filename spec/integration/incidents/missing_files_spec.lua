-- What missing_files reports, against what etcd 3.4 to 3.7 do with the same files.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local damage = require "spec.integration.damage"
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local missing_files = require "etcd.storage.missing_files"
local proc = require "core.proc"
local task = require "core.task"
local wal_log = require "spec.support.wal_log"
local world = require "spec.integration.world"

local function start(w, version, snapshot_count)
	return w:process("a", { assert(cluster.binary(version)), "--logger=zap", "--name=a", "--data-dir", w:machine "a".data,
		"--initial-cluster", "a=" .. w:peer "a", "--initial-advertise-peer-urls", w:peer "a", "--listen-peer-urls", w:peer "a",
		"--listen-client-urls", w:client "a", "--advertise-client-urls", w:client "a", "--heartbeat-interval=20",
		"--election-timeout=200", "--snapshot-count=" .. snapshot_count, "--max-wals=" .. (snapshot_count < 50 and 1 or 0),
		"--max-snapshots=1" })
end

local function execute(argv)
	argv.timeout = 120
	assert.equal(0, assert(proc.run(argv)).status)
end

-- The WAL has the segments 1 to 4, and the only snapshot is in segment 3.
local CLEAN_UPS = {
	"rm $1 $2", ": >$1", "rm $1 snap/*.snap", "rm $2", "rm $1 $2 $3", "rm $1 $2 $3 snap/*.snap", "rm $1 $2 $4",
	"rm $1 $2 && : >$4", "rm $1 $2 snap/db", "rm $1 && truncate -s 0 snap/*.snap",
	'rm $1 && set snap/*.snap && mv $1 "snap/00000000000000ff-${1#*-}"',
	'rm $1 && set snap/*.snap && rm $1 && mv snap/unrecorded "snap/00000000000000fe-${1#*-}"',
}

describe("the check for missing files", function()
	for _, version in ipairs { "3.4", "3.5", "3.6", "3.7" } do
		world.it(("reports nothing while etcd %s cuts and purges segments"):format(version), function(w)
			start(w, version, 20)
			w:must_work "a"
			local place, release = datadir.at(w:machine "a".data), cluster.status(w:client "a").version
			local first, checks, stopped = damage.files(place.wal, "wal")[1], 0, false
			local writer = task.spawn(function()
				while not stopped do damage.pad_wal(w:client "a") end
			end)
			local _ <close> = setmetatable({}, { __close = function() writer:cancel() end })
			world.wait(function()
				assert.is_nil(missing_files.find(place, release))
				checks = checks + 1
				return not fs.stat(first)
			end, 100, "etcd has purged its old segments", 0.001)
			stopped = true
			assert.is_true(checks > 1000, checks)
		end)

		world.it(("reports a clean-up exactly if etcd %s does not work after it"):format(version), function(w)
			start(w, version, 150)
			w:must_work "a"
			local place, release = datadir.at(w:machine "a".data), cluster.status(w:client "a").version
			while not damage.files(place.wal, "wal")[4] do assert(damage.pad_wal(w:client "a")) end
			for i = 1, 30 do w:must_put("a", "last", tostring(i)) end
			w:stop "a"
			assert(fs.write(place.snap .. "/unrecorded", wal_log.SNAPSHOT_FILE))
			assert(os.rename(place.path .. "/member", w.root .. "/original"))
			for _, script in ipairs(CLEAN_UPS) do
				execute { "cp", "-a", w.root .. "/original", place.path .. "/member" }
				execute { "sh", "-c", 'cd "$0" && set wal/*.wal && ' .. script, place.path .. "/member" }
				local finding, run = missing_files.find(place, release), start(w, version, 150)
				world.wait(function() return run.done or run:log():find "became leader" end, 60, "etcd starts or exits")
				if not run.done and not finding then w:must_put("a", "last", "new") end
				local works = not run.done and w:put("a", "last", "new") and w:get("a", "last") == "new"
				assert.equal(not works, finding ~= nil, ("%s: %s"):format(script, finding))
				w:kill "a"
				execute { "rm", "-r", place.path .. "/member" }
			end
		end)
	end
end)
