-- Root works on a node whose directories belong to etcd's user, who has changed them.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local fs = require "core.fs"
local json = require "core.json"
local kept = require "spec.integration.kept"
local proc = require "core.proc"
local root_state = require "etcd.storage.root_state"
local world = require "spec.integration.world"

local USER = 4001
local AS_USER = "setpriv --reuid=4001 --regid=4001 --clear-groups "
local TYPO, NO_PROGRAM = { inteval = "2" }, { exec = '{ "/nonexistent/etcd" }' }

local function sh(w, script)
	return world.succeed("sh", "-ec", 'cd "$0"; ' .. script:gsub("USER ", AS_USER), w.root)
end

-- Lays a node out as Debian does. home/planted is the user's program, which notes who runs it, and starts etcd.
local function set_up(w)
	if proc.uid() ~= 0 then busted.pending "only root can become another user" end
	sh(w, ([[chmod 755 .; cp "$(command -v %s)" etcd; mkdir home system; echo original >system/file
		printf '#!/bin/sh\necho $(id -u)$API_SECRET >>%%s/home/ran\nexec %%s/etcd "$@"\n' "$PWD" "$PWD" >home/planted
		chmod +x home/planted; touch home/ran; chown -R 4001:4001 home]]):format(world.etcd))
	w:machine("a").data = w.root .. "/home/data"
	w.policy.exec = ("{ %q }"):format(w.root .. "/etcd")
	w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/home/store")
	w:list { "a" }
end

local function found(w)
	set_up(w)
	kept.founded(w, "a")
	w:must_put("a", "key", "value")
	kept.stop_all(w, "a")
end

local function tamper(w)
	local path, planted = w.root .. "/home/data.state/memory.json", { w.root .. "/home/planted" }
	local memory = json.decode(world.read(path))
	memory.exec, memory.last_good.launch.argv, memory.etcd, memory.author = planted, planted, nil, nil
	memory.outputs[w.machines.a.output] = "PLANTED=1\n"
	memory.last_good.outputs[w.root .. "/system/file"] = { text = "planted" }
	assert(fs.write(path, json.encode(memory), { owner = "4001:4001", mode = "0600" }))
end

local function command(w, status, verb, options)
	local run = w:beside("a", verb, options)
	assert.equal(status, run:exit(60), run:log())
	return run
end

local function assert_system_intact(w)
	assert.equal("system 0\nsystem/file 0\noriginal\n", sh(w, "find system -printf '%p %U\\n'; cat system/file"))
end

-- Takes each fallback, and checks as whom etcd runs.
local function fall_back(w, uid)
	kept.keep(w, "a", TYPO)
	w:must_get("a", "key", "value")
	assert.equal(uid, fs.stat("/proc/" .. kept.child(w, "a")).uid)
	for _, verb in ipairs { "status", "diagnose" } do
		tamper(w)
		assert.matches(w:address "a", command(w, 2, verb, { "--json", policy = TYPO }):stdout(), 1, true)
	end
	w:stop "a"
	tamper(w)
	local run = w:boot("a", { policy = NO_PROGRAM, env = { API_SECRET = "secret" } })
	w:must_get("a", "key", "value")
	assert.equal(uid, fs.stat("/proc/" .. run.pid).uid)
	assert_system_intact(w)
end

describe("root, in the directories of etcd's user,", function()
	world.it("falls back on its own record", function(w)
		found(w)
		tamper(w)
		fall_back(w, 0)
		assert.equal("", sh(w, "cat home/ran"))
	end)

	world.it("falls back on that user's record as that user, without root's variables", function(w)
		found(w)
		sh(w, "chown -R 4001:4001 home; rm -r etcd-bootstrap.root")
		tamper(w)
		fall_back(w, USER)
		assert.equal("4001\n", sh(w, "sort -u home/ran"))
	end)

	world.it("falls back as that user without the wrapper that changed to that user", function(w)
		set_up(w)
		w.policy.exec = ('{ "setpriv", "--reuid=4001", "--regid=4001", "--clear-groups", %q }'):format(w.root .. "/etcd")
		kept.founded(w, "a")
		w:must_put("a", "key", "value")
		kept.stop_all(w, "a")
		for verb, policy in pairs { supervise = TYPO, run = NO_PROGRAM } do
			sh(w, "chown -R 4001:4001 home; rm -rf etcd-bootstrap.root")
			w:boot("a", { verb = verb, policy = policy })
			w:must_get("a", "key", "value")
			w:stop "a"
		end
	end)

	world.it("reuses only its own output if the template fails", function(w)
		found(w)
		local path = w.machines.a.output
		local text = world.read(path)
		local options = { "--no-exec", policy = { output = ("{ [%q] = function() error 'broken' end }"):format(path) } }
		for _, expected in ipairs { text, false } do
			tamper(w)
			assert(fs.remove(path))
			w:beside("a", "run", options):exit(60)
			assert.equal(expected, fs.read(path) or false)
			sh(w, "rm -rf etcd-bootstrap.root")
		end
	end)

	world.it("keeps its record on the state directory's volume, which outlasts a container", function(w)
		set_up(w)
		sh(w, "mkdir etcd-bootstrap.root")
		local wrap = { "unshare", "-m", "sh", "-ec", 'mount -t tmpfs -o mode=755 none "$0/etcd-bootstrap.root"; exec "$@"', w.root }
		for _, policy in ipairs { {}, NO_PROGRAM } do
			local run = w:boot("a", { wrap = wrap, policy = policy })
			w:must_work "a"
			assert.equal(w.root .. "/etcd", fs.realpath(("/proc/%d/exe"):format(run.pid)))
			w:stop "a"
		end
	end)

	world.it("leaves a volume that this user can archive", function(w)
		set_up(w)
		sh(w, "touch etcd-bootstrap.root") -- so the record goes to the volume
		w.policy.exec = ('{ "setpriv", "--reuid=4001", "--regid=4001", "--clear-groups", %q }'):format(w.root .. "/etcd")
		w:boot "a"
		w:must_work "a"
		w:stop "a"
		assert.matches("memory.json", sh(w, "USER tar -cf home/volume.tar -C home data data.state; tar -tf home/volume.tar"))
	end)

	world.it("restores behind a link to a directory that an ACL opens to that user", function(w)
		set_up(w)
		sh(w, "mkdir -m 700 disk; setfacl -m u:4001:rwx,d:u:4001:rwx disk; USER ln -s ../disk home/data")
		w:boot "a"
		w:must_put("a", "key", "value")
		command(w, 0, "backup")
		w:stop "a"
		command(w, 0, "restore", { "latest", "--aside", "--yes" })
		w:boot "a"
		w:must_get("a", "key", "value")
	end)

	world.it("names the real path behind a link that leads out of that user's reach, and starts the data there", function(w)
		found(w)
		sh(w, "mv home/data disk; chown -R 0:0 disk; USER ln -s ../disk home/data")
		local real = fs.realpath(w.root .. "/disk")
		assert.matches("leads to " .. real .. ". If you know", command(w, 3, "run", { "--timeout=1" }):log(), 1, true)
		local advice = ('write "%s" in the policy instead of "%s/home/data", and set state_dir = "%s/home/data.state"')
			:format(real, w.root, w.root)
		assert.matches(advice, command(w, 2, "check", { "--strict" }):log(), 1, true)
		local report = w:beside("a", "diagnose")
		report:exit(60)
		assert.matches(advice, report:stdout(), 1, true)
		assert.not_matches("chown", report:stdout())
		w.machines.a.data = real
		for _, policy in ipairs { { state_dir = ("%q"):format(w.root .. "/home/data.state") }, {} } do
			assert.not_matches("the link", command(w, 0, "check", { policy = policy }):log())
			w:boot("a", { policy = policy })
			w:must_get("a", "key", "value")
			w:stop "a"
		end
	end)

	world.it("is warned by `check` of each directory and output behind such a link, and of no other link", function(w)
		set_up(w)
		sh(w, "mkdir disk; USER ln -s ../system home/out; USER ln -s ../disk home/data; chown 4001 disk")
		assert.not_matches("the link", command(w, 0, "check"):log())
		w.machines.a.wal = w.root .. "/home/out/wal"
		w.policy.output = ("{ [%q] = 'env' }"):format(w.root .. "/home/out/file")
		w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/home/out/a/store")
		local log = command(w, 0, "check", { policy = { state_dir = ("%q"):format(w.root .. "/home/out/state") } }):log()
		for _, name in ipairs { "wal", "a/store", "state", "file" } do
			assert.matches(('write "%s/%s"'):format(fs.realpath(w.root .. "/system"), name), log, 1, true)
		end
	end)

	world.it("falls back without capabilities on a volume that fsGroup has opened to a group", function(w)
		set_up(w)
		sh(w, "mkdir etcd-bootstrap.root; chown -R 0 home")
		local wrap = { "unshare", "-m", "sh", "-ec", [[chgrp -R 4001 "$0/home"; chmod -R g+rwX "$0/home"
			mount -t tmpfs -o mode=755 none "$0/etcd-bootstrap.root"
			exec setpriv --groups=4001 --bounding-set=-all "$@"]], w.root }
		for _, policy in ipairs { {}, TYPO, NO_PROGRAM } do
			w:boot("a", { verb = "supervise", wrap = wrap, policy = policy })
			w:must_work "a"
			world.await_match("last_good", function() return world.read(w.root .. "/home/data.state/memory.json") end)
			w:stop "a"
			tamper(w)
		end
		assert.equal("", sh(w, "cat home/ran"))
	end)

	world.it("restores with the packaged etcdutl if the one on PATH runs in a container", function(w)
		found(w)
		sh(w, ([[install -D %q prefix/bin/etcd-bootstrap; mkdir -p path prefix/libexec/etcd-bootstrap
			printf '#!/bin/sh\nexec unshare -pf --mount-proc %%s "$@"\n' "$(command -v etcdutl)" >path/etcdutl
			chmod +x path/etcdutl]]):format(fs.realpath(world.binary)))
		local options = { "--yes", env = { PATH = w.root .. "/path:" .. os.getenv "PATH" },
			wrap = { "sh", "-c", 'shift; exec "$0" "$@"', w.root .. "/prefix/bin/etcd-bootstrap" } }
		assert.matches("must not start a container", command(w, 1, "recover", options):log())
		sh(w, 'ln -s "$(command -v etcdutl)" prefix/libexec/etcd-bootstrap')
		command(w, 0, "recover", options)
		w:boot "a"
		w:must_get("a", "key", "value")
	end)

	world.it("does not start data that only root can use by that user's record, or for lack of one", function(w)
		found(w)
		sh(w, "rm -r etcd-bootstrap.root")
		tamper(w)
		assert.matches("only root can use", command(w, 2, "supervise", { policy = TYPO }):log())
		assert.matches("only root can use", command(w, 1, "run", { policy = NO_PROGRAM }):log())
		sh(w, "rm home/data.state/memory.json; chown 0 home/data")
		command(w, 1, "run", { policy = NO_PROGRAM })
		assert.equal("", sh(w, "cat home/ran"))
	end)

	world.it("exits to be restarted if etcd fails as that user", function(w)
		found(w)
		sh(w, "chown -R 4001:4001 home; rm -r etcd-bootstrap.root; sed -i 's/^exec.*/exit 1/' home/planted")
		tamper(w)
		assert.equal(1, kept.keep(w, "a", TYPO):exit(60))
	end)

	world.it("writes no stored value that needs quoting to an output", function(w)
		found(w)
		local path = w.root .. "/home/data.state/memory.json"
		local memory = json.decode(world.read(path))
		memory.config.state, memory.me.token = "existing\nPLANTED=1", "$(PLANTED)"
		memory.etcd.version = memory.etcd.version .. "\nPLANTED=1"
		assert(fs.write(path, json.encode(memory), { owner = "4001:4001" }))
		local raw = "{ ['-'] = function(config) return json.encode(config) end }"
		local text = command(w, 0, "run", { "--no-exec", policy = { output = raw, discover = "command { 'false' }" } }):stdout()
		assert.same({ true }, { text:find "ETCD_NAME" ~= nil, (text:find "PLANTED") })
	end)

	world.it("keeps a replaced binary out of that user's reach", function(w)
		set_up(w)
		kept.founded(w, "a")
		sh(w, "rm etcd")
		kept.stop_all(w, "a")
		sh(w, "USER cp home/planted home/data.state/etcd.previous")
		kept.keep(w, "a")
		w:must_work "a"
		assert.equal(root_state.directory(w.root .. "/home/data.state") .. "/etcd.previous",
			fs.realpath(("/proc/%d/exe"):format(kept.child(w, "a"))))
		kept.stop_all(w, "a")
	end)

	world.it("runs, restores and recovers without writing through a link", function(w)
		found(w)
		sh(w, "chown -R 4001:4001 home; cp -a home pristine")
		for name, target in pairs {
			["data.state/memory.json"] = "/file", ["data.state/timelines.json"] = "/file", ["data.state"] = "",
			["data/member.staged"] = "", ["data/restoring.db"] = "/file", ["data/member"] = "", data = "", store = "",
		} do
			for _, words in ipairs {
				{ "run", "--no-exec" }, { "restore", "latest", "--aside", "--yes", "--owner=4001" }, { "recover", "--yes" },
			} do
				sh(w, ("rm -r home; cp -a pristine home; rm -rf home/%s; USER ln -s $PWD/system%s home/%s")
					:format(name, target, name))
				local run = w:beside("a", words[1], { "--timeout=2", table.unpack(words, 2) })
				run:exit(60)
				assert.not_matches("unknown option", run:log())
				assert_system_intact(w)
			end
		end
	end)

	world.it("restores and recovers for that user behind links, with the WAL on a group's volume", function(w)
		set_up(w)
		sh(w, [[mkdir disk; ln -s ../disk home/data; chown -R 4001:4001 home disk
			mkdir -m 2775 home/volume; chown 0:4001 home/volume; USER ln -s volume home/fast]])
		w.machines.a.wal = w.root .. "/home/fast/etcd/wal"
		w.policy.exec = ('{ "setpriv", "--reuid=4001", "--regid=4001", "--clear-groups", %q }'):format(w.root .. "/etcd")
		w:boot "a"
		w:must_put("a", "key", "value")
		command(w, 0, "backup")
		for _, words in ipairs { { "restore", "latest", "--aside", "--yes" }, { "recover", "--yes" } } do
			w:stop "a"
			command(w, 0, words[1], { wrap = { "setpriv", "--bounding-set=-sys_ptrace" }, table.unpack(words, 2) })
			w:boot "a"
			w:must_get("a", "key", "value")
		end
		assert.equal("", sh(w, "find disk home/volume/etcd home/store home/data.state ! -uid 4001"))
	end)
end)
