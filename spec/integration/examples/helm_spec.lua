-- What the Helm chart renders. spec/integration/containers/ installs it.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local helm = require "spec.support.helm"
local json = require "core.json"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local tables = require "util.tables"
local takeover = require "operations.takeover"
local world = require "spec.integration.world"
local yaml = require "core.yaml"

local NAME = "etcd-etcd-bootstrap"
local TLS = { enabled = true, existingSecret = "certificates" }
local AUTH = { enabled = true, existingSecret = "root" }
local MONITORED = { podMonitor = { enabled = true } }
local EVERYTHING = { tls = TLS, auth = AUTH, backup = { enabled = true }, metrics = MONITORED }
local AWKWARD = "a\"b'c\\d\\u0041\\\\e\nf\r\t]] ]=] --[[ {{ .Values }} $(x) é 日本 \u{a0}\u{2028}\u{e0001}\1 # : \\"

local here
before_each(function() here = scratch.new() end)
after_each(function() here:remove() end)

local function pod(objects)
	return objects.StatefulSet.spec.template.spec
end

local function run(argv)
	argv.timeout = 60
	local result = assert(proc.run(argv))
	assert.equal(0, result.status, result.stdout .. result.stderr)
	return result.stdout
end

-- Writes the policy's volume as the kubelet would, and returns the policy's path.
local function mount_policy(objects)
	local volume = tables.find(pod(objects).volumes, "name", "policy").configMap
	local data = objects["ConfigMap/" .. volume.name].data
	for key, text in pairs(data) do
		here:write("policy/" .. (volume.items and tables.find(volume.items, "key", key).path or key), text)
	end
	return here:path "policy/policy.lua"
end

-- Returns the generated policy's table, in which a provider or store is its options with its name as `call`.
local function policy(objects, pod_ip)
	local function recorder(name)
		return function(options)
			options.call = name
			return options
		end
	end
	local env = { os = { getenv = function() return pod_ip end }, kubernetes = { endpoints = recorder "endpoints" },
		tonumber = tonumber }
	for _, name in ipairs { "directory", "s3", "gcs", "azure_blob" } do env[name] = recorder(name) end
	return assert(load(objects.ConfigMap.data["policy.lua"], "policy.lua", "t", env))()
end

