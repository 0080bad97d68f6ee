# Shared by the nodes in cluster.yaml, which sets cluster.advertise for each.
version: 0.1
storage:
  s3:
    bucket: registry
    region: garage
    regionendpoint: http://garage:3900
    forcepathstyle: true
  delete:
    enabled: true
  # Clients cannot reach Garage.
  redirect:
    disable: true
gc:
  # Keeps a daily backup complete, with a day to spare.
  backupretention: 48h
auth:
  htpasswd:
    realm: Roadstead
    path: /secrets/htpasswd
access:
  # Everyone else gets access through projects.
  rules:
    - repositories: ["**"]
      users: [admin]
      groups: [roadstead-admins]
      actions: [admin]
http:
  addr: :5000
  # Docker's address pools. HAProxy replaces any X-Forwarded-For header that a client sends.
  trustedproxies: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16]
  debug:
    addr: :5001
    prometheus:
      enabled: true
cluster:
  datadir: /var/lib/registry/roadstead/metadata
  listen: :7400
  members: [node1:7400, node2:7400, node3:7400]
  tls:
    ca: /secrets/ca.pem
    certificate: /secrets/peer.pem
    key: /secrets/peer.key
