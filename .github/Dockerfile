# The Debian 12 system in which .github/in-debian runs commands. deploy/setup installs the rest.
ARG BUILD_IMAGE
FROM ${BUILD_IMAGE}
COPY --from=docker.io/mambaorg/micromamba:2.9.0@sha256:e0a99b0f17a759e14c2f967dc0ca2d3a3c1ca3c62955f4d20bba770eaaf0184d /bin/micromamba /usr/local/bin/
# Debian 12 has Node.js 18; the test servers from npm are run with 20.
COPY --from=docker.io/library/node:20.20.2-bookworm-slim@sha256:2cf067cfed83d5ea958367df9f966191a942351a2df77d6f0193e162b5febfc0 /usr/local /usr/local
# The checkout belongs to the host's user.
RUN git config --system safe.directory '*'
# Incremental state only fills the disk of a machine that builds once.
ENV CARGO_INCREMENTAL=0 XDG_CACHE_HOME=/cache
# Docker daemons that tests start cannot keep their data on the container's overlay file system.
VOLUME /cache /tmp
