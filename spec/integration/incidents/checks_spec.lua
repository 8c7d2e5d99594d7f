-- The tests of `diagnose` on real faults. In each case, an operator follows its first step.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local json = require "core.json"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local private_network = require "spec.integration.private_network"
local proc = require "core.proc"
local serve = require "core.serve"
local systemd = require "spec.integration.systemd"
local tables = require "util.tables"
local world = require "spec.integration.world"

local function closing(f) return setmetatable({}, { __close = f }) end

local function diagnose(w, name, options)
	options = tables.copy(options)
	options[1], options.policy = "--json", { keep = ("{ listen = %q }"):format(w:address(name) .. ":2382") }
	local run = w:beside(name, "diagnose", options)
	local status = run:exit(30)
	return assert(json.decode(run:stdout())), status
end

local function await_first_advice(w, name, pattern, options)
	local report
	world.await_match(pattern, function()
		report = diagnose(w, name, options)
		return report.advice[1]
	end)
	return report
end

local function failed(report)
	local names = {}
	for i, check in ipairs(tables.filter(report.checks, function(one) return one.result == "failed" end)) do
		names[i] = check.name
	end
	return table.concat(names, " ")
end

local function follow(report)
	world.succeed("sh", "-c", (assert(report.advice[1]:match "run `([^`]*)`")))
end

local function filter(w, name, rule)
	local argv = w.network:wrap(w:address(name))
	table.insert(argv, "nft")
	table.insert(argv, ("flush ruleset\ntable ip f {\nchain i {\ntype filter hook input priority 0\n%s\n}\n}"):format(rule))
	world.succeed(table.unpack(argv))
end

