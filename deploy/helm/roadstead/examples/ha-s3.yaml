# Three nodes on S3 behind an Ingress. Create these Secrets first:
#
#   registry-s3      AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
#   registry-users   htpasswd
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
  # Set the Ingress controller's addresses, so that failed logins are throttled per client:
  # http:
  #   trustedproxies: [10.244.0.0/16]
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
