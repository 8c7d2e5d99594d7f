---
etcd_bootstrap_policy: /etc/etcd-bootstrap.lua

# The list of nodes is apart from the policy, so that it can change on all nodes at once. A supervisor reloads it
# before each reconcile pass.
etcd_bootstrap_nodes_file: /etc/etcd/nodes.json

# The checksums of the files with which the running service has passed the gate. Unlike a handler, this record
# outlives a failed or interrupted run. A start only empties it, so it also shows that the host has been a member.
etcd_bootstrap_checksums: /var/lib/etcd-bootstrap/verified.sha256
etcd_bootstrap_deb: /var/lib/etcd-bootstrap/etcd-bootstrap.deb
etcd_bootstrap_record_command: >-
  sha256sum {{ etcd_bootstrap_policy }} {{ etcd_bootstrap_tls_files | map(attribute='dest') | join(' ') }}
  {{ etcd_bootstrap_deb }} /usr/bin/etcd-bootstrap >{{ etcd_bootstrap_checksums }}

# The steps that the command line selects: certificates, membership and update.
etcd_bootstrap_step_tags: [etcd_bootstrap_certificates, etcd_bootstrap_membership, etcd_bootstrap_update]
etcd_bootstrap_named_tags: "{{ etcd_bootstrap_step_tags | select('in', ansible_run_tags) | list }}"
etcd_bootstrap_steps: >-
  {{ (etcd_bootstrap_named_tags or etcd_bootstrap_step_tags) | reject('in', ansible_skip_tags)
     | map('replace', 'etcd_bootstrap_', '') | list }}

# The entries of etcd_bootstrap_remove.
etcd_bootstrap_names: "{{ ([etcd_bootstrap_remove] | flatten | join(' ') | replace(',', ' ')).split() }}"

# The root of the checkout that holds this role. A copy of the role elsewhere has none.
etcd_bootstrap_role_checkout: "{{ role_path | regex_search('^.*(?=/examples/ansible/roles/etcd_bootstrap$)') or '' }}"

# The data directory, and whether the unit can name it and its sandbox can keep it.
etcd_bootstrap_data_path: "{{ etcd_bootstrap_data_dir | default('/var/lib/etcd') | string | regex_replace('/+$', '') }}"
etcd_bootstrap_data_path_suits: >-
  {{ etcd_bootstrap_data_path is match('(/[A-Za-z0-9_-][A-Za-z0-9_.-]*)+$')
     and etcd_bootstrap_data_path is not match('/(boot|etc|home|root|tmp|usr|var/tmp)(/|$)') }}

# The state directory stays off the data volume, so that the safety gate can tell a missing volume from a new node.
# A node that already has it beside the data keeps it there.
etcd_bootstrap_state_path: "{{ etcd_bootstrap_data_path if etcd_bootstrap_host.has_adjacent_state else '/var/lib/etcd' }}.state"

# It resets ExecStartPre=, so it must come before the user's drop-ins.
etcd_bootstrap_drop_in: /etc/systemd/system/etcd-bootstrap.service.d/00-ansible-data-dir.conf

etcd_bootstrap_tls_files:
  - { name: ca, src: "{{ etcd_bootstrap_ca }}", dest: /etc/etcd/pki/ca.crt, mode: "0644" }
  - { name: cert, src: "{{ etcd_bootstrap_cert }}", dest: /etc/etcd/pki/node.crt, mode: "0644" }
  - { name: key, src: "{{ etcd_bootstrap_key }}", dest: /etc/etcd/pki/node.key, mode: "0640" }

# Those of them that certificates.yml has chosen for this host. It keeps the others.
etcd_bootstrap_tls_chosen: >-
  {{ etcd_bootstrap_tls_files | selectattr('name', 'in', etcd_bootstrap_tls_choice.install)
     | rejectattr('name', 'eq', etcd_bootstrap_held_back | default('')) | list }}

# Whether this host is in the cluster after the run, and whether membership.yml has started it with the current files.
etcd_bootstrap_stays: "{{ etcd_bootstrap_host.address in etcd_bootstrap_staying }}"
etcd_bootstrap_started: "{{ etcd_bootstrap_start is changed }}"

# Whether the service runs already, or this run may start it.
etcd_bootstrap_serves: "{{ etcd_bootstrap_host.running or 'membership' in etcd_bootstrap_steps }}"

# The output of `status --json` in status.yml, and a sentence or two for each of its problems.
etcd_bootstrap_status_json: "{{ etcd_bootstrap_status.stdout | default('{}', true) | from_json }}"
etcd_bootstrap_problems: >-
  {%- set texts = [] -%}
  {%- for problem in etcd_bootstrap_status_json.get('problems', []) -%}
  {%- set _ = texts.append([problem.detail, problem.get('advice')] | select | join('; ') ~ '.') -%}
  {%- endfor -%}
  {{ texts }}

# The content of the list, from the facts of plan.yml.
etcd_bootstrap_nodes: >-
  {%- set nodes = (etcd_bootstrap_staying + etcd_bootstrap_leaving) | sort -%}
  {%- for address in etcd_bootstrap_dead -%}{%- set _ = nodes.append({'address': address, 'state': 'dead'}) -%}{%- endfor -%}
  {{ nodes }}
