---
# This includes the hosts outside --limit: a node that does not list a member takes its host for deleted.
- name: Write the list of nodes to every reachable node # noqa: run-once[task]
  ansible.builtin.copy:
    content: "{{ etcd_bootstrap_nodes | to_json }}\n"
    dest: "{{ etcd_bootstrap_nodes_file }}"
    mode: "0644"
  delegate_to: "{{ item }}"
  loop: "{{ groups[etcd_bootstrap_group] }}"
  run_once: true
  register: etcd_bootstrap_published
  when: item in etcd_bootstrap_list_of or (item in ansible_play_batch and etcd_bootstrap_addresses[item] in etcd_bootstrap_staying)
