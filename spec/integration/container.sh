#!/bin/bash
# container.sh DIR COMMAND... - runs a command as process 1 of its own namespaces and cgroup, until it exits or this
# script gets SIGTERM. Writes its process ID to DIR/pid. Exits with 125 if that is not permitted.
# SPDX-License-Identifier: MIT
set -eu
dir=$1
shift

cannot() {
	echo "container.sh: no container can be started here: $*" >&2
	exit 125
}

unshare --mount --pid --fork --cgroup --uts --ipc true 2>/dev/null || cannot "no rights to unshare"
[ -n "${OWN_MOUNTS:-}" ] || OWN_MOUNTS=1 exec unshare --mount "$0" "$dir" "$@"

# A group for it, out of which it does not see.
mkdir -p "$dir/cgroup"
mount -t cgroup2 cgroup2 "$dir/cgroup" 2>/dev/null || cannot "no cgroup2"
here=$dir/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)
group=$(mktemp -d "$here/etcd-bootstrap-XXXXXX" 2>/dev/null) || cannot "no rights to make a cgroup"
chmod 0755 "$group"
# shellcheck disable=SC2317 # the trap calls it
leave() {
	[ -z "${!:-}" ] || pkill -KILL -P $! || kill -KILL $! 2>/dev/null || true
	wait
	echo $$ >"$here/cgroup.procs"
	find "$group" -depth -type d -exec rmdir {} \;
}
trap leave EXIT
trap 'exit 0' TERM
echo $$ >"$group/cgroup.procs"

unshare --mount --pid --fork --kill-child --mount-proc --cgroup --uts --ipc "$@" &
until pgrep -P $! >"$dir/pid.new"; do
	kill -0 $! || cannot "it has ended"
	sleep 0.05
done
mv "$dir/pid.new" "$dir/pid"
wait
