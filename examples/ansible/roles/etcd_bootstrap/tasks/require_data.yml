# Beside a custom data directory, the state directory is often on the same volume. If both are missing, prepare.yml
# would create an empty one, and the safety gate could not tell that a cluster has existed.
---
- name: Refuse to start a cluster whose data is not where the policy says
  vars:
    etcd_bootstrap_compared: >-
      {{ ansible_play_batch | map('extract', hostvars, 'etcd_bootstrap_comparison') | selectattr('has_data', 'defined') | list }}
  ansible.builtin.fail:
    msg: >-
      No host has data in {{ etcd_bootstrap_compared | map(attribute='data_dir') | unique | join(' or ') }}, so this run
      could create an empty cluster. Mount the volume, or correct etcd_bootstrap_data_dir. With --limit, include a
      host that has the data. If the data is gone, delete {{ etcd_bootstrap_checksums }} on every host.
  when:
    - etcd_bootstrap_has_custom_path
    - etcd_bootstrap_node_of.values() | map(attribute='running') is not any
    - etcd_bootstrap_compared | map(attribute='has_served') is any
    - etcd_bootstrap_compared | rejectattr('has_data', 'false') | list is falsy
