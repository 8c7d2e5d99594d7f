# Sets up and updates an etcd cluster: ansible-playbook -i inventory.yml site.yml
# The role takes the nodes in turn where it must, so do not set `serial`. See docs/guides/ansible.md.
---
- name: Set up the etcd cluster
  hosts: "{{ etcd_bootstrap_group | default('etcd') }}"
  become: true
  strategy: linear
  gather_facts: false
  roles:
    - etcd_bootstrap
