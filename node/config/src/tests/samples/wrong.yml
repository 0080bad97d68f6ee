version: 0.1
log:
  level: verbose
  formatter: [json]
  fields: {a: [1]}
  accesslog: true
storage:
  reserve: plenty
  filesystem:
    rootdirectory: true
  delete: {enabled: "true"}
  redirect: {disable: 1}
  maintenance:
    uploadpurging: {enabled: false, age: soon, interval: 0s, dryrun: maybe}
    readonly: {enabled: {}}
catalog: {maxentries: 0}
tags: {maxtags: 1.5}
http:
  addr: "::1:5000"
  prefix: /a//b/
  host: ftp://example.com
  draintimeout: 1w
  headers:
    X Y: [a]
    X-A: "nosniff"
    X-B: ["a\r\nInjected: yes"]
    X-C: [[a]]
    x-c: [a]
  http2: {disabled: 0}
  debug: {addr: localhost, prometheus: {path: metrics}}
health:
  storagedriver: {threshold: 0, interval: -1s}
  file: [{interval: 1s}]
  http: [{uri: /health, statuscode: 99, headers: [a]}]
  tcp: [{addr: "a:0"}, null, x]
validation:
  manifests:
    urls: {allow: ^https, deny: [{}]}
    indexes: {platforms: some, platformlist: [{os: linux}]}
cluster: {datadir: ""}
