# Three nodes on S3 behind an Ingress. Create these Secrets first:
#
#   registry-s3      AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
#   registry-users   htpasswd, with a user named admin
#   registry-tls     tls.crt and tls.key for the Ingress host
replicas: 3
spread: required

config:
  storage:
    s3:
      bucket: registry
      region: us-east-1
      # For an S3-compatible store:
      # regionendpoint: https://s3.example.com
      # forcepathstyle: true
  http:
    # Throttles failed logins per client instead of per Ingress pod. A trusted address can claim to
    # be any client, so narrow this to the Ingress controller or set networkPolicy.clientsFrom.
    trustedproxies: [10.0.0.0/8, 100.64.0.0/10, 172.16.0.0/12, 192.168.0.0/16, "fc00::/7"]
  access:
    # Everyone else gets access through projects.
    rules:
      - repositories: ["**"]
        users: [admin]
        groups: [roadstead-admins]
        actions: [admin]
  gc:
    backupretention: 48h

envFrom:
  - secretRef:
      name: registry-s3

auth:
  htpasswdSecret: registry-users

ingress:
  enabled: true
  host: registry.example.com
  tlsSecret: registry-tls

resources:
  requests:
    cpu: 500m
    memory: 1Gi
