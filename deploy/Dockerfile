# Banyan's images: `node` contains banyan (node, gateway and ctl), and `edge` contains banyan-edge.
#
#     docker build -f deploy/Dockerfile --target node -t banyan:0.5.0 .
#     docker build -f deploy/Dockerfile --target edge -t banyan-edge:0.5.0 .
#
# `--build-arg BANYAN_COMMIT=$(git rev-parse HEAD)` puts the commit into their labels and into `--version`.
# `--platform linux/arm64` builds them for that architecture. There is no `syntax=` line, because every engine's built-in frontend
# is sufficient.

ARG RUST=1.95.0
ARG DEBIAN=trixie

# Always compile on the build platform: under emulation, the compilers would take hours.
FROM --platform=$BUILDPLATFORM rust:${RUST}-slim-${DEBIAN} AS build-amd64
ENV CARGO_BUILD_TARGET=x86_64-unknown-linux-gnu GCC=gcc-x86-64-linux-gnu
FROM --platform=$BUILDPLATFORM rust:${RUST}-slim-${DEBIAN} AS build-arm64
ENV CARGO_BUILD_TARGET=aarch64-unknown-linux-gnu GCC=gcc-aarch64-linux-gnu

FROM build-${TARGETARCH} AS build
ARG BUILDARCH
ARG TARGETARCH
ENV CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER=x86_64-linux-gnu-gcc \
    CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc \
    CARGO_PROFILE_DIST_STRIP=debuginfo
# Link the system's OpenSSL (decision 22).
RUN if [ "$TARGETARCH" != "$BUILDARCH" ]; then cross="$GCC libc6-dev-$TARGETARCH-cross"; dpkg --add-architecture "$TARGETARCH"; fi \
    && apt-get update \
    && apt-get install -y --no-install-recommends "libssl-dev:$TARGETARCH" bolt-22 python3 $cross \
    && rm -rf /var/lib/apt/lists/* \
    && rustup target add "$CARGO_BUILD_TARGET"
WORKDIR /banyan
COPY . .
ARG BANYAN_COMMIT
# Cache mounts keep build artifacts outside the layers, so rebuilds are incremental.
RUN --mount=type=cache,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,target=/banyan/target,sharing=locked \
    deploy/compile /programs \
    && deploy/inventory banyan /programs \
    && deploy/inventory banyan-edge /programs

# Collect the system files that the binaries need, from the target platform.
FROM debian:${DEBIAN}-slim AS system
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/*
COPY deploy/assemble /usr/bin/
COPY --from=build /programs /programs
RUN assemble /programs/banyan /node && assemble /programs/banyan-edge /edge

FROM scratch AS node
ARG VERSION=0.5.0
ARG BANYAN_COMMIT
LABEL org.opencontainers.image.title="banyan" \
      org.opencontainers.image.description="Node, gateway and CLI for Banyan, a replicated ETSI M2M Service Capability Layer" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$BANYAN_COMMIT" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=system /node /
ENV PATH=/usr/bin
USER 65532:65532
ENTRYPOINT ["/usr/bin/banyan"]

FROM scratch AS edge
ARG VERSION=0.5.0
ARG BANYAN_COMMIT
LABEL org.opencontainers.image.title="banyan-edge" \
      org.opencontainers.image.description="Edge server for Banyan, a replicated ETSI M2M Service Capability Layer" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$BANYAN_COMMIT" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=system /edge /
ENV PATH=/usr/bin
USER 65532:65532
ENTRYPOINT ["/usr/bin/banyan-edge"]