describe("diagnose", function()
	world.it("passes every test on a healthy cluster with TLS, and leaves no file and no warning behind", function(w)
		pki.self_issuing(w)
		kept.founded(w, "a b c")
		local data, logged = w:machine "a".data, #w:machine "b".run:log()
		local function files() return { fs.list(data), fs.list(data .. ".state") } end
		local before = world.wait(function()
			local listed = files()
			return not tables.any(listed[2], function(name) return name:find "^%.etcd%-bootstrap%." end) and listed
		end, 30, "the supervisor has no temporary file")
		local report, names = await_first_advice(w, "a", "^nothing"), {}
		for i, check in ipairs(report.checks) do
			assert.equal(check.name == "inbound" and "not tested" or "ok", check.result, check.name .. ": " .. check.detail)
			names[i] = check.name
		end
		assert.equal("service supervisor program disk-space disk-access disk-write port port peer peer-tls peer-clock peer "
			.. "peer-tls peer-clock inbound cpu etcd-leader etcd-lag etcd-alarms etcd-fsync etcd-leader-changes", table.concat(names, " "))
		world.await_same(before, files)
		assert.not_matches("rejected connection", w:machine "b".run:log():sub(logged))

		local env = { LD_PRELOAD = "/usr/$LIB/faketime/libfaketime.so.1", FAKETIME_DONT_FAKE_MONOTONIC = "1", NO_FAKE_STAT = "1" }
		for _, offset in ipairs { "+90s", "+400d" } do -- the certificates look expired with the second
			env.FAKETIME = offset
			await_first_advice(w, "a", "^the clock of b, c is %w+ behind this node's; set the clock on this node", { env = env })
		end
		kept.stop_all(w, "a b c")
	end)

	world.it("finds a frozen volume, although its own write blocks for good", function(w)
		local data, image = w:machine "c".data, w.root .. "/volume"
		world.succeed("sh", "-ec", 'mkdir "$0"; truncate -s 500M "$1"; /usr/sbin/mkfs.ext4 -q "$1"; mount -o loop "$1" "$0"', data, image)
		local _ <close> = closing(function()
			proc.run { "/usr/sbin/fsfreeze", "--unfreeze", data, timeout = 20 }
			world.succeed("umount", "-l", data)
		end)
		w:machine "c".data = data .. "/etcd"
		kept.founded(w, "a b c")
		world.succeed("/usr/sbin/fsfreeze", "--freeze", data)
		w:must_put("a", "k", "v")
		local report = await_first_advice(w, "c", "^the disk of %S+ is stalled")
		assert.not_matches("firewall", table.concat(report.advice))
		assert.not_matches("member away", table.concat(report.advice))
		assert.matches("cause is unknown here.*on its node", await_first_advice(w, "a", "c is unhealthy").advice[1])
		follow(report)
		await_first_advice(w, "c", "^nothing")
		assert.same({ "etcd", "etcd.state", "lost+found" }, fs.list(data))
		kept.stop_all(w, "a b c")
	end)

	world.it("tells packet loss, a firewall and a wrong MTU from a suspended etcd", function(w)
		local _ <close> = private_network.attach(w)
		kept.founded(w, "a b c")
		filter(w, "c", "iifname eth0 tcp dport 2380 tcp flags syn limit rate over 20/second burst 5 packets drop")
		assert.equal("ok", tables.find(diagnose(w, "a").checks, "subject", "c").result)
		filter(w, "c", "iifname eth0 ip saddr != 10.77.255.254 numgen random mod 100 < 35 drop")
		local function advice(name) return table.concat(diagnose(w, name).advice, "\n") end
		world.await_match("this node and a, b; repair the network link on this node", function() return advice "c" end)
		await_first_advice(w, "a", "this node and c, but not to its other peers; repair the network link on c")

		for verdict, word in pairs { drop = "drops", ["reject with tcp reset"] = "rejects" } do
			filter(w, "c", "tcp dport 2379 " .. verdict)
			await_first_advice(w, "c", ("^a firewall on this node %s connections to http://%s:2379, http://127.0.0.1:2379;")
				:format(word, w:address "c"))
		end
		filter(w, "c", "iifname eth0 tcp dport 2380 drop")
		await_first_advice(w, "c", "do not get through to port 2380 of this node; allow TCP port 2380")
		filter(w, "c", "iifname eth0 meta length > 1400 drop")
		w:must_put("a", "k", ("x"):rep(20000))
		await_first_advice(w, "c", "^only small packets get through between this node and a, b; correct the MTU on this node")
		filter(w, "c", "")
		kept.kill(kept.child(w, "c"), "STOP")
		local report = await_first_advice(w, "c", "^a signal has suspended etcd")
		assert.matches("connected, but no response", tables.find(report.checks, "name", "port").detail)
		follow(report)
		await_first_advice(w, "c", "^nothing")
		kept.stop_all(w, "a b c")
	end)

	world.it("finds a password that etcd no longer accepts", function(w)
		local file = w.root .. "/password"
		world.write(file, "first")
		w.etcd.user, w.etcd.password_file = "'root'", ("%q"):format(file)
		w:founded "a"
		assert.equal("ok", tables.find(diagnose(w, "a").checks, "name", "etcd-login").result) -- authentication is off
		for _, words in ipairs { "user add root:first", "user grant-role root root", "auth enable" } do
			world.succeed("sh", "-c", ("etcdctl --endpoints=%s %s"):format(w:client "a", words))
		end
		assert.equal("", failed(diagnose(w, "a")))
		world.write(file, "second")
		await_first_advice(w, "a", "login as root was rejected; check the policy key `etcd.user` and the password in")
		w:stop "a"
	end)

	world.it("finds a program that the next start cannot run, and a process that has taken a port", function(w)
		local path, etcd = w.root .. "/etcd", world.succeed("sh", "-c", "command -v " .. world.etcd):gsub("%s+$", "")
		local function install(script) world.succeed("sh", "-ec", 'rm -f "$0"; ' .. script, path, etcd) end
		install 'cp "$1" "$0"'
		w.policy.exec = ("{ %q }"):format(path)
		kept.founded(w, "a")
		for script, pattern in pairs { [":"] = "was not found", ['install -m 644 "$1" "$0"'] = "chmod %+x",
			['head -c 100000 "$1" >"$0"; chmod +x "$0"'] = "does not run" } do
			install(script)
			local report, status = diagnose(w, "a")
			assert.matches("^etcd is running, but its next start is at risk: .*" .. pattern, report.advice[1])
			assert.same({ "program", 0, {} }, { failed(report), status, report.problems })
		end
		install 'cp "$1" "$0"'
		kept.stop_all(w, "a")
		local squatter = w:process("squatter", { "python3", "-m", "http.server", "--bind", w:address "a", "2379" })
		await_first_advice(w, "a", ("^etcd cannot listen at %s, because python.- %%(process %%d+%%) does"):format(w:client "a"))
		squatter:kill "KILL"
		squatter:exit()
		local _ <close> = assert(serve.listen { address = w:address "a", port = 2380, bodies = {} }) -- as `run` does
		assert.not_matches("port", failed(diagnose(w, "a")))
	end)

	world.it("names the setting that hides the data from the packaged unit", function(w)
		local dir, unit = w:machine "a".dir, "etcd-bootstrap.service"
		world.succeed("mkdir", "-p", ("%s/units/%s.d"):format(dir, unit), dir .. "/home")
		world.write(dir .. "/units/" .. unit, world.read("tools/packaging/" .. unit))
		local etcd = world.succeed("sh", "-c", "command -v " .. world.etcd):gsub("%s+$", "")
		local enter = systemd.boot(w, "a", etcd)
		local function sh(script) assert.equal(0, enter("sh", "-ec", script).status, script) end
		local function configure(data)
			world.write(dir .. "/etc/etcd-bootstrap.lua", ([[return { discover = static { { id = "a", address = %q }, self = "a" },
				exec = { %q }, etcd = { data_dir = %q }, state_dir = "/var/lib/etcd.state", keep = { listen = "%s:2382" } }]])
				:format(w:address "a", "/usr/local/bin/" .. etcd:match "[^/]+$", data, w:address "a"))
		end
		local function await_step(pattern)
			return world.await_match("^  1%. [^\n]*" .. pattern, function()
				return enter("/usr/local/bin/etcd-bootstrap", "diagnose").stdout:match "what to do:\n(.*)"
			end)
		end
		configure "/var/lib/etcd"
		sh(("mount --bind %s/home /home; systemctl daemon-reload; systemctl start %s"):format(dir, unit))
		w:must_put("a", "k", "v")
		configure "/home/etcd"
		sh(("systemctl stop %s; mv /var/lib/etcd /home; systemctl start --no-block %s"):format(unit, unit))
		local line = await_step "hides /home/etcd from the service with ProtectHome=yes":match "and `(%w+=%w+)`"
		world.write(("%s/units/%s.d/home.conf"):format(dir, unit), "[Service]\n" .. line .. "\n")
		sh("systemctl daemon-reload; systemctl restart " .. unit)
		w:must_get("a", "k", "v")

		sh("systemctl stop " .. unit)
		await_step "start the service"
		w:stop "a"
	end)
end)
