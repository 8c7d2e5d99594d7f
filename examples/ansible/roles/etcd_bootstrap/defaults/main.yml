---
# Two variables have no default:
#   etcd_bootstrap_package  the etcd-bootstrap deb on the control machine
#   etcd_bootstrap_token    the cluster's name, which is not a secret; only the role's own template needs it

# The inventory group that holds the cluster's hosts.
etcd_bootstrap_group: etcd

# The IP address or DNS name at which the other nodes and the clients reach this host.
etcd_bootstrap_address: "{{ ansible_host | default(inventory_hostname) }}"

# The hosts to remove from the cluster, by address or inventory name.
etcd_bootstrap_remove: []

# The Jinja template of the policy.
etcd_bootstrap_template: default.lua.j2

# A directory on shared storage for hourly backups. Without one, the role's own template takes no backups.
etcd_bootstrap_backup_directory: ""

# The packages that provide etcd. Set this to [] if you install etcd in /usr/local/bin yourself.
etcd_bootstrap_etcd_packages: [etcd-server, etcd-client]

# The UID and GID of `etcd`, on hosts that do not have that user or group yet.
etcd_bootstrap_uid: 379

# The certificates on the control machine. Only the three files named here are copied to a host.
etcd_bootstrap_pki: "{{ inventory_dir | default(playbook_dir, true) }}/pki"
etcd_bootstrap_ca: "{{ etcd_bootstrap_pki }}/ca.crt"
etcd_bootstrap_cert: "{{ etcd_bootstrap_pki }}/{{ etcd_bootstrap_address | lower }}.crt"
etcd_bootstrap_key: "{{ etcd_bootstrap_pki }}/{{ etcd_bootstrap_address | lower }}.key"

# Whether to create the missing certificates with `etcd-bootstrap cert`, on the control machine.
etcd_bootstrap_create_certificates: true

# Further DNS names and addresses for new node certificates, such as that of a load balancer.
etcd_bootstrap_cert_names: []

# How long to wait for the cluster at each step.
etcd_bootstrap_timeout: 10m

# A file on the control machine that records that the cluster was created. It keeps an inventory of only bare hosts
# from creating another.
etcd_bootstrap_created: >-
  {{ etcd_bootstrap_pki }}/{{ etcd_bootstrap_token | default(etcd_bootstrap_group) | replace('/', '_') }}.created
