#!/bin/sh
# The start guard of a generated job.
#
# Invariant: etcd creates a WAL only for a member's first start, and intact data starts.
#
# The guard is frozen: a set-up that it does not fit gets a unit that calls `run`, not another condition.
#
# A job cannot know what etcd will see at a path, because a drop-in, a wrapper or a container may still mount the
# volume. So the guard lets the command run, and makes etcd exit by itself, in two ways that leave no files behind:
#
#	Without peers, etcd starts only on a WAL. That works at any path, if etcd reads the job's variables.
#	Behind the fence (see etcd/storage/fence.lua), etcd exits. That needs no variables, but only works at this path.
#
# shell_program.lua fills in the @names, applies the "if" comments, and copies what a job needs. A unit would have to
# escape single quotes. Users' scripts include this code, so a function that needs a new variable runs in a subshell.
# SPDX-License-Identifier: MIT
data=@data
wal=@wal
claim=$wal/claim.json
fence_file=$data/proxy
member=@member
record=@record
only_self=@self

# Fails if it cannot save its choice for systemd.
choose_peers() {
	record_claim
	if has_wal; then
		restart_from_wal
	elif has_first_start_claim; then
		allow_first_start
	elif has_never_started; then # if claimed
		report_missing_data # if claimed
		guard_log "If etcd starts anyway, it is unguarded until you repeat that run and reload." # if claimed
	else
		report_missing_data
		make_etcd_exit_without_wal
	fi
}

report_missing_data() {
	guard_log "found no WAL in $wal. If etcd exits, mount the volume."
	guard_log "If the data is lost, stop etcd, and repeat etcd-bootstrap run --no-exec with your policy."
	guard_log "That replaces the member. Then reload and start etcd, and call etcd-bootstrap finish."
}

# Another member's claim is safe only if etcd gets the state that the guard has chosen.
update_fence() {
	remove_fence
	if has_wal || has_own_claim; then
		create_record "$record" # if upstart
		database_is_lost && refuse_lost_database # if needs_database
		return
	elif has_first_start_claim && test "${ETCD_INITIAL_CLUSTER_STATE:-}" = existing; then # if reads_variables
		return # if reads_variables
	elif has_never_started; then # if claimed
		mount_hides_claim || make_etcd_exit_at_fence # if fences_first_start
		return # if spares_first_start
	elif data_is_lost; then # if fences_lost_data
		make_etcd_exit_at_fence # if fences_lost_data
	elif etcd_still_gets_peers; then # if checks_peers
		make_etcd_exit_at_fence # if checks_peers
	else # if always_fences
		make_etcd_exit_at_fence # if always_fences
	fi
}

# etcd would serve only the keys that are in the WAL.
refuse_lost_database() {
	guard_log "$data/member/snap/db is missing or empty, and the WAL lacks some of its keys, so etcd will exit."
	guard_log "Mount the volume, or run etcd-bootstrap diagnose with your policy for the next step."
	make_etcd_exit_at_fence
}

# For a volume that /etc/fstab or a drop-in should have mounted by now. An empty disk could be mounted over the fence
# just before etcd looks, and a drop-in's volume may have no fence.
require_volume() {
	has_wal || has_first_start_claim && return
	has_never_started && return # if fence_suffices
	etcd_still_gets_peers || return 0 # if reads_variables
	mountpoint -q @volume || exit 1 # if requires_volume
	mountpoint -q @holder || exit 1 # if requires_link
}

# A drop-in's ExecStartPre= runs after the guard, and may mount a volume over the fence, or over a claim that the guard
# has accepted. ExecStartPost= may be rewriting the record by now, so an empty one proves nothing.
# The program is found as systemd finds it, and gets the service's PATH without what guard.lua has appended.
update_fence_and_exec() {
	drop_ins_have_run=yes # if awaits_drop_ins
	require_volume # if requires_mount
	if ! has_first_start_claim && test -n "${GUARD_FOUND_CLAIM:-$(grep -s GUARD_FOUND_CLAIM "$record")}"; then
		remove_fence
	else
		update_fence
	fi
	require_lifted_fence # if lifts_fence
	program=$(PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin command -v "$1") || program=$1
	PATH=${PATH%:/usr/bin:/bin}
	shift
	exec "$program" "$@"
}

