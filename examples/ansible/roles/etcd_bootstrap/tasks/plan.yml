# Derives the next list of nodes from the lists that the nodes have. It changes nothing, and sets these facts:
#   etcd_bootstrap_staying  the addresses that make up the cluster after this run
#   etcd_bootstrap_leaving  the addresses to remove whose service runs; they leave by themselves
#   etcd_bootstrap_dead     the other addresses to remove; the cluster evicts them
#   etcd_bootstrap_node_of  what the module etcd_bootstrap_node reports, by host
---
- name: Plan the list once for all hosts # noqa: run-once[task]
  run_once: true
  vars:
    etcd_bootstrap_play: "{{ ansible_play_batch | map('extract', hostvars, 'etcd_bootstrap_host') | list }}"
    etcd_bootstrap_in_play: "{{ etcd_bootstrap_play | map(attribute='address') | list }}"
    etcd_bootstrap_running: "{{ etcd_bootstrap_play | selectattr('running') | map(attribute='address') | list }}"
    etcd_bootstrap_absent: "{{ groups[etcd_bootstrap_group] | difference(ansible_play_batch) }}"
    etcd_bootstrap_inventory: "{{ etcd_bootstrap_addresses.values() | list }}"
    etcd_bootstrap_lists: "{{ etcd_bootstrap_list_of.values() | list }}"
    etcd_bootstrap_marked: "{{ etcd_bootstrap_lists | flatten | select('mapping') | map(attribute='address') | list }}"
    etcd_bootstrap_listed: "{{ etcd_bootstrap_lists | flatten | select('string') | union(etcd_bootstrap_marked) }}"
  block:
    # This includes the hosts outside --limit.
    - name: Read the list of every reachable host
      ansible.builtin.shell: if test -e {{ etcd_bootstrap_nodes_file }}; then python3 -m json.tool {{ etcd_bootstrap_nodes_file }}; fi
      delegate_to: "{{ item }}"
      loop: "{{ groups[etcd_bootstrap_group] }}"
      register: etcd_bootstrap_read
      ignore_unreachable: true
      ignore_errors: true # without this, an unreachable host would still end the play
      changed_when: false
      check_mode: false

    - name: Require readable lists
      ansible.builtin.fail:
        msg: >-
          Cannot read {{ etcd_bootstrap_nodes_file }} on {{ item.item }}: {{ item.stderr | default(item.msg) }}.
          If the file is damaged, delete it, and the role restores it from the other hosts.
      loop: "{{ etcd_bootstrap_read.results | reject('unreachable') | select('failed') | list }}"
      loop_control: { label: "{{ item.item }}" }

    - name: Index the lists and addresses by host
      ansible.builtin.set_fact:
        etcd_bootstrap_reached: "{{ etcd_bootstrap_responses | map(attribute='item') | list }}"
        etcd_bootstrap_list_of: >-
          {{ dict(etcd_bootstrap_found | map(attribute='item')
                  | zip(etcd_bootstrap_found | map(attribute='stdout') | map('from_json'))) }}
        etcd_bootstrap_addresses: "{{ dict(groups[etcd_bootstrap_group] | zip(etcd_bootstrap_words.lower().split())) }}"
      vars:
        etcd_bootstrap_responses: "{{ etcd_bootstrap_read.results | selectattr('stdout', 'defined') | list }}"
        etcd_bootstrap_found: "{{ etcd_bootstrap_responses | rejectattr('stdout', 'in', ['', '[]']) | list }}"
        etcd_bootstrap_words: >-
          {% for host in groups[etcd_bootstrap_group] | map('extract', hostvars) %}
          {{ host.etcd_bootstrap_host.address | default(host.etcd_bootstrap_address) | default(host.ansible_host)
             | default(host.inventory_hostname) }}
          {% endfor %}

    - name: Read the certificates of every reachable host
      ansible.legacy.etcd_bootstrap_node: # noqa: fqcn[canonical]
      delegate_to: "{{ item }}"
      loop: "{{ etcd_bootstrap_reached }}"
      register: etcd_bootstrap_read

    - name: Index the certificates by host
      ansible.builtin.set_fact:
        etcd_bootstrap_node_of: "{{ dict(etcd_bootstrap_reached | zip(etcd_bootstrap_read.results)) }}"

    - name: Sort the addresses
      ansible.builtin.set_fact:
        etcd_bootstrap_staying: >-
          {{ etcd_bootstrap_listed | union(etcd_bootstrap_in_play) | difference(etcd_bootstrap_removed) | sort }}
        etcd_bootstrap_leaving: "{{ etcd_bootstrap_going | intersect(etcd_bootstrap_running) | sort }}"
        etcd_bootstrap_dead: "{{ etcd_bootstrap_going | difference(etcd_bootstrap_running) | sort }}"
      vars:
        # An address stays marked as dead until its removal is complete, unless it is back in the inventory.
        etcd_bootstrap_removed: >-
          {{ etcd_bootstrap_names | map('lower') | list
             + etcd_bootstrap_names | select('in', etcd_bootstrap_addresses) | map('extract', etcd_bootstrap_addresses) | list
             + etcd_bootstrap_marked | difference(etcd_bootstrap_inventory) }}
        etcd_bootstrap_going: "{{ etcd_bootstrap_listed | intersect(etcd_bootstrap_removed) }}"

    - name: Require all hosts for a new cluster
      ansible.builtin.fail:
        msg: >-
          No reachable host has a list of nodes, and a new cluster needs all hosts in one run.
          These are unreachable, or excluded by --limit or serial: {{ etcd_bootstrap_absent | join(', ') }}
      when: not etcd_bootstrap_lists and etcd_bootstrap_absent is truthy

    - name: Refuse to guess the nodes of an existing cluster
      ansible.builtin.fail:
        msg: >-
          A host has a policy, but no host has a list of nodes. Add a running member to the inventory. To take over a
          cluster that was set up by hand, save the addresses of all its members as a JSON list in
          {{ etcd_bootstrap_nodes_file }} on one host.
      when: not etcd_bootstrap_lists and etcd_bootstrap_play | map(attribute='has_policy') is any

    - name: Refuse to create the cluster a second time
      ansible.builtin.fail:
        msg: >-
          No host of the inventory belongs to a cluster, so this run would create an empty one. Add a running member to
          the inventory. If the cluster is gone, delete {{ etcd_bootstrap_created }} and unset etcd_bootstrap_remove.
      when: not etcd_bootstrap_lists and (etcd_bootstrap_created is exists or etcd_bootstrap_names is truthy)

    # Empty hosts bootstrap a new cluster if all the others are marked as dead.
    - name: Require a running cluster for a removal
      ansible.builtin.fail:
        msg: >-
          The service runs on no host of this play, so nothing can be removed. Start the cluster with a run that removes
          no host, or see docs/runbooks/quorum-lost.md. If the cluster has never formed, correct the addresses in
          {{ etcd_bootstrap_nodes_file }} on every host instead.
      when: etcd_bootstrap_dead is not subset(etcd_bootstrap_marked) and not etcd_bootstrap_running | intersect(etcd_bootstrap_listed)

    - name: Refuse to merge two clusters
      ansible.builtin.fail:
        msg: "The hosts belong to different clusters, according to {{ etcd_bootstrap_nodes_file }}: {{ etcd_bootstrap_list_of }}"
      when: etcd_bootstrap_lists is truthy and etcd_bootstrap_lists | map('intersect', etcd_bootstrap_lists[0]) is not all

    - name: Refuse to change the address of a running node
      ansible.builtin.fail:
        msg: >-
          The service runs on {{ item }}, but the nodes are {{ etcd_bootstrap_listed | join(', ') }}.
          If the host is one of them, set etcd_bootstrap_address to its listed address.
      loop: "{{ etcd_bootstrap_running | intersect(etcd_bootstrap_staying) | difference(etcd_bootstrap_listed) }}"

    - name: Refuse to mark a reachable host as dead
      ansible.builtin.fail:
        msg: To remove {{ item }}, include it in --limit.
      loop: "{{ etcd_bootstrap_absent | intersect(etcd_bootstrap_list_of) }}"
      when: etcd_bootstrap_addresses[item] in etcd_bootstrap_dead

    - name: Require a host that stays
      ansible.builtin.fail:
        msg: The run must include a host that stays in the cluster. Check etcd_bootstrap_remove and --limit.
      when: not etcd_bootstrap_staying | intersect(etcd_bootstrap_in_play)

    - name: Report the nodes that the inventory lacks
      ansible.builtin.debug:
        msg: >-
          {{ item }} is not in the inventory, but stays in the cluster. If the host still runs, put it back. If it has
          failed for good, set etcd_bootstrap_remove to this address.
      loop: "{{ etcd_bootstrap_staying | difference(etcd_bootstrap_inventory) }}"

    # An IP address is no error, so that a completed removal can be repeated.
    - name: Report the unknown names in etcd_bootstrap_remove
      ansible.builtin.debug:
        msg: "{{ item }} is neither a host of the group nor the address of a node, so there is nothing to remove."
      loop: "{{ etcd_bootstrap_names | difference(groups[etcd_bootstrap_group] + etcd_bootstrap_listed) }}"
      failed_when: item is not search('^[0-9.]+$|:')
