# Builds an image with etcd-bootstrap, etcd, etcdctl and etcdutl. docs/guides/docker.md explains how to run it.
#
#	docker build -t etcd-bootstrap .
#
# Each of these build arguments names an image:
#
#	BASE       the Debian image for all stages
#	ETCD       provides etcd and etcdctl in /usr/local/bin; by default, Debian's packages are installed
#	ETCD_OLD   provides the previous etcd for a rolling upgrade, which is copied to /opt/etcd.old
#	ETCDUTL    provides etcdutl 3.6 or later in /usr/local/bin; by default it is compiled, because Debian's is too old
#
# Every stage installs its packages before it copies the sources, so that a rebuild reuses those layers.
ARG BASE=debian:13-slim
ARG ETCD=${BASE}
ARG ETCD_OLD=${BASE}
ARG ETCDUTL=compiled

FROM ${BASE} AS build
COPY tools/deps /src/tools/
RUN apt-get update && /src/tools/deps build
COPY Makefile CHANGELOG.md /src/
COPY tools/release /src/tools/
COPY src /src/src
RUN make -C /src -j"$(nproc)" BUILD=/build MODULES= objects
COPY . /src
RUN make -C /src -j"$(nproc)" BUILD=/build DESTDIR=/out install

FROM ${BASE} AS compiled
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates python3-venv
COPY tools/python/install tools/python/go.txt /tools/python/
COPY tools/go/build /tools/go/
COPY tools/go/etcdutl /tools/go/etcdutl
RUN part=etcdutl@$(dpkg --print-architecture) && ETCD_BOOTSTRAP_CACHE=/cache /tools/go/build "$part" \
	&& mv "/cache/bin/$part" /usr/local/bin/etcdutl && mv "/cache/bin/$part.licenses" /usr/local/bin/etcdutl.licenses

FROM ${ETCDUTL} AS etcdutl

FROM ${ETCD} AS etcd

FROM ${ETCD_OLD} AS older

FROM ${BASE}
COPY --from=etcd /usr/local/bin/ /usr/local/bin/
# The guides and runbooks use age, curl, openssl and zstd, and call etcdutl by its path in the deb.
RUN apt-get update && apt-get install -y --no-install-recommends age ca-certificates curl openssl zstd \
	libcares2 libcurl4 liblua5.4-0 libssl3 libxml2 libyaml-0-2 libzstd1 lua-cjson \
	$([ -e /usr/local/bin/etcd ] || echo etcd-server etcd-client) && rm -rf /var/lib/apt/lists/* \
	&& mkdir -p /usr/libexec/etcd-bootstrap && ln -s /usr/local/bin/etcdutl /usr/libexec/etcd-bootstrap/
# The pattern also copies the licences of a compiled etcdutl.
COPY --from=etcdutl /usr/local/bin/etcdutl* /usr/local/bin/
COPY --from=older /usr/local/bin/ /opt/etcd.old/
COPY --from=build /out/ /
COPY tools/packaging/entrypoint /usr/local/bin/entrypoint
ENTRYPOINT ["/usr/local/bin/entrypoint"]
