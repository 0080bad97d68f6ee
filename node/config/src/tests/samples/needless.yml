version: 0.1
loglevel: warn
storage:
  filesystem:
    maxthreads: 100
  cache:
    blobdescriptor: redis
    blobdescriptorsize: 10000
  tag:
    concurrencylimit: 8
http:
  secret: open-sesame
  draintimeout: 60
  debug:
    prometheus: {enabled: true}
redis:
  addrs: [localhost:6379]
  password: open-sesame
validation:
  manifests:
    indexes:
      platformlist: [{os: linux, architecture: arm64}]
