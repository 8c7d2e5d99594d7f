-- The units and commands of the Docker guide, on a real engine.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cloud = require "spec.integration.cloud"
local cluster = require "spec.integration.cluster"
local engine = require "spec.integration.containers.engine"
local fs = require "core.fs"
local lifecycle = require "spec.integration.lifecycle.lifecycle"
local manual = require "spec.integration.lifecycle.manual"
local on_aws = require "spec.integration.lifecycle.on_aws"
local world = require "spec.integration.world"

local GUIDE, UNIT, POLICY = "guides/docker.md", "/etc/systemd/system/etcd-bootstrap.service", "/etc/etcd/policy.lua"
local START = manual.file(GUIDE, UNIT) .. manual.block(GUIDE, "systemctl enable")
local MOVE_POLICY = "mkdir -p /etc/etcd; mv /etc/etcd-bootstrap.lua " .. POLICY .. "\n" -- lifecycle.lua saves it there
local SUPERVISED = manual.block("guides/supervisor.md", "discover")
local ALONE = manual.save(POLICY, 'return {\n\tdiscover = static { "10.0.0.11" },\n}\n')
local MAIN_PID = "$(docker inspect --format '{{.State.Pid}}' etcd-bootstrap)"

-- Returns a script that adds keys to the policy. Like most editors, sed replaces the file.
local function add_to_policy(keys)
	return manual.save("/tmp/keys", keys .. ",\n") .. ("sed -i '/^return {/r /tmp/keys' %s\n"):format(POLICY)
end

local function state(node)
	return node:run "systemctl show -P ActiveState etcd-bootstrap"
end

local function await_ready(node)
	local request = "curl -so /dev/null -w '%{http_code}' 127.0.0.1:2382/readyz || true"
	world.await_match("^200", function() return node:run(request) end)
end

-- Runs a script, after which etcd must start again. Returns the journal from then on.
local function await_restart(node, script)
	local offset = #node:journal()
	node:run(script)
	return world.await_match("starting an etcd server", function() return node:journal():sub(offset) end)
end

local function restart_after(script)
	return function(life) await_restart(life.nodes[1], script) end
end

local events = {
	unit_restart = restart_after "systemctl restart etcd-bootstrap",
	docker_restart = restart_after "systemctl restart docker",
	docker_crash = restart_after "systemctl kill --signal KILL --kill-whom main docker",
	client_crash = restart_after "systemctl kill --signal KILL --kill-whom main etcd-bootstrap",
	supervisor_crash = restart_after("kill -s KILL " .. MAIN_PID),
	etcd_crash = restart_after("kill -s QUIT " .. MAIN_PID), -- a Go program then exits with status 2, as after a panic
}

-- The second restart stops a container that has only just started.
function events.container_restart(life)
	local node = life.nodes[1]
	node:run "timeout 60 sh -ec 'docker restart etcd-bootstrap; docker restart etcd-bootstrap'"
	await_ready(node)
	assert.equal("active\n", state(node))
end

function events.clean_reboot(life)
	local node = life.nodes[1]
	node:shut_down()
	assert.matches("closed etcd server.*Stopped etcd%-bootstrap%.service.*Stopping docker%.service", node:journal())
	node:power_on()
end

function events.leave(life)
	local node = table.remove(life.nodes)
	life.ids[node.name] = nil
	node:run(manual.block(GUIDE, "etcd-bootstrap leave"))
	world.await_match("^inactive", function() return state(node) end) -- a unit that will restart is "activating"
	node:run "systemctl restart docker"
	assert.equal("inactive\n", state(node))
	node:shut_down()
	node:power_on()
	node:await "Startup finished"
	assert.equal("inactive\n", state(node))
end

function events.upgrade(life)
	local mount = assert(world.read("docs/" .. GUIDE):match "`(%-v /mnt/backups%S*)`")
	for _, node in ipairs(life.nodes) do
		local journal = await_restart(node, engine.load "etcd-bootstrap-upgrade" .. add_to_policy(manual.block(GUIDE, "upgrade ="))
			.. ("sed -i 's|OPTIONS=|&%s |' %s\n"):format(mount, UNIT)
			.. "docker tag etcd-bootstrap-upgrade etcd-bootstrap; systemctl daemon-reload; systemctl restart etcd-bootstrap")
		assert.equal("3.5", journal:match '"starting an etcd server","etcd%-version":"(%d+%.%d+)')
		await_ready(node)
	end
	for _, node in ipairs(life.nodes) do
		world.wait(function()
			local status = cluster.status(life.world:client(node.name))
			return status and status.version:find "^3%.6%."
		end, 60, node.name .. " runs etcd 3.6")
	end
end

local function check_private(node)
	node:await "ready to serve client requests"
	assert.not_matches("accessible to other users", node:journal())
	assert.equal("700\n700\n", node:run "stat -c %a /var/lib/etcd /var/lib/etcd.state")
end

