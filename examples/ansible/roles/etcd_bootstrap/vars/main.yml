---
etcd_bootstrap_policy: /etc/etcd-bootstrap.lua

# The list of nodes is apart from the policy, so that it can change on all nodes at once. A supervisor reloads it
# before each reconcile pass.
etcd_bootstrap_nodes_file: /etc/etcd/nodes.json

# The checksums of the files with which the running service has passed the gate. Unlike a handler, this record
# outlives a failed or interrupted run.
etcd_bootstrap_checksums: /var/lib/etcd-bootstrap/verified.sha256
etcd_bootstrap_deb: /var/lib/etcd-bootstrap/etcd-bootstrap.deb

etcd_bootstrap_tls_files:
  - { src: "{{ etcd_bootstrap_ca }}", dest: /etc/etcd/pki/ca.crt, mode: "0644" }
  - { src: "{{ etcd_bootstrap_cert }}", dest: /etc/etcd/pki/node.crt, mode: "0644" }
  - { src: "{{ etcd_bootstrap_key }}", dest: /etc/etcd/pki/node.key, mode: "0640" }

# Whether this host is in the cluster after the run, and whether membership.yml has started it with the current files.
etcd_bootstrap_stays: "{{ etcd_bootstrap_host.address in etcd_bootstrap_staying }}"
etcd_bootstrap_started: "{{ etcd_bootstrap_start is changed }}"

# The content of the list, from the facts of plan.yml.
etcd_bootstrap_nodes: >-
  {%- set nodes = (etcd_bootstrap_staying + etcd_bootstrap_leaving) | sort -%}
  {%- for address in etcd_bootstrap_dead -%}{%- set _ = nodes.append({'address': address, 'state': 'dead'}) -%}{%- endfor -%}
  {{ nodes }}
