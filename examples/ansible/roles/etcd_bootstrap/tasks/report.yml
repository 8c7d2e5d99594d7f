---
- name: Report the services that a run without --check would start or restart
  ansible.builtin.debug:
    msg: The service would {{ 'restart' if etcd_bootstrap_host.running else 'start' }}.
  changed_when: true
  when: ansible_check_mode and (etcd_bootstrap_outdated or not etcd_bootstrap_host.verified or not etcd_bootstrap_host.running)

- name: Require quorum
  ansible.builtin.command: etcd-bootstrap status --json
  register: etcd_bootstrap_status
  changed_when: false

- name: Report the problems that remain
  ansible.builtin.debug:
    msg: "{{ item.detail }}"
  loop: "{{ [] if etcd_bootstrap_status is skipped else (etcd_bootstrap_status.stdout | from_json).problems }}"
  loop_control: { label: "{{ item.cause }}" }
