# Creates the missing certificates on the control machine.
---
- name: Work on the control machine
  delegate_to: localhost
  become: false
  vars:
    ansible_become: false # noqa: var-naming[no-role-prefix]
  block:
    - name: Refuse to create a second CA
      ansible.builtin.fail:
        msg: >-
          The cluster exists, but {{ etcd_bootstrap_pki }}/ca.crt does not. Copy the cluster's certificates there, or
          set etcd_bootstrap_create_certificates to false.
      when: etcd_bootstrap_list_of | length > 0 and (etcd_bootstrap_pki ~ '/ca.crt') is not exists

    - name: Create the CA, a client certificate and the node certificates
      ansible.builtin.command:
        argv: "{{ ['etcd-bootstrap', 'cert'] + item.arguments + [etcd_bootstrap_pki] }}"
        creates: "{{ etcd_bootstrap_pki }}/{{ item.name }}.crt"
      throttle: 1
      loop:
        - { name: ca, arguments: [ca] }
        - { name: client, arguments: [client, client] }
        - name: "{{ etcd_bootstrap_host.address }}"
          arguments: "{{ ['node', etcd_bootstrap_host.address] + etcd_bootstrap_cert_names }}"
      loop_control: { label: "{{ item.name }}" }
      when:
        - etcd_bootstrap_stays
        - (etcd_bootstrap_pki ~ '/' ~ item.name ~ '.crt') is not exists
