# tasks/validate.yml checks the variables against this. An entry for `main` would have Ansible do that itself, but also
# if the tags exclude the role, and it would reject the role parameters of a user's own template.
# `raw` marks a variable that takes several types, or null.
---
argument_specs:
  run:
    short_description: Create, update, grow or shrink an etcd cluster
    options:
      etcd_bootstrap_token:
        type: raw
        description: The cluster's name, which is not a secret. The role's own template requires it.
      etcd_bootstrap_package:
        type: str
        description: >-
          The etcd-bootstrap deb on the control machine. By default, it is etcd-bootstrap.deb beside the playbook, or
          else the last one that `make deb` has built in the role's checkout.
      etcd_bootstrap_group:
        type: str
        default: etcd
        description: The inventory group that holds the cluster's hosts.
      etcd_bootstrap_address:
        type: str
        description: The IP address or DNS name at which nodes and clients reach this host. By default, ansible_host.
      etcd_bootstrap_remove:
        type: raw
        default: []
        description: The hosts to remove, by address or inventory name, as a list or separated by commas.
      etcd_bootstrap_timeout:
        type: str
        default: 10m
        description: How long to go on waiting for the cluster at each step, after the role has printed the reason.

      etcd_bootstrap_template:
        type: str
        default: default.lua.j2
        description: The Jinja template of the policy. The next four variables reach the policy only if it uses them.
      etcd_bootstrap_backup_directory:
        type: raw
        default: ""
        description: A directory on shared storage for hourly backups. Without one, the role's template takes none.
      etcd_bootstrap_data_dir:
        type: str
        default: /var/lib/etcd
        description: >-
          etcd's data directory, outside /boot, /etc, /home, /root, /tmp, /usr and /var/tmp. The state directory is
          /var/lib/etcd.state, unless the node already has one beside its data.
      etcd_bootstrap_etcd_settings:
        type: dict
        default: {}
        description: >-
          Settings for etcd, by the names of its environment variables. The value null removes a setting, such as the
          template's ETCD_AUTO_COMPACTION_RETENTION.
      etcd_bootstrap_metrics_listen:
        type: str
        default: ""
        description: The address and port of the supervisor's metrics, if 127.0.0.1:2382 does not suit.

      etcd_bootstrap_etcd_packages:
        type: raw
        default: [etcd-server, etcd-client]
        description: The packages that provide etcd. Set this to [] if you install etcd in /usr/local/bin yourself.
      etcd_bootstrap_uid:
        type: raw
        default: 379
        description: The UID and GID of `etcd`, on hosts that do not have that user or group yet.

      etcd_bootstrap_pki:
        type: raw
        description: The directory of the certificates on the control machine. By default, `pki` beside the inventory.
      etcd_bootstrap_ca:
        type: str
        description: The CA file for the hosts. By default, ca.crt in that directory.
      etcd_bootstrap_cert:
        type: str
        description: This host's certificate. By default, ADDRESS.crt in that directory.
      etcd_bootstrap_key:
        type: str
        description: This host's private key. By default, ADDRESS.key in that directory.
      etcd_bootstrap_create_certificates:
        type: raw
        default: true
        description: Whether to create and renew the certificates in that directory, with `etcd-bootstrap cert`.
      etcd_bootstrap_cert_names:
        type: raw
        default: []
        description: Further DNS names and addresses for the node certificates, such as that of a load balancer.
      etcd_bootstrap_created:
        type: str
        description: >-
          A file on the control machine that records that the cluster was created, so that an inventory of only bare
          hosts does not create another. By default, TOKEN.created in the directory of the certificates.
