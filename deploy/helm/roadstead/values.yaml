# Use 1, 3 or 5. More than one requires an object store in config.storage, or sharedVolume.
# An upgrade that lowers this is refused until `roadstead cluster remove` has removed the departing members.
replicas: 1

# A pod with an empty volume replaces the member at its address once that member has been gone this long.
# "0s" disables it.
autoReplace: 5m

# Jobs that run before any pod changes. One fails an installation, upgrade or rollback if the image rejects
# config or policy. The other fails an upgrade or rollback that would lose the quorum.
upgradeCheck:
  enabled: true
  # How long the second Job waits for pods that are down. Keep this below Helm's --timeout.
  waitSeconds: 120

# Runs the pods without the registry, to restore a backup. See docs/guides/kubernetes.md.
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
# gc.backupretention is 48h unless you set it, so that a daily backup stays complete.
config:
  log:
    formatter: json
  storage:
    delete:
      enabled: true

# The repository policy document (docs/guides/policies.md), as a map or as text.
# Edits restart no pod, but a change from or to null does.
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

# Each pod's disk cache for blobs from an object store. See docs/guides/storage/redirects.md#blob-cache.
blobCache:
  # If null, the cache is enabled when config.storage.redirect.disable is true.
  enabled: null
  # A size such as 50GiB, or a share of the volume such as 25%. Empty means 10%, up to 20GiB.
  size: ""
  # Empty selects a directory on the pod's own volume, or /var/cache/roadstead if volume is set.
  directory: ""
  # A volume source to mount at the directory, such as {emptyDir: {sizeLimit: 60Gi}}.
  volume: {}

# An Ingress, a load balancer or a node port requires a login. To serve everyone instead, set config.auth to none.
auth:
  # Creates the administrator admin, and keeps the password in the Secret NAME-admin-generated.
  generateAdmin: false
  # A Secret whose key "htpasswd" holds bcrypt entries.
  htpasswdSecret: ""
  # A Secret with the key "bindpassword", for config.auth.ldap. See docs/guides/sign-in.md.
  ldapSecret: ""
  # A Secret with the key "clientsecret", for config.auth.oidc.
  oidcSecret: ""

secrets:
  # A Secret whose key "keys" encrypts the credentials of webhooks, upstreams and replication rules that
  # are applied as resources. See docs/guides/live-settings.md.
  existingSecret: ""

tls:
  # A kubernetes.io/tls Secret with which the pods serve HTTPS.
  existingSecret: ""

# Mutual TLS between pods. By default the chart generates a certificate and keeps it across upgrades.
# With `helm template` or Argo CD, a Job generates it once.
peerTLS:
  # A Secret with ca.crt, tls.crt and tls.key.
  existingSecret: ""
  certManager:
    enabled: false
    # Empty creates a dedicated CA. Any certificate from the issuer's CA can administer the cluster.
    issuerRef: {}

# The termination grace period is the sum of these, plus 30 seconds.
drain:
  # How long a deleted pod keeps running while the quorum depends on it, or while it is the last healthy pod.
  quorumWaitSeconds: 900
  # How long a stopping cluster member keeps serving while it reports that it is not ready.
  noticeSeconds: 10
  # How long requests in flight may take after that.
  timeoutSeconds: 60

service:
  type: ClusterIP
  port: 5000
  # nodePort: 30500
  annotations: {}

# The name of a pod that receives all registry and admin traffic, even if it is not ready.
# Set it only while the cluster has no quorum, so that a survivor serves pulls by digest.
pinnedPod: ""

# The admin API for `roadstead login`, on its own Service. Requires config.access or auth.generateAdmin.
adminAPI:
  enabled: false
  # A kubernetes.io/tls Secret for the name that clients use. Defaults to the certificate of tls.existingSecret.
  tlsSecret: ""
  # Requires a login also for commands that run through `kubectl exec`.
  requireAuth: false
  service:
    type: ClusterIP
    port: 5056
    # nodePort: 30556
    annotations: {}

# Workers that scan images for vulnerabilities. See docs/guides/scanning.md.
scanner:
  enabled: false
  replicas: 1
  # trivy or grype.
  program: trivy
  # An image with `cp` and a statically linked build of the program, and the program's path in it.
  # Empty selects Trivy's official image.
  image: ""
  path: ""
  # Databases in this registry, such as mirror/trivy-db:2. Empty downloads them from the internet.
  databases: []
  # A Secret whose key "secret" has at least 32 characters. Empty generates one.
  existingSecret: ""
  # The registry's URL. Defaults to its Service. Required if the pods serve HTTPS.
  url: ""
  # A Secret whose key "ca.crt" has the CA of that URL.
  caSecret: ""
  # More options of `roadstead scanner`, and variables of the program.
  args: []
  env: []
  # The volume source for databases and the images being scanned. Empty selects an emptyDir.
  volume: {}
  resources:
    requests:
      cpu: 200m
      memory: 1Gi

ingress:
  enabled: false
  className: ""
  host: ""
  tlsSecret: ""
  # Layers are large. With another controller, disable its body size limit and request buffering, and prefer HTTP/1.1.
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "300"
    # Over HTTP/2, an upload sends at most this much per round trip.
    nginx.ingress.kubernetes.io/client-body-buffer-size: 4m

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

# Restricts the peer port to this release's pods. Egress is not restricted.
networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach the registry, metrics and admin ports. Empty allows all.
  clientsFrom: []
  metricsFrom: []
  adminFrom: []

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

# Omits the default user and group IDs below, so that OpenShift assigns them. If null, the chart detects OpenShift.
openshift: null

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
# Containers to add to each pod.
initContainers: []
sidecars: []
# Labels for every object and pod. They are not added to selectors or volume claims.
commonLabels: {}

# For the pods of the chart's Jobs, for example to opt out of a service mesh.
jobs:
  podAnnotations: {}
  podLabels: {}

# Both are part of each member's address, so they cannot change after installation.
fullnameOverride: ""
clusterDomain: cluster.local
