# Shaped like the file in the container image of Distribution: one node, nothing exotic.
version: 0.1
log:
  level: debug
  fields:
    service: registry
    environment: trial
storage:
    cache:
        blobdescriptor: inmemory
    delete:
      enabled: true
    tag:
      concurrencylimit: 4
    maintenance:
        uploadpurging:
            enabled: false
    filesystem:
        rootdirectory: /var/lib/registry
health:
  storagedriver:
    enabled: true
    interval: 10s
    threshold: 3
http:
    addr: :5000
    headers:
        X-Content-Type-Options: [nosniff]
    debug:
        addr: :5001
        prometheus:
            enabled: true
            path: /metrics
