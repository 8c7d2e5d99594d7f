# Takes the removed hosts out of the cluster, and then off the list. Their data stays on their disks.
---
- name: Leave the cluster
  ansible.builtin.shell: etcd-bootstrap leave --timeout {{ etcd_bootstrap_timeout | quote }} && systemctl disable --now etcd-bootstrap
  changed_when: true
  throttle: 1
  when: etcd_bootstrap_host.address in etcd_bootstrap_leaving

# Below three nodes, no gate has waited for the evictions.
- name: Wait until the dead members are evicted
  ansible.builtin.command: etcd-bootstrap evict --timeout {{ etcd_bootstrap_timeout | quote }}
  changed_when: false
  throttle: 1
  when: etcd_bootstrap_dead | length > 0 and etcd_bootstrap_stays

# An unreachable node still lists the removed addresses. Until it is back, marks keep its list from restoring them.
- name: Forget the removed addresses
  ansible.builtin.set_fact:
    etcd_bootstrap_leaving: []
    etcd_bootstrap_dead: >-
      {{ [] if etcd_bootstrap_staying is subset(etcd_bootstrap_reached | map('extract', etcd_bootstrap_addresses))
         else (etcd_bootstrap_leaving + etcd_bootstrap_dead) | sort }}

- name: Publish the shorter list
  ansible.builtin.import_tasks: publish.yml

- name: Wait for the smaller cluster
  ansible.builtin.import_tasks: gate.yml
