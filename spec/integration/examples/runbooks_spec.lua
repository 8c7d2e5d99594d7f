-- Runs the commands of the runbooks on the cluster of the production guide: mutual TLS, the packaged unit, user etcd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local cluster = require "spec.integration.cluster"
local production = require "spec.integration.production"
local tasks = require "util.task"
local world = require "spec.integration.world"

local add_node, edit, set_up = production.add_node, production.edit, production.set_up
local await_cluster, await_output = production.await_cluster, production.await_output
local lose_disk, power_off = production.lose_disk, production.power_off
local read_runbook, replaced, steps = production.read_runbook, production.replaced, production.steps

local function await_exit(node)
	await_output(node, "systemctl is-active etcd-bootstrap", "^inactive")
end

local function start(node)
	node.sh "systemctl start --no-block etcd-bootstrap"
end

local function upgrade_and_downgrade(w)
	for _, program in ipairs { "etcd-3.5", "etcd-3.6", "etcdctl-3.6" } do
		if not pcall(production.which, program) then busted.pending(program .. " is not installed") end
	end
	local nodes <close> = production.boot(w, 3, { etcd = "etcd-3.5", etcdctl = "etcdctl-3.6" })
	for _, name in ipairs { "etcd-3.5", "etcd-3.6" } do
		world.succeed("install", "-D", production.which(name), ("%s/opt/%s/etcd"):format(w.root, name))
	end
	for _, node in ipairs(nodes) do node.sh("mount --bind opt /opt", w.root) end
	local a, b, c = set_up(w, nodes)
	local ids = await_cluster(w, a, b, c).ids
	local function await_version(version)
		await_output(a, "etcd-bootstrap status", ("healthy +" .. version .. ".*"):rep(3))
	end
	steps(w, "upgrade", "Patch release")(b)

	local upgrade, example = read_runbook(w, "upgrade", "Rolling upgrade")
	edit(nodes, "exec = %b{},", example:match "exec += %b{},%s+upgrade += %b{},")
	for _, node in ipairs(nodes) do upgrade[1](node) end
	await_version "3%.6"
	for _, node in ipairs(nodes) do node.run:says "local etcd upgraded" end
	edit(nodes, "upgrade += %b{},", "")
	for _, node in ipairs(nodes) do upgrade[1](node) end

	local enable, show, restart = steps(w, "upgrade", "Downgrade")
	await_output(a, show.script, ("| +3%.6%.%d+ | +3%.6%.0 |.*"):rep(3))
	enable(a)
	await_output(a, show.script, ("| +3%.6%.%d+ | +3%.5%.0 |.*"):rep(3))
	edit(nodes, "/opt/etcd%-3%.6/", "/opt/etcd-3.5/")
	local leader = w.machines[w:leader "infra1 infra2 infra3"]
	for _, node in ipairs(nodes) do
		if node ~= leader then restart(node) end
	end
	restart(leader)
	await_version "3%.5"
	a.sh "etcd-bootstrap finish --gate --timeout 2m"
	assert.equal(ids, await_cluster(w, a, b, c).ids)
end

local function replace_and_remove(w)
	local nodes <close> = production.boot(w, 4)
	local a, b, c, d = set_up(w, nodes)
	local failed, list = read_runbook(w, "replacing-nodes", "Replace a failed node")
	local reload, gate = table.unpack(failed)
	lose_disk(c)
	await_output(a, "etcd-bootstrap status", "unreachable")
	edit(nodes, "discover = [^\n]+\n", list)
	for _, node in ipairs { a, b } do reload(node) end
	add_node(w, nodes, d)
	gate(b)
	edit(nodes, '{ address = "[%d.]+", state = "dead" }, ', "")
	for _, node in ipairs { a, b, d } do reload(node) end
	await_cluster(w, a, b, d)
	local removed = steps(w, "upgrade", "A new node crashes with the new version")
	await_output(a, removed.script, "%x+removed")

	local launch_first
	launch_first, list = read_runbook(w, "replacing-nodes", "Launch before terminating")
	edit(nodes, "keep = {", "%0 resize = true,")
	edit(nodes, "discover = [^\n]+\n", list)
	for _, node in ipairs { a, b, d } do reload(node) end
	add_node(w, nodes, c)
	launch_first[1](b)
	await_exit(a)
	await_cluster(w, b, c, d)

	steps(w, "replacing-nodes", "Remove a node or shrink the cluster")(d)
	await_exit(d)
	assert.equal("disabled\n", d.sh("systemctl is-enabled etcd-bootstrap", "/", 1))
	await_cluster(w, b, c)
