#cloud-config
# User data for each node of a three-node cluster on a Debian- or RPM-based image that has etcd in PATH.
# If that is Debian's etcd-server, mask its unit in the image as docs/guides/install.md shows.
# Publish the package that `make dist` builds, then set its URL and checksum (from SHA256SUMS) and the addresses below.
# Traffic is not encrypted; docs/guides/production.md adds TLS and backups.

write_files:
  - path: /etc/etcd-bootstrap.lua
    content: |
      return {
        discover = static { "10.0.0.11", "10.0.0.12", "10.0.0.13" },
        etcd = { token = "etcd-cluster" }, -- give each cluster its own
        exec = { "etcd" },
      }

runcmd:
  - |
    set -e
    url=https://packages.example.com/etcd-bootstrap.deb
    sha256=REPLACE_WITH_THE_CHECKSUM
    package=$(mktemp -d)/${url##*/}
    curl --fail --silent --show-error --location --retry 5 --output "$package" "$url"
    echo "$sha256  $package" | sha256sum --check
    case $package in
    *.deb) dpkg --install "$package" ;;
    *) rpm --install "$package" ;;
    esac
    # The service is ready only once the cluster has quorum, so do not wait for it.
    systemctl enable --now --no-block etcd-bootstrap
