{{- $forPeers := and (include "roadstead.generatesPeerSecret" .) (include "roadstead.jobOwnsSecret" (list . "peer")) }}
{{- $forScanners := and (.Values.scanner).enabled (not (.Values.scanner).existingSecret) (include "roadstead.jobOwnsSecret" (list . "scanner")) }}
{{- if or $forPeers $forScanners .Values.auth.generateAdmin }}
{{- $name := print (include "roadstead.name" .) "-certs" }}
{{- $events := "pre-install,pre-upgrade" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  {{- include "roadstead.metadata" . | nindent 2 }}
  {{- include "roadstead.hook" (list $events -2) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  {{- include "roadstead.metadata" . | nindent 2 }}
  {{- include "roadstead.hook" (list $events -2) | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  {{- include "roadstead.metadata" . | nindent 2 }}
  {{- include "roadstead.hook" (list $events -1) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
{{- if $forPeers }}
---
{{- $previous := dict "secretName" (print (include "roadstead.name" .) "-peer-tls") "optional" true "defaultMode" 0440 }}
{{ include "roadstead.job" (dict
  "root" . "name" "certs" "script" "create-peer-secret.sh" "events" $events
  "env" (dict "SECRET" (include "roadstead.peerSecret" .))
  "volumes" (list (dict "name" "previous" "secret" $previous)) "mounts" (list (dict "name" "previous" "mountPath" "/previous"))
  "account" $name "usesAPI" true "retries" 3) }}
{{- end }}
{{- if $forScanners }}
---
{{- $volumes := list }}
{{- $mounts := list }}
{{- range $volume, $secret := dict "current" (include "roadstead.scannerSecret" .) "previous" (print (include "roadstead.name" .) "-scanner") }}
  {{- $volumes = append $volumes (dict "name" $volume "secret" (dict "secretName" $secret "optional" true "defaultMode" 0440)) }}
  {{- $mounts = append $mounts (dict "name" $volume "mountPath" (print "/" $volume)) }}
{{- end }}
{{ include "roadstead.job" (dict
  "root" . "name" "secret" "script" "create-scanner-secret.sh" "events" $events
  "env" (dict "SECRET" (include "roadstead.scannerSecret" .)) "volumes" $volumes "mounts" $mounts
  "account" $name "usesAPI" true "retries" 3) }}
{{- end }}
{{- if .Values.auth.generateAdmin }}
---
{{ include "roadstead.job" (dict
  "root" . "name" "admin" "script" "create-admin-secret.sh" "events" $events
  "env" (dict "SECRET" (include "roadstead.adminSecret" .))
  "account" $name "usesAPI" true "retries" 3) }}
{{- end }}
{{- end }}
