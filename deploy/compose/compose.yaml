# One node on http://localhost:5000, without authentication.
name: roadstead

include: [scanner.yaml]

services:
  registry:
    image: ${ROADSTEAD_IMAGE:-localhost/roadstead:0.8.0}
    build:
      context: ../..
      dockerfile: deploy/Dockerfile
    pull_policy: never
    restart: unless-stopped
    user: "65532:65532"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    stop_grace_period: 90s
    environment:
      REGISTRY_STORAGE_DELETE_ENABLED: "true"
      # Keeps a daily backup complete, with a day to spare.
      REGISTRY_GC_BACKUPRETENTION: 48h
      REGISTRY_SCANNING_SECRETFILE: /scanner/secret
      REGISTRY_SCANNING_DATABASES: "[${ROADSTEAD_SCANNER_DATABASES:-}]"
    ports: ["${ROADSTEAD_PUBLISH:-127.0.0.1:5000}:5000"]
    volumes: ["data:/var/lib/registry", "scanner-secret:/scanner:ro"]

volumes:
  data:
