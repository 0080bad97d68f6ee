{{/* Selects the ready pods, or the pinned pod even if it is not ready. */}}
{{- define "roadstead.clientRouting" -}}
selector:
  {{- include "roadstead.selector" . | nindent 2 }}
{{- with .Values.pinnedPod }}
  statefulset.kubernetes.io/pod-name: {{ quote . }}
publishNotReadyAddresses: true
{{- end }}
{{- end -}}

apiVersion: v1
kind: Service
metadata:
  name: {{ include "roadstead.name" . }}
  {{- include "roadstead.metadata" . | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- include "roadstead.clientRouting" . | nindent 2 }}
  ports:
    - name: registry
      port: {{ .Values.service.port }}
      targetPort: registry
      appProtocol: {{ if or .Values.tls.existingSecret (.Values.config.http).tls }}https{{ else }}http{{ end }}
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "roadstead.name" . }}-headless
  {{- include "roadstead.metadataWith" (list . (dict "app.kubernetes.io/component" "headless")) | nindent 2 }}
spec:
  clusterIP: None
  # Pods must resolve each other to form the quorum that makes them ready. Unready pods are scraped too.
  publishNotReadyAddresses: true
  selector:
    {{- include "roadstead.selector" . | nindent 4 }}
  ports:
    - {name: peer, port: 7400, targetPort: peer}
    - {name: metrics, port: 5001, targetPort: metrics}
{{- if include "roadstead.clustered" . }}
---
# Resolves only while a pod is ready and not being deleted. The preStop hook relies on that.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "roadstead.name" . }}-ready
  {{- include "roadstead.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  selector:
    {{- include "roadstead.selector" . | nindent 4 }}
  ports:
    - {name: registry, port: 5000, targetPort: registry}
{{- end }}
{{- if (.Values.adminAPI).enabled }}
{{- $service := .Values.adminAPI.service | default dict }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "roadstead.name" . }}-admin
  {{- include "roadstead.metadata" . | nindent 2 }}
  {{- with $service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type | default "ClusterIP" }}
  {{- include "roadstead.clientRouting" . | nindent 2 }}
  ports:
    - name: admin
      port: {{ $service.port | default 5056 }}
      targetPort: admin
      {{- with $service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- end }}
