---
# The supervisor starts etcd with its previous settings if the new ones would harm it.
- name: Require that etcd runs with the new settings
  ansible.builtin.command: etcd-bootstrap status --json
  register: etcd_bootstrap_status
  changed_when: false
  failed_when: etcd_bootstrap_status.rc != 0 or (etcd_bootstrap_status.stdout | from_json).get('pending_restart') is truthy

- name: Record the files that have passed the gate
  ansible.builtin.shell: >-
    sha256sum {{ etcd_bootstrap_policy }} {{ etcd_bootstrap_tls_files | map(attribute='dest') | join(' ') }}
    {{ etcd_bootstrap_deb }} /usr/bin/etcd-bootstrap >{{ etcd_bootstrap_checksums }}
  changed_when: true
