# Use 1, 3 or 5. More than one requires an object store in config.storage, or sharedVolume.
# Before lowering this, remove the departing members with `roadstead cluster remove`.
replicas: 1

# Runs the pods without the registry, to restore a backup. See docs/kubernetes.md.
maintenance: false

image:
  # The name that `make image` builds. Load it into your nodes, or push it and set this value.
  repository: localhost/roadstead
  # Defaults to the chart's appVersion.
  tag: ""
  # Takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Roadstead configuration, stored in a Secret. The chart manages the listeners, the data directory,
# the membership and the drain times. Without a storage driver, blobs are stored on the pod's volume.
config:
  log:
    formatter: json
  storage:
    delete:
      enabled: true

# The repository policy document (docs/policies.md), as a map or as text. Changes restart no pod.
# If null, use `roadstead policy apply`. For example:
#   policy:
#     immutability: [{repositories: ["prod/**"], tags: ["v*"]}]
#     quotas: [{prefix: team-a, size: 500GiB}]
policy: null

# Each pod's own volume. Kubernetes does not allow changing these values after installation.
persistence:
  size: 20Gi
  # Empty selects the default StorageClass.
  storageClass: ""

sharedVolume:
  # A ReadWriteMany claim for blobs, as an alternative to an object store.
  existingClaim: ""
  # The root directory within the claim. Use "." for a claim that Distribution used; it is imported.
  directory: registry

auth:
  # A Secret whose key "htpasswd" holds bcrypt entries.
  htpasswdSecret: ""
  # A Secret with the key "bindpassword", for config.auth.ldap. See docs/sign-in.md.
  ldapSecret: ""
  # A Secret with the key "clientsecret", for config.auth.oidc.
  oidcSecret: ""

tls:
  # A kubernetes.io/tls Secret with which the pods serve HTTPS.
  existingSecret: ""

# Mutual TLS between pods. By default the chart generates a certificate and keeps it across upgrades.
# Tools that run `helm template`, such as Argo CD, must use existingSecret or certManager.
peerTLS:
  # A Secret with ca.crt, tls.crt and tls.key.
  existingSecret: ""
  certManager:
    enabled: false
    # Empty creates a dedicated CA. Any certificate from the issuer's CA can administer the cluster.
    issuerRef: {}

# The termination grace period is the sum of both, plus 30 seconds.
drain:
  # How long a stopping cluster member keeps serving while it reports that it is not ready.
  noticeSeconds: 10
  # How long requests in flight may take after that.
  timeoutSeconds: 60

service:
  type: ClusterIP
  port: 5000
  # nodePort: 30500
  annotations: {}

ingress:
  enabled: false
  className: ""
  host: ""
  tlsSecret: ""
  # Layers are large. With another controller, also disable its body size limit and request buffering.
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "300"

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

# Restricts the peer port to this release's pods. Egress is not restricted.
networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach the registry port and the metrics port. Empty allows all.
  clientsFrom: []
  metricsFrom: []

podDisruptionBudget:
  enabled: true

serviceAccount:
  create: true
  name: ""
  annotations: {}

# "required" never schedules two pods on one node; "preferred" does if it has no other choice.
# Ignored if affinity.podAntiAffinity is set.
spread: preferred
affinity: {}
# Empty spreads pods across zones where possible.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""

resources:
  requests:
    cpu: 100m
    memory: 256Mi

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

env: []
envFrom: []
extraVolumes: []
extraVolumeMounts: []
podAnnotations: {}
podLabels: {}

# Both are part of each member's address, so they cannot change after installation.
fullnameOverride: ""
clusterDomain: cluster.local
