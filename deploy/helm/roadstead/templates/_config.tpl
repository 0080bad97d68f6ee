{{/* The object store driver in config.storage, or nothing. */}}
{{- define "roadstead.objectStore" -}}
{{ pick (.Values.config.storage | default dict) "s3" "s3aws" "gcs" "azure" "swift" | keys | sortAlpha | join " and " }}
{{- end }}

{{/* Non-empty if storage is shared. Even one replica then runs as a cluster, so that it can grow. */}}
{{- define "roadstead.clustered" -}}
{{ include "roadstead.objectStore" . }}{{ .Values.sharedVolume.existingClaim }}
{{- end }}

{{/* Maintenance and zero replicas stop the registry on purpose, which no check may prevent. */}}
{{- define "roadstead.runsChecks" -}}
{{- if and (dig "enabled" true (.Values.upgradeCheck | default dict)) (not .Values.maintenance) (int .Values.replicas) }}true{{ end -}}
{{- end }}

{{/* The policy document as text, or nothing. An empty map is a document that removes all policies. */}}
{{- define "roadstead.policy" -}}
{{ if kindIs "map" .Values.policy }}{{ toYaml .Values.policy }}{{ else }}{{ .Values.policy | default "" }}{{ end }}
{{- end }}

{{/* Non-empty if the values configure a login. The chart cannot see into envFrom. */}}
{{- define "roadstead.hasLogin" -}}
{{- $sources := pick .Values.auth "htpasswdSecret" "generateAdmin" | values -}}
{{- $sources = append $sources .Values.config.access -}}
{{- if kindIs "map" .Values.config.auth -}}
  {{- $sources = concat $sources (pick .Values.config.auth "htpasswd" "token" "ldap" "oidc" "workloads" | values) -}}
{{- end -}}
{{- range .Values.env -}}
  {{- if regexMatch "^REGISTRY_(ACCESS|AUTH_(HTPASSWD|TOKEN|LDAP|OIDC|WORKLOADS))(_|$)" .name -}}
    {{- $sources = concat $sources (list .value .valueFrom) -}}
  {{- end -}}
{{- end -}}
{{- if compact $sources }}true{{ end -}}
{{- end }}

{{/* Non-empty if the operator has chosen to serve without a login. */}}
{{- define "roadstead.isOpen" -}}
{{- $auth := .Values.config.auth -}}
{{- if kindIs "map" $auth }}{{ if hasKey $auth "none" }}true{{ end }}{{ else if $auth }}true{{ end -}}
{{- end }}

