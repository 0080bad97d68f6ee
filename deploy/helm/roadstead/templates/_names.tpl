{{/* A StatefulSet with a name longer than 52 characters cannot create pods. */}}
{{- define "roadstead.name" -}}
{{- $name := contains "roadstead" .Release.Name | ternary .Release.Name (print .Release.Name "-roadstead") -}}
{{- .Values.fullnameOverride | default $name | replace "." "-" | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "roadstead.peerDomain" -}}
{{ include "roadstead.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "roadstead.generatesPeerSecret" -}}
{{ if not (or .Values.peerTLS.existingSecret .Values.peerTLS.certManager.enabled) }}{{ include "roadstead.clustered" . }}{{ end }}
{{- end }}

{{/* Without a connection `lookup` returns nothing; with one, even an empty list is an object. */}}
{{- define "roadstead.readsCluster" -}}
{{ if lookup "v1" "ConfigMap" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/*
Non-empty if a Job creates a Secret, because the render cannot read the cluster or the Job did so before.
Takes the root context, and "peer" or "scanner".
*/}}
{{- define "roadstead.jobOwnsSecret" -}}
{{- $root := first . -}}
{{- $created := lookup "v1" "Secret" $root.Release.Namespace (print (include "roadstead.name" $root) "-" (last .) "-generated") -}}
{{- if or $created (not (include "roadstead.readsCluster" $root)) }}true{{ end -}}
{{- end }}

{{- define "roadstead.peerSecret" -}}
{{- if .Values.peerTLS.existingSecret }}{{ .Values.peerTLS.existingSecret }}
{{- else if .Values.peerTLS.certManager.enabled }}{{ include "roadstead.name" . }}-peer-certificate
{{- else if include "roadstead.jobOwnsSecret" (list . "peer") }}{{ include "roadstead.name" . }}-peer-generated
{{- else }}{{ include "roadstead.name" . }}-peer-tls
{{- end }}
{{- end }}

{{- define "roadstead.serviceAccount" -}}
{{ .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "roadstead.name" .) "default") }}
{{- end }}

{{- define "roadstead.selector" -}}
app.kubernetes.io/name: roadstead
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "roadstead.scannerSelector" -}}
app.kubernetes.io/name: roadstead-scanner
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "roadstead.scannerSecret" -}}
{{- if .Values.scanner.existingSecret }}{{ .Values.scanner.existingSecret }}
{{- else if include "roadstead.jobOwnsSecret" (list . "scanner") }}{{ include "roadstead.name" . }}-scanner-generated
{{- else }}{{ include "roadstead.name" . }}-scanner
{{- end }}
{{- end }}

{{- define "roadstead.adminSecret" -}}
{{ include "roadstead.name" . }}-admin-generated
{{- end }}

{{/* The namespace and labels of an object. Takes the root context and the object's own labels. */}}
{{- define "roadstead.metadataWith" -}}
{{- $root := first . -}}
{{- $standard := dict
  "app.kubernetes.io/version" $root.Chart.AppVersion
  "app.kubernetes.io/managed-by" $root.Release.Service
  "helm.sh/chart" (print $root.Chart.Name "-" ($root.Chart.Version | replace "+" "_")) -}}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- merge (dict) (last . | default dict) (include "roadstead.selector" $root | fromYaml) $standard ($root.Values.commonLabels | default dict) | toYaml | nindent 2 }}
{{- end }}

{{- define "roadstead.metadata" -}}
{{ include "roadstead.metadataWith" (list . dict) }}
{{- end }}
