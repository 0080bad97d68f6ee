# Build from the repository root with BuildKit: docker build -f deploy/Dockerfile -t roadstead .

# Both images must be based on the same Debian release. `make pin-images` refreshes their digests.
ARG BUILD_IMAGE=docker.io/library/rust:1.100.0-bookworm@sha256:ade39a710ef85f3506cffcfec3e8a24ba090badef1dff2fb798f71d878833fea
ARG BASE_IMAGE=docker.io/library/debian:bookworm-slim@sha256:734a72b3d6142a71993b4bc580ca01d8ca687f77a2c422d96a961d3376b179bc
# The stage that provides the binary. deploy/image/build --binary selects "prebuilt".
ARG BINARY_STAGE=source

FROM ${BUILD_IMAGE} AS source
RUN apt-get update && apt-get install --yes --no-install-recommends libclang-dev
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    CARGO_BUILD_JOBS=$(deploy/build-jobs) cargo build --release --locked --bin roadstead && \
    install -D --strip target/release/roadstead /out/bin/roadstead

FROM scratch AS prebuilt
COPY prebuilt /out

FROM ${BINARY_STAGE} AS binary

FROM ${BASE_IMAGE} AS assemble
RUN dpkg --status busybox ca-certificates libstdc++6 >/dev/null 2>&1 || \
    { apt-get update && apt-get install --yes --no-install-recommends busybox ca-certificates libstdc++6; }
COPY --from=binary /out /image/usr
COPY LICENSE deploy/image /src/
RUN /src/assemble /image

FROM scratch
COPY --from=assemble /image /
ARG VERSION=unknown
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Roadstead" \
      org.opencontainers.image.description="A container registry that runs as a cluster" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
# Applies to any configuration that does not set import.mode.
ENV ROADSTEAD_DEFAULT_IMPORT_MODE=in-place
# There is no USER because root owns the volumes that Distribution wrote. New volumes also work
# with --user 65532.
VOLUME /var/lib/registry
EXPOSE 5000
HEALTHCHECK --interval=10s --timeout=10s --start-period=60s CMD ["/entrypoint.sh", "health"]
ENTRYPOINT ["/entrypoint.sh"]
CMD ["serve"]