# Only while systemd has the ExecStart= that examines the disk again.
lift_fence() {
	rm -f "/run/etcd-start-guard.$member"
	grep -qsx "no data" "$fence_file" || return 0
	systemctl show -p ExecStart "$1" | grep -q update_fence_and_exec || return
	touch "/run/etcd-start-guard.$member" && remove_fence
}

# The unit's user may be unable to put the fence back, or to see restored data. At the next start, root sees that data.
require_lifted_fence() {
	test -e "/run/etcd-start-guard.$member" || return 0
	has_wal && test -s "$data/member/snap/db" || has_first_start_claim || test -f "$fence_file" || exit 1
}

# A drop-in or a wrapper may have mounted the volume by now. If a drop-in has replaced ExecStartPre=, the next start gets
# the variables that are saved here.
record_state() {
	choose_peers 2>/dev/null
	has_wal && make_etcd_exit_without_wal
}

# If the claim remains, the first start has failed. A command that has succeeded may have left etcd in the background.
after_stop() {
	record_state
	! has_wal && has_own_claim && rm -f "$record"
	test "$SERVICE_RESULT ${EXIT_CODE:-}" = "success exited" || remove_fence
}

record_wal() {
	has_wal && create_record "$record"
}

# For guard.script, which is the same text in each of a unit's commands.
guard_etcd() {
	found=$record
	if test -n "${SERVICE_RESULT:-}"; then
		after_stop
	elif test -n "${MAINPID:-}"; then
		record_state
	else
		choose_peers || found=
		update_fence
	fi
	test -e "$record" || found=${found:+/dev/null}
	record=$found
}

# Without its data, etcd exits at once. The pause keeps that within the respawn limit, so that a late mount is found.
stay_below_respawn_limit() {
	database_is_lost && sleep 2 # if needs_database
	has_wal && return
	test "$(claimed member_id)" = "$member" && return
	restart_if_job_was_rewritten
	sleep 2
}

# Upstart does not reread a started job, so the job restarts itself once `run` has rewritten it for another member.
restart_if_job_was_rewritten() {
	job=${UPSTART_CONFDIR:-/etc/init}/$UPSTART_JOB.conf
	if test -r "$job" && ! grep -q "$member" "$job"; then
		trap "" HUP
		(sleep 2 && initctl start "$UPSTART_JOB") >/dev/null 2>&1 &
		exit 1
	fi
}

# etcd ignores both variables, unless a mount hides this WAL from it.
restart_from_wal() {
	touch "$record.wal" 2>/dev/null
	if test -f "$fence_file" && ! grep -qsx "no data" "$fence_file"; then
		guard_log "etcd will exit because of $fence_file. etcd-bootstrap run --no-exec names the next step."
	fi
	set_overrides ETCD_INITIAL_CLUSTER_STATE=existing ETCD_INITIAL_CLUSTER="$only_self"
}

allow_first_start() {
	if test "$(claimed kind)" = join; then
		set_overrides ETCD_INITIAL_CLUSTER_STATE=existing
	else
		set_overrides
	fi
	echo GUARD_FOUND_CLAIM=yes 2>/dev/null >>"$record" # if fences_again
}

# etcd parses this list only if it has no WAL. It rejects a path in the URL before it has created any file.
make_etcd_exit_without_wal() {
	set_overrides ETCD_INITIAL_CLUSTER_STATE=existing ETCD_INITIAL_CLUSTER="$only_self@path"
}

# Without the volume, `run` would take the node for empty.
make_etcd_exit_at_fence() (
	create_fence
	grep -qsx "no data" "$fence_file" || return
	remedy="mount it, repeat etcd-bootstrap run --no-exec, and reload"
	guard_log "created the fence $fence_file. If that keeps the job from mounting the volume, $remedy."
)

# A directory that the job may not read can have a WAL. A link that is missing may still be created, or be on
# a volume that the job has yet to mount. It is taken for lost if its target is missing from the same volume.
create_fence() (
	LC_ALL=C stat "$wal/." 2>&1 | grep "Permission denied" && return
	test -d "$data" || return # if may_be_link
	test -d "$data" || ! mountpoint -q @holder || return # if link_on_volume
	test -d "$data" || ! test -d @resolved || return # if link_beside_wal
	test -d "$data" || mountpoint -q @holder || return # if awaits_link
	cd / && enter_directory "$data" 1700 || return
	set -o noclobber
	ls -d proxy || echo "no data" >proxy || rm proxy
) >/dev/null 2>&1

