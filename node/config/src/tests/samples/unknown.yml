version: 0.1
storge: x
storage:
  filesystem:
    rootdir: /x
    root: /x
  inmemoryy:
  delete: {enable: true}
http:
  adr: :5000
  ADDR: :5000
  h2c: {enabled: true, x: 1}
  debug: {addr: ':5001', prometheus: {enabeld: true}}
health:
  http:
    - uri: http://a/
      status: 200
gc: {grase: 1h}
