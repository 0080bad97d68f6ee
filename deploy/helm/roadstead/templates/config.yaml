apiVersion: v1
kind: Secret
metadata:
  name: {{ include "roadstead.name" . }}-config
  {{- include "roadstead.metadata" . | nindent 2 }}
data:
  config.yml: {{ include "roadstead.config" . | b64enc }}
  {{- with include "roadstead.policy" . }}
  policy.yml: {{ b64enc . }}
  {{- end }}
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
    {{- range until (int .Values.replicas) }}
    - {{ include "roadstead.name" $ }}-{{ . }}.{{ include "roadstead.peerDomain" $ }}:7400
    {{- end }}
{{- end }}