remove_fence() (
	test -f "$fence_file" && grep -qsx "no data" "$fence_file" && rm -f "$fence_file" || return
	directory=$data
	while was_created_by_guard "$directory" && rmdir "$directory" 2>/dev/null; do
		directory=$(dirname "$directory")
	done
)

has_wal() {
	set -- "$wal"/*.wal
	! test -s "$data/member/snap/db" || set -- "$@" "${ETCD_WAL_DIR:-$wal}"/*.wal # if lifts_fence
	test -z "${MAINPID:-}" || set -- "$@" "/proc/$MAINPID/root$wal"/*.wal # if systemd
	for file in "$@"; do
		test -f "$file" && return
	done
}

# Another member's claim to join counts too, because the job that `run` wrote for that member may not be loaded. A claim
# that is older than a WAL was only hidden by a mount. The data of a restore claim is not installed yet.
has_first_start_claim() {
	test -z "$(find @records/ -name "$member*.wal" -newer "$claim" 2>/dev/null)" || return
	test "$(claimed kind)" = join || test "$(claimed kind) $(claimed member_id)" = "founding $member"
}

has_own_claim() {
	has_first_start_claim && test "$(claimed member_id)" = "$member"
}

# The record exists once any job has found the claim, or this one a WAL. A user who cannot keep a record, but may write
# to the data directory, is taken to see it.
has_never_started() {
	! test -e "$record" && ! test -e "$claim" || return
	mkdir -p @records 2>/dev/null && test -w @records && return
	! test -w "$data" && ! test -w "$(dirname "$data")"
}

# `run` was called before this volume was mounted.
mount_hides_claim() (
	mountpoint -q "$data" && return # if one_volume
	directory=@resolved
	volume=@volume
	until mountpoint -q "$directory"; do
		directory=$(dirname "$directory")
		test ${#directory} -gt ${#volume} || return
	done
)

# Otherwise the job may still mount the volume, or etcd may have its WAL elsewhere.
data_is_lost() {
	mountpoint -q @volume || return # if awaits_volume
	! test -e "$data/member/snap/db" # if spares_database
}

# The job may still mount the data's volume, and only onto an empty directory. etcd can take its database from a
# snapshot of the leader.
database_is_lost() {
	has_wal || return
	mountpoint -q @data_volume || return # if awaits_data_volume
	mountpoint -q @data_volume || test -n "${drop_ins_have_run:-}" || return # if awaits_drop_ins
	! ls "$data"/member/snap/*.snap.db >/dev/null 2>&1 || return
	LC_ALL=C stat -c %s "$data/member/snap/db" 2>&1 | grep -Eqx "0|.*: No such file or directory"
}

# systemd has read the record again by now. Upstart's script has yet to withhold the peers, unless it is overridden.
etcd_still_gets_peers() {
	test -n "${ETCD_CONFIG_FILE:-}" && return
	test "${ETCD_INITIAL_CLUSTER:-}" != "$only_self@path" # if unit
	grep -Eqs "^[[:blank:]]*(exec|script)" "${UPSTART_CONFDIR:-/etc/init}/$UPSTART_JOB.override" # if upstart
}

set_overrides() {
	test $# = 0 || export "${@?}"
	create_record "$record"
	printf "%s\n" "$@" 2>/dev/null >"$record"
}

record_claim() {
	test -f "$claim" && create_record "@records/$(claimed member_id)-$(stat -c %Y "$claim")"
}

create_record() {
	test -e "$1" || (mkdir -p @records && touch "$1" && sync "$1" @records) 2>/dev/null
}

# Prints a field of the claim. JSON escapes the quotes in a string, so a token or a name cannot match.
claimed() {
	grep -Eos "\"$1\": *\"[0-9a-z]+" "$claim" | grep -Eo "[0-9a-z]+$"
}

# Another user's link must not lead into a directory of root's. The mode marks the directories that remove_fence deletes.
enter_directory() {
	test "$1" = / || enter_directory "$(dirname "$1")" 1711 || return
	created=$(mkdir -m "$2" "./$(basename "$1")" && echo yes)
	cd -P "./$(basename "$1")" || return
	test "$PWD" = "$1" || test "$(stat -c %u "$OLDPWD")" = 0 || test "$(stat -c %u .)" != 0 || return
	test -z "$created" || test -n "$(ls -A)" || chown "$(stat -c %u:%g ..)" . || true
}

was_created_by_guard() {
	stat -c %a "$1" | grep -Eqx "[13](700|711)"
}

guard_log() {
	printf "%s\n" "$1" >&2
}
