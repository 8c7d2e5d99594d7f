---
# Fewer than three voters cannot spare one, so their gate never opens.
- name: Wait for a healthy cluster {{ etcd_bootstrap_moment }}
  ansible.builtin.command: >-
    etcd-bootstrap finish --timeout {{ etcd_bootstrap_timeout | quote }}
    {{ '--gate' if (etcd_bootstrap_staying + etcd_bootstrap_leaving) | length >= 3 else '' }}
  changed_when: false
  when: etcd_bootstrap_stays
