# Years of edits whose mistakes Distribution never reported.
version: 0.1
accesslog:
  disabled: true
storage:
  filesystem:
    rootdirectory: /srv/old
  filesystem:
    rootdirectory: /srv/images
    rootdirectory: /srv/images
    cache:
      blobdescriptor: inmemory
delete:
  enabled: true
maintenance:
  readonly:
    enabled: false
http:
  addr: localhost:5000
  host: registry.example.test:5000
  prometheus:
    enabled: true
  health:
    storagedriver:
      enabled: true
http:
  relativeurls: true
