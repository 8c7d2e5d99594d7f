# Refuses a policy that would separate a node from its data or its peers. It changes nothing.
---
- name: Compare the policy with the node's settings
  ansible.legacy.etcd_bootstrap_node: # noqa: fqcn[canonical]
    policy: "{{ lookup('ansible.builtin.template', etcd_bootstrap_template) }}"
  register: etcd_bootstrap_comparison
  when: etcd_bootstrap_host.has_policy or etcd_bootstrap_host.running

# Beside running nodes, a stopped one may give up its data, and joins as a new member.
- name: Refuse a change that a restart cannot apply
  ansible.builtin.fail:
    msg: >-
      The new policy would change {{ etcd_bootstrap_comparison.changes | join(', and ') }}. Make etcd_bootstrap_data_dir
      or your template match the node. To move the data, or if it is lost, follow docs/guides/ansible.md.
  when:
    - etcd_bootstrap_comparison.changes | default([]) | length > 0
    - etcd_bootstrap_comparison.running or etcd_bootstrap_node_of.values() | map(attribute='running') is not any
