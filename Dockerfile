# Three images from the artefacts of `make dist`; `make images` builds them all for amd64 and arm64. If dist/ lacks an
# artefact of this version and architecture, it is built here.
#   buildah build --format docker -t beehive:0.10.0 .                                                      the cloud side
#   buildah build --format docker --target installation-package -t beehive-installation-package:v0.10.0 .   an upgrade source
#   buildah build --format docker --target agent -t beehive-agent:v0.10.0 .                                 the agent alone
# No program of another architecture runs, so the build needs no emulator.
# BUILDER is a Debian with Python, or a bare one if dist/ is complete. BASE needs only glibc 2.17 and zlib; neither
# Python nor a shell is used at run time.
ARG BUILDER=docker.io/library/python:3.14-bookworm
ARG BASE=docker.io/library/debian:bookworm-slim
# PLATFORM, such as linux/arm64, outranks the builder's own TARGETPLATFORM. buildah 1.33 passes it to --platform only if
# it is declared without a default.
ARG PLATFORM
# Docker without buildx defines no platform, refuses an empty one, and reads "linux" as this machine's. buildah 1.28
# refuses "linux" and accepts an empty one, which it gets because it ignores this default in --platform.
ARG NATIVE=linux

FROM --platform=${BUILDPLATFORM:-$NATIVE} ${BUILDER} AS build
ARG VERSION=0.10.0
ARG PLATFORM
ARG TARGETARCH
WORKDIR /src
COPY . .
RUN set -e; mkdir -p dist /tree /empty; \
    arch=$(basename "${PLATFORM:-${TARGETARCH:-$(dpkg --print-architecture)}}"); \
    packed=dist/beehive-$VERSION-linux-$arch.tar.gz; \
    [ -e "$packed" ] || python3 shipping/build.py --only tarball --arch "$arch" --out dist; \
    tar xzf "$packed" -C /tree --strip-components=1

# The single file is the launcher, a .tar.gz, and that archive's size in 16 digits.
FROM --platform=${BUILDPLATFORM:-$NATIVE} ${BUILDER} AS build-tool
ARG VERSION=0.10.0
ARG PLATFORM
ARG TARGETARCH
WORKDIR /src
COPY . .
RUN set -e; mkdir -p /tree; \
    arch=$(basename "${PLATFORM:-${TARGETARCH:-$(dpkg --print-architecture)}}"); \
    file=dist/beehive-edge-$VERSION-linux-$arch; \
    [ -e "$file" ] || python3 shipping/build.py --only edge --arch "$arch" --out dist; \
    install -m 755 "$file" /keadm; \
    head -c -16 /keadm | tail -c "$(tail -c 16 /keadm)" | tar xz -C /tree --strip-components=1; \
    head -c -16 /keadm | head -c "-$(tail -c 16 /keadm)" > /launcher; chmod 755 /launcher

# The image from which the chart's DaemonSet installs the agent, and from which the agent upgrades itself: the two parts
# of the single file, and nothing else.
FROM --platform=${PLATFORM:-${TARGETPLATFORM:-$NATIVE}} scratch AS agent
ARG VERSION=0.10.0
LABEL org.opencontainers.image.title="Beehive agent" \
      org.opencontainers.image.description="Installs and upgrades the agent on edge hosts" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}"
COPY --from=build-tool /launcher /launcher
COPY --from=build-tool /tree /usr/local/lib/beehive/package

# The image that a NodeUpgradeJob installs from. It holds Beehive's tree, and the single file as keadm, which KubeEdge's
# EdgeCore copies with the image's own sh, sleep and cp. To upgrade EdgeCore, add the new one as /usr/local/bin/edgecore.
FROM --platform=${PLATFORM:-${TARGETPLATFORM:-$NATIVE}} ${BASE} AS installation-package
ARG VERSION=0.10.0
LABEL org.opencontainers.image.title="Beehive installation package" \
      org.opencontainers.image.description="Upgrade source for edge hosts: Beehive's tree, and its host tool as one file" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}"
COPY --from=build /tree /usr/local/lib/beehive/package
COPY --from=build-tool /keadm /usr/local/bin/keadm

FROM --platform=${PLATFORM:-${TARGETPLATFORM:-$NATIVE}} ${BASE} AS cloud
ARG VERSION=0.10.0
LABEL org.opencontainers.image.title="Beehive" \
      org.opencontainers.image.description="Upgrades the agents of edge nodes from one Kubernetes object" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}"
COPY --from=build /tree/beehive /usr/local/lib/beehive
COPY --from=build /tree/LICENSE /tree/sbom.cdx.json /usr/local/share/beehive/
COPY --from=build /src/configs/cloud.yaml /etc/beehive/cloud.yaml
COPY --from=build --chown=65532:65532 /empty /var/lib/beehive
ENV PATH=/usr/local/lib/beehive:/usr/bin:/bin HOME=/var/lib/beehive TMPDIR=/var/lib/beehive \
    SSL_CERT_FILE=/usr/local/lib/beehive/lib/certifi/cacert.pem
USER 65532:65532
WORKDIR /var/lib/beehive
# The root file system may be read-only; this is the only directory that is written to.
VOLUME /var/lib/beehive
EXPOSE 10000 10002 9443 10350
HEALTHCHECK --interval=10s --timeout=10s --start-period=30s CMD ["beehive", "ready", "--config", "/etc/beehive/cloud.yaml"]
ENTRYPOINT ["beehive"]
CMD ["--mode", "cloud", "--config", "/etc/beehive/cloud.yaml"]
