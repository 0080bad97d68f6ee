{{- if include "roadstead.runsChecks" . }}
{{- $name := include "roadstead.name" . }}
{{- /* A parent chart may create the Secrets without which the Job cannot start or pass. */}}
{{- $install := ternary "pre-install" "post-install" (empty (or .Values.image.pullSecrets .Values.envFrom (contains "valueFrom" (toJson .Values.env)))) }}
{{- $events := print $install ",pre-upgrade,pre-rollback" }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-config-check
  {{- include "roadstead.metadata" . | nindent 2 }}
  {{- include "roadstead.hook" (list $events -2) | nindent 2 }},hook-failed
data:
  {{- include "roadstead.configFiles" . | nindent 2 }}
---
{{- /* The Job sees what a pod would. Its sources are optional, because hooks run before a release creates them. */}}
{{- $volumes := list (dict "name" "config" "secret" (dict "secretName" (print $name "-config-check") "defaultMode" 0440)) }}
{{- $mounts := list (dict "name" "config" "mountPath" "/etc/roadstead/config") }}
{{- range $volume, $secret := omit (include "roadstead.secrets" . | fromYaml) "config" }}
  {{- $volumes = append $volumes (dict "name" $volume "secret" (dict "secretName" $secret "defaultMode" 0440 "optional" true)) }}
  {{- $mounts = append $mounts (dict "name" $volume "mountPath" (print "/etc/roadstead/" $volume)) }}
{{- end }}

{{- $variables := list (dict "name" "REGISTRY_CONFIGURATION_PATH" "value" "/etc/roadstead/config/config.yml") }}
{{- if include "roadstead.clustered" . }}
  {{- $variables = concat $variables (list
    (dict "name" "POD_NAME" "value" (print $name "-0"))
    (dict "name" "REGISTRY_CLUSTER_ADVERTISE" "value" (print $name "-0." (include "roadstead.peerDomain" .) ":7400"))
    (dict "name" "REGISTRY_CLUSTER_MEMBERS" "value" (include "roadstead.members" .))) }}
{{- end }}
{{- $variables = concat $variables (.Values.env | default list | deepCopy) }}
{{- $envFrom := .Values.envFrom | default list | deepCopy }}
{{- range concat $variables $envFrom }}
  {{- range pick (.valueFrom | default .) "secretKeyRef" "configMapKeyRef" "secretRef" "configMapRef" }}
    {{- $_ := set . "optional" true }}
  {{- end }}
{{- end }}
{{ include "roadstead.job" (dict
  "root" . "name" "config" "script" "check-config.sh" "events" $events "weight" -1
  "env" (dict "FILES_CHECKSUM" (include "roadstead.configFiles" . | sha256sum))
  "variables" $variables "envFrom" $envFrom "volumes" $volumes "mounts" $mounts
  "account" (include "roadstead.checkAccount" .) "usesAPI" false "retries" 0) }}
{{- end }}