end

local function clear_alarms(w)
	local nodes <close> = production.boot(w, 3)
	local a, b, c = set_up(w, nodes, function()
		edit(nodes, "extra = {", '%0 ETCD_QUOTA_BACKEND_BYTES = "4000000",')
	end)
	local symptom, compact, defrag = steps(w, "nospace", "NOSPACE: database space exceeded")
	await_output(a, "head -c 500000 /dev/zero | etcdctl put filler", "database space exceeded")
	await_output(a, symptom.script, "^alarm NOSPACE")
	compact(a)
	await_output(a, "etcdctl put filler 1", "^OK")
	defrag(a)

	-- Alters a value in one member's database, and raises the alarm as etcd's periodic check would.
	local preview, repair = steps(w, "damaged-data", "Repair the member")
	c.sh "systemctl stop etcd-bootstrap; sed -i s/hello/jello/g /var/lib/etcd/member/snap/db; systemctl start etcd-bootstrap"
	local raise = { action = "ACTIVATE", alarm = "CORRUPT", memberID = w:members(a.name).by[c.address].id }
	assert(cluster.change(w:client(a.name), "/v3/maintenance/alarm", raise, w.tls))
	await_output(a, "etcd-bootstrap status", "alarm CORRUPT")
	await_output(c, "etcd-bootstrap repair || true", "Would move")
	preview(c)
	repair(c)
	a.sh "etcd-bootstrap finish --gate --timeout 2m"
	await_cluster(w, a, b, c)
end

