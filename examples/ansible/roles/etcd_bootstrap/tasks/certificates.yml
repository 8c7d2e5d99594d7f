# Sets etcd_bootstrap_tls_choice. It writes only on the control machine, and the throttle lets one host create the CA.
---
- name: Create, renew and choose the certificates
  ansible.legacy.etcd_bootstrap_tls: # noqa: fqcn[canonical]
    host: "{{ inventory_hostname }}"
    address: "{{ etcd_bootstrap_host.address }}"
    nodes: "{{ etcd_bootstrap_node_of }}"
    cluster_exists: "{{ etcd_bootstrap_list_of | length > 0 }}"
    keep: "{{ 'certificates' not in etcd_bootstrap_steps }}"
    create: "{{ etcd_bootstrap_create_certificates | bool }}"
    names: "{{ ([etcd_bootstrap_cert_names] | flatten | join(' ') | replace(',', ' ')).split() }}"
    pki: "{{ etcd_bootstrap_pki }}"
    ca: "{{ etcd_bootstrap_ca }}"
    cert: "{{ etcd_bootstrap_cert }}"
    key: "{{ etcd_bootstrap_key }}"
    checkout: "{{ etcd_bootstrap_role_checkout }}"
  register: etcd_bootstrap_tls_choice
  throttle: 1
  when: etcd_bootstrap_stays

# The last report repeats these, but a failed run does not reach it.
- name: Report on the certificates
  ansible.builtin.debug:
    msg: "{{ etcd_bootstrap_tls_choice.notes }}"
  when: etcd_bootstrap_tls_choice.notes | default([]) | length > 0
