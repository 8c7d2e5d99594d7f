# Sets etcd_bootstrap_host to the host's address and to the result of each test below. It changes nothing.
---
- name: Read the state of the host # noqa: risky-shell-pipe
  ansible.builtin.shell: |
    report() { name=$1; shift; if "$@" >/dev/null 2>&1; then echo "$name: true"; else echo "$name: false"; fi; }
    # etcd reads its certificate and key for each connection, so those two need no restart.
    verified() { grep -v /pki/node {{ etcd_bootstrap_checksums }} | sha256sum --check; }
    # Each start records the directories, which shows them even if their volume is not mounted.
    has_state() { test -d "$1" || grep -rF "\"$1\"" /var/lib/etcd.state/nodes; }
    echo "architecture: $(dpkg --print-architecture)"
    report running systemctl is-active etcd-bootstrap
    report enabled systemctl is-enabled etcd-bootstrap
    report runs_other_etcd systemctl is-active etcd
    report verified verified
    report has_policy test -e {{ etcd_bootstrap_policy }}
    report has_package test -e {{ etcd_bootstrap_deb }}
    report has_drop_in test -e {{ etcd_bootstrap_drop_in }}
    report has_adjacent_state has_state {{ etcd_bootstrap_data_path | quote }}.state
    report has_user getent passwd etcd
    report has_group getent group etcd
    report has_address python3 -c 'import socket as s, sys; a = s.getaddrinfo(sys.argv[1], 0)[0]; s.socket(a[0]).bind(a[4])' \
      {{ etcd_bootstrap_address | quote }}
  register: etcd_bootstrap_state
  changed_when: false
  check_mode: false

- name: Remember the state
  ansible.builtin.set_fact:
    etcd_bootstrap_host: "{{ etcd_bootstrap_state.stdout | from_yaml | combine({'address': etcd_bootstrap_address | lower}) }}"
