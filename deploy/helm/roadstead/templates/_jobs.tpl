{{/* Job pods must not match the registry's selector, which its Services and disruption budget use. */}}
{{- define "roadstead.jobSelector" -}}
app.kubernetes.io/name: roadstead-job
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Takes the Helm events and a weight. Argo CD runs these hooks before every sync. */}}
{{- define "roadstead.hook" -}}
annotations:
  helm.sh/hook: {{ first . }}
  helm.sh/hook-weight: {{ last . | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{/* The registry's account may hold pull secrets or a security policy, but may not exist before the first sync. */}}
{{- define "roadstead.checkAccount" -}}
{{- $account := include "roadstead.serviceAccount" . -}}
{{- $isAssumed := not (or .Values.serviceAccount.create (include "roadstead.readsCluster" .)) -}}
{{ if or $isAssumed (lookup "v1" "ServiceAccount" .Release.Namespace $account) }}{{ $account }}{{ else }}default{{ end }}
{{- end }}

{{/* A hook that runs a file from scripts/. See its callers for the arguments. */}}
{{- define "roadstead.job" -}}
{{- $spec := include "roadstead.jobSpec" . -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* A Job's spec is immutable, and `kubectl apply` does not delete the previous Job. */}}
  name: {{ include "roadstead.name" .root | trunc 46 | trimSuffix "-" }}-{{ .name }}-{{ sha256sum $spec | trunc 8 }}
  {{- include "roadstead.metadata" .root | nindent 2 }}
  {{- include "roadstead.hook" (list .events (.weight | default 0)) | nindent 2 }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- $spec | nindent 2 }}
{{- end }}

{{- define "roadstead.jobSpec" -}}
{{- $values := .root.Values -}}
{{- $jobs := $values.jobs | default dict -}}
backoffLimit: {{ .retries }}
# Fails a Job whose pod cannot start.
activeDeadlineSeconds: {{ add 600 (.env.WAIT_SECONDS | default 0) }}
ttlSecondsAfterFinished: 3600
template:
  metadata:
    labels:
      {{- merge (include "roadstead.jobSelector" .root | fromYaml) ($jobs.podLabels | default dict) ($values.commonLabels | default dict) | toYaml | nindent 6 }}
    {{- with $jobs.podAnnotations }}
    annotations:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  spec:
    restartPolicy: Never
    serviceAccountName: {{ quote .account }}
    automountServiceAccountToken: {{ .usesAPI }}
    {{- include "roadstead.podSettings" (list .root .account) | nindent 4 }}
    {{- with $values.affinity.nodeAffinity }}
    affinity:
      nodeAffinity:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    containers:
      - name: roadstead
        {{- include "roadstead.image" .root | nindent 8 }}
        command:
          - sh
          - -c
          - |
            {{- .root.Files.Get (print "scripts/" .script) | trim | nindent 12 }}
        {{- $variables := list (dict "name" "PEER_DOMAIN" "value" (include "roadstead.peerDomain" .root)) }}
        {{- range $name, $value := .env }}
          {{- $variables = append $variables (dict "name" $name "value" (toString $value)) }}
        {{- end }}
        env:
          {{- include "roadstead.env" (concat $variables (.variables | default list)) | nindent 10 }}
        {{- with .envFrom }}
        envFrom:
          {{- toYaml . | nindent 10 }}
        {{- end }}
        resources:
          requests: {cpu: 10m, memory: 32Mi}
          limits: {cpu: 500m, memory: 128Mi}
        {{- with $values.securityContext }}
        securityContext:
          {{- toYaml . | nindent 10 }}
        {{- end }}
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
          - {name: tmp, mountPath: /tmp}
          {{- with .mounts }}
          {{- toYaml . | nindent 10 }}
          {{- end }}
    volumes:
      - name: tmp
        emptyDir: {medium: Memory}
      {{- with .volumes }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
{{- end }}