describe("a cluster keeps its data under", function()
	lifecycle.it("the guide's unit for Docker", {
		kind = engine.NODES, policy = SUPERVISED, setup = engine.load "etcd-bootstrap" .. MOVE_POLICY .. START,
		check = check_private, own_events = events,
		events = { "clean_reboot", "reboot_all", "lost_disk", "unit_restart", "container_restart", "docker_restart",
			"docker_crash", "client_crash", "supervisor_crash", "replacement", "leave" },
	})

	lifecycle.it("the guide's drop-in for a separate container", {
		kind = engine.NODES, policy = manual.block("guides/systemd-and-upstart.md", "discover"),
		setup = engine.load("etcd-bootstrap", "etcd-3.6") .. MOVE_POLICY
			.. manual.file(GUIDE, UNIT .. ".d/separate.conf"):gsub("ETCD_IMAGE", "etcd-3.6") .. START,
		check = check_private, own_events = events,
		events = { "clean_reboot", "reboot_all", "lost_disk", "docker_restart", "etcd_crash", "replacement" },
	})

	lifecycle.it("the guide's upgrade of etcd", {
		kind = engine.NODES, policy = SUPERVISED, own_events = events, events = { "upgrade" },
		setup = engine.load "etcd-bootstrap-3.5" .. "docker tag etcd-bootstrap-3.5 etcd-bootstrap\n" .. MOVE_POLICY .. START,
		prepare = function(node)
			local shared = node.world.root .. "/backups"
			assert(fs.mkdir(shared))
			node.options = { "--bind=" .. shared .. ":/mnt/backups" }
		end,
	})
end)

local SKY_UK = [[
[Service]
ExecStart=
ExecStart=/usr/bin/docker run --name etcd-bootstrap $OPTIONS -e "ETCD_BOOTSTRAP_FLAGS=-cloud aws" \
	-e AWS_ENDPOINT_URL -e AWS_EC2_METADATA_SERVICE_ENDPOINT etcd-bootstrap
]]

cloud.describe("a cluster on AWS boots and reboots from", function(it)
	it("the image with ETCD_BOOTSTRAP_FLAGS", on_aws(function(_, c) return c:group("etcd", { desired = 3 })[1].group end, {
		kind = engine.NODES, setup = engine.load "etcd-bootstrap" .. manual.save(UNIT .. ".d/flags.conf", SKY_UK) .. START,
	}))
end)

-- The client of Docker takes longer to start than the container, so this uses the API.
local STOP_AT_ONCE = [[
api() { curl -sSf -X POST --unix-socket /run/docker.sock "$@"; }
container=http://localhost/containers/etcd
docker create --name etcd --network host -v /etc/etcd:/etc/etcd:ro etcd-bootstrap supervise /etc/etcd/policy.lua >&2
for round in 1 2 3 4 5; do
	api $container/start "$container/stop?t=20"
	docker wait etcd
done
]]

describe("the guide's container", function()
	engine.it("stops without SIGKILL right after its start", { "etcd-bootstrap" }, function(node)
		assert.equal(("0\n"):rep(5), node:run(ALONE .. STOP_AT_ONCE))
	end)

	engine.it("makes an existing state directory private, also under an earlier unit", { "etcd-bootstrap" }, function(node)
		node:run(ALONE .. "mkdir -m 0755 /var/lib/etcd.state; mkdir -m 0700 /var/lib/etcd\n"
			.. START:gsub("ExecStartPre=%S*mkdir[^\n]*", ""))
		check_private(node)
	end)

	engine.it("reloads an edited policy, and takes a backup that age and zstd open", { "etcd-bootstrap" }, function(node)
		local backups = "guides/backups.md"
		local function inside(script)
			return node:run(("docker exec -i etcd-bootstrap bash -eo pipefail <<'END'\n%s\nEND"):format(script))
		end
		node:run(ALONE .. START)
		await_ready(node)
		inside "etcdctl put greeting hello"
		node:run [[docker exec etcd-bootstrap age-keygen >/etc/etcd/backup.key
			docker exec etcd-bootstrap age-keygen -y /etc/etcd/backup.key >/etc/etcd/backup.recipients]]
		inside "mkdir /backups"
		local key = manual.block(backups, "encrypt"):match "backup +=%s*%b{}":gsub("s3 %b{}", 'directory { path = "/backups" }')
		node:run(add_to_policy(key))
		world.await_match("has changed since", function() return inside "etcd-bootstrap diagnose || true" end)

		assert.not_matches("has changed since", node:run(manual.block(GUIDE, "systemctl reload")))
		local name = world.await_match("%.db\n", function() return inside "find /backups -name '*.db'" end):match "(%S+)%.db\n"
		assert.matches("^age%-encryption", inside(("head -n 1 %s.db"):format(name)))
		inside("cd /tmp; cp /etc/etcd/backup.key .\n" .. manual.block(backups, "age -d"):gsub("NAME", name)
			.. "grep -q greeting snapshot.db")

		node:run "systemctl stop etcd-bootstrap"
		local report = node:run("set +e\n" .. manual.block(GUIDE, "docker run --rm --network") .. "[ $? = 3 ]")
		assert.matches("/var/lib/etcd: member %x+", report)
	end)
end)
