-- backup_spec.lua - K10: real clusters are backed up, lost, and made anew as docs/guides/restore.md has it.
-- SPDX-License-Identifier: MIT
local busted = require "busted"
local assert = require "luassert"
local crypto = require "core.crypto"
local fs = require "core.fs"
local http = require "core.http"
local json = require "core.json"
local cluster = require "spec.integration.cluster"
local world = require "spec.integration.world"

local function kept(w)
	w.policy.backup = ("{ to = directory { path = %q }, keep = 2 }"):format(w.root .. "/backups")
end

local function back_up(w, name)
	local run = w:beside(name, "backup")
	assert.equal(0, run:exit(60), run:log())
	return (assert(run:stdout():match "^([^\n]+)%.db\n$", run:stdout()))
end

local function restore(w, name, ...)
	local code, run = w:ends(name, { verb = "restore", ... })
	return code, run:log()
end

local function revision(w, name)
	return tonumber(cluster.status(w:client(name)).header.revision)
end

-- The commands of the page, by the machine's name.
local function follow(w, names)
	local page = world.read "docs/guides/restore.md":match "\n## Restoring each node\n(.-)\n##"
	local steps = 0
	for block in page:gmatch "```sh\n(.-)```" do
		for name in names:gmatch "%S+" do
			for line in block:gmatch "[^\n]*%a[^\n]*" do
				local verb, rest = line:match "^%s*etcd%-bootstrap (%l+) /etc/etcd%-bootstrap.lua ?(.*)$"
				steps = steps + 1
				if verb then
					local words = { verb = verb }
					for word in rest:gmatch "%S+" do words[#words + 1] = word end
					local run = w:beside(name, verb, words)
					assert.equal(0, run:exit(60), run:log())
				elseif line:find "systemctl stop etcd" then
					if w.machines[name].run then w:stop(name) end
				elseif line:find "systemctl start etcd" then
					w:boot(name)
				end
			end
		end
		if block:find "start" then w:converge(names) end
	end
	assert.equal(12, steps)
end

describe("a backup", function()
	world.it("K10 brings a lost cluster back on new machines, as the runbook says, and no old disk comes back", function(w)
		kept(w)
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
		local id = w:founded "a b c"
		w:must_put("a", "k", "v")
		w:must_get("b", "k", "v") -- which has it only a moment later than the others
		local before = revision(w, "b")
		local name = back_up(w, "b")
		assert.matches(("^%s%%-%020d%%-%%d+T%%d+Z$"):format(require "core.etcd".hex(id), before), name)
		local file = w.root .. "/backups/" .. name
		assert.equal("600", ("%o"):format(fs.stat(file .. ".db").mode))
		local said, text = json.decode(world.read(file .. ".json")), world.read(file .. ".db")
		assert.same({ #text, crypto.hex(crypto.sha256(text)), before, 3 }, { said.size, said.sha256, said.revision, #said.members })
		w:must_put("a", "k", "later")
		for one in ("a b c"):gmatch "%S" do w:kill(one) end

		w:list { "c", "d", "e" }
		follow(w, "c d e")
		w:must_get("d", "k", "v")
		local now = w:converge "c d e"
		assert.not_equal(id, now)
		local marker = json.decode(world.read(w.root .. "/marker.json"))
		assert.same({ require "core.etcd".hex(now), true }, { marker.cluster_id, marker.confirmed })
		assert.is_true(revision(w, "e") > 1000000000)
		assert.equal(1, #w:asides "c")
		w:boot("a", { "--timeout", "5" })
		w.machines.a.run:says "info: starting "
		w:converge "c d e"
	end)

	world.it("K10 is refused by name when it is cut short, changed, another's or not whole, and data stays as it is", function(w)
		kept(w)
		w:founded "a"
		w:must_put("a", "k", ("v"):rep(100000))
		local name = back_up(w, "a")
		local file = w.root .. "/backups/" .. name
		local text, said = world.read(file .. ".db"), world.read(file .. ".json")
		local function refused(status, words, ...)
			local code, log = restore(w, "b", ...)
			assert.equal(status, code, log)
			assert.truthy(log:find(words, 1, true), log)
			assert.is_false(w:has_log "b")
			assert.is_nil(fs.stat(w.machines.b.data .. "/restoring.db"))
		end
		w:list { "a", "b" }
		refused(4, "has quorum; to restore a supervised cluster", name, "--token", "t")
		w:stop "a"
		refused(1, "has no backup named \"ffff\"", "ffff", "--token", "t")

		world.write(file .. ".db", text:sub(1, -513))
		refused(1, name .. " is damaged: the snapshot file has " .. #text - 512 .. " bytes", name, "--token", "t")
		world.write(file .. ".db", text:sub(1, 50000) .. "!" .. text:sub(50002))
		refused(1, name .. " is damaged: the snapshot file's SHA-256", "latest", "--token", "t")
		world.write(file .. ".db", text)
		world.write(file .. ".json", (said:gsub('"cluster_id":"%x+"', '"cluster_id":"ff"')))
		refused(1, "the metadata file " .. name .. ".json in ", name, "--token", "t")
		assert(os.remove(file .. ".json"))
		refused(1, name .. " is incomplete", name, "--token", "t")
		world.write(file .. ".json", said)

		local other = "ff" .. name:match "%-.*"
		for _, kind in ipairs { ".db", ".json" } do world.succeed("cp", file .. kind, w.root .. "/backups/" .. other .. kind) end
		refused(1, "there are backups of 2 clusters", "latest", "--token", "t")
		local code, log = restore(w, "a", other, "--token", "t", "--aside")
		assert.equal(1, code)
		assert.truthy(log:find(other .. " is a backup of cluster ff, which this node was never a member of", 1, true), log)
		code, log = restore(w, "a", "latest", "--token", "t")
		assert.equal(4, code)
		assert.truthy(log:find("holds data", 1, true), log)
		assert.same({}, w:asides "a")
	end)

	-- New machines may have founded an empty cluster by the time that a person comes, and have backed it up.
	world.it("K10 of an empty cluster that was founded in the place of a lost one is not taken for the latest", function(w)
		kept(w)
		w:founded "a"
		for n = 1, 20 do w:must_put("a", "k", tostring(n)) end
		local taken, dir = back_up(w, "a"), w.root .. "/backups/"
		local lost = taken:gsub("[^-]*$", os.date("!%Y%m%dT%H%M%SZ", os.time() - 600))
		for _, kind in ipairs { ".db", ".json" } do assert(os.rename(dir .. taken .. kind, dir .. lost .. kind)) end
		w:kill "a"
		w:list { "b" }
		w:boot("b", { "--override", "previous-cluster", verb = "supervise", policy = { keep = "{ interval = 0.5, lease = 2, listen = false }" } })
		w.machines.b.run:says("run `etcd-bootstrap restore --aside` with backup " .. lost)
		w.machines.b.run:says "saved backup"
		w:stop "b"
		local empty = w.machines.b.run:log():match "saved backup (%S+) to"
		local second = os.time()
		local function says(status, text, ...)
			world.wait(function() return os.time() > second end, 5, "what is moved aside has a name of its own")
			local code, log = restore(w, "b", ...)
			second = os.time()
			assert.equal(status, code, log)
			assert.truthy(log:find(text, 1, true), log)
		end
		says(1, empty .. " has a lower revision than the older " .. lost, "latest", "--token", "t", "--aside")
		says(1, "this node was never a member of. To restore it anyway, first move the state directory away",
			lost, "--token", "t", "--aside")
		world.succeed("mv", w.machines.b.data .. ".state", w.root .. "/state")
		says(0, lost .. " was restored", lost, "--token", "t", "--aside")
		w:boot "b"
		w:converge "b"
		w:must_get("b", "k", "20")

		-- It was the wrong one: an older one of the same cluster, and then the latest of all.
		w:stop "b"
		says(0, lost .. " was restored", lost, "--token", "u", "--aside")
		w:boot "b"
		w:converge "b"
		w:must_put("b", "k", "new")
		local last = back_up(w, "b")
		w:stop "b"
		says(0, last .. " was restored", "latest", "--token", "v", "--aside")
	end)

	world.it("K10 with more in it than the newest stays, where a cluster with the same id was founded in the place of its own", function(w)
		kept(w)
		w.policy.backup = w.policy.backup:gsub("keep = 2", "keep = 1")
		w:founded "a"
		for n = 1, 20 do w:must_put("a", "k", tostring(n)) end
		local lost = back_up(w, "a")
		local second = os.time()
		world.wait(function() return os.time() > second end, 5, "the next backup has a later time in its name")
		w:kill "a"
		w:wipe "a"
		w.policy.rebootstrap = "true"
		w:founded "a"
		back_up(w, "a")
		w:must_put("a", "k", "new")
		local last = back_up(w, "a")
		assert.same({ last .. ".db", last .. ".json", lost .. ".db", lost .. ".json" }, fs.list(w.root .. "/backups"))
	end)

	world.it("is one of as many as are kept of its cluster", function(w)
		kept(w)
		w:founded "a"
		local list = {}
		assert(fs.mkdir(w.root .. "/backups"))
		local others = "ff-00000000000000000001-20200101T000000Z.db"
		world.write(w.root .. "/backups/" .. others, "")
		for i = 1, 3 do
			w:must_put("a", "k", tostring(i))
			list[i] = back_up(w, "a")
		end
		local wanted = { list[2] .. ".db", list[2] .. ".json", list[3] .. ".db", list[3] .. ".json", others }
		assert.same(wanted, fs.list(w.root .. "/backups"))
	end)

	for _, version in ipairs { "3.4", "3.7" } do
		world.it(("is taken with a login, where etcd %s wants one"):format(version), function(w)
			local binary, missing = cluster.binary(version)
			if not binary then busted.pending(missing) end
			kept(w)
			w.policy.exec = ("{ %q, \"--logger=zap\" }"):format(binary)
			w:founded "a"
			w:must_put("a", "k", "v")
			for _, one in ipairs { { "user/add", { name = "root", password = "pw" } }, { "role/add", { name = "root" } },
				{ "user/grant", { user = "root", role = "root" } }, { "enable", {} } } do
				assert(cluster.change(w:client "a", "/v3/auth/" .. one[1], one[2]))
			end
			assert.not_equal(0, w:beside("a", "backup"):exit(60))
			world.write(w.root .. "/password", "pw\n")
			world.succeed("chmod", "600", w.root .. "/password")
			w.etcd = { user = "\"root\"", password_file = ("%q"):format(w.root .. "/password") }
			back_up(w, "a")
		end)
	end

	world.it("is not taken of a cluster without quorum", function(w)
		kept(w)
		w:founded "a b"
		w:stop "b"
		world.wait(function() return not w:health "a" end, 20, "a has noticed")
		local run = w:beside("a", "backup", { "--timeout", "3" })
		assert.equal(3, run:exit(30))
		assert.same({ "", false }, { run:stdout(), fs.stat(w.root .. "/backups") ~= nil })
	end)

	world.it("ends after --timeout without progress, but not while a slow store is reading", function(w)
		local function back_up_to(put)
			w.policy.backup = ([[{ to = { what = "the test store", list = function() return {} end, get = function() end,
				remove = function() return true end, put = function(name, read) %s end } }]]):format(put)
			local run = w:beside("a", "backup", { "--timeout", "5" })
			return run:exit(), run:log()
		end
		w:founded "a"
		for i = 1, 6 do w:must_put("a", "k" .. i, ("x"):rep(1 << 20)) end
		for _, stalled in ipairs { "task.sleep(600)", "read(); task.sleep(600)", "for _ in read do end; task.sleep(600)" } do
			local status, log = back_up_to(stalled)
			assert.equal(1, status)
			assert.matches("backup to the test store failed: no progress for 5s.*%-%-timeout", log)
		end
		local status, log = back_up_to "for _ in read do task.sleep(1) end; return true"
		assert.equal(0, status, log)
	end)

	world.it("to a directory that does not answer holds up neither etcd nor its supervisor", function(w)
		local dir = w.root .. "/hung"
		assert(fs.mkdir(dir))
		local wrap = world.hanging(dir) or busted.pending "no rights to mount a file system"
		w:founded "a" -- a store that cannot be listed would block the bootstrap
		w:stop "a"
		w:boot("a", { verb = "supervise", wrap = wrap, policy = {
			keep = ("{ interval = 0.5, lease = 2, listen = %q }"):format(w:address "a" .. ":2382"),
			backup = ("{ to = directory { path = %q } }"):format(dir),
		} })
		w:converge "a"
		w.machines.a.run:says("failed: " .. dir .. " is unresponsive")
		local page = http.request { url = ("http://%s:2382/livez"):format(w:address "a"), timeout = 5 }
		assert.equal(200, page and page.status)
		w:must_work "a"
		w:stop "a"
	end)

	world.it("is taken by the machine that does the housekeeping, and before a member is removed; one that fails harms nobody", function(w)
		kept(w)
		w:list { "a", "b", "c" }
		local function keep(name, set)
			set.keep = ("{ interval = 0.5, lease = 2, listen = %q }"):format(w:address(name) .. ":2382")
			w:boot(name, { verb = "supervise", policy = set })
		end
		local function metric(name, what)
			local page = http.request { url = ("http://%s:2382/metrics"):format(w:address(name)), timeout = 20 }
			return page and tonumber(page.body:match("\netcd_bootstrap_" .. what .. " (%S+)"))
		end
		local function backups()
			local list = {}
			for _, file in ipairs(fs.list(w.root .. "/backups") or {}) do list[#list + 1] = file:match "^%x.*%.json$" end
			return list
		end
		for name in ("a b c"):gmatch "%S" do keep(name, {}) end
		w:converge "a b c"
		world.wait(function() return #backups() == 1 end, 30, "a backup is taken")
		local keeper = world.wait(function()
			for name in ("a b c"):gmatch "%S" do if metric(name, "keeper") == 1 and metric(name, "last_backup_bytes") then return name end end
		end, 20, "the keeper tells of it")
		local taken, size = metric(keeper, "last_backup_timestamp_seconds"), metric(keeper, "last_backup_bytes")
		assert.is_true(taken > 1e9)
		for name in ("a b c"):gmatch "%S" do
			world.wait(function()
				return metric(name, "last_backup_timestamp_seconds") == taken and metric(name, "last_backup_bytes") == size
			end, 20, name .. " tells of it as well")
		end
		assert.equal(0, metric(keeper, "backup_failures_total"))

		local lost = keeper == "a" and "b" or "a"
		w:kill(lost)
		local list = { desired = 2 }
		for name in ("a b c"):gmatch "%S" do list[#list + 1] = { name, state = name == lost and "dead" or "live" } end
		w:list(list)
		w:await_members(keeper, function(seen) return #seen.all == 2 end, 30, lost .. " is removed")
		assert.equal(2, #backups())
		local last = json.decode(world.read(w.root .. "/backups/" .. backups()[2]))
		assert.equal(3, #last.members)

		for name in ("a b c"):gmatch "%S" do if name ~= lost then w:stop(name) end end
		for name in ("a b c"):gmatch "%S" do
			if name ~= lost then keep(name, { backup = "{ to = directory { path = \"/proc/none\" } }" }) end
		end
		world.wait(function()
			for name in ("a b c"):gmatch "%S" do if (metric(name, "backup_failures_total") or 0) > 0 then return w:health(name) end end
		end, 30, "a failure is counted, and etcd is healthy")
		for name in ("a b c"):gmatch "%S" do if name ~= lost then w:stop(name) end end
	end)
end)
