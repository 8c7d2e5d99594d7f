# Refuses a play or a host that the role cannot manage.
---
# The strategies that let hosts run ahead of each other reject this module.
- name: Require the linear strategy
  ansible.builtin.pause:
    seconds: 1

- name: Require a host of the group
  ansible.builtin.fail:
    msg: This host is not in the group {{ etcd_bootstrap_group }}. Set etcd_bootstrap_group to the cluster's group.
  when: inventory_hostname not in groups[etcd_bootstrap_group] | default([])

- name: Require a package
  ansible.builtin.fail:
    msg: Set etcd_bootstrap_package to the path of the etcd-bootstrap deb on the control machine.
  when: etcd_bootstrap_package is not defined

- name: Require the host's own address
  ansible.builtin.fail:
    msg: "{{ etcd_bootstrap_address }} is not an address of this host. Set etcd_bootstrap_address to one that is."
  when: not etcd_bootstrap_host.has_address

- name: Refuse to replace another etcd
  ansible.builtin.fail:
    msg: etcd.service is running on this host. To keep its cluster, first follow docs/guides/adoption.md.
  when: etcd_bootstrap_host.runs_other_etcd

# Before 2.19, Ansible prints a whole template that has a syntax error, and a user's may hold credentials.
- name: Require a valid Jinja template that reads {{ etcd_bootstrap_nodes_file }}
  ansible.builtin.fail:
    msg: The template must have discover = static { file = "{{ etcd_bootstrap_nodes_file }}" }.
  when: etcd_bootstrap_nodes_file not in lookup('ansible.builtin.template', etcd_bootstrap_template)
  no_log: "{{ ansible_version.full is version('2.19', '<') and etcd_bootstrap_template != 'default.lua.j2' }}"
