#!/bin/bash
# systemd.sh DIR PROGRAM... - a systemd as process 1 of its own namespaces, until TERM.  It sees this machine's files, but
# /etc, /run, /var/lib and /usr/local are below DIR, with these programs in its bin.  Its units are those in DIR/units.
# It also reads drop-ins from its own /run/systemd/system.
# DIR/pid names it when it is there.  Exit 125: there are no rights here, or no cgroups.
# SPDX-License-Identifier: MIT
set -eu
dir=$1
shift

[ -x /lib/systemd/systemd ] || { echo "systemd.sh: systemd is not installed" >&2 && exit 125; }
[ $$ = 1 ] || exec "$(dirname "$0")/container.sh" "$dir" "$0" "$dir" "$@"

mkdir -p "$dir/run/lock" "$dir/var/lib" "$dir/usr/local/bin"
cp -a /etc "$dir"
cp "$@" "$dir/usr/local/bin"
grep -q ^etcd: /etc/passwd || echo "etcd:x:987:987::/var/lib/etcd:/usr/sbin/nologin" >>"$dir/etc/passwd"
grep -q ^etcd: /etc/group || echo "etcd:x:987:" >>"$dir/etc/group"
# An unlisted volume would make the service keep a record of it in /var/tmp, which is the host's.
echo "$dir/var/lib /var/lib none bind" >"$dir/etc/fstab"
for unit in basic sysinit shutdown network-online; do cp "/lib/systemd/system/$unit.target" "$dir/units"; done
# A journal that is kept below DIR/run, and takes nothing from the host's kernel.
printf '[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\n' >"$dir/etc/systemd/journald.conf"
echo 0123456789abcdef0123456789abcdef >"$dir/etc/machine-id"
cp /lib/systemd/system/systemd-journald.socket "$dir/units"
printf '[Unit]\nDefaultDependencies=no\nRequires=systemd-journald.socket\n[Service]\n%s\nStandardOutput=null\n%s\n' \
	ExecStart=/lib/systemd/systemd-journald PrivateNetwork=yes >"$dir/units/systemd-journald.service"

[ -d /sys/fs/cgroup ] || mount -t sysfs sysfs /sys
umount -l /sys/fs/cgroup 2>/dev/null || true
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount --bind /proc/sys /proc/sys
mount -o remount,bind,ro /proc/sys
for place in etc run var/lib usr/local; do mount --bind "$dir/$place" "/$place"; done
export container=other SYSTEMD_UNIT_PATH="$dir/units:/run/systemd/system" SYSTEMD_GENERATOR_PATH="$dir/none"
exec /lib/systemd/systemd --system --unit=basic.target --show-status=no --log-target=console </dev/null
