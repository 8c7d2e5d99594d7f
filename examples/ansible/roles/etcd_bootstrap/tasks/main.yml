# The role keeps three invariants:
#   1. An address leaves the list of nodes only if etcd_bootstrap_remove has named it.
#   2. A running service is restarted only just after its gate has opened, and on one node at a time.
#   3. The next run completes a run that failed or was interrupted.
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

    - name: Create the missing certificates
      ansible.builtin.import_tasks: certificates.yml
      when: etcd_bootstrap_create_certificates | bool

    - name: Prepare the hosts
      ansible.builtin.import_tasks: prepare.yml
      when: etcd_bootstrap_stays

    - name: Install stopped hosts, and only compare running ones
      ansible.builtin.import_tasks: install.yml
      vars:
        etcd_bootstrap_dry_run: "{{ ansible_check_mode or etcd_bootstrap_host.running }}"
      when: etcd_bootstrap_stays

    - name: Add and remove nodes
      ansible.builtin.import_tasks: membership.yml

    # Ansible runs includes with different loop items one after the other. The throttle keeps the inventory's order.
    - name: Update the running nodes
      throttle: 1
      when: etcd_bootstrap_stays and not etcd_bootstrap_started and not ansible_check_mode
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
      when: etcd_bootstrap_stays
