# Completion for etcd-bootstrap. Generated from lua/cli/definitions.lua by make docs. Do not edit.
# SPDX-License-Identifier: MIT

_etcd_bootstrap() {
	local verb=${COMP_WORDS[1]} previous=${COMP_WORDS[COMP_CWORD - 1]} current=${COMP_WORDS[COMP_CWORD]} offers kind
	# bash splits --name=value into three words.
	[ "$previous" != = ] || previous=${COMP_WORDS[COMP_CWORD - 2]}
	[ "$current" != = ] || current=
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
	[ "$COMP_CWORD" != 1 ] || offers='run finish supervise init check render test simulate modules export lua status plan diagnose endpoints leave evict pause resume restart reload defrag cert backup restore recover repair version help' kind=''
	[ -z "$kind" ] || compopt -o filenames
	mapfile -t COMPREPLY < <(
		compgen -W "$offers" -- "$current"
		case $kind in
		file) compgen -f -- "$current" ;;
		directory) compgen -d -- "$current" ;;
		lua) compgen -f -X '!*.lua' -- "$current"; compgen -d -- "$current" ;;
		esac
	)
}

complete -F _etcd_bootstrap etcd-bootstrap
