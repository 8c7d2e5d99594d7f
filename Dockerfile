# An image with etcd-bootstrap and an etcd of your choice.
#
#	docker build -t etcd-bootstrap .                            with the etcd of Debian's packages
#	docker build --build-arg ETCD=IMAGE -t etcd-bootstrap .     with what IMAGE has in /usr/local/bin
#
# For an upgrade of etcd ETCD_OLD names the image of the older one, which comes to /opt/etcd.old.  BASE is the Debian
# that all is built on.  How the image is run stands in docs/guides/docker.md.
#
# A restore needs etcdutl 3.6 or later, which Debian lacks. It is compiled, unless ETCDUTL names an image that has it.
ARG BASE=debian:13-slim
ARG ETCD=${BASE}
ARG ETCD_OLD=${BASE}
ARG ETCDUTL=compiled

FROM ${BASE} AS build
COPY . /src
RUN apt-get update && apt-get install -y --no-install-recommends make \
	&& /src/tools/deps build && make -C /src -j4 BUILD=/build DESTDIR=/out install

FROM ${BASE} AS compiled
COPY tools /tools
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates python3-venv \
	&& ETCD_BOOTSTRAP_CACHE=/usr/local /tools/go/build etcdutl

FROM ${ETCDUTL} AS etcdutl

FROM ${ETCD} AS etcd

FROM ${ETCD_OLD} AS older

FROM ${BASE}
COPY --from=etcd /usr/local/bin/ /usr/local/bin/
COPY --from=etcdutl /usr/local/bin/etcdutl /usr/local/bin/
COPY --from=older /usr/local/bin/ /opt/etcd.old/
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates libcares2 libcurl4 libxml2 \
	liblua5.4-0 libssl3 libyaml-0-2 libzstd1 lua-cjson \
	$([ -e /usr/local/bin/etcd ] || echo etcd-server etcd-client) && rm -rf /var/lib/apt/lists/*
COPY --from=build /out/ /
COPY tools/packaging/entrypoint /usr/local/bin/entrypoint
ENTRYPOINT ["/usr/local/bin/entrypoint"]