describe("the chart's policy", function()
	local CASES = {
		["the defaults"] = {},
		["TLS, authentication and a backup volume"] = EVERYTHING,
		["authentication alone"] = { auth = AUTH },
		["an upgrade"] = { upgrade = { from = "/opt/etcd.old/etcd" }, backup = { enabled = true } },
		["every backup setting"] = { backup = { enabled = true, every = "1h30m", keep = { hourly = 24, weekly = 4 },
			restore = "auto", continuous = "5s", testRestore = "24h", compress = "zstd", encrypt = { "cat" }, decrypt = { "cat" } } },
		["S3"] = { backup = { enabled = true, keep = 5, continuous = true, existingSecret = "keys",
			s3 = { bucket = "backups", prefix = "etcd", region = "eu-west-1", kmsKey = "alias/etcd" } } },
		["GCS"] = { backup = { enabled = true, every = 600, gcs = { bucket = "backups" } } },
		["Azure"] = { backup = { enabled = true, azure = { account = "company", container = "backups" } } },
		["a user's policy and scripts"] = {
			policy = 'local policy = require "chart"\npolicy.keep.verify = require "site.timers".verify\nreturn policy\n',
			scripts = { ["site/timers.lua"] = 'return { verify = "1h" }' },
		},
	}
	for what, values in pairs(CASES) do
		it("passes check --strict with " .. what, function()
			run { world.binary, "check", "--strict", mount_policy(helm.render(values)) }
		end)
	end

	it("compacts and defragments, and takes its size from the StatefulSet", function()
		local p = policy(helm.render {})
		assert.same({ "1h", true }, { p.etcd.extra.ETCD_AUTO_COMPACTION_RETENTION, p.keep.defrag })
		assert.same({ NAME .. "-headless", "cluster.local" }, { p.discover.service, p.discover.domain })
		assert.is_nil(p.size)
	end)

	it("serves the kubelet in the pod's address family", function()
		local objects = helm.render {}
		assert.equal("0.0.0.0:2382", policy(objects, "10.1.2.3").keep.listen)
		assert.equal("[::]:2382", policy(objects, "fd00::3").keep.listen)
	end)

	it("checks a peer by its certificate's name instead of a reverse lookup, with a flag that etcd's version knows", function()
		local p = policy(helm.render { tls = TLS, etcd = { extra = { ETCD_PEER_CERT_ALLOWED_CN = json.null } } })
		assert.equal(("%s-0.%s-headless.prod.svc.cluster.local"):format(NAME, NAME), p.etcd.extra.ETCD_PEER_CERT_ALLOWED_HOSTNAME)
		for version, prefix in pairs { ["3.4.23"] = "--experimental-", ["3.6.4"] = "--experimental-", ["3.7.0"] = "--" } do
			assert.same({ "etcd", prefix .. "peer-skip-client-san-verification" }, p.exec { version = version })
		end
		assert.same({ "etcd" }, p.exec {})
		assert.same({ "etcd" }, p.exec { version = "3.5.0", assumed_version = true }) -- `check` tries it on the installed etcd
	end)

	it("leaves the check of peers to a user who has set it", function()
		for _, name in ipairs { "ETCD_PEER_CERT_ALLOWED_CN", "ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION" } do
			local p = policy(helm.render { tls = TLS, etcd = { extra = { [name] = "true" } } })
			assert.same({ { "etcd" } }, { p.exec, p.etcd.extra.ETCD_PEER_CERT_ALLOWED_HOSTNAME })
		end
	end)

	it("gets any text unchanged", function()
		local p = policy(helm.render { etcd = { token = AWKWARD, extra = { ETCD_CORS = AWKWARD } }, upgrade = { from = '/a"b' },
			backup = { enabled = true, encrypt = { "sh", "-c", AWKWARD }, s3 = { bucket = AWKWARD, prefix = AWKWARD } } })
		assert.same({ AWKWARD, AWKWARD, AWKWARD, AWKWARD, AWKWARD .. "/prod/" .. NAME .. "/", '/a"b' },
			{ p.etcd.token, p.etcd.extra.ETCD_CORS, p.backup.encrypt[3], p.backup.to.bucket, p.backup.to.prefix, p.upgrade.from })
	end)

	it("gets etcd's numbers and booleans as text, and drops a setting that is null", function()
		local extra = { ETCD_QUOTA_BACKEND_BYTES = 8589934592, ETCD_MAX_WALS = 0, ETCD_PRE_VOTE = false, ETCD_RATIO = 0.5,
			ETCD_AUTO_COMPACTION_RETENTION = json.null }
		assert.same({ ETCD_QUOTA_BACKEND_BYTES = "8589934592", ETCD_MAX_WALS = "0", ETCD_PRE_VOTE = "false", ETCD_RATIO = "0.5",
			ETCD_LISTEN_METRICS_URLS = "http://0.0.0.0:2381" }, policy(helm.render { etcd = { extra = extra } }).etcd.extra)
	end)

	it("is replaced by the user's, which is no template, with the scripts beside it", function()
		local texts = { AWKWARD, "return {{ 1 }}\n", "\n  indented\n\n\n", "a\n---\n\tb \n\nc\n", "no newline" }
		for _, text in ipairs(texts) do
			mount_policy(helm.render { policy = text, scripts = { ["a.lua"] = text, ["policies/rules/b.lua"] = text } })
			for _, path in ipairs { "policy.lua", "a.lua", "policies/rules/b.lua" } do
				assert.equal(text, fs.read(here:path("policy/" .. path)))
			end
		end
	end)
end)

