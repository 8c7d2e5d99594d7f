# Ansible must know the role's plugins before it parses run.yml.
---
- name: Load the plugins inside a collection
  ansible.builtin.include_role:
    name: "{{ role_path }}"
    tasks_from: plugins.yml
  when: ansible_collection_name is defined

- name: Load the steps
  ansible.builtin.include_tasks: run.yml
