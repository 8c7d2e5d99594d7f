#compdef etcd-bootstrap
# Completion for etcd-bootstrap. Generated from lua/cli/definitions.lua by make docs. Do not edit.
# SPDX-License-Identifier: MIT

_etcd-bootstrap() {
	local verb=$words[2] previous=$words[CURRENT-1] current=$words[CURRENT] offers kind
	local -a described=(
		'run:bootstrap or join the cluster, and write etcd'\''s configuration'
		'finish:promote the local learner and update DNS or load balancers'
		'supervise:run etcd as a child process and maintain the cluster'
		'init:print a production policy (configuration file) to start from'
		'check:validate a policy file offline'
		'render:print the etcd configuration for a sample node'
		'test:run a policy'\''s unit tests with the Lua test runner busted'
		'simulate:test a policy against random failures in a simulated cluster'
		'modules:list the built-in Lua scripts and your overrides of them'
		'export:copy a built-in script for editing'
		'lua:run a Lua file, or open an interactive prompt'
		'status:show members, instances, and DNS or load balancer entries'
		'plan:show what the run command would do next, and why'
		'diagnose:explain what is wrong and how to recover'
		'endpoints:print the client URLs, or settings for etcdctl or kubeadm'
		'leave:remove this node'\''s member from the cluster'
		'evict:remove the members of dead nodes from the cluster'
		'pause:stop this node'\''s membership changes and maintenance'
		'resume:let a paused node continue'
		'restart:restart this node'\''s etcd when that is safe'
		'reload:make the running supervisor reload the policy'
		'defrag:defragment every member and clear a NOSPACE alarm'
		'cert:create a CA, or a client or node certificate'
		'backup:take, list, verify or export backups'
		'restore:restore the cluster, this node or deleted keys from a backup'
		'recover:create a new cluster from this node after quorum loss'
		'repair:rebuild this node'\''s member from the other members'
		'version:print the version'
		'help:list the commands, or describe one'
	)
	if (( CURRENT == 2 )); then
		_describe -t commands command described
		return
	fi
	case "$verb,$previous,$current" in
	restore,--override,*) offers='--cluster --prefix --yes --cancel --to-time --to-revision --to-index --allow-mismatch --etcd --token --aside --owner --drill --min-revision --timeout --override --set --path --log-level --log-format --help' kind='' ;;
	backup,--replay,*) offers='--list --verify --replay --changes --prefix --since --export --from --to-time --to-revision --to-index --allow-mismatch --etcd --json --timeout --set --path --log-level --log-format --help' kind='' ;;
	restore,--prefix,*) offers='--cluster --prefix --yes --cancel --to-time --to-revision --to-index --allow-mismatch --etcd --token --aside --owner --drill --min-revision --timeout --override --set --path --log-level --log-format --help' kind='' ;;
	restore,--yes,*) offers='--cluster --prefix --yes --cancel --to-time --to-revision --to-index --allow-mismatch --etcd --token --aside --owner --drill --min-revision --timeout --override --set --path --log-level --log-format --help' kind='' ;;
	*,--timeout,*) offers='' kind='' ;;
	*,--output,*) offers='' kind='file' ;;
	*,--override,*) offers='paused version one-at-a-time foreign-cluster incomplete-list desired-size leaving roll-call claim survivors marker superseded previous-cluster not-proven-dead quorum-after pending resize one-repair repair-needed' kind='' ;;
	*,--override,*) offers='cannot-join' kind='' ;;
	*,--record,*) offers='' kind='directory' ;;
	*,--replay,*) offers='' kind='directory' ;;
	*,--trace,*) offers='' kind='file' ;;
	*,--member,*) offers='' kind='' ;;
	*,--verify,*) offers='' kind='' ;;
	*,--prefix,*) offers='' kind='' ;;
	*,--prefix,*) offers='' kind='' ;;
	*,--since,*) offers='' kind='' ;;
	*,--export,*) offers='' kind='file' ;;
	*,--from,*) offers='' kind='' ;;
	*,--to-time,*) offers='' kind='' ;;
	*,--to-revision,*) offers='' kind='' ;;
	*,--to-index,*) offers='' kind='' ;;
	*,--etcd,*) offers='' kind='' ;;
	*,--token,*) offers='' kind='' ;;
	*,--min-revision,*) offers='' kind='' ;;
	*,--owner,*) offers='' kind='' ;;
	*,--as,*) offers='founder joiner restarted standby' kind='' ;;
	*,--runs,*) offers='' kind='' ;;
	*,--seed,*) offers='' kind='' ;;
	*,--nodes,*) offers='' kind='' ;;
	*,--zones,*) offers='' kind='' ;;
	*,--within,*) offers='' kind='' ;;
	*,--format,*) offers='urls hosts env kubeadm' kind='' ;;
	*,--for,*) offers='kubernetes' kind='' ;;
	*,--lifetime,*) offers='' kind='' ;;
	*,--set,*) offers='' kind='' ;;
	*,--path,*) offers='' kind='directory' ;;
	*,--log-level,*) offers='debug info warn error' kind='' ;;
	*,--log-format,*) offers='text json journald' kind='' ;;
	run,*,-*) offers='--timeout --output --no-exec --override --record --trace --set --path --log-level --log-format --help' kind='' ;;
	finish,*,-*) offers='--timeout --gate --override --record --trace --set --path --log-level --log-format --help' kind='' ;;
	supervise,*,-*) offers='--timeout --output --override --record --trace --set --path --log-level --log-format --help' kind='' ;;
	init,*,-*) offers='--for --help' kind='' ;;
	init,*) offers='aws azure consul digitalocean gcp hetzner kubernetes openstack srv static vsphere' kind='' ;;
	check,*,-*) offers='--output --strict --set --path --log-level --log-format --help' kind='' ;;
	render,*,-*) offers='--as --output --json --set --path --log-level --log-format --help' kind='' ;;
	test,*,-*) offers='--path --help' kind='' ;;
	simulate,*,-*) offers='--runs --seed --nodes --zones --within --override --json --set --path --log-level --log-format --help' kind='' ;;
	modules,*,-*) offers='--luarc --busted --set --path --log-level --log-format --help' kind='' ;;
	export,*,-*) offers='--help' kind='' ;;
	export,*) offers='policies.cautious policies.rules.bootstrap policies.rules.certificate policies.rules.data policies.rules.defrag policies.rules.eviction policies.rules.join policies.rules.promotion policies.rules.repair policies.rules.resize policies.rules.restart_hung policies.rules.restore policies.rules.rollout policies.standby policies.steady providers.all_of providers.aws providers.aws.discovery providers.aws.roster providers.azure providers.command providers.consul providers.digitalocean providers.gcp providers.hetzner providers.kubernetes providers.linode providers.names providers.nomad providers.openstack providers.provider providers.srv providers.static providers.static.hostnames providers.vsphere registrars.aws.in_service registrars.aws.ingress registrars.cloud_dns registrars.hosts registrars.rfc2136 registrars.route53 registrars.target_group stores.azure_blob stores.azure_blob.credentials stores.azure_blob.request stores.common.objects stores.directory stores.file stores.gcs stores.s3 templates.docker templates.env templates.flags templates.json templates.shell templates.static-pod templates.systemd templates.systemd-unit templates.upstart templates.yaml' kind='' ;;
	lua,*,-*) offers='--replay --path --help' kind='' ;;
	status,*,-*) offers='--json --timeout --record --replay --trace --set --path --log-level --log-format --help' kind='' ;;
	plan,*,-*) offers='--explain --facts --json --timeout --output --override --record --replay --trace --set --path --log-level --log-format --help' kind='' ;;
	diagnose,*,-*) offers='--all --json --timeout --override --record --replay --trace --set --path --log-level --log-format --help' kind='' ;;
	endpoints,*,-*) offers='--format --timeout --set --path --log-level --log-format --help' kind='' ;;
	leave,*,-*) offers='--if-surplus --timeout --override --record --trace --set --path --log-level --log-format --help' kind='' ;;
	evict,*,-*) offers='--member --timeout --override --record --trace --set --path --log-level --log-format --help' kind='' ;;
	pause,*,-*) offers='--set --path --log-level --log-format --help' kind='' ;;
	resume,*,-*) offers='--set --path --log-level --log-format --help' kind='' ;;
	restart,*,-*) offers='--timeout --set --path --log-level --log-format --help' kind='' ;;
	reload,*,-*) offers='--timeout --set --path --log-level --log-format --help' kind='' ;;
	defrag,*,-*) offers='--timeout --set --path --log-level --log-format --help' kind='' ;;
	cert,*,-*) offers='--lifetime --renew --no-common-name --help' kind='' ;;
	cert,*) offers='ca client node' kind='' ;;
	backup,*,-*) offers='--list --verify --replay --changes --prefix --since --export --from --to-time --to-revision --to-index --allow-mismatch --etcd --json --timeout --set --path --log-level --log-format --help' kind='' ;;
	restore,*,-*) offers='--cluster --prefix --yes --cancel --to-time --to-revision --to-index --allow-mismatch --etcd --token --aside --owner --drill --min-revision --timeout --override --set --path --log-level --log-format --help' kind='' ;;
	restore,*) offers='latest' kind='file' ;;
	recover,*,-*) offers='--cluster --yes --rejoin --timeout --override --set --path --log-level --log-format --help' kind='' ;;
	repair,*,-*) offers='--yes --timeout --override --set --path --log-level --log-format --help' kind='' ;;
	version,*,-*) offers='--json --help' kind='' ;;
	help,*,-*) offers='--help' kind='' ;;
	help,*) offers='run finish supervise init check render test simulate modules export lua status plan diagnose endpoints leave evict pause resume restart reload defrag cert backup restore recover repair version help' kind='' ;;
	*) offers='' kind='lua' ;;
	esac
	[[ -z $offers ]] || compadd -- ${=offers}
	case $kind in
	file) _files ;;
	directory) _directories ;;
	lua) _files -g '*.lua' ;;
	esac
}

_etcd-bootstrap "$@"
