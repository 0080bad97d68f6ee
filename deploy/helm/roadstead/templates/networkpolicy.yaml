{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "roadstead.name" . }}
  {{- include "roadstead.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "roadstead.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 5000}]
      {{- with .Values.networkPolicy.clientsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    - ports: [{port: 5001}]
      {{- with .Values.networkPolicy.metricsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    - ports: [{port: 7400}]
      from:
        - podSelector:
            matchLabels:
              {{- include "roadstead.selector" . | nindent 14 }}
{{- end }}