{{- define "roadstead.validateAuth" -}}
{{- $isExposed := or .Values.ingress.enabled (has .Values.service.type (list "LoadBalancer" "NodePort")) -}}
{{- if and $isExposed (not (include "roadstead.hasLogin" .)) (not (include "roadstead.isOpen" .)) -}}
  {{- fail "an Ingress, a load balancer or a node port would let anyone push and delete images. Choose one: auth.generateAdmin=true generates an administrator; auth.htpasswdSecret, config.auth or config.access configures your own login; config.auth=none serves everyone" -}}
{{- end -}}
{{- $auth := kindIs "map" .Values.config.auth | ternary .Values.config.auth dict -}}
{{- if and (include "roadstead.isOpen" .) (or .Values.auth.htpasswdSecret .Values.auth.generateAdmin) -}}
  {{- fail "config.auth=none would disable the login of auth.htpasswdSecret or auth.generateAdmin; remove one of them, such as with config.auth=null" -}}
{{- end -}}
{{- if and .Values.auth.generateAdmin (or .Values.auth.htpasswdSecret $auth.htpasswd $auth.token) -}}
  {{- fail "auth.generateAdmin provides the htpasswd file, so it cannot be used with auth.htpasswdSecret, config.auth.htpasswd or config.auth.token" -}}
{{- end -}}
{{- range list "ldap" "oidc" -}}
  {{- if and (get $.Values.auth (print . "Secret")) (not (get $auth .)) -}}
    {{- fail (printf "auth.%sSecret requires config.auth.%s; see docs/guides/sign-in.md" . .) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- define "roadstead.validate" -}}
{{- include "roadstead.validateAuth" . -}}
{{- if and (gt (int .Values.replicas) 1) (not (include "roadstead.clustered" .)) -}}
  {{- fail "more than one replica requires shared storage, because pods replicate metadata but not blobs: configure an object store in config.storage (see examples/ha-s3.yaml) or set sharedVolume.existingClaim" -}}
{{- end -}}
{{- if and (include "roadstead.objectStore" .) .Values.sharedVolume.existingClaim -}}
  {{- fail "set either an object store in config.storage or sharedVolume.existingClaim, not both" -}}
{{- end -}}
{{- if and .Values.peerTLS.existingSecret .Values.peerTLS.certManager.enabled -}}
  {{- fail "set either peerTLS.existingSecret or peerTLS.certManager.enabled, not both" -}}
{{- end -}}
{{- if and (include "roadstead.policy" .) (hasKey (.Values.config.policy | default dict) "file") -}}
  {{- fail "set either policy or config.policy.file, not both" -}}
{{- end -}}
{{- if not (include "roadstead.clustered" .) -}}
  {{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "roadstead.name" .) -}}
  {{- if gt (dig "spec" "replicas" 0 $live | int) 1 -}}
    {{- fail "the release runs as a cluster, but these values configure no shared storage: pass its values file, or --reuse-values" -}}
  {{- end -}}
{{- end -}}
{{- range $label, $_ := include "roadstead.selector" . | fromYaml -}}
  {{- if hasKey ($.Values.commonLabels | default dict) $label -}}
    {{- fail (printf "commonLabels cannot set %s, because it selects the pods" $label) -}}
  {{- end -}}
{{- end -}}
{{- with .Values.pinnedPod -}}
  {{- $pods := list -}}
  {{- range until (int $.Values.replicas) }}{{ $pods = append $pods (printf "%s-%d" (include "roadstead.name" $) .) }}{{ end -}}
  {{- if and $pods (not (has . $pods)) -}}
    {{- fail (printf "pinnedPod must be empty or one of %s" (join ", " $pods)) -}}
  {{- end -}}
{{- end -}}
{{- with .Values.adminAPI -}}
  {{- if and (or .enabled .requireAuth) (not (or $.Values.config.access $.Values.auth.generateAdmin)) -}}
    {{- fail "adminAPI requires config.access or auth.generateAdmin, which decides who is an administrator; see examples/ha-s3.yaml" -}}
  {{- end -}}
  {{- if and .enabled (not (or .tlsSecret $.Values.tls.existingSecret ($.Values.config.http).tls)) -}}
    {{- fail "adminAPI.enabled requires a certificate: set adminAPI.tlsSecret or tls.existingSecret" -}}
  {{- end -}}
{{- end -}}
{{- with .Values.blobCache -}}
  {{- if and .directory (not .volume) -}}
    {{- $isWritable := false -}}
    {{- range concat (list (dict "mountPath" "/var/lib/registry") (dict "mountPath" "/tmp")) ($.Values.extraVolumeMounts | default list) -}}
      {{- if hasPrefix (print (clean .mountPath) "/") (print (clean $.Values.blobCache.directory) "/") }}{{ $isWritable = true }}{{ end -}}
    {{- end -}}
    {{- if not $isWritable -}}
      {{- fail "blobCache.directory is not on a volume of the pod: set blobCache.volume, or use a path in /var/lib/registry or extraVolumeMounts" -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $managed := dict
  "storage" (list "filesystem" "inmemory")
  "http" (list "addr" "debug" "draintimeout")
  "cluster" (list "datadir" "listen" "advertise" "members" "join" "tls" "drain") -}}
{{- range $section, $keys := $managed -}}
  {{- range $keys -}}
    {{- if hasKey (get $.Values.config $section | default dict) . -}}
      {{- fail (printf "config.%s.%s is managed by the chart; remove it and see values.yaml" $section .) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- define "roadstead.baseConfig" -}}
version: 0.1
{{- if not (include "roadstead.objectStore" .) }}
storage:
  filesystem:
    rootdirectory: {{ empty .Values.sharedVolume.existingClaim | ternary "/var/lib/registry" (print "/mnt/shared/" (dig "directory" "registry" .Values.sharedVolume) | clean | quote) }}
{{- end }}
{{- $hasPasswords := or .Values.auth.htpasswdSecret .Values.auth.generateAdmin }}
{{- if or $hasPasswords .Values.auth.ldapSecret .Values.auth.oidcSecret }}
auth:
  {{- if $hasPasswords }}
  htpasswd:
    realm: Roadstead
    path: /etc/roadstead/auth/htpasswd
  {{- end }}
  {{- if .Values.auth.ldapSecret }}
  ldap:
    bindpasswordfile: /etc/roadstead/ldap/bindpassword
  {{- end }}
  {{- if .Values.auth.oidcSecret }}
  oidc:
    clientsecretfile: /etc/roadstead/oidc/clientsecret
  {{- end }}
{{- end }}
gc:
  # Keeps a daily backup complete, with a day to spare.
  backupretention: 48h
