{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "roadstead.name" . }}
  {{- include "roadstead.metadataWith" (list . .Values.serviceMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "roadstead.selector" . | nindent 6 }}
      app.kubernetes.io/component: headless
  endpoints:
    - port: metrics
      interval: {{ .Values.serviceMonitor.interval }}
      # Webhook metrics have an "endpoint" label, which the operator would otherwise overwrite.
      honorLabels: true
      # The alerts and the dashboard expect one job per cluster, with "roadstead" in its name.
      relabelings:
        - action: replace
          targetLabel: job
          replacement: roadstead/{{ .Release.Namespace }}/{{ .Release.Name }}
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
{{- end }}
