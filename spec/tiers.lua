-- The tiers of the test suite: their specs, the sources that they guard, and what they need.
--
-- `make test` runs `quick`, and .ci/run adds the tiers with `ci`. The others are the groups of `make test GROUP=NAME`.
-- A spec belongs to the tier with the longest entry that covers it. Jobs start in the order of the entries, so list
-- long ones first. tools/testing/tiers.lua describes the fields.
-- Of the cache, a tier's jobs see only Debian's etcd and what its `needs` lists.
-- SPDX-License-Identifier: MIT

-- Debian 12 has etcd 3.4 itself.
local ETCD_34 = [[$(etcd --version | grep -q ' 3\.4\.' || echo etcd-3.4)]]
local ETCD = { "etcdutl", ETCD_34, "etcd-3.5", "etcd-3.6", "etcd-3.7" }

local function with_etcd(...)
	return table.move(ETCD, 1, #ETCD, select("#", ...) + 1, { ... })
end

-- Repeats specs as root of a user namespace with this many IDs.
local function in_user_namespace(ids, specs)
	return { ("a user namespace with %d ID%s"):format(ids, ids > 1 and "s" or ""),
		("tools/testing/user-namespace %d '/(%s)_spec'"):format(ids, table.concat(specs, "|")) }
end

---@type TestTier[]
return {
	{
		name = "quick", ci = true,
		about = "unit specs, and bootstrap, replacement, leaving, supervision and backup on Debian's etcd",
		specs = {
			"integration/supervisor/supervising", "integration/reconcile/leaving", "integration/reconcile/replacing",
			"integration/backup/schedule", "integration/etcd/protocol",
			"integration/fixtures", "docs/", "config/", "core/", "cli/", "backup/", "cloud/", "etcd/", "facts/", "gate/",
			"history/", "launch/", "operations/", "policies/", "providers/", "reconcile/", "recording/", "registrars/",
			"report/", "restore/", "sdk/", "standing/", "stores/", "supervisor/", "templates/", "testing/", "tls/", "tools/",
			"util/", "script/", "start_guard/", "diagnose/",
		},
	},
	{
		name = "core", ci = true,
		about = "the oracle, and the main job, the supervisor, backup and restore on etcd 3.4 to 3.7",
		needs = { deps = { "core" }, go = with_etcd("metadata-mock", "readers"), python = { "moto" }, conda = { "luals" },
			make = { "testbin" } },
		specs = {
			"integration/etcd/installer", "integration/reconcile/traced", "integration/restore/", "integration/examples/readme",
			"integration/operations/", "integration/cloud/aws", "integration/examples/demo", "integration/examples/guides",
			"integration/supervisor/last_good", "integration/reconcile/killed", "integration/examples/scripts",
			"integration/reconcile/growing", "integration/tls/", "integration/etcd/", "integration/backup/",
			"integration/reconcile/", "integration/supervisor/", "integration/report/", "integration/launch/", "lint/",
			"oracle/", "etcd/storage/installer", "gate/boundary", "history/points/restorable",
			"cli/editor", "etcd/storage/database", "templates/readers", "providers/notices", "providers/dns",
			"registrars/rfc2136", "cloud/dns/manual", "cloud/dns/update", "cloud/aws/identity/files",
			"cloud/rest/clouds_yaml", "config/load", "config/sandbox", "cli/commands/test", "cli/commands/cert",
			"cli/commands/export", "docs/tasks", "backup/archive/archiver", "launch/redaction", "cli/input_files",
			"tools/tools", "launch/sample_output", "integration/incidents/incomplete_data",
			"integration/incidents/other_user", "templates/jobs", "docs/units", "supervisor/jobs/termination_hook",
			"start_guard/guard", "core/links", "tools/runner", "cli/commands/check",
			"providers/kubernetes_scale_down", "testing/cluster", "providers/clouds", "cli/main", "report/tls", "tls/renewal",
			"etcd/certificates", "standing/marker", "restore/recovery/ranking", "cli/commands/init", "recording/record",
			"config/hidden_files", "cloud/aws/identity/secrets", "cli/help", "etcd/storage/partial_loss", "restore/key_copy",
			"standing/orders", "reconcile/approval", "config/store_names", "reconcile/observe/comparison",
			"config/ineffective", "cloud/aws/api/exchange", "report/transcripts", "providers/gcp", "config/legacy",
			"diagnose/checks", "diagnose/alerts", "report/advice_steps",
		},
		commands = {
			in_user_namespace(65536, { "etcd/fstab", "reconcile/replacing", "supervisor/supervising", "backup/schedule",
				"restore/recover", "incidents/other_user", "core/links" }),
			in_user_namespace(1, { "etcd/fstab", "reconcile/replacing", "supervisor/supervising", "backup/schedule" }),
		},
	},
	{
		name = "sanitizers", ci = true, sanitizes = true,
		about = "the specs of the C core under AddressSanitizer and UBSan",
		needs = { deps = { "dns" }, python = { "moto" }, make = { "asan" } },
		specs = { "core/starved", "core/sigv4", "core/dns", "core/task", "core/etcd", "core/http", "core/crypto",
			"core/serve", "core/tls", "core/net" },
	},
	{
		name = "maintenance",
		about = "rollouts, repair, defragmentation, resizing and certificate renewal under a continuous writer",
		needs = { go = { "etcdutl", "etcd-3.7" } },
		sources = { "lua/operations/", "lua/supervisor/", "lua/launch/", "lua/tls/", "lua/etcd/", "lua/policies/",
			"lua/reconcile/", "src/gate/", "spec/integration/maintained.lua", "spec/integration/resizing.lua",
			"lua/cli/surplus_hook.lua" },
		specs = { "integration/operations/rollout", "integration/operations/repair", "integration/operations/defrag",
			"integration/operations/resize", "integration/tls/issued_certificates", "integration/reconcile/nospace_eviction",
			"integration/operations/surplus_hooks" },
	},
	{
		name = "incidents",
		about = "faults of a node or a cluster, and the advice for them, on etcd 3.4 to 3.7",
		needs = { deps = { "chaos", "volumes" }, go = ETCD },
		sources = { "lua/report/", "lua/diagnose/", "lua/supervisor/", "lua/operations/", "lua/etcd/storage/",
			"lua/reconcile/observe/", "lua/restore/", "lua/history/", "lua/standing/", "lua/backup/", "src/gate/" },
		specs = { "integration/incidents/", "integration/restore/first_advice", "integration/report/diagnosing",
			"integration/restore/advice", "integration/restore/restore_test", "integration/supervisor/policy_error" },
	},
	{
		name = "aws",
		about = "the rest of AWS on moto, with the CloudFormation, Terraform and cloud-init examples",
		needs = { deps = { "deploy", "chaos" }, go = { "etcdutl", "metadata-mock" }, python = { "moto" }, conda = { "opentofu" } },
		sources = { "lua/cloud/aws/", "lua/providers/aws", "lua/registrars/aws/", "lua/registrars/route53.lua",
			"lua/registrars/target_group.lua", "src/crypto/", "examples/", "spec/integration/autoscaling",
			"spec/integration/hooked_group.lua", "lua/supervisor/jobs/termination.lua" },
		specs = {
			"integration/examples/dropins", "integration/cloud/machines", "integration/cloud/aws_answers",
			"integration/cloud/cloudformation", "integration/cloud/lifecycle_hooks", "integration/examples/deployment",
			"integration/cloud/termination_hook", "integration/cloud/registrars", "integration/cloud/permissions",
			"integration/cloud/regions", "integration/cloud/cloud", "integration/cloud/any_service",
		},
	},
	{
		name = "providers",
		about = "the other providers, on vcsim, Keystone, Consul, Nomad, BIND and fakes",
		needs = { deps = { "dns" }, go = { "vcsim", "metadata-mock", "etcdutl" }, python = { "moto", "keystone" },
			conda = { "consul", "nomad" } },
		sources = { "lua/providers/", "lua/cloud/", "lua/sdk/", "lua/facts/", "lua/reconcile/observe/" },
		specs = {
			"integration/cloud/contract", "integration/cloud/clouds", "integration/cloud/vsphere",
			"integration/cloud/vsphere_cluster", "integration/cloud/vsphere_tools", "integration/cloud/keystone",
			"integration/cloud/nomad",
			"integration/cloud/consul", "integration/cloud/dns", "integration/reconcile/multihomed",
			"integration/reconcile/affiliation", "integration/reconcile/rejoining",
		},
	},
	{
		name = "stores",
		about = "backup stores on MinIO, Azurite and fake-gcs-server",
		needs = { go = { "etcdutl", "fake-gcs-server" }, conda = { "minio", "node" }, node = { "azurite" } },
		sources = { "lua/stores/", "lua/cloud/aws/", "lua/cloud/rest/" },
		specs = { "integration/backup/stores" },
	},
	{
		name = "kubernetes",
		about = "the Kubernetes provider and a control plane on kube-apiserver, and what the Helm chart renders",
		needs = { deps = { "dns", "prometheus" }, go = { "etcdutl", "etcd-3.5", "etcd-3.6", "etcdctl-3.6" },
			conda = { "kubernetes", "helm", "helm3" } },
		sources = { "lua/providers/kubernetes.lua", "examples/kubernetes", "examples/static-pod.lua", "lua/restore/",
			"docs/guides/", "docs/runbooks/accidental-delete.md", "lua/cli/restore_prefix.lua", "lua/cli/undo_delete.lua",
			"lua/backup/archive/deletion_mark.lua", "lua/etcd/kubernetes_objects.lua", "examples/helm/", "examples/alerts.yaml",
			"tools/publish" },
		specs = { "integration/examples/control_plane", "integration/examples/kubernetes_undo",
			"integration/cloud/kubernetes", "integration/examples/helm", "integration/examples/publish" },
	},
	{
		name = "clients", jobs_per_core = 1,
		about = "Patroni and PostgreSQL under a SQL writer, through maintenance, replacements, a rollback and outages",
		needs = { deps = { "clients", "dns", "systemd" }, go = { "etcdutl", "etcd-3.5", "etcd-3.6" } },
		sources = { "docs/guides/clients.md", "docs/guides/production.md", "docs/runbooks/", "lua/cli/commands/endpoints.lua",
			"lua/reconcile/observe/unlisted_host.lua", "lua/operations/", "lua/registrars/", "lua/restore/", "lua/supervisor/",
			"lua/tls/", "spec/integration/clients/", "spec/integration/production.lua" },
		specs = { "integration/clients/" },
	},
	{
		name = "systemd",
		about = "the service units and the runbooks under systemd",
		needs = { deps = { "systemd" }, go = { "etcdutl", "etcd-3.5", "etcd-3.6", "etcdctl-3.6" } },
		sources = { "tools/packaging/", "examples/etcd.service", "examples/etcd-supervised.service", "lua/supervisor/",
			"lua/cli/", "lua/diagnose/", "docs/guides/", "docs/runbooks/", "examples/custom-templates/", "lua/templates/", "lua/script/template/", "lua/start_guard/",
			"lua/launch/", "spec/integration/production.lua" },
		specs = { "integration/launch/guard_table", "integration/examples/runbooks", "integration/examples/migration", "integration/supervisor/systemd",
			"integration/examples/safety", "integration/examples/templates", "integration/launch/generated_unit",
			"integration/launch/lost_database" },
	},
	{
		name = "lifecycle", jobs_per_core = 1,
		about = "every shipped unit, job and user data on whole nodes, through reboots, a lost disk and a replacement",
		needs = { deps = { "lifecycle" }, debian = { "13 --bootable" }, go = { "metadata-mock" },
			python = { "moto", "ansible" }, conda = { "opentofu" }, make = { "deb", "tar" } },
		sources = { "tools/packaging/", "tools/debian", "examples/", "lua/templates/", "lua/sdk/template.lua", "lua/launch/",
			"lua/script/template/", "lua/start_guard/", "docs/guides/", "docs/reference/supervisor.md", "docs/runbooks/upgrade.md",
			"spec/integration/lifecycle/" },
		specs = { "integration/lifecycle/" },
	},
	{
		name = "containers", jobs_per_core = 1,
		about = "the image, and the guides and files for Docker and Kubernetes, on a real engine and real kubelets",
		needs = { deps = { "containers" }, debian = {}, conda = { "kubernetes", "cluster", "helm", "minio" },
			go = { "etcd-3.6", "metadata-mock" }, python = { "moto" }, make = { "images" } }, -- which builds the roots
		sources = { "Dockerfile", "tools/image", "tools/debian", "tools/packaging/entrypoint", "examples/kubernetes", "examples/helm/",
			"docs/guides/docker.md", "docs/guides/kubernetes.md", "lua/providers/kubernetes.lua", "lua/supervisor/",
			"spec/integration/containers/", "spec/integration/lifecycle/", "examples/compose.yaml" },
		specs = { "integration/containers/" },
	},
	{
		name = "monitoring",
		about = "the alerts and the dashboard on Prometheus, and the status page in a browser",
		needs = { deps = { "prometheus", "browser" }, go = { "etcdutl" } },
		sources = { "lua/report/", "examples/alerts.yaml", "examples/grafana.json" },
		specs = { "integration/report/monitoring", "integration/report/status_page" },
	},
	{
		name = "versions",
		about = "what differs between etcd 3.4 to 3.7, and upgrades from one to the next",
		needs = { go = with_etcd "etcd-3.4" },
		sources = { "src/etcd/", "lua/etcd/", "lua/launch/", "lua/operations/", "lua/supervisor/jobs/upgrade.lua",
			"lua/report/alarms.lua", "lua/supervisor/exit_reasons.lua", "tools/go/etcd", "spec/integration/exits.lua" },
		specs = { "integration/supervisor/exits", "integration/etcd/versions", "integration/operations/upgrade",
			"integration/supervisor/exit_advice", "integration/etcd/wal_tail",
			"integration/report/alarms", "integration/launch/config_keys", "integration/launch/own_guard" },
	},
	{
		name = "endurance",
		about = "a supervisor over thousands of passes, an idle cluster, and hundreds of starts under lock contention",
		needs = { deps = { "metrics" }, go = ETCD },
		sources = { "lua/supervisor/", "lua/etcd/storage/", "src/runtime/", "src/http/", "src/os/" },
		specs = { "integration/supervisor/idle", "integration/supervisor/memory", "integration/etcd/lock_contention" },
	},
	{
		name = "scripts",
		about = "users' exported scripts on real clusters, `simulate` and its model, and the mistakes that `check` catches",
		needs = { deps = { "core" }, go = { "metadata-mock", "readers" } },
		sources = { "lua/policies/", "lua/sdk/", "lua/testing/", "lua/config/", "lua/templates/", "lua/reconcile/",
			"lua/lint/", "lua/cli/commands/check.lua", "lua/cli/commands/simulate.lua", "spec/fixtures/slips/" },
		specs = { "integration/reconcile/simulation", "integration/examples/exported", "cli/commands/simulate",
			"lint/slips", "integration/launch/missing_token", "integration/launch/default_output" },
	},
	{
		name = "compatibility",
		about = "the examples, exported scripts and specs of every release, from git, on the current binary",
		sources = { "lua/policies/", "lua/providers/", "lua/registrars/", "lua/stores/", "lua/templates/", "lua/sdk/",
			"lua/cloud/", "lua/config/", "lua/facts/", "lua/testing/", "lua/util/", "lua/script/", "lua/start_guard/", "docs/", "spec/compatibility/" },
		specs = { "compatibility/" },
	},
	{
		name = "chaos",
		about = "fixed seeds and sequences of every chaos scenario",
		needs = { deps = { "chaos" }, go = ETCD },
		sources = { "tools/chaos/", "src/gate/", "lua/reconcile/", "lua/supervisor/", "lua/operations/", "lua/history/",
			"lua/standing/", "lua/backup/", "lua/restore/", "lua/launch/", "lua/report/", "spec/integration/chaos/",
			"spec/integration/world.lua", "spec/integration/autoscaling", "lua/cloud/aws/", "lua/registrars/aws/",
			"examples/cloudformation", "examples/terraform/" },
		specs = { "integration/chaos/" },
	},
	{
		name = "analysis",
		about = "the static analyzers of C, and every fuzzer for 2 s",
		needs = { deps = { "analysis", "fuzz" } },
		sources = { "src/", "tools/fuzz/" },
		specs = {},
		commands = { { "analyzers", "tools/check analyzers" }, { "fuzzers", "tools/fuzz/run 2" } },
	},
	{
		name = "libraries",
		about = "the C core on conda-forge's newest libcurl, OpenSSL and libxml2, and the refusal of a libcurl with GnuTLS",
		needs = { deps = { "dns" }, python = { "moto" }, conda = { "libcurl", "libxml2", "openssl" } },
		sources = { "src/", "Makefile", "spec/core/", "tools/deps", "tools/libcurl-probe.c", "tools/conda/",
			"tools/testing/newest-libraries" },
		specs = { "tools/libcurl" },
		commands = { { "the newest libcurl and libxml2", "tools/testing/newest-libraries libcurl" },
			{ "the newest OpenSSL", "tools/testing/newest-libraries openssl" } },
	},
	{
		name = "packages",
		about = "the static binaries for x86-64 and arm64, and their packages",
		needs = { deps = { "release", "dns" }, go = ETCD, python = { "moto" }, make = { "dist" } },
		sources = { "src/", "Makefile", "tools/static/", "tools/packaging/", "tools/embed.lua", "tools/go/build",
			"tools/go/etcdutl/", "lua/restore/etcdutl.lua", "spec/core/" },
		specs = { "release/" },
	},
	{
		name = "debian", host_network = true,
		about = "the other Debian release, with clang's sanitizers",
		needs = { deps = { "debian" }, go = with_etcd("etcd-3.4", "metadata-mock", "readers"),
			debian = {} }, -- its jobs build the root that they need
		sources = { "src/", "Makefile", "tools/deps", "tools/debian" },
		specs = {},
		commands = { { "the other Debian release", "tools/testing/other-debian" } },
	},
}
