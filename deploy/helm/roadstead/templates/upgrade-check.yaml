{{- $name := include "roadstead.name" . }}
{{- if include "roadstead.checksUpgrades" . }}
{{- $events := "pre-upgrade,pre-rollback" }}
{{- /* The registry's account may hold pull secrets or a security policy, but does not exist before the first sync. */}}
{{- $account := include "roadstead.serviceAccount" . }}
{{- if and .Values.serviceAccount.create (not (lookup "v1" "ServiceAccount" .Release.Namespace $account)) }}
{{- $account = "default" }}
{{- end }}
{{- $env := dict
  "STATEFULSET" $name
  "NAMESPACE" .Release.Namespace
  "CLUSTER_DOMAIN" .Values.clusterDomain
  "REPLICAS" (int .Values.replicas)
  "WAIT_SECONDS" (dig "waitSeconds" 120 (.Values.upgradeCheck | default dict) | int) }}
{{ include "roadstead.job" (dict
  "root" . "name" "check" "script" "check-upgrade.sh" "events" $events "env" $env
  "account" $account "usesAPI" false "retries" 0) }}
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