describe("the chart", function()
	it("renders the same text twice, without a Secret, and the same objects with Helm 3", function()
		local objects, text = helm.render(EVERYTHING)
		assert.equal(text, select(2, helm.render(EVERYTHING)))
		assert.is_nil(objects.Secret)
		assert.same(objects, (helm.render(EVERYTHING, { conda = "helm3" })))
	end)

	it("has three members, a disruption budget, anti-affinity and resource requests by default", function()
		local objects = helm.render {}
		local set = objects.StatefulSet.spec
		assert.same({ 3, "Parallel", 45 }, { set.replicas, set.podManagementPolicy, set.minReadySeconds })
		assert.same({ maxUnavailable = 1, selector = set.selector }, objects.PodDisruptionBudget.spec)
		assert.same(set.selector,
			pod(objects).affinity.podAntiAffinity.preferredDuringSchedulingIgnoredDuringExecution[1].podAffinityTerm.labelSelector)
		assert.same({ cpu = "100m", memory = "512Mi" }, pod(objects).containers[1].resources.requests)
		assert.equal("true", objects["Service/" .. set.serviceName].spec.publishNotReadyAddresses)
		assert.is_nil(objects["Service/" .. NAME].spec.publishNotReadyAddresses)
	end)

	it("delays readiness on a Kubernetes that ignores minReadySeconds", function()
		for version, delay in pairs { ["1.25.0"] = 45, ["v1.33.5-eks-1"] = 45, ["v1.34.0-gke.1"] = 0, ["1.36.0"] = 0 } do
			assert.equal(delay, pod(helm.render({}, { kubernetes = version })).containers[1].readinessProbe.initialDelaySeconds)
		end
	end)

	it("restarts no pod when replicaCount changes", function()
		local before = helm.render(EVERYTHING)
		for _, count in ipairs { 0, 1, 5 } do
			local values = tables.copy(EVERYTHING)
			values.replicaCount = count
			before.StatefulSet.spec.replicas = count
			assert.same(before, (helm.render(values)))
		end
	end)

	it("gives a surplus pod the time to retire that etcd does not need to stop", function()
		local objects = helm.render { terminationGracePeriodSeconds = 900 }
		assert.same({ true, true }, { policy(objects).discover.scale_down, policy(objects).keep.resize })
		assert.same({ "etcd-bootstrap", "leave", "--if-surplus", "--override", "paused", "--timeout", "780s" },
			pod(objects).containers[1].lifecycle.preStop.exec.command)
	end)

	it("keeps a surplus pod for eight minutes by default, as the guide's own hook does", function()
		local spec, guide = pod(helm.render {}), world.read "docs/guides/kubernetes.md"
		assert.same({ "480s", "8m" }, { spec.containers[1].lifecycle.preStop.exec.command[7], guide:match '"%-%-timeout", "(%w+)"' })
		assert.equal(spec.terminationGracePeriodSeconds, tonumber(guide:match "GracePeriodSeconds` to (%d+)"))
	end)

	it("makes a new pod wait only while a supervisor holds its volume", function()
		local objects = helm.render {}
		local command = pod(objects).initContainers[1].command
		command[3] = command[3]:gsub("/data/", here:path "data/"):gsub("%-%-timeout %d+", "--timeout 0")
		assert.equal("", run(command))
		local state_dir = here:path(policy(objects).etcd.data_dir:sub(2) .. ".state")
		run { "mkdir", "-p", state_dir }
		do
			local _ <close> = assert(takeover.offer(state_dir))
			assert.matches("^waiting for the container", run(command))
		end
		assert.equal("", run(command))
	end)

	it("restarts the pods when the policy or a script changes", function()
		local seen = {}
		for _, values in ipairs { {}, { etcd = { extra = { ETCD_MAX_WALS = 9 } } }, { policy = "a" }, { policy = "b" },
			{ policy = "a", etcd = { token = "t" } }, { scripts = { ["a.lua"] = "a" } }, { scripts = { ["a.lua"] = "b" } } } do
			local checksum = helm.render(values).StatefulSet.spec.template.metadata.annotations["checksum/policy"]
			assert.is_nil(seen[checksum])
			seen[checksum] = true
		end
	end)

	it("changes only the image in the StatefulSet's spec at its next version", function()
		run { "cp", "-r", helm.CHART, here:path "next" }
		run { "sed", "-i", "-E", "s/^(version|appVersion): .*/\\1: 99.0.0/", here:path "next/Chart.yaml" }
		local before = helm.render(EVERYTHING)
		pod(before).containers[1].image = "etcd-bootstrap:99.0.0"
		pod(before).initContainers[1].image = "etcd-bootstrap:99.0.0"
		assert.same(before.StatefulSet.spec, helm.render(EVERYTHING, { chart = here:path "next" }).StatefulSet.spec)
	end)

	it("keeps two releases apart, even if their long names begin alike", function()
		local long = ("a"):rep(52)
		local one, other = helm.render(EVERYTHING, { release = long .. "1" }), helm.render(EVERYTHING, { release = long .. "2" })
		for _, object in ipairs(one) do
			assert.is_nil(other[object.kind .. "/" .. object.metadata.name])
			assert.is_true(#object.metadata.name <= (object.kind == "StatefulSet" and 52 or 63), object.metadata.name)
			local selector = object.spec and (object.spec.selector or object.spec.podSelector)
			if selector then assert.equal(long .. "1", (selector.matchLabels or selector)["app.kubernetes.io/instance"]) end
		end
		for _, apart in ipairs { other, (helm.render(EVERYTHING, { release = long .. "1", namespace = "staging" })) } do
			assert.not_equal(policy(one).etcd.token, policy(apart).etcd.token)
			assert.not_equal(policy(one).backup.to.path, policy(apart).backup.to.path)
		end
	end)

	it("closes only the peer port, to all but its own pods", function()
		local objects = helm.render {}
		local spec, own = objects.NetworkPolicy.spec, objects.StatefulSet.spec.selector
		assert.same({ own, { "Ingress" }, 2 }, { spec.podSelector, spec.policyTypes, #spec.ingress })
		assert.same({ from = { { podSelector = own } }, ports = { { protocol = "TCP", port = 2380 } } }, spec.ingress[1])
		assert.is_nil(spec.ingress[2].from)
		local closed = {}
		for _, protocol in ipairs { "TCP", "UDP", "SCTP" } do
			for port = 1, 65535 do
				local open = tables.any(spec.ingress[2].ports, function(range)
					return range.protocol == protocol and port >= (range.port or 1) and port <= (range.endPort or range.port or 65535)
				end)
				closed[#closed + 1] = not open and protocol .. " " .. port or nil
			end
		end
		assert.same({ "TCP 2380" }, closed)
	end)

	it("passes scheduling, image and storage values on, and keeps text as text", function()
		local toleration, spread = { key = "dedicated", operator = "Exists" }, { maxSkew = 1, topologyKey = "zone" }
		local node_affinity = { requiredDuringSchedulingIgnoredDuringExecution = { nodeSelectorTerms = { { a = "b" } } } }
		local objects = helm.render({
			fullnameOverride = "null", image = { repository = "example.com:5000/etcd", tag = 20270108 },
			imagePullSecrets = { { name = "registry" } }, persistence = { size = "20Gi", storageClass = "-" },
			nodeSelector = { rack = 7 }, tolerations = { toleration }, topologySpreadConstraints = { spread },
			priorityClassName = "1", affinity = { nodeAffinity = node_affinity }, podAntiAffinityPreset = "hard",
			podAnnotations = { note = AWKWARD, id = 123456789012 }, podLabels = { tier = 1 },
			service = { annotations = { note = AWKWARD } }, extraEnv = { { name = "NOTE", value = AWKWARD } },
		}, { release = "123", namespace = "456" })
		local set, spec = objects["StatefulSet/null"], pod(objects)
		local template = set.spec.template.metadata
		assert.same({ "456", "123", "1", "123456789012", "1", { rack = "7" } }, { set.metadata.namespace,
			template.labels["app.kubernetes.io/instance"], template.labels.tier, template.annotations.id, spec.priorityClassName,
			spec.nodeSelector })
		assert.same({ AWKWARD, AWKWARD, AWKWARD }, { template.annotations.note, objects["Service/null"].metadata.annotations.note,
			tables.find(spec.containers[1].env, "name", "NOTE").value })
		assert.same({ { toleration }, { spread }, node_affinity, { { name = "registry" } } },
			{ spec.tolerations, spec.topologySpreadConstraints, spec.affinity.nodeAffinity, spec.imagePullSecrets })
		assert.truthy(spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution)
		assert.equal("example.com:5000/etcd:20270108", spec.containers[1].image)
		assert.same({ accessModes = { "ReadWriteOnce" }, storageClassName = "", resources = { requests = { storage = "20Gi" } } },
			set.spec.volumeClaimTemplates[1].spec)
		local digest = "sha256:" .. ("0"):rep(64)
		assert.equal("etcd-bootstrap@" .. digest, pod(helm.render { image = { digest = digest } }).containers[1].image)
	end)

	it("leaves out what is disabled", function()
		local off, kinds = { enabled = false }, {}
		local objects = helm.render { networkPolicy = off, podDisruptionBudget = off, rbac = { create = false },
			serviceAccount = { create = false, name = "mine" }, backup = { enabled = true, persistence = { existingClaim = "nfs" } },
			metrics = { podMonitor = MONITORED.podMonitor, prometheusRule = off } }
		for i, object in ipairs(objects) do kinds[i] = object.kind end
		assert.same({ "ConfigMap", "Service", "Service", "StatefulSet", "PodMonitor" }, kinds)
		assert.equal("mine", pod(objects).serviceAccountName)
		assert.equal("nfs", tables.find(pod(objects).volumes, "name", "backups").persistentVolumeClaim.claimName)
	end)

	it("takes an object store's credentials from a Secret", function()
		for store, options in pairs { s3 = { bucket = "b" }, azure = { container = "c" } } do
			local objects = helm.render { backup = { enabled = true, existingSecret = "keys", [store] = options } }
			assert.same({ { secretRef = { name = "keys" } } }, pod(objects).containers[1].envFrom)
			assert.is_nil(objects.PersistentVolumeClaim)
		end
		local spec = pod(helm.render { backup = { enabled = true, existingSecret = "keys", gcs = { bucket = "b" } } })
		local file = tables.find(spec.containers[1].env, "name", "GOOGLE_APPLICATION_CREDENTIALS").value
		local mount = tables.find(spec.containers[1].volumeMounts, "mountPath", file:match "(.*)/credentials.json$")
		assert.equal("keys", tables.find(spec.volumes, "name", mount.name).secret.secretName)
	end)

	it("says how to connect and diagnose, and warns if there are no backups", function()
		local notes = helm.notes {}
		assert.matches("http://" .. NAME .. ".prod.svc.cluster.local:2379", notes, 1, true)
		assert.matches("kubectl --namespace prod exec " .. NAME .. "-0 -- etcd-bootstrap diagnose", notes, 1, true)
		assert.matches("There are no backups", notes)
		assert.not_matches("WARNING", helm.notes(EVERYTHING))
		assert.matches("https://", helm.notes(EVERYTHING))
		assert.matches("fewer than three members", helm.notes { replicaCount = 2 })
		assert.not_matches("kubectl", helm.notes { replicaCount = 0 })
	end)
end)

describe("the chart's alerts", function()
	it("are those of examples/alerts.yaml", function()
		assert.equal(fs.read "examples/alerts.yaml", fs.read(helm.CHART .. "/files/alerts.yaml"),
			"copy examples/alerts.yaml to the chart's directory files")
	end)

	it("select only the job of the release's PodMonitor", function()
		local objects = helm.render { metrics = MONITORED }
		local job = tables.find(objects.PodMonitor.spec.podMetricsEndpoints[1].relabelings, "targetLabel", "job").replacement
		local rules, originals = objects.PrometheusRule.spec.groups[1].rules, yaml.decode(fs.read "examples/alerts.yaml").groups[1].rules
		assert.equal(#originals, #rules)
		for _, rule in ipairs(rules) do
			for rest in rule.expr:gmatch "etcd_[%l_]+([^%s,}]*)" do assert.equal(('{job="%s"'):format(job), rest) end
		end

		local function series(name, value) return { series = ('etcd_bootstrap_quorum{job="%s"}'):format(name), values = value } end
		local function test(input, count)
			return { input_series = input, promql_expr_test = { { expr = "count(ALERTS) or vector(0)", eval_time = "5m",
				exp_samples = { { labels = "{}", value = count } } } } }
		end
		run { "promtool", "test", "rules", here:write("test.yaml", json.encode {
			rule_files = { here:write("rules.yaml", json.encode(objects.PrometheusRule.spec)) },
			tests = { test({ series(job, "0x9"), series("other", "1x9") }, 1), test({ series(job, "1x9"), series("other", "0x9") }, 0) },
		}) }
	end)

	it("can be left out by name", function()
		local rule = { disabledAlerts = { "EtcdBackupOld" } }
		local rules = helm.render { metrics = { podMonitor = MONITORED.podMonitor, prometheusRule = rule } }
			.PrometheusRule.spec.groups[1].rules
		assert.is_nil(tables.find(rules, "alert", "EtcdBackupOld"))
		assert.truthy(tables.find(rules, "alert", "EtcdBackupFails"))
	end)
end)

describe("the chart refuses", function()
	for _, case in ipairs {
		{ "replicas=5", "replicas" },
		{ "replicaCount=-1", "replicaCount" },
		{ "terminationGracePeriodSeconds=239", "terminationGracePeriodSeconds" },
		{ "persistence.storageClassName=fast", "storageClassName" },
		{ "persistence.size=8GB", "size" },
		{ "backup.every=hourly", "every" },
		{ "backup.every=0s", "every" },
		{ "backup.keep.monthly=3", "monthly" },
		{ "backup.directory=../other", "directory" },
		{ "etcd.extra.quota-backend-bytes=1", "quota-backend-bytes" },
		{ "etcd.extra.ETCD_MAX_WALS=9007199254740993", "ETCD_MAX_WALS" },
		{ "etcd.extra.ETCD_INITIAL_CLUSTER_STATE=new", "etcd.extra cannot set ETCD_INITIAL_CLUSTER_STATE" },
		{ "auth.password=secret", "password" },
		{ "clusterDomain=a;b", "clusterDomain" },
		{ "fullnameOverride=1st", "set fullnameOverride" },
		{ "tls.enabled=true", "tls.enabled needs tls.existingSecret" },
		{ "auth.enabled=true", "auth.enabled needs auth.existingSecret" },
		{ "serviceAccount.create=false", "needs serviceAccount.name" },
		{ "upgrade.from=/opt/etcd.old/etcd", "upgrade.from needs backup.enabled" },
		{ [[podLabels.app\.kubernetes\.io/instance=other]], "podLabels cannot set app.kubernetes.io/instance" },
		{ [[scripts.policy\.lua=x]], "scripts cannot have policy.lua" },
		{ [[scripts.\.\./a\.lua=x]], "../a.lua" },
		{ "backup.enabled=true,backup.s3.prefix=a", "backup.s3 needs backup.s3.bucket" },
		{ "backup.enabled=true,backup.s3.bucket=a,backup.gcs.bucket=b", "backup.gcs and backup.s3 are set" },
		{ "backup.enabled=true,backup.existingSecret=keys", "backup.existingSecret is for an object store" },
		{ "backup.enabled=true,backup.persistence.accessModes={ReadWriteOnce}", "needs ReadWriteMany" },
		{ "backup.enabled=true,backup.encrypt={age},backup.restore=auto", "need backup.decrypt" },
		{ "metrics.podMonitor.enabled=true,metrics.prometheusRule.disabledAlerts={EtcdOld}", "there is no alert EtcdOld" },
	} do
		it(case[1], function()
			local result = helm.run({ "template", "--set=" .. case[1] }, {})
			assert.equal(1, result.status)
			assert.matches(case[2], result.stderr, 1, true)
		end)
	end
end)
