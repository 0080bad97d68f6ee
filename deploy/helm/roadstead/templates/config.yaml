# The name never changes, so that no upgrade, rollback or pruning removes a Secret that a pod mounts.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "roadstead.name" . }}-config
  {{- include "roadstead.metadata" . | nindent 2 }}
data:
  {{- include "roadstead.configFiles" . | nindent 2 }}
{{- if include "roadstead.clustered" . }}
---
# Only a pod's first start reads this list. It is separate so that scaling restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "roadstead.name" . }}-members
  {{- include "roadstead.metadata" . | nindent 2 }}
data:
  members: |
    {{- include "roadstead.members" . | trim | nindent 4 }}
{{- end }}
