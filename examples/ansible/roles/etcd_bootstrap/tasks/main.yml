# The role keeps these invariants:
#   1. An address leaves the list of nodes only if etcd_bootstrap_remove has named it.
#   2. A running service is restarted only just after its gate has opened, and on one node at a time.
#   3. No host gets a CA file or certificate that cuts it off from a running node.
#   4. No policy separates a node from its data, and a replaced policy is kept.
#   5. The next run completes a run that failed or was interrupted.
---
# Every step needs the same inspection and plan, so the tags choose etcd_bootstrap_steps, and not single tasks. The first
# step that --tags names runs them all, because --skip-tags would remove a task that had all three tags.
- name: Follow the tag etcd_bootstrap_certificates
  when: etcd_bootstrap_named_tags is truthy and etcd_bootstrap_steps[:1] == ['certificates']
  tags: etcd_bootstrap_certificates
  block:
    - name: Run the named steps, from certificates on
      ansible.builtin.include_tasks: load.yml

- name: Follow the tag etcd_bootstrap_membership
  when: etcd_bootstrap_named_tags is truthy and etcd_bootstrap_steps[:1] == ['membership']
  tags: etcd_bootstrap_membership
  block:
    - name: Run the named steps, from membership on
      ansible.builtin.include_tasks: load.yml

- name: Follow the tag etcd_bootstrap_update
  when: etcd_bootstrap_named_tags is truthy and etcd_bootstrap_steps[:1] == ['update']
  tags: etcd_bootstrap_update
  block:
    - name: Run the named steps, from update on
      ansible.builtin.include_tasks: load.yml

# Without a tag of its own, this follows those that a playbook gives the role.
- name: Run every step that is not skipped
  ansible.builtin.include_tasks: load.yml
  when: etcd_bootstrap_named_tags is falsy
