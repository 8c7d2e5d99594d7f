# Installs the packages, certificates and policy, and restarts nothing. With etcd_bootstrap_dry_run, it only compares
# them. It sets etcd_bootstrap_outdated.
---
- name: Compare or copy the files
  check_mode: "{{ etcd_bootstrap_dry_run }}"
  block:
    # A dry run cannot install the Python library that this module needs.
    - name: Compare or install etcd
      ansible.builtin.apt:
        name: "{{ etcd_bootstrap_etcd_packages }}"
        update_cache: "{{ not etcd_bootstrap_dry_run }}"
      register: etcd_bootstrap_etcd_result
      when: etcd_bootstrap_etcd_packages | length > 0 and (etcd_bootstrap_host.has_package or not etcd_bootstrap_dry_run)

    - name: Compare or copy the package
      ansible.builtin.copy:
        src: "{{ etcd_bootstrap_package }}"
        dest: "{{ etcd_bootstrap_deb }}"
        mode: "0644"
      register: etcd_bootstrap_package_result
      diff: false

    # With --check, the missing certificates have not been created.
    - name: Compare or stage the certificates and the key
      ansible.builtin.copy:
        src: "{{ item.src }}"
        dest: "{{ item.dest }}{{ '' if etcd_bootstrap_dry_run else '.new' }}"
        group: etcd
        mode: "{{ item.mode }}"
      loop: "{{ etcd_bootstrap_tls_files }}"
      loop_control: { label: "{{ item.dest }}" }
      register: etcd_bootstrap_tls_result
      diff: false
      when: not (ansible_check_mode and etcd_bootstrap_create_certificates | bool and item.src is not exists)

    # A user's template may hold credentials.
    - name: Compare or stage the policy
      ansible.builtin.template:
        src: "{{ etcd_bootstrap_template }}"
        dest: "{{ etcd_bootstrap_policy }}{{ '' if etcd_bootstrap_dry_run else '.new' }}"
        group: etcd
        mode: "0640"
      register: etcd_bootstrap_policy_result
      diff: false

- name: Remember whether anything differed
  ansible.builtin.set_fact:
    etcd_bootstrap_outdated: >-
      {{ etcd_bootstrap_etcd_result is changed or etcd_bootstrap_package_result is changed
         or etcd_bootstrap_tls_result is changed or etcd_bootstrap_policy_result is changed }}

- name: Put the files to use
  when: not etcd_bootstrap_dry_run
  block:
    # The module apt would skip another build with the same version.
    - name: Install the package
      ansible.builtin.command: dpkg --install {{ etcd_bootstrap_deb }}
      changed_when: true
      when: etcd_bootstrap_package_result is changed or not etcd_bootstrap_host.verified

    - name: Give a new host the list of nodes, which the check reads
      ansible.builtin.copy:
        content: "{{ etcd_bootstrap_nodes | to_json }}\n"
        dest: "{{ etcd_bootstrap_nodes_file }}"
        mode: "0644"
      when: inventory_hostname not in etcd_bootstrap_list_of

    # The check reads the certificates at their final paths. So does a running etcd, for each new connection.
    - name: Check the policy and the certificates, and replace them only if they pass
      ansible.builtin.shell: |
        set -e
        files="{{ etcd_bootstrap_tls_files | map(attribute='dest') | join(' ') }}"
        trap 'for file in $files; do [ ! -e $file.old ] || mv $file.old $file; done' EXIT
        for file in $files; do [ ! -e $file ] || cp -p $file $file.old; mv $file.new $file; done
        etcd-bootstrap check --strict {{ etcd_bootstrap_policy }}.new
        for file in $files; do rm -f $file.old; done
        mv {{ etcd_bootstrap_policy }}.new {{ etcd_bootstrap_policy }}
      changed_when: true
