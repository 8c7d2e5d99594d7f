-- Root runs the shell commands of `diagnose --json` in the directories of etcd's user, who may have changed them.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local cluster = require "spec.integration.cluster"
local json = require "core.json"
local proc = require "core.proc"
local world = require "spec.integration.world"

local AS_USER = "setpriv --reuid=4001 --regid=4001 --clear-groups "
local HOME = "mkdir home; chown 4001:4001 home"

-- `prepare` makes the directories, and `replace` makes them look like those of a new node.
local LAYOUTS = {
	["below the user's directory"] = { data = "home/data", prepare = HOME },
	["that is missing on a new node"] = { data = "home/data", prepare = HOME, replace = "rm -r home" },
	["that is root's on a new node"] = { data = "home", prepare = HOME, replace = "rm -r home; mkdir home" },
	["on a group's volume"] = { data = "home", prepare = "mkdir -m 2770 home; chgrp 4001 home; USER mkdir home/member" },
	["on a group's volume that a new node lacks"] = { data = "home", replace = "rm -r home",
		prepare = "mkdir -m 2770 home; chgrp 4001 home; USER mkdir home/member" },
	["with the WAL on another volume"] = { data = "home/data", wal = "fast/wal", replace = "rm -r fast",
		prepare = HOME .. "; cp -a home fast" },
	["with the WAL in a directory of root's"] = { data = "home/data", wal = "fast/wal",
		prepare = HOME .. "; cp -a home fast", later = "chown 0:0 fast" },
	["that the user reaches only through a mount"] = { data = "private/home", closed = "private",
		prepare = "mkdir private; cd private; " .. HOME },
}

local function try(w, script)
	return assert(proc.run { "sh", "-ec", 'cd "$0"; ' .. script:gsub("USER ", AS_USER), w.root, timeout = 60 })
end

local function sh(w, script)
	local result = try(w, script)
	assert.equal(0, result.status, script .. "\n" .. result.stderr)
	return result.stdout
end

-- Leaves node a as the stopped survivor of two members, and returns the field `restore`.
local function lose_quorum(w, layout)
	if proc.uid() ~= 0 then busted.pending "only root can become another user" end
	sh(w, ('chmod 755 .; cp "$(command -v %s)" etcd; mkdir system; echo original >system/file; %s')
		:format(world.etcd, layout.prepare))
	local node = w:machine "a"
	node.data, node.wal = w.root .. "/" .. layout.data, layout.wal and w.root .. "/" .. layout.wal
	local as_user = layout.as_root and "" or AS_USER:gsub("%S+", '"%0",')
	w.policy.exec, w.policy.state_dir = ("{ %s %q }"):format(as_user, w.root .. "/etcd"), ("%q"):format(w.root .. "/state")
	w:founded "a"
	w:must_put("a", "key", "value")
	assert(cluster.add(w:client "a", w:peer "b", false))
	w:stop "a"
	sh(w, (layout.later or "") .. "\n" .. (layout.closed and "chmod 700 " .. layout.closed or ""))
	w:list { "a", "b" }
	local run = w:beside("a", "diagnose", { "--json" })
	run:exit(60)
	local restore = json.decode(run:stdout()).restore
	assert.is_table(restore, run:stdout())
	return restore
end

local function run_all(w, commands)
	for _, command in ipairs(commands) do sh(w, command) end
end

-- Node b has other paths than the commands name, so it is restored here.
local function assert_restored(w, restore)
	local flags = table.concat(restore.machines[2].commands):match "%-%-name=.- %-%-data%-dir="
	sh(w, ("etcdutl snapshot restore %s %s%s --bump-revision=1000000000 --mark-compacted --skip-hash-check")
		:format(restore.file, flags, w:machine("b").data))
	w:boot("b", { policy = { exec = ("{ %q }"):format(w.root .. "/etcd"), state_dir = ("%q"):format(w.root .. "/state-b") } })
	w:boot "a"
	w:converge "a b"
	w:must_get("a", "key", "value")
end

describe("the shell commands of diagnose", function()
	for name, layout in pairs(LAYOUTS) do
		world.it("restore a data directory " .. name, function(w)
			local restore = lose_quorum(w, layout)
			run_all(w, restore.snapshot)
			sh(w, layout.replace or "")
			run_all(w, restore.machines[1].commands)
			assert.equal("", sh(w, ('find "%s/member" %s ! -uid 4001; find . -name "*.restoring-*"')
				:format(layout.data, layout.wal or "")))
			if layout.closed then sh(w, "chmod 755 " .. layout.closed) end
			assert_restored(w, restore)
		end)
	end

	world.it("restore the data of an etcd that runs as root", function(w)
		local restore = lose_quorum(w, { data = "home/data", prepare = HOME, as_root = true })
		run_all(w, restore.snapshot)
		run_all(w, restore.machines[1].commands)
		assert_restored(w, restore)
	end)

	world.it("neither write nor read through a link that the user makes before any of them", function(w)
		local restore = lose_quorum(w, { data = "home/data", wal = "home/wal", prepare = HOME })
		local id = restore.token:match "%x+$"
		local commands = { restore.snapshot[1], table.unpack(restore.machines[1].commands) }
		sh(w, "cp -a home pristine; chmod 600 system/file")
		for name, target in pairs { ["data." .. id .. ".snapshot"] = "/file", ["data/member/snap/db"] = "/file", data = "",
			["data/member.restoring-" .. id .. ".d"] = "", ["wal.restoring-" .. id .. ".d"] = "" } do
			for planted = 1, #commands do
				sh(w, "rm -rf home *.snapshot; cp -a pristine home")
				for i, command in ipairs(commands) do
					if i == planted then try(w, ("rm -rf home/%s; USER ln -s $PWD/system%s home/%s"):format(name, target, name)) end
					if try(w, command).status ~= 0 then break end
				end
				assert.equal("system 0\nsystem/file 0\noriginal\n", sh(w, "find system -printf '%p %U\\n'; cat system/file"), name)
				assert.not_equal("original\n", try(w, "test -L " .. restore.file .. " || head -n 1 " .. restore.file).stdout)
			end
		end
	end)
end)
