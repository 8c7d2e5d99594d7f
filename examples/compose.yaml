# Three members on one host, for trying etcd-bootstrap. They have no TLS, authentication or backups.
# This file needs Compose 2.26 or later. See docs/guides/docker.md.
#
#	docker compose -f examples/compose.yaml up
name: etcd-bootstrap

x-member: &member
  image: etcd-bootstrap
  pull_policy: never       # etcd1 builds it
  restart: unless-stopped  # with on-failure, the members would stay down after a reboot
  stop_grace_period: 120s  # longer than the policy's keep.stop_timeout, so that etcd can stop cleanly
  dns_search: .            # a stopped member's name must not resolve to a host in your domain
  environment:
    XDG_STATE_HOME: /data  # lets a new container find its data if the policy has an error
  configs:
    - source: policy
      target: /etc/etcd-bootstrap.lua
  healthcheck:
    test: [CMD, curl, --fail-with-body, --silent, --noproxy, "*", "http://127.0.0.1:2382/readyz"]
    interval: 5s
    start_period: 2m

# Each member publishes etcd's client port and the status page.
services:
  etcd1:
    <<: *member
    build: ..
    ports: ["127.0.0.1:12379:2379", "127.0.0.1:12382:2382"]
    volumes: ["etcd1:/data"]
  etcd2:
    <<: *member
    ports: ["127.0.0.1:22379:2379", "127.0.0.1:22382:2382"]
    volumes: ["etcd2:/data"]
  etcd3:
    <<: *member
    ports: ["127.0.0.1:32379:2379", "127.0.0.1:32382:2382"]
    volumes: ["etcd3:/data"]

volumes:
  etcd1:
  etcd2:
  etcd3:

configs:
  policy:
    # The members advertise their names, because a container's address can change at every start.
    content: |
      return {
      	discover = static { "etcd1", "etcd2", "etcd3" },
      	etcd     = { data_dir = "/data/etcd", address = "hostname", listen = "any" },
      	keep     = { listen = "0.0.0.0:2382" },
      }
