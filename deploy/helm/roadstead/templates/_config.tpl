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

{{- define "roadstead.validate" -}}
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
  {{- if and (or .enabled .requireAuth) (not $.Values.config.access) -}}
    {{- fail "adminAPI requires config.access, which decides who is an administrator; see examples/ha-s3.yaml" -}}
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
{{- range list "ldap" "oidc" -}}
  {{- if and (get $.Values.auth (print . "Secret")) (not (get ($.Values.config.auth | default dict) .)) -}}
    {{- fail (printf "auth.%sSecret requires config.auth.%s; see docs/guides/sign-in.md" . .) -}}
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
{{- if or .Values.auth.htpasswdSecret .Values.auth.ldapSecret .Values.auth.oidcSecret }}
auth:
  {{- if .Values.auth.htpasswdSecret }}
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

{{- define "roadstead.config" -}}
{{- include "roadstead.validate" . -}}
{{- $base := include "roadstead.baseConfig" . | fromYaml -}}
{{- /* These settings come last, so that an empty section in config cannot disable HTTPS, the policy or backups. */ -}}
{{- $last := pick $base "http" "policy" -}}
{{- if not .Values.config.gc }}{{ $_ := set $last "gc" $base.gc }}{{ end -}}
{{ mergeOverwrite (deepCopy $base) (deepCopy .Values.config) $last | toYaml }}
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