http:
  addr: ":5000"
  draintimeout: {{ int .Values.drain.timeoutSeconds }}s
  debug:
    addr: ":5001"
    prometheus:
      enabled: true
  {{- if .Values.tls.existingSecret }}
  tls:
    certificate: /etc/roadstead/tls/tls.crt
    key: /etc/roadstead/tls/tls.key
  {{- end }}
{{- if include "roadstead.policy" . }}
policy:
  file: /etc/roadstead/config/policy.yml
{{- end }}
cluster:
  datadir: /var/lib/registry/roadstead/metadata
  {{- if include "roadstead.clustered" . }}
  name: {{ include "roadstead.name" . | quote }}
  listen: ":7400"
  drain:
    notice: {{ int .Values.drain.noticeSeconds }}s
  tls:
    ca: /etc/roadstead/peer/ca.crt
    certificate: /etc/roadstead/peer/tls.crt
    key: /etc/roadstead/peer/tls.key
  {{- end }}
{{- end }}

{{/* The settings that values imply, by key. Each applies unless config sets the same key. */}}
{{- define "roadstead.defaults" -}}
{{- with .Values.blobCache }}
storage.blobcache.enabled: {{ toJson .enabled }}
storage.blobcache.size: {{ toJson .size }}
storage.blobcache.directory: {{ include "roadstead.cacheDirectory" $ | toJson }}
{{- end }}
{{- if include "roadstead.clustered" . }}
cluster.autoreplace: {{ .Values.autoReplace | default "5m" | toJson }}
# A rollout waits for unready pods, so a sick pod must stay ready.
cluster.forward: true
{{- end }}
{{- if (.Values.scanner).enabled }}
scanning.secretfile: /etc/roadstead/scanner/secret
  {{- with .Values.scanner.databases }}
scanning.databases: {{ toJson . }}
  {{- end }}
{{- end }}
{{- if (.Values.secrets).existingSecret }}
secrets.keyfile: /etc/roadstead/secrets/keys
{{- end }}
{{- with .Values.adminAPI }}
  {{- if .enabled }}
cluster.admin.listen: ":5056"
  {{- end }}
  {{- if and .enabled .tlsSecret }}
cluster.admin.tls.certificate: /etc/roadstead/admin/tls.crt
cluster.admin.tls.key: /etc/roadstead/admin/tls.key
  {{- end }}
  {{- /* A written false would open the loopback port to every container of the pod. */}}
  {{- if .requireAuth }}
cluster.admin.requireauth: true
  {{- end }}
{{- end }}
{{- end }}

{{- define "roadstead.config" -}}
{{- include "roadstead.validate" . -}}
{{- $base := include "roadstead.baseConfig" . | fromYaml -}}
{{- /* These settings come last, so that an empty section in config cannot disable HTTPS, the policy or backups. */ -}}
{{- $last := pick $base "http" "policy" -}}
{{- if not .Values.config.gc }}{{ $_ := set $last "gc" $base.gc }}{{ end -}}
{{- $own := deepCopy .Values.config -}}
{{- if not $own.auth }}{{ $_ := unset $own "auth" }}{{ end -}}
{{- $config := mergeOverwrite (deepCopy $base) $own $last -}}
{{- range $key, $value := include "roadstead.defaults" . | fromYaml -}}
  {{- if or $value (kindIs "bool" $value) -}}
    {{- $section := $config -}}
    {{- $path := splitList "." $key -}}
    {{- range initial $path -}}
      {{- if not (get $section .) }}{{ $_ := set $section . dict }}{{ end -}}
      {{- $section = get $section . -}}
    {{- end -}}
    {{- if kindIs "invalid" (index $section (last $path)) }}{{ $_ := set $section (last $path) $value }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- if .Values.auth.generateAdmin -}}
  {{- $rule := dict "repositories" (list "**") "users" (list "admin") "groups" (list "roadstead-admins") "actions" (list "admin") -}}
  {{- $access := $config.access | default dict -}}
  {{- $_ := set $config "access" (set $access "rules" (append ($access.rules | default list) $rule)) -}}
{{- end -}}
{{ toYaml $config }}
{{- end }}

{{/* The data of the configuration Secret. scripts/keep-config.sh reads the checksum. */}}
{{- define "roadstead.configFiles" -}}
config.yml: {{ include "roadstead.config" . | b64enc }}
checksum: {{ include "roadstead.config" . | sha256sum | b64enc }}
{{- with include "roadstead.policy" . }}
policy.yml: {{ b64enc . }}
{{- end }}
{{- end }}

{{- define "roadstead.members" -}}
{{- range until (int .Values.replicas) -}}
- {{ include "roadstead.name" $ }}-{{ . }}.{{ include "roadstead.peerDomain" $ }}:7400
{{ end -}}
{{- end }}
