# A chart or playbook that writes every key, set or not.
version: "0.1"
log: {level: "", formatter: "", accesslog: {disabled: "false"}, hooks: []}
storage:
  filesystem: {rootdirectory: /srv/images, maxthreads: 0}
  delete: {enabled: "true"}
  redirect: {disable: ""}
  maintenance:
    uploadpurging: {enabled: false, age: 0s, interval: "", dryrun: false}
    readonly: {enabled: "false"}
auth: {}
middleware: {registry: [], repository: [], storage: []}
http:
  addr: ""
  net: ""
  host: ""
  prefix: ""
  secret: ""
  draintimeout: ""
  headers:
  tls: {certificate: "", key: "", clientcas: [], letsencrypt: {cachefile: "", email: ""}}
  debug: {addr: "", prometheus: {enabled: false, path: ""}}
notifications: {endpoints: []}
health:
  storagedriver: {enabled: true, interval: 0s, threshold: 0}
  http: [{uri: "http://127.0.0.1:1/", statuscode: 0, threshold: "3"}]
catalog: {maxentries: -1}
tags: {maxtags: 0}
proxy: {remoteurl: "", username: "", password: "", ttl: 168h}
validation: {manifests: {indexes: {platforms: list, platformlist: []}}}
policy: {repository: {classes: []}}
