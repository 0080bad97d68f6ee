# Scanning with Trivy, for compose.yaml and cluster.yaml. COMPOSE_PROFILES=scanner enables it.
services:
  # Provides Trivy's program, and generates the secret that the nodes and the scanner share.
  scanner-setup:
    profiles: [scanner]
    image: ${TRIVY_IMAGE:-docker.io/aquasec/trivy:0.70.0@sha256:be1190afcb28352bfddc4ddeb71470835d16462af68d310f9f4bca710961a41e}
    user: "0:0"
    network_mode: none
    healthcheck: {disable: true}
    entrypoint:
      - sh
      - -ec
      - |
        install /usr/local/bin/trivy /program/trivy.new
        mv /program/trivy.new /program/trivy
        umask 077
        [ -s /scanner/secret ] || od -An -v -tx1 -N 32 /dev/urandom | tr -d ' \n' >/scanner/secret
        chown 65532:65532 /scanner/secret
    command: []
    volumes: ["scanner-program:/program", "scanner-secret:/scanner"]

  scanner:
    profiles: [scanner]
    image: ${ROADSTEAD_IMAGE:-localhost/roadstead:0.8.0}
    pull_policy: never
    restart: unless-stopped
    user: "65532:65532"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    healthcheck: {disable: true}
    depends_on:
      scanner-setup: {condition: service_completed_successfully}
    command: [scanner, "--registry=http://registry:5000", --secret-file=/scanner/secret, --program=/program/trivy]
    environment:
      TMPDIR: /var/lib/registry
      TRIVY_CACHE_DIR: /var/lib/registry/trivy
    volumes: ["scanner-program:/program:ro", "scanner-secret:/scanner:ro", "scanner-data:/var/lib/registry"]

volumes:
  scanner-data:
  scanner-program:
  scanner-secret:
