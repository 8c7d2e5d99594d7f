# The steps of a run, in order. No host changes before prepare.yml.
---
# A host that is unreachable here drops out of the play. Any later failure ends the run on all hosts.
- name: Inspect the hosts
  ansible.builtin.import_tasks: inspect.yml

- name: Set up the cluster
  any_errors_fatal: true
  block:
    - name: Validate the hosts and variables
      ansible.builtin.import_tasks: validate.yml

    - name: Plan the list of nodes
      ansible.builtin.import_tasks: plan.yml

    - name: Compare the policy with the nodes
      ansible.builtin.import_tasks: compare_policy.yml
      when: etcd_bootstrap_stays

    - name: Choose the TLS files
      ansible.builtin.import_tasks: certificates.yml

    - name: Prepare the hosts
      when: etcd_bootstrap_stays and etcd_bootstrap_serves
      block:
        - name: Create the user and the directories
          ansible.builtin.import_tasks: prepare.yml

        - name: Install stopped hosts, and only compare running ones
          ansible.builtin.import_tasks: install.yml
          vars:
            etcd_bootstrap_dry_run: "{{ ansible_check_mode or etcd_bootstrap_host.running }}"

    # Ansible runs includes with different loop items one after the other. The throttle keeps the inventory's order.
    # This comes before every gate, which expired certificates would keep closed.
    - name: Renew the running nodes' certificates
      throttle: 1
      when:
        - etcd_bootstrap_stays and etcd_bootstrap_host.running and not ansible_check_mode
        - etcd_bootstrap_node_of[inventory_hostname].has_tls
        - etcd_bootstrap_tls_changed | difference(['ca']) | length > 0
      block:
        - name: Install certificates, one node at a time
          ansible.builtin.include_tasks: renew.yml
          loop: ["{{ inventory_hostname }}"]
          loop_control: { loop_var: etcd_bootstrap_turn }

    - name: Add and remove nodes
      ansible.builtin.import_tasks: membership.yml
      when: "'membership' in etcd_bootstrap_steps"

    - name: Update the running nodes
      throttle: 1
      when:
        - "'update' in etcd_bootstrap_steps and not ansible_check_mode"
        - etcd_bootstrap_stays and etcd_bootstrap_serves and not etcd_bootstrap_started
      block:
        - name: Complete unfinished updates, one node at a time
          ansible.builtin.include_tasks: update.yml
          loop: ["{{ inventory_hostname }}"]
          loop_control: { loop_var: etcd_bootstrap_turn }
          when: not etcd_bootstrap_host.verified

        - name: Update the other nodes, one at a time
          ansible.builtin.include_tasks: update.yml
          loop: ["{{ inventory_hostname }}"]
          loop_control: { loop_var: etcd_bootstrap_turn }
          when: etcd_bootstrap_host.verified and etcd_bootstrap_outdated

    - name: Report the result
      ansible.builtin.import_tasks: report.yml
      when: etcd_bootstrap_stays and etcd_bootstrap_serves
