# Three nodes behind HAProxy on https://localhost:5000, with blobs in Garage and an administrator named admin.
#
#   docker compose -f cluster.yaml up --wait
#   docker compose -f cluster.yaml run --rm secrets password
#   docker compose -f cluster.yaml run --rm secrets ca
name: roadstead-cluster

include: [scanner.yaml]

x-image: &image
  image: ${ROADSTEAD_IMAGE:-localhost/roadstead:0.8.0}
  pull_policy: never

x-restricted: &restricted
  restart: unless-stopped
  user: "65532:65532"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: [*image, *restricted]
  command: [sh, /node.sh]
  stop_grace_period: 90s
  # The scanner reaches any node under this name.
  networks: {default: {aliases: [registry]}}
  depends_on:
    bucket: {condition: service_completed_successfully}

x-environment: &environment
  AWS_SHARED_CREDENTIALS_FILE: /secrets/s3-credentials
  AWS_EC2_METADATA_DISABLED: "true"
  REGISTRY_SCANNING_SECRETFILE: /scanner/secret
  REGISTRY_SCANNING_DATABASES: "[${ROADSTEAD_SCANNER_DATABASES:-}]"

services:
  secrets:
    <<: *image
    build:
      context: ../..
      dockerfile: deploy/Dockerfile
    entrypoint: [sh, /secrets.sh]
    command: [generate]
    healthcheck: {disable: true}
    network_mode: none
    environment:
      HOSTS: localhost,127.0.0.1${ROADSTEAD_HOST:+,$ROADSTEAD_HOST}
    volumes:
      - ./secrets.sh:/secrets.sh:ro
      - admin-secrets:/secrets/admin
      - garage-secrets:/secrets/garage
      - haproxy-secrets:/secrets/haproxy
      - node-secrets:/secrets/node

  garage:
    image: ${GARAGE_IMAGE:-docker.io/dxflrs/garage:v2.2.0}
    command: [/garage, server]
    restart: unless-stopped
    depends_on:
      secrets: {condition: service_completed_successfully}
    volumes:
      - ./garage.toml:/etc/garage.toml:ro
      - garage-secrets:/secrets:ro
      - garage:/var/lib/garage

  bucket:
    <<: *image
    entrypoint: [sh, /bucket.sh]
    healthcheck: {disable: true}
    depends_on: [garage]
    volumes:
      - ./bucket.sh:/bucket.sh:ro
      - garage-secrets:/secrets:ro

  node1:
    <<: *node
    environment:
      <<: *environment
      REGISTRY_CLUSTER_ADVERTISE: node1:7400
    volumes:
      - ./node.sh:/node.sh:ro
      - ./node.yml:/etc/distribution/config.yml:ro
      - node-secrets:/secrets:ro
      - scanner-secret:/scanner:ro
      - node1:/var/lib/registry

  node2:
    <<: *node
    environment:
      <<: *environment
      REGISTRY_CLUSTER_ADVERTISE: node2:7400
    volumes:
      - ./node.sh:/node.sh:ro
      - ./node.yml:/etc/distribution/config.yml:ro
      - node-secrets:/secrets:ro
      - scanner-secret:/scanner:ro
      - node2:/var/lib/registry

  node3:
    <<: *node
    environment:
      <<: *environment
      REGISTRY_CLUSTER_ADVERTISE: node3:7400
    volumes:
      - ./node.sh:/node.sh:ro
      - ./node.yml:/etc/distribution/config.yml:ro
      - node-secrets:/secrets:ro
      - scanner-secret:/scanner:ro
      - node3:/var/lib/registry

  haproxy:
    <<: *restricted
    image: ${HAPROXY_IMAGE:-docker.io/library/haproxy:3.2@sha256:238346e68bb3666194c8efdd27e728cb3aaf1b510e7ad8cf114e26cc24485d1d}
    command: [haproxy, -f, /etc/haproxy.cfg]
    depends_on:
      node1: {condition: service_healthy}
      node2: {condition: service_healthy}
      node3: {condition: service_healthy}
    environment:
      BIND: ":5000 ssl crt /secrets/server.pem"
      NODE1: node1:5000
      NODE2: node2:5000
      NODE3: node3:5000
      CHECK1: port 5001
      CHECK2: port 5001
      CHECK3: port 5001
    ports: ["${ROADSTEAD_PUBLISH:-127.0.0.1:5000}:5000"]
    volumes:
      - ./haproxy.cfg:/etc/haproxy.cfg:ro
      - haproxy-secrets:/secrets:ro

volumes:
  admin-secrets:
  garage:
  garage-secrets:
  haproxy-secrets:
  node-secrets:
  node1:
  node2:
  node3:
