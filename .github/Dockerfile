# The Debian 12 system in which .github/in-debian runs commands. deploy/setup installs the rest.
ARG BUILD_IMAGE
FROM ${BUILD_IMAGE}
COPY --from=docker.io/mambaorg/micromamba:2.9.0@sha256:e0a99b0f17a759e14c2f967dc0ca2d3a3c1ca3c62955f4d20bba770eaaf0184d /bin/micromamba /usr/local/bin/
# The Node.js and Python of Debian 12 are too old.
COPY --from=docker.io/library/node:26-bookworm-slim@sha256:5df79989ed685e09f0a98019db4cebfb22fb9df1a53c0161664a011f7ff6b0f1 /usr/local /usr/local
COPY --from=docker.io/library/python:3.15.0-slim-bookworm@sha256:0e019bbdfb5d9874cb2389f1c2884b64aa2ac97c99960b5bc521cef978c0617d /usr/local /usr/local
# The checkout belongs to the host's user.
RUN git config --system safe.directory '*'
# Incremental state only fills the disk of a machine that builds once.
ENV CARGO_INCREMENTAL=0 XDG_CACHE_HOME=/cache
# Docker daemons that tests start cannot keep their data on the container's overlay file system.
VOLUME /cache /tmp
