{{/* A StatefulSet with a name longer than 52 characters cannot create pods. */}}
{{- define "roadstead.name" -}}
{{- $name := contains "roadstead" .Release.Name | ternary .Release.Name (print .Release.Name "-roadstead") -}}
{{- .Values.fullnameOverride | default $name | replace "." "-" | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "roadstead.peerDomain" -}}
{{ include "roadstead.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "roadstead.peerSecret" -}}
{{- $suffix := .Values.peerTLS.certManager.enabled | ternary "-peer-certificate" "-peer-tls" -}}
{{- .Values.peerTLS.existingSecret | default (print (include "roadstead.name" .) $suffix) -}}
{{- end }}

{{- define "roadstead.serviceAccount" -}}
{{ .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "roadstead.name" .) "default") }}
{{- end }}

{{- define "roadstead.selector" -}}
app.kubernetes.io/name: roadstead
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The namespace and labels of every object. */}}
{{- define "roadstead.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "roadstead.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}
