# The image for VIPs and arbiters. Build it with `make image`; see docs/guides/containers.md.

# Any image of Debian 12 or later.
ARG BASE=docker.io/library/debian:12-slim

FROM ${BASE} AS runtime
# The package needs the last two. The bundled hooks need ip, and health checks often run ping or host.
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        bind9-host ca-certificates iproute2 iputils-ping procps systemd-standalone-sysusers \
    && apt-get clean \
    && rm -r /var/lib/apt/lists/*

FROM runtime AS build
RUN apt-get update && apt-get install --yes --no-install-recommends binutils make python3-venv
WORKDIR /source
ARG CONDA_CHANNEL
# These downloads stay in the engine's cache while the locks are the same.
COPY .python-version Makefile ./
COPY packaging packaging
COPY tools/package/interpreter.py tools/package/
RUN make build/package/builder/.installed
COPY . .
# Names the commit of a development build, as the context has no Git history. A release ignores it.
ARG VERSION
RUN printf 'Metadata-Version: 2.1\nName: flip\nVersion: %s\n' "$VERSION" > PKG-INFO \
    && make --old-file=build/package/builder/.installed \
        --old-file="build/package/python-$(uname -m)/.installed" deb

# A stage of its own, so that no layer of the image has the .deb. Only the files that a container
# needs go to /installed:
# - Not the payload. The runtime has hard links to it, which a copy may turn into second files.
# - Not the user flip. `flip init` would give it the configuration, and a node without CAP_CHOWN could
#   then not replace that.
FROM runtime AS install
COPY --from=build /source/dist/*.deb /tmp/
RUN dpkg --path-include='/usr/share/doc/flip-ha/*' --install /tmp/*.deb \
    && rm -r /usr/lib/flip-ha/payload \
    && mkdir /installed \
    && cp --archive --parents /usr/bin/flip /usr/lib/flip-ha /usr/share/doc/flip-ha /usr/share/flip-ha \
        /var/lib/dpkg/status /var/lib/dpkg/info/flip-ha.* /installed

FROM runtime
COPY --from=install /installed /
# Scripts and the state of a node can name these paths.
RUN ln -s /usr/lib/flip-ha /opt/flip \
    && { [ -e /usr/bin/python3 ] || ln -s /usr/lib/flip-ha/bin/python3 /usr/bin/python3; }
ENV PATH=/usr/lib/flip-ha/bin:$PATH LANG=C.UTF-8 FLIP_CONTAINER=1
# There is no USER, because Docker gives added capabilities only to root. There is no VOLUME,
# because an anonymous volume would hide a forgotten mount until the container is replaced.
HEALTHCHECK --interval=30s --timeout=20s --start-period=30s \
    CMD ["python3", "-m", "flip.cli.liveness"]
CMD ["twistd", "--nodaemon", "--pidfile=", "flip", "--config", "/etc/flip/flip.json"]
