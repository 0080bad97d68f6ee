{{- define "roadstead.networkPolicy" -}}
podSelector:
  matchLabels:
    {{- include "roadstead.selector" . | nindent 4 }}
policyTypes: [Ingress]
ingress:
  - ports: [{port: 5000}]
    {{- with .Values.networkPolicy.clientsFrom }}
    from:
      {{- if ($.Values.scanner).enabled }}
      - podSelector:
          matchLabels:
            {{- include "roadstead.scannerSelector" $ | nindent 12 }}
      {{- end }}
      {{- toYaml . | nindent 6 }}
    {{- end }}
  - ports: [{port: 5001}]
    {{- with .Values.networkPolicy.metricsFrom }}
    from:
      - podSelector:
          matchLabels:
            {{- include "roadstead.jobSelector" $ | nindent 12 }}
      - podSelector:
          matchLabels:
            {{- include "roadstead.selector" $ | nindent 12 }}
      {{- toYaml . | nindent 6 }}
    {{- end }}
  {{- if (.Values.adminAPI).enabled }}
  - ports: [{port: 5056}]
    {{- with .Values.networkPolicy.adminFrom }}
    from:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  {{- end }}
  - ports: [{port: 7400}]
    from:
      - podSelector:
          matchLabels:
            {{- include "roadstead.selector" . | nindent 12 }}
{{- end }}

{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "roadstead.name" . }}
  {{- include "roadstead.metadata" . | nindent 2 }}
spec:
  {{- include "roadstead.networkPolicy" . | nindent 2 }}
{{- end }}
