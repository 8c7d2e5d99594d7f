# Prepares a host for the packages. None of this affects a running service.
---
# The packages would each choose a free UID, and shared storage needs the same one on all nodes.
- name: Create the group etcd
  ansible.builtin.group:
    name: etcd
    gid: "{{ etcd_bootstrap_uid }}"
    system: true
  when: not etcd_bootstrap_host.has_group

- name: Create the user etcd
  ansible.builtin.user:
    name: etcd
    uid: "{{ etcd_bootstrap_uid }}"
    group: etcd
    system: true
    home: /var/lib/etcd
    create_home: false
    shell: /usr/sbin/nologin
  when: not etcd_bootstrap_host.has_user

- name: Mask the unit of Debian's etcd, which would start a cluster of its own
  ansible.builtin.file:
    path: /etc/systemd/system/etcd.service
    src: /dev/null
    state: link
    follow: false

- name: Create the directories
  ansible.builtin.file:
    path: "{{ item }}"
    state: directory
    mode: "0755"
  loop: [/etc/etcd/pki, "{{ etcd_bootstrap_deb | dirname }}"]
  when: not etcd_bootstrap_host.verified

- name: Have the unit mount and create another data directory
  when: etcd_bootstrap_data_path != '/var/lib/etcd' and etcd_bootstrap_data_path_suits
  block:
    - name: Create the directory of the unit's drop-ins
      ansible.builtin.file:
        path: "{{ etcd_bootstrap_drop_in | dirname }}"
        state: directory
        mode: "0755"

    - name: Write the drop-in
      ansible.builtin.template:
        src: data-dir.conf.j2
        dest: "{{ etcd_bootstrap_drop_in }}"
        mode: "0644"

- name: Delete the drop-in of a former data directory
  ansible.builtin.file:
    path: "{{ etcd_bootstrap_drop_in }}"
    state: absent
  when: etcd_bootstrap_data_path == '/var/lib/etcd' and etcd_bootstrap_host.has_drop_in and not etcd_bootstrap_host.running
