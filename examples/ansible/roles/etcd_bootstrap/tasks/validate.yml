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

# A host that is being removed may have lost its variables already.
- name: Require variables of the right types
  ansible.builtin.validate_argument_spec:
    argument_spec: >-
      {{ (lookup('ansible.builtin.file', role_path ~ '/meta/argument_specs.yml') | from_yaml).argument_specs.run.options }}
  when: inventory_hostname not in etcd_bootstrap_names and etcd_bootstrap_host.address not in etcd_bootstrap_names

# The tree's version cannot name the built package, because an edit of the inventory adds +dev to it.
- name: Find the package
  ansible.builtin.set_fact:
    etcd_bootstrap_deb_source: >-
      {%- if etcd_bootstrap_package is defined -%}{{ etcd_bootstrap_package }}
      {%- elif (playbook_dir ~ '/etcd-bootstrap.deb') is exists -%}{{ playbook_dir }}/etcd-bootstrap.deb
      {%- elif etcd_bootstrap_role_checkout -%}
      {{ lookup('ansible.builtin.pipe', 'ls -t %s/build/dist/etcd-bootstrap_*_%s.deb 2>/dev/null | head -n 1'
                | format(etcd_bootstrap_role_checkout | quote, etcd_bootstrap_host.architecture | quote)) }}
      {%- endif -%}

- name: Require a package
  ansible.builtin.fail:
    msg: >-
      There is no etcd-bootstrap deb for {{ etcd_bootstrap_host.architecture }}. Build it with `make deb` in the role's
      checkout, or set etcd_bootstrap_package to its path.
  when: etcd_bootstrap_package is not defined and etcd_bootstrap_deb_source is falsy

- name: Require a data directory that the service can keep
  ansible.builtin.fail:
    msg: >-
      etcd_bootstrap_data_dir is {{ etcd_bootstrap_data_dir }}. It must be an absolute path of letters, digits and . _ - /
      outside /boot, /etc, /home, /root, /tmp, /usr and /var/tmp, which the service's sandbox hides or protects.
  when: not etcd_bootstrap_data_path_suits and etcd_bootstrap_template == 'default.lua.j2'

- name: Require the host's own address
  ansible.builtin.fail:
    msg: "{{ etcd_bootstrap_address }} is not an address of this host. Set etcd_bootstrap_address to one that is."
  when: not etcd_bootstrap_host.has_address

- name: Refuse to replace another etcd
  ansible.builtin.fail:
    msg: etcd.service is running on this host. To keep its cluster, first follow docs/guides/adoption.md.
  when: etcd_bootstrap_host.runs_other_etcd

- name: Require a valid Jinja template that reads {{ etcd_bootstrap_nodes_file }}
  ansible.legacy.etcd_bootstrap_check_template: # noqa: fqcn[canonical]
    src: "{{ etcd_bootstrap_template }}"
    nodes_file: "{{ etcd_bootstrap_nodes_file }}"
