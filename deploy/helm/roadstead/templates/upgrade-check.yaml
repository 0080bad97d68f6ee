{{- $name := include "roadstead.name" . }}
{{- if and (include "roadstead.runsChecks" .) (include "roadstead.clustered" .) }}
{{- $events := "pre-upgrade,pre-rollback" }}
{{- $env := dict
  "STATEFULSET" $name
  "NAMESPACE" .Release.Namespace
  "CLUSTER_DOMAIN" .Values.clusterDomain
  "REPLICAS" (int .Values.replicas)
  "WAIT_SECONDS" (dig "waitSeconds" 120 (.Values.upgradeCheck | default dict) | int) }}
{{ include "roadstead.job" (dict
  "root" . "name" "check" "script" "check-upgrade.sh" "events" $events "env" $env
  "account" (include "roadstead.checkAccount" .) "usesAPI" false "retries" 0) }}
{{- if and .Values.networkPolicy.enabled .Values.networkPolicy.metricsFrom }}
---
# The installed policy may predate the Job. This one has all the rules, in case no policy is installed.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-check
  {{- include "roadstead.metadata" . | nindent 2 }}
  {{- include "roadstead.hook" (list $events -1) | nindent 2 }},hook-failed
spec:
  {{- include "roadstead.networkPolicy" . | nindent 2 }}
{{- end }}
{{- end }}
