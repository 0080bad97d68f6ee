# Keys that only 2.x releases know, and S3 without a data directory.
version: 0.1
loglevel: info
log:
  hooks: [{type: mail, levels: [panic], options: {to: [ops@example.test]}}]
storage:
  cache: {layerinfo: inmemory}
  s3:
    bucket: images
    regionendpoint: 127.0.0.1:1
    accesskey: test
    secretkey: test
    v4auth: false
    chunksize: "5242880"
    multipartcopychunksize: 33554432
reporting:
  bugsnag: {apikey: test}
  newrelic: {licensekey: test, verbose: true}
redis: {addr: "127.0.0.1:1", pool: {maxidle: 4}}
compatibility:
  schema1: {enabled: true, signingkeyfile: /srv/key.json}
