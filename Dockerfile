# The image for VIPs and arbiters. Build it with `make image`; see docs/guides/containers.md.

# Any image with apt, whose python3 is 3.11 or newer.
ARG BASE=docker.io/library/debian:12-slim

FROM ${BASE} AS runtime
# The bundled hooks need ip, and health checks often run ping or host.
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        bind9-host ca-certificates iproute2 iputils-ping python3 \
    && apt-get clean \
    && rm -r /var/lib/apt/lists/*

FROM runtime AS build
RUN apt-get update && apt-get install --yes --no-install-recommends python3-venv
# pip has its own environment, which stays in this stage.
RUN python3 -m venv /opt/build && python3 -m venv --without-pip /opt/flip
ENV PATH=/opt/build/bin:$PATH PIP_NO_CACHE_DIR=1
WORKDIR /source
COPY debian/requirements.txt debian/build-requirements.txt ./
RUN pip install --upgrade --constraint build-requirements.txt setuptools \
    && pip --python /opt/flip install --no-compile --no-deps --only-binary :all: \
        --require-hashes --requirement requirements.txt \
    && find /opt/flip -type d \( -name test -o -name tests \) -prune -exec rm -r {} + \
    && python3 -m compileall -q -j 0 /opt/flip/lib
COPY . .
# Names the commit of a development build, as the context has no Git history. A release ignores it.
ARG VERSION
# The extra with a cloud's SDK: aws, hetzner or openstack. Its versions are not locked.
ARG CLOUD
# The last command writes Twisted's plugin cache, which a read-only container cannot.
RUN printf 'Metadata-Version: 2.1\nName: flip\nVersion: %s\n' "$VERSION" > PKG-INFO \
    && pip wheel --no-deps --no-build-isolation . \
    && pip --python /opt/flip install --no-deps flip-*.whl \
    && { [ -z "$CLOUD" ] || pip --python /opt/flip install "$(echo flip-*.whl)[$CLOUD]"; } \
    && cd / \
    && /opt/flip/bin/twistd flip --help > /dev/null

FROM runtime
COPY --from=build /opt/flip /opt/flip
ENV PATH=/opt/flip/bin:$PATH LANG=C.UTF-8 FLIP_CONTAINER=1
# There is no USER, because Docker gives added capabilities only to root. There is no VOLUME,
# because an anonymous volume would hide a forgotten mount until the container is replaced.
HEALTHCHECK --interval=30s --timeout=20s --start-period=30s \
    CMD ["python3", "-m", "flip.cli.liveness"]
CMD ["twistd", "--nodaemon", "--pidfile=", "flip", "--config", "/etc/flip/flip.json"]
