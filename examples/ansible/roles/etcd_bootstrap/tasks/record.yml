---
- name: Record the files that have passed the gate
  ansible.builtin.shell: >-
    sha256sum {{ etcd_bootstrap_policy }} {{ etcd_bootstrap_tls_files | map(attribute='dest') | join(' ') }}
    {{ etcd_bootstrap_deb }} /usr/bin/etcd-bootstrap $(command -v etcd) >{{ etcd_bootstrap_checksums }}
  changed_when: true
