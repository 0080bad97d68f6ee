version: 0.1
log:
  accesslog:
    disabled: true
  level: DEBUG
  formatter: json
  reportcaller: yes
  fields:
    service: registry
    revision: 0.10
    canary: on
  hooks:
    - type: mail
      disabled: true
      levels: [panic]
storage:
  reserve: 5%
  filesystem:
    rootdirectory: /srv/registry
  delete:
    enabled: true
  redirect:
    disable: true
  maintenance:
    uploadpurging:
      enabled: true
      age: 72h
      interval: 1h30m
      dryrun: true
    readonly:
      enabled: true
auth: none
middleware:
  storage: []
catalog:
  maxentries: 50
tags:
  maxtags: 60
http:
  addr: localhost:5000
  net: tcp
  prefix: deep/down
  host: https://registry.example.org:5000
  relativeurls: true
  draintimeout: 250ms
  tls:
    certificate:
    letsencrypt: {hosts: []}
  debug:
    addr: '[::1]:5001'
    prometheus:
      enabled: true
      path: /prometheus
  headers:
    X-Content-Type-Options: [nosniff]
    X-Number: [0.10, on]
  http2:
    disabled: false
  h2c:
    enabled: true
health:
  storagedriver:
    enabled: true
    interval: 20s
    threshold: 4
  file:
    - file: /run/roadstead/offline
      interval: 5s
  http:
    - uri: http://neighbour.example.org/alive
      headers:
        Authorization: [Bearer open-sesame]
      statuscode: 204
      timeout: 1s
      interval: 0
      threshold: 3
  tcp:
    - addr: database.example.org:5432
validation:
  disabled: false
  manifests:
    urls:
      allow:
        - ^https://mirror\.example\.org/
      deny:
        - /private/
    indexes:
      platforms: List
      platformlist:
      - architecture: amd64
        os: linux
cluster:
  datadir: /srv/metadata
  admin:
    addr: localhost:6055
  name: prod
  listen: 0.0.0.0:7400
  advertise: node1.example:7400
  members: [node1.example:7400, node2.example:7400, node3.example:7400]
  tls: { ca: /etc/ca.pem, certificate: /etc/node.pem, key: /etc/node.key }
  heartbeat: 100ms
  election: { min: 500ms, max: 900ms }
  proposaltimeout: 8s
  reads: { local_after: 6s, stale_tags: during-outage }
  featurelevel: 7
  drain: { notice: 3s, timeout: 45s }
gc:
  grace: 12h
  rate: 250
  readingdelay: 30m
  backupretention: 72h
  sweep: 6h
  untagged:
    policy: expire
    age: 336h
    repositories:
      - ci/.*
