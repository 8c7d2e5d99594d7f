-- Root in a directory that another user fills with links.
--
-- Invariant: whatever root is asked to do below that directory, it neither changes nor reveals what only root can.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local privilege = require "core.privilege"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local NAMES = { "a", "b", "c" }
local AS_USER = "setpriv --reuid=4001 --regid=4001 --clear-groups "

local here

local function sh(script)
	local result = assert(proc.run { "sh", "-ec", 'cd "$0"; ' .. script:gsub("USER ", AS_USER), here.dir, timeout = 60 })
	assert.equal(0, result.status, result.stderr)
	return result.stdout
end

local function fingerprint()
	return sh "find private public -printf '%p %i %u %m %s %T@\\n' | sort"
end

local READ = [[
	for _, path in ipairs(arg) do
		local text, _, code = require "core.fs".read(path)
		io.write(text and "ok" or code, " "):flush()
	end]]

-- Runs a script in which `try PATH...` prints the outcome of each read.
local function outcomes(wrapper, script)
	assert(fs.write(here:path "read.lua", READ))
	assert(fs.write(here:path "script", 'try() { ./binary lua read.lua "$@"; }\n' .. script))
	return sh(("cp /proc/%s/exe binary; %s sh -e script"):format(fs.realpath "/proc/self":match "%d+", wrapper))
end

local function pick(list)
	return list[math.random(#list)]
end

local function below(path, depth)
	for _ = 1, depth do path = path .. "/" .. pick(NAMES) end
	return path
end

local function plant_links()
	local commands = {}
	for i = 1, 12 do
		local at = below(pick { "home", "home", "volume", "shared" }, math.random(2))
		local start = pick { here.dir, here.dir, "..", "../..", here.dir .. "/home/..", "/proc/self/root" .. here.dir }
		local target = below(start .. pick { "/private", "/public", "/volume", "/shared", "/home" }, math.random(0, 2))
		if math.random(4) == 1 then target = pick { "", "./", "../home/" } .. pick { ".", "..", "key", table.unpack(NAMES) } end
		commands[i] = math.random(4) == 1 and "mkdir " .. at or ("ln -s %s%s %s"):format(target, pick { "", "", "/" }, at)
	end
	sh(("rm -rf home/* volume/* shared/*; (umask 77; echo key >home/key); USER sh -c '%s; true'")
		:format(table.concat(commands, "; ")))
end

local OPERATIONS = {
	fs.read, fs.remove, fs.rmdir, fs.sweep,
	function(path) return table.concat(fs.list(path) or {}, " ") end,
	function(path) return fs.write(path, "x", { inherit = true }) end,
	function(path) return fs.create(path, "x") end,
	function(path) return fs.rehearse(path, "x") end,
	function(path) return fs.append(path, "x") end,
	function(path) return fs.mkdir(path, { owner = "4001" }) end,
	function(path) return fs.rename(path, below(here:path "home", math.random(3))) end,
	function(path)
		local lock <close> = fs.lock(path)
		return lock ~= nil
	end,
	function(path)
		local file <close> = privilege.open(path, pick { "r", "r+", "w+x" })
		return file and file:read "a", file and file:write "x"
	end,
}

local function root_it(name, test)
	it(name, function()
		if proc.uid() ~= 0 then pending "only root can become another user" end
		here = scratch.new { in_memory = true }
		finally(function() here:remove() end)
		sh [[chmod 755 .; mkdir -m 755 home volume public public/a; mkdir -m 700 private; mkdir -m 755 private/a
			for f in private/b private/a/b private/SECRET public/b public/a/b; do echo SECRET >$f; done
			chmod 600 public/b public/a/b; chown 4001:4001 home volume; mkdir -m 2775 shared; chgrp 4001 shared]]
		test()
	end)
end

describe("root in another user's directory", function()
	root_it("does nothing through random links that this user could not do", function()
		local before, succeeded = fingerprint(), 0
		for seed = 1, 40 do
			math.randomseed(seed)
			plant_links()
			for _ = 1, 150 do
				local path = below(here:path "home", math.random(3)) .. pick { "", "", "", "/" }
				local result = OPERATIONS[math.random(#OPERATIONS)](path)
				assert(not tostring(result):find "SECRET", ("seed %d: %s reveals a secret"):format(seed, path))
				succeeded = succeeded + (result == true and 1 or 0)
			end
			assert.equal(before, fingerprint(), "seed " .. seed)
		end
		assert.is_true(succeeded > 500)
	end)

	root_it("is not misled by a directory that becomes a link meanwhile", function()
		sh "USER mkdir home/dir; USER ln -s ../private home/link"
		local before, counts = fingerprint(), {}
		local swapper <close> = assert(proc.spawn { function()
			while true do
				for _, name in ipairs { "dir", "link" } do
					os.rename(here:path "home/" .. name, here:path "home/a")
					os.rename(here:path "home/a", here:path "home/" .. name)
				end
			end
		end })
		for _ = 1, 20000 do
			local _, _, code = fs.write(here:path "home/a/b", "x")
			counts[code or "ok"] = (counts[code or "ok"] or 0) + 1
			if math.min(counts.ok or 0, counts.denied or 0) >= 200 then break end
		end
		swapper:kill "KILL"
		swapper:wait()
		assert.equal(before, fingerprint())
	end)

	root_it("names the link and its owner in a refusal", function()
		sh "USER ln -s ../private home/state"
		local _, message, code = fs.write(here:path "home/state/b", "x")
		assert.matches('the link "state" can be changed by uid 4001', message, 1, true)
		assert.matches(("%s leads to %s. If you know"):format(here:path "home/state", fs.realpath(here:path "private")),
			message, 1, true)
		assert.not_matches("CAP_", message)
		assert.equal("denied", code)
		assert.equal("SECRET\n", fs.read(here:path "private/b"))
	end)

	root_it("names the target of a dangling link in a refusal", function()
		sh "USER ln -s ../private/new home/state"
		assert.matches("leads to the missing file ../private/new.", select(2, fs.write(here:path "home/state", "x")), 1, true)
	end)

	root_it("prints no control character of that user's", function()
		sh [[USER mkdir -m 755 "$(printf 'home/a\nb')"; (cd home/a?b; umask 77; touch key)
			USER sh -c 'cd home; ln -s a?b/key link']]
		assert.matches("home/a?b/key. If", select(2, fs.read(here:path "home/link")), 1, true)
	end)

	root_it("names the capability that it lacks to follow a link", function()
		sh "echo x >public/open; USER ln -s ../public/open home/link"
		for dropped, named in pairs { ["-setuid"] = "CAP_SETUID.", ["-setgid"] = "CAP_SETGID.",
			["-setuid,-setgid"] = "CAP_SETUID and CAP_SETGID." } do
			assert.matches("without " .. named, outcomes("setpriv --bounding-set=" .. dropped, [[
				echo 'print(require "core.fs".read "home/link")' >say.lua; ./binary lua say.lua]]), 1, true)
		end
	end)

	root_it("keeps its rights behind a link to a directory in which that user can write", function()
		for _, target in ipairs { "volume", "shared" } do
			sh(("ln -sfn ../%s home/data; chown -R 4001:4001 home; mkdir -m 700 home/data/member"):format(target))
			assert(fs.write(here:path "home/data/member/db", "x", { mode = "0600" }))
			assert.equal("x", fs.read(here:path "home/data/member/db"))
			assert.same({ "member" }, fs.list(here:path "home/data"))
		end
	end)

	root_it("follows a link that its owner cannot replace", function()
		sh "ln -s private data; chown -h 4001 data"
		assert.equal("SECRET\n", fs.read(here:path "data/b"))
	end)

	root_it("follows its own link, until that is renamed", function()
		sh "ln -s ../private/b home/key"
		local created, changed = sh "stat -c '%w,%z' home/key":match "(.*),(.*)\n" -- not every file system records the first
		assert.equal(created == changed and "SECRET\n" or nil, (fs.read(here:path "home/key")))
		sh [[until test "$(stat -c %y home/key)" != "$(stat -c %z home/key)"; do mv home/key home/x; mv home/x home/key; done]]
		sh "USER touch -h home/key"
		assert.equal("denied", select(3, fs.read(here:path "home/key")))
	end)

	root_it("is not led through the descriptors of that user's process", function()
		local pid = sh [[USER sleep 60 3<public >/dev/null 2>&1 &
			until test "$(cat /proc/$!/comm) $(stat -c %u /proc/$!/fd)" = "sleep 4001"; do :; done
			USER ln -s /proc/$!/fd home/staged; printf $!]]
		local linked, direct, message = fs.write(here:path "home/staged/3/b", "x"), fs.read(("/proc/%s/fd/3/b"):format(pid))
		sh("kill " .. pid)
		assert.same({}, { linked, direct })
		assert.matches("belongs to a process of uid 4001", message)
	end)

	root_it("reads a volume as the kubelet projects it", function()
		sh [[mkdir -p secret/..2027; cd secret; echo key >..2027/tls.key; chmod 400 ..2027/tls.key
			ln -s ..2027 ..data_tmp; mv ..data_tmp ..data; ln -s ..data/tls.key tls.key; chgrp -R 4001 .]]
		for _, mode in ipairs { "0777", "1777", "2777", "3777" } do
			sh("chmod " .. mode .. " secret")
			assert.equal("key\n", fs.read(here:path "secret/tls.key"))
		end
	end)

	root_it("does not write in place through a hard link to its own file", function()
		sh "ln private/b home/b"
		assert.equal("denied", select(3, fs.append(here:path "home/b", "x")))
		assert(fs.write(here:path "home/b", "x"))
		assert.equal("SECRET\n", fs.read(here:path "private/b"))
	end)
end)

describe("root at another user's link to something beside it", function()
	local KEYS = "umask 77; echo key >home/key; mkdir home/dir; echo key >home/dir/key; echo key >volume/key; "

	root_it("reads and replaces a file, however the link spells it", function()
		sh(KEYS .. "USER ln -s key home/latest")
		for _, target in ipairs { "key", "./key", "../home/key", "$PWD/home/key", "latest" } do
			sh(("USER ln -sfn %s home/link"):format(target))
			assert(fs.write(here:path "home/link", target, { mode = "0600", owner = "0" }))
			assert.same({ target, target }, { fs.read(here:path "home/key"), (fs.read(here:path "home/link")) })
			assert.equal(4001, select(2, fs.read(here:path "home/link", 99, { author = true })).uid)
		end
	end)

	root_it("reads a file after a rotation, also without capabilities to change its user", function()
		sh(KEYS .. "ln -s key home/new; mv home/new home/link; touch -h home/link; USER ln -s key home/users")
		assert.equal("ok ok ", outcomes("setpriv --bounding-set=-setuid,-setgid", "try home/link home/users"))
	end)

	root_it("reads a file without asking /proc for its mount", function()
		if not os.execute "unshare -m true 2>/dev/null" then pending "needs a mount namespace" end
		sh(KEYS .. "USER ln -s key home/link")
		assert.equal("ok ", outcomes("unshare -m", "mount -t tmpfs none /proc/$$/fdinfo; exec ./binary lua read.lua home/link"))
	end)

	root_it("has only that user's rights for whatever the user could not rename to the link", function()
		sh(KEYS .. "echo key >key; echo key >shared/key; chmod +t shared; USER ln -s ../private/b home/out")
		for _, case in ipairs {
			{ "out" }, { "dir/key" }, { "dir", "/key" }, { "../volume/key" }, { "..", "/key" }, { ".", "/../key" },
			{ "key", in_dir = "shared" },
		} do
			local link = (case.in_dir or "home") .. "/link"
			sh(("USER ln -sfn %s %s"):format(case[1], link))
			assert.equal("denied", select(3, fs.read(here:path(link .. (case[2] or "")))), case[1])
		end
	end)

	root_it("does not write in place through a hard link", function()
		sh "ln private/b home/key; USER ln -s key home/link"
		assert.equal("denied", select(3, privilege.open(here:path "home/link", "r+")))
	end)

	root_it("does not read a mount point", function()
		if not os.execute "unshare -m true 2>/dev/null" then pending "needs a mount namespace" end
		sh(KEYS .. "USER ln -s key home/link")
		assert.equal("ok denied ", outcomes("unshare -m", "try home/link; mount --bind private/b home/key; chmod 600 home/key; try home/link"))
		sh "mkdir second; chmod 600 home/key; USER ln -s ../second/key home/covered"
		assert.equal("denied ", outcomes("unshare -m", "mount --bind home second; mount --bind private/b home/key; try home/covered"))
	end)

	root_it("does not read a file that chattr holds in place", function()
		sh(KEYS .. "USER ln -s key home/link")
		for _, change in ipairs { "i home/key", "a home/key", "a home" } do
			if sh(("chattr +%s && echo changed || true"):format(change)) == "" then return end -- not on every tmpfs
			local code = select(3, fs.read(here:path "home/link"))
			sh("chattr -" .. change)
			assert.equal("denied", code, change)
		end
	end)

	root_it("is not misled by a file that becomes a link meanwhile", function()
		sh(KEYS .. "chmod 600 private/b; USER ln -s ../private/b home/out; USER ln -s a home/link")
		local swapper <close> = assert(proc.spawn { function()
			while true do
				for _, name in ipairs { "key", "out" } do
					os.rename(here:path "home/" .. name, here:path "home/a")
					os.rename(here:path "home/a", here:path "home/" .. name)
				end
			end
		end })
		local seen = {}
		for i = 1, 50000 do
			local text, _, code = fs.read(here:path "home/link")
			seen[text or code] = true
			if i >= 5000 and seen["key\n"] and seen.denied then break end
		end
		swapper:kill "KILL"
		swapper:wait()
		assert.same({ true, true }, { seen["key\n"], seen.denied, seen["SECRET\n"] })
	end)
end)

describe("root behind another user's link to a directory with an ACL", function()
	root_it("keeps its rights exactly if that user has full access", function()
		sh "mkdir acl; (umask 77; echo key >acl/key); USER ln -s ../acl home/data"
		local seen = {}
		math.randomseed(1)
		for _ = 1, 60 do
			local acl = { "u::rwx", "g::" .. pick { "rwx", "r-x" }, "o::" .. pick { "rwx", "r-x", "---" } }
			for _, name in ipairs { "u:4001", "u:4002", "g:4001", "g:4002", "m:" } do
				if math.random(2) == 1 then table.insert(acl, name .. ":" .. pick { "rwx", "rwx", "r-x", "rw-" }) end
			end
			local setup = ("chgrp %d acl; setfacl --set %s acl"):format(pick { 0, 4001 }, table.concat(acl, ","))
			local controls = sh(setup .. "; USER mv acl/key acl/moved && mv acl/moved acl/key && echo yes || true") ~= ""
			assert.equal(controls, fs.read(here:path "home/data/key") ~= nil, setup)
			seen[controls] = true
		end
		assert.same({ [true] = true, [false] = true }, seen)
	end)
end)

describe("root and /proc", function()
	-- No process in a chroot can create a user namespace.
	local namespace_it = os.getenv "IN_CHROOT" and function() end or root_it

	namespace_it("reads its own process in a user namespace, but nothing on the word of an unmapped user", function()
		if not os.execute(AS_USER .. "unshare -rm true 2>/dev/null") then pending "needs a user namespace" end
		sh [[USER sh -c 'echo x >home/file; chmod 600 home/file'; mkdir proc; ln -s ../home/file proc/self
			ln -s /proc/self/fd home/fd; ln -s /proc/self/fd/0 home/stdin; chown -h 4001 home/fd home/stdin]]
		-- The binary's libraries may be in root's home directory.
		sh "mkdir lib; ldd /proc/$PPID/exe | grep -o '=> /[^ ]*' | cut -c4- | xargs -r cp -t lib"
		assert.equal("65534 ok ok ok ok ok ok ok ok denied ", outcomes("LD_LIBRARY_PATH=$PWD/lib USER unshare -r", [[
			printf '%s ' $(stat -c %u /proc)
			try /proc/self/mountinfo /proc/thread-self/stat /proc/mounts /proc/net/dev /proc/sys/kernel/random/boot_id
			try home/fd/0 home/stdin <home/file
			(here=$PWD; cd /proc; $here/binary lua $here/read.lua self/stat)
			try proc/self]]))
	end)

	root_it("does not take the top directory of another file system for it", function()
		if not os.execute "unshare -m true 2>/dev/null" then pending "needs a mount namespace" end
		assert.equal("denied denied ", outcomes("unshare -m", [[
			mount -t tmpfs -o uid=65534,mode=755 none /proc
			ln -s $PWD/private /proc/self; chown -h 65534 /proc/self
			try /proc/self/b || true # LeakSanitizer fails without /proc
			chown 0 /proc; mkdir /proc/dir; ln -s /proc/dir/link /proc/trusted; ln -s $PWD/private /proc/dir/link
			chown -hR 4001 /proc/dir
			try /proc/trusted/b || true]]))
	end)

	root_it("enters another mount namespace through a second mount of it", function()
		if not os.execute "unshare -m true 2>/dev/null" then pending "needs a mount namespace" end
		assert.equal("missing ok ", outcomes("unshare -m", [[
			mount -t proc none volume; mount -t tmpfs -o mode=755 none public; echo x >public/inside
			unshare -m sh -ec 'umount public; ./binary lua read.lua public/inside volume/$0/root$PWD/public/inside' $$]]))
	end)
end)
