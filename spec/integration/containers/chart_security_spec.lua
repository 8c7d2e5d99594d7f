-- The Helm chart on real kubelets: mutual TLS and authentication.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local chart = require "spec.integration.containers.chart"
local etcd = require "spec.integration.cluster"
local kubelets = require "spec.integration.containers.kubelets"
local kubernetes = require "spec.integration.containers.kubernetes"
local world = require "spec.integration.world"

local MEMBERS = "etcd-0 etcd-1 etcd-2"
local TLS, AUTH = chart.guide "Mutual TLS", chart.guide "Authentication"

local function assert_refused(release, command, message)
	local status, output = release:try("kubectl exec etcd-1 -- " .. command)
	assert.not_equal(0, status)
	assert.matches(message, output)
end

local function await_backup(release, pod)
	release.ns:wait(function()
		local status, output = release:try(("kubectl exec %s -- etcd-bootstrap backup --timeout 10s"):format(pod))
		return status == 0, output
	end, 60, pod .. " can log in")
end

kubernetes.describe("the chart", function(it)
	it("requires certificates, renews its own without a restart, and replaces a member", function(ns)
		local release = chart.release(ns)
		local writer = release:apply_with_tls()
		assert.matches("^OK\n.*nothing", release:run(chart.guide "Install the chart".sh[2]))
		assert.is_nil((etcd.members(writer.url, { ca = writer.tls.ca })))
		release:run "tar -C pki -c app.crt app.key | kubectl exec -i etcd-1 -- tar -C /tmp -x"
		local curl = ("curl -sS --http1.1 --cacert /secrets/tls/ca.crt https://etcd-0.etcd-headless.%s.svc.cluster.local:2380/version ")
			:format(ns.name)
		assert.matches("etcdserver", release:exec("etcd-1", curl .. "--cert /secrets/tls/tls.crt --key /secrets/tls/tls.key"))
		assert_refused(release, curl .. "--cert /tmp/app.crt --key /tmp/app.key", "bad certificate")

		local pod = ns:get "pods/etcd-0"
		release:run(TLS.sh[1]:match "etcd%-bootstrap cert node.- pki" .. " --renew")
		local renewed = world.read(release.dir .. "/pki/etcd.crt")
		assert(ns:request("PATCH", "secrets/etcd-tls", { stringData = { ["tls.crt"] = renewed } }))
		ns:wait(function()
			local _, served = release:try(("openssl s_client -connect %s:2379 -servername etcd </dev/null"):format(pod.status.podIP))
			return served:find(renewed, 1, true)
		end, 60, "etcd-0 serves the new certificate")

		ns:await_pod("etcd-1", ns:lose_volumes "etcd-1")
		ns:await_members(writer, MEMBERS)
		release:run "kubectl rollout restart statefulset/etcd"
		ns:await_ready "etcd"
		ns:verify(writer)
	end)

	it("enables TLS in a running cluster, and keeps quorum if TLS is switched off again", function(ns)
		local release = chart.release(ns)
		release:apply()
		local plain = ns:writer "etcd"
		local writer = release:apply_with_tls()
		for _, member in ipairs(ns:await_members(writer, MEMBERS).all) do assert.matches("^https://", member.peer) end
		ns:verify(writer)
		plain:stop()
		plain.tls = writer.tls
		world.invariant(assert.same, {}, (plain:missing(writer.url)))

		release:submit { tls = false }
		ns:wait(function()
			local log = ns:get "pods/etcd-2/log"
			return type(log) == "string" and log:find "TLS connections to etcd%-0, etcd%-1 fail", log
		end, 60, "etcd-2 reports that it cannot join")
		ns:verify(writer)
		release:apply(TLS.yaml[1])
		ns:verify(writer)
	end)

	it("enables authentication in a running cluster with TLS, and changes the password", function(ns)
		local release = chart.release(ns, { image = "etcd-bootstrap-3.6" })
		release:set { backup = { enabled = true } }
		local writer = release:apply_with_tls()
		release:run(AUTH.sh[1] .. AUTH.sh[2])
		release:apply(AUTH.yaml[1])
		assert.equal("app\nroot\n", release:exec("etcd-2", "etcdctl user list"))
		writer:stop()
		local stored = release:exec("etcd-0", "etcdctl get --prefix --keys-only k")
		for key in pairs(writer.acked) do world.invariant(assert.truthy, stored:find(key, 1, true), key) end

		release:run "tar -C pki -c app.crt app.key | kubectl exec -i etcd-1 -- tar -C /tmp -x"
		local as_app = "env ETCDCTL_USER= ETCDCTL_CERT=/tmp/app.crt ETCDCTL_KEY=/tmp/app.key etcdctl "
		assert.equal("OK\n", release:exec("etcd-1", as_app .. "put /app/greeting hello"))
		assert_refused(release, as_app .. "put greeting hello", "permission denied")

		release:run("echo second >root.password\n" .. AUTH.sh[3])
		for pod in MEMBERS:gmatch "%S+" do await_backup(release, pod) end
		ns:await_pod("etcd-0", ns:lose_volumes "etcd-0")
		assert.matches("nothing", release:exec("etcd-0", "etcd-bootstrap diagnose"))

		release:exec("etcd-0", "etcdctl auth disable")
		release:apply { auth = false }
		assert.same({}, (writer:missing(writer.url)))
	end)

	it("enables authentication at installation, but not with a password that etcdctl would cut", function(ns)
		local release = chart.release(ns)
		release:run "kubectl create secret generic etcd-root --from-literal='password=two words'"
		release:set { clusterDomain = kubelets.OTHER_DOMAIN, backup = { enabled = true } }
		release:submit(AUTH.yaml[1])
		ns:wait(function() return release:run "kubectl events --for pod/etcd-0":find "has spaces" end, 60, "an event names the fault")

		release:run("kubectl delete secret etcd-root\n" .. AUTH.sh[1])
		ns:await_ready "etcd"
		assert_refused(release, "env ETCDCTL_USER= etcdctl get greeting", "user name is empty")
		assert_refused(release, "etcdctl --user root:wrong get greeting", "authentication failed")
		assert.matches("^OK\n.*nothing", release:run(chart.guide "Install the chart".sh[2]))

		release:run(chart.guide "Backups".sh[1])
		local old = ns:lose_volumes("etcd-0", "etcd-1", "etcd-2")
		ns:wait(function()
			local status, output = release:try(chart.guide "Restoring after all volumes are lost".sh[1])
			return status == 0 and ns:get "pods/etcd-0".metadata.uid ~= old.metadata.uid, output
		end, 60, "the restore succeeds")
		ns:await_ready "etcd"
		assert.equal("hello\n", release:exec("etcd-2", "etcdctl get greeting --print-value-only"))
		assert_refused(release, "env ETCDCTL_USER= etcdctl get greeting", "user name is empty")
	end)
end)