local function enable_authentication(w)
	local nodes <close> = production.boot(w, 3)
	local a, b, c = set_up(w, nodes)
	local guide, keys = production.read(w, "docs/guides/authentication.md")
	assert.equal(13, #guide)
	local password, install, root, application, web_files, web_user, enable, log_in, backup, write, web_read, change,
		disable = table.unpack(guide)
	local function await_new_coordinator()
		a.sh "etcdctl del /etcd-bootstrap/keeper"
		await_output(a, "etcdctl get /etcd-bootstrap/keeper", '"name"')
	end

	-- etcdctl allows 2 s for connecting and logging in, and bcrypt can take longer on a busy host.
	for _, node in ipairs(nodes) do
		node.profile = node.profile .. "export ETCDCTL_DIAL_TIMEOUT=20s ETCDCTL_COMMAND_TIMEOUT=20s\n"
	end
	password(a, w.root)
	edit(nodes, "etcd = {", "%0 " .. keys)
	for _, node in ipairs(nodes) do install(node, w.root) end
	root(a)
	application(a)
	web_files(a, w.root)
	web_user(a, w.root)
	enable(a)
	assert.matches("permission denied", a.sh("etcdctl get greeting", "/", 1))
	log_in(a)
	for _, node in ipairs(nodes) do backup(node) end
	write(b, w.root)
	web_read(b, w.root)
	assert.matches("CommonName", b.sh(replaced(web_read.script, "web%.crt %-%-key web", "client.crt --key client"), w.root))
	local anonymous, login = a.profile, log_in.script:match "export .-\n"
	a.profile = anonymous .. login
	await_new_coordinator()

	lose_disk(c)
	start(c)
	await_output(c, login .. "etcdctl get /app/greeting", "hello")
	a.sh "etcd-bootstrap finish --gate --timeout 2m"

	local old_password = a.sh "cat /etc/etcd/root.password":match "%S+"
	password(a, w.root)
	for _, node in ipairs(nodes) do node.sh("cat root.password >/etc/etcd/root.password", w.root) end
	a.profile = ("%sexport ETCDCTL_USER=root ETCDCTL_PASSWORD=%s\n"):format(anonymous, old_password)
	change(a)
	a.profile = anonymous .. login
	await_new_coordinator()

	disable(a)
	await_cluster(w, a, b, c)
end

local function renew_certificates(w)
	local nodes <close> = production.boot(w, 3)
	local a, b, c = set_up(w, nodes)
	local status = steps(w, "expired-certificates", "Certificates have expired")
	local request, sign, install = steps(w, "expired-certificates", "Your own certificates")
	local sign_expired = replaced(replaced(sign.script, "%-days 365", "-days 0"), "openssl verify[^\n]+", "")
	for _, node in ipairs(nodes) do node.sh(request.script .. sign_expired .. install.script, w.root) end
	await_output(a, status.script, "etcd.tls.cert: [^\n]+ expired")
	for _, node in ipairs { a, b } do
		node.sh(request.script .. sign.script .. install.script, w.root)
	end
	local reissue = "etcd-bootstrap cert node @ . --renew; cp @.crt server.new; cp @.crt peer.new\n"
	c.sh(reissue:gsub("@", c.address) .. install.script, w.root)
	await_output(a, status.script, (" healthy.*"):rep(3))

	local extend = steps(w, "expired-certificates", "The CA certificate")
	local install_ca = ("%s; %s"):format(world.read "docs/runbooks/expired-certificates.md":match "`(install .-)`.-`(systemctl .-)`")
	a.sh(replaced(extend.script, "%-days 3650", "-days 0"), w.root)
	for _, node in ipairs(nodes) do power_off(node) end
	for _, node in ipairs(nodes) do node.sh(install_ca, w.root) end
	for _, node in ipairs(nodes) do await_output(node, "ps -o comm= -C etcd", "etcd") end
	await_output(a, status.script, "etcd.tls.ca: [^\n]+ expired")
	extend(a, w.root)
	for _, node in ipairs(nodes) do node.sh(install_ca, w.root) end
	await_cluster(w, a, b, c)
end

-- Makes a step run through sudo, for an operator with a strict umask.
local function through_sudo(node, step)
	node.sh "echo 'nobody ALL=(root) NOPASSWD: /usr/local/bin/etcd-bootstrap' >/etc/sudoers.d/operator"
	step.script = "umask 077; runuser -u nobody -- sudo -n " .. step.script
	return step
end

-- Runs a runbook's commands for --cluster, once the node has no quorum and sees the others wait.
local function follow(node, diagnose, preview, proceed)
	for _, step in ipairs { diagnose, preview, proceed } do through_sudo(node, step) end
	world.wait(function()
		local output, status = node.try(preview.script)
		return status == 4 and output:find "dry run" and not output:find "does not respond", output
	end, 30, "the preview lists every node", 0.3)
	diagnose(node, "/", 3)
	proceed(node)
end

local function restore_each_node(w, nodes, await_new_cluster)
	local a, b, c = table.unpack(nodes)
	-- The service has never started on the last node, so its directories do not exist.
	for _, node in ipairs(nodes) do lose_disk(node) end
	for _, node in ipairs { a, b } do
		start(node)
		await_output(node, "systemctl show -p SubState etcd-bootstrap", "=start\n")
	end
	local stop, restore, restart, status = table.unpack((production.read(w, "docs/guides/restore.md", "Restoring each node")))
	for _, node in ipairs(nodes) do stop(node) end
	restore(a)
	restore(b)
	c.sh(replaced(restore.script, "\n", " --owner etcd"))
	for _, node in ipairs(nodes) do restart(node) end
	await_new_cluster()
	status(a)

	local _, preview, recover = steps(w, "quorum-lost", "Recover from one survivor")
	power_off(b)
	lose_disk(c)
	start(c)
	await_output(a, "etcd-bootstrap status || echo status $?", "status 3\n$")
	preview(a, "/", 4)
	recover(a)
	await_cluster(w, a, c)
	start(b)
	await_output(b, "systemctl status etcd-bootstrap", "%-%-rejoin")
	steps(w, "quorum-lost", "Rejoin the other survivors")(b)
	await_new_cluster()
end

local function recover_and_restore(w, issued)
	local nodes <close> = production.boot(w, 3)
	local a, b, c = set_up(w, nodes, issued and function() production.issue_certificates(w, nodes) end)
	local seen = { [await_cluster(w, a, b, c).cluster_id] = true }
	local function await_new_cluster()
		local id = await_cluster(w, a, b, c).cluster_id
		assert.is_nil(seen[id])
		seen[id] = true
		a.sh "runuser -u etcd -- etcd-bootstrap backup"
	end

	if issued then restore_each_node(w, nodes, await_new_cluster) end
	for _, node in ipairs(nodes) do lose_disk(node) end
	for _, node in ipairs(nodes) do start(node) end
	follow(a, steps(w, "all-data-lost", "All data lost"))
	await_new_cluster()

	-- One survivor, which is a minority, and two nodes that have lost their disks.
	for _, node in ipairs { b, c } do lose_disk(node) end
	for _, node in ipairs { b, c } do start(node) end
	local diagnose = steps(w, "quorum-lost", "Recover from one survivor")
	follow(a, diagnose, steps(w, "quorum-lost", "If the other nodes are up"))
	await_new_cluster()

	for _, node in ipairs(nodes) do lose_disk(node) end
	for _, node in ipairs(nodes) do start(node) end
	await_output(a, "etcd-bootstrap diagnose", "previous%-cluster")
	edit(nodes, "backup = [^\n]+\n", select(2, read_runbook(w, "all-data-lost", "Restore automatically")))
	for _, node in ipairs(nodes) do node.sh "systemctl restart --no-block etcd-bootstrap" end
	await_new_cluster()

	steps(w, "replacing-nodes", "Remove a node or shrink the cluster")(c)
	await_exit(c)
	await_cluster(w, a, b)
end

local function recover_alone(w)
	local nodes <close> = production.boot(w, 3)
	local a, b, c = set_up(w, nodes)
	local diagnose, preview, recover = steps(w, "quorum-lost", "Recover from one survivor")
	lose_disk(b)
	power_off(c)
	await_output(a, steps(w, "quorum-lost", "If the other nodes are up").script, "too few nodes respond")
	diagnose(a, "/", 3)
	assert.matches("dry run", preview(a, "/", 4))
	recover(a)
	await_cluster(w, a)
	w:must_put(a.name, "written", "alone")

	for _, node in ipairs { b, c } do start(node) end
	await_output(c, "systemctl status etcd-bootstrap", "%-%-rejoin")
	await_cluster(w, a, b)
	steps(w, "quorum-lost", "Rejoin the other survivors")(c)
	steps(w, "quorum-lost", "Bring the other nodes back")(a)
	await_cluster(w, a, b, c)
end

local function undo_delete(w)
	local nodes <close> = production.boot(w, 3)
	local a, b, c = set_up(w, nodes, function() edit(nodes, "every = ", "continuous = 0.5, %0") end)
	local function contents()
		return (a.sh "etcdctl get --prefix /app/ --write-out fields | grep -E '^.(Key|Value)'")
	end
	local every_byte = {}
	for byte = 0, 255 do every_byte[byte + 1] = string.char(byte) end
	for key, value in pairs {
		["/app/" .. table.concat(every_byte)] = table.concat(every_byte):rep(400), ["/app/empty"] = "",
		["/app/a 'b' \"c\" %s \\"] = "--flag \n\n", ["/app/rewritten"] = "old",
	} do
		w:must_put(a.name, key, value)
	end
	w:must_put(a.name, "/app/config", "1")
	a.sh "etcdctl put /app/lock held --lease $(etcdctl lease grant 3600 | cut -d ' ' -f 2); etcdctl put /app/config 1"
	local original = contents()
	a.sh "etcdctl del --prefix /app/; etcdctl put /app/rewritten new"

	local commands = read_runbook(w, "accidental-delete", "Undo an accidental delete")
	assert.equal(2, #commands)
	local find = through_sudo(b, commands[1])
	await_output(b, find.script, "delete .*/app/rewritten")
	local printed = find(b):match ", run: (.-\n)$"
	local point = printed:match "%S+ %-%-to%-index %d+"
	local function at_point(step)
		step.script = replaced(step.script, "NAME %-%-to%-index 4711", point)
		return through_sudo(b, step)
	end
	assert.equal(replaced(printed, " /etc/etcd%-bootstrap.lua", ""), replaced(commands[2].script, "NAME .-4711", point))
	local copy = at_point(commands[2])
	assert.matches("created 5 keys; 1 already exists", copy(b))
	assert.matches("created 0 keys", copy(b))
	assert.equal(replaced(original, '"old"', '"new"'), contents())

	-- One node is off during the rollback, and joins when it returns.
	local old = await_cluster(w, a, b, c).cluster_id
	c.sh "systemctl stop etcd-bootstrap"
	local roll_back = at_point((steps(w, "accidental-delete", "Roll the cluster back")))
	assert(tasks.map({ b, c }, function(node)
		if node == b then return roll_back(b) end
		await_output(a, "ls /var/lib/etcd", "member%.aside")
		start(c)
		return true
	end))
	assert.not_equal(old, await_cluster(w, a, b, c).cluster_id)
	assert.equal(original, contents())
	for _, node in ipairs(nodes) do
		power_off(node) -- find fails if a temporary file is renamed under it
		assert.equal("", node.sh "find /var/lib/etcd /var/lib/etcd.state ! -user etcd")
	end
end

local function repair_backups_and_grow(w)
	local nodes <close> = production.boot(w, 5)
	local a, b, c, d, e = set_up(w, nodes)
	local diagnose, check = steps(w, "job-fails")
	local function await_diagnosis(fails)
		world.wait(function()
			local output = a.try(diagnose.script) .. b.try(diagnose.script) .. c.try(diagnose.script)
			return fails == (output:find "/mnt/etcd%-backups[^\n]*Permission denied" ~= nil), output
		end, 60, "the diagnosis of the backup job", 1)
	end
	local grow, list = production.read(w, "docs/guides/resizing.md", "Grow from three to five")
	local reload, gate = table.unpack(grow)
	a.sh "chmod 0555 /mnt/etcd-backups"
	edit(nodes, 'every = "1h"', 'every = "5s"')
	for _, node in ipairs { a, b, c } do reload(node) end
	await_diagnosis(true)
	a.sh "chmod 0755 /mnt/etcd-backups"
	check(a)
	await_diagnosis(false)

	edit(nodes, "discover = [^\n]+\n", list)
	for _, node in ipairs { a, b, c } do reload(node) end
	for _, node in ipairs { d, e } do add_node(w, nodes, node) end
	gate(a)
	await_cluster(w, a, b, c, d, e)
end

-- The last node recovers while the other two are off, and they return while it is off.
local function end_fork(w)
	local nodes <close> = production.boot(w, 3)
	local a, b, c = set_up(w, nodes)
	local id = await_cluster(w, a, b, c).cluster_id
	local diagnose, rejoin, gate = steps(w, "split-brain")
	for _, node in ipairs { a, b } do power_off(node) end
	await_output(c, "etcd-bootstrap recover", "dry run")
	c.sh "etcd-bootstrap recover --yes"
	w:must_put(c.name, "written", "in the new cluster")
	power_off(c)
	for _, node in ipairs { a, b } do start(node) end
	for _, node in ipairs { a, b } do node.sh "systemctl start etcd-bootstrap" end
	w:must_put(a.name, "written", "in the old cluster")
	c.sh "systemctl start etcd-bootstrap"
	await_output(a, diagnose.script, "are a fork")

	rejoin(c)
	gate(a)
	world.invariant(assert.equal, id, await_cluster(w, a, b, c).cluster_id)
	w:must_get(c.name, "written", "in the old cluster")
end

describe("the runbooks", function()
	world.it("repair failing backups, and grow from three to five", repair_backups_and_grow)
	world.it("end a fork", end_fork)
	world.it("upgrade and downgrade etcd", upgrade_and_downgrade)
	world.it("replace a failed node, launch before terminating, and remove a node", replace_and_remove)
	world.it("clear NOSPACE and CORRUPT", clear_alarms)
	world.it("renew expired certificates and an expired CA certificate", renew_certificates)
	world.it("undo a delete by copying the keys back, and by a rollback", undo_delete)
	world.it("recover quorum while two of three nodes are down", recover_alone)
	world.it("recover quorum and restore backups", recover_and_restore)
	world.it("recover quorum and restore backups with issued certificates", function(w) recover_and_restore(w, true) end)
end)

describe("the authentication guide", function()
	world.it("enables authentication on a running cluster, changes the password and disables it", enable_authentication)
end)
