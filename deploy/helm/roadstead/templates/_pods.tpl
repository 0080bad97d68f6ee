{{/* `helm upgrade --reuse-values` omits the defaults of values added after 0.2.0, so templates repeat them. */}}

{{- define "roadstead.image" -}}
{{- with .Values.image -}}
image: {{ print .repository (empty .digest | ternary ":" "@") (coalesce .digest .tag $.Chart.AppVersion) | quote }}
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
{{- end }}

{{/* Non-empty if OpenShift assigns the user and groups. Pods that already run as 65532 keep that user. */}}
{{- define "roadstead.openshift" -}}
{{- if kindIs "bool" .Values.openshift -}}
  {{- if .Values.openshift }}true{{ end -}}
{{- else if .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
  {{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "roadstead.name" .) -}}
  {{- $user := dig "spec" "template" "spec" "securityContext" "runAsUser" 0 $live -}}
  {{- $hasRun := or (dig "status" "replicas" 0 $live) (not (dig "spec" "replicas" 1 $live)) -}}
  {{- if not (and $hasRun (eq (int $user) 65532)) }}true{{ end -}}
{{- end -}}
{{- end }}

{{/* The pod settings that all pods share. Takes the root context and the pod's service account. */}}
{{- define "roadstead.podSettings" -}}
{{- $root := first . -}}
{{- $context := deepCopy ($root.Values.podSecurityContext | default dict) -}}
{{- /* OpenShift allows a fixed user for each account, and only the registry's is known to have that right. */ -}}
{{- $isOtherAccount := ne (last .) (include "roadstead.serviceAccount" $root) -}}
{{- if or (include "roadstead.openshift" $root) (and $isOtherAccount ($root.Capabilities.APIVersions.Has "security.openshift.io/v1")) -}}
  {{- range list "runAsUser" "runAsGroup" "fsGroup" -}}
    {{- if eq (int (get $context .)) 65532 }}{{ $_ := unset $context . }}{{ end -}}
  {{- end -}}
{{- end -}}
# Service links can define REGISTRY_* variables, which would be read as configuration.
enableServiceLinks: false
{{- with $context }}
securityContext:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $root.Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $root.Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $root.Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The Secrets to mount under /etc/roadstead, by directory. Whole directories, so that renewals reach running pods. */}}
{{- define "roadstead.secrets" -}}
{{- $secrets := dict "config" (print (include "roadstead.name" .) "-config") }}
{{- if include "roadstead.clustered" . }}{{ $_ := set $secrets "peer" (include "roadstead.peerSecret" .) }}{{ end }}
{{- with .Values.auth.htpasswdSecret }}{{ $_ := set $secrets "auth" . }}{{ end }}
{{- if .Values.auth.generateAdmin }}{{ $_ := set $secrets "auth" (include "roadstead.adminSecret" .) }}{{ end }}
{{- with .Values.auth.ldapSecret }}{{ $_ := set $secrets "ldap" . }}{{ end }}
{{- with .Values.auth.oidcSecret }}{{ $_ := set $secrets "oidc" . }}{{ end }}
{{- if (.Values.scanner).enabled }}{{ $_ := set $secrets "scanner" (include "roadstead.scannerSecret" .) }}{{ end }}
{{- with (.Values.secrets).existingSecret }}{{ $_ := set $secrets "secrets" . }}{{ end }}
{{- with .Values.tls.existingSecret }}{{ $_ := set $secrets "tls" . }}{{ end }}
{{- with and (.Values.adminAPI).enabled (.Values.adminAPI).tlsSecret }}{{ $_ := set $secrets "admin" . }}{{ end }}
{{- toYaml $secrets }}
{{- end }}

{{/* The blob cache's directory, or nothing for the default. */}}
{{- define "roadstead.cacheDirectory" -}}
{{- with .Values.blobCache }}{{ .directory | default (empty .volume | ternary "" "/var/cache/roadstead") }}{{ end -}}
{{- end }}

{{/* A container's variables. Only the last of each name stays, because server-side apply refuses duplicates. */}}
{{- define "roadstead.env" -}}
{{- $kept := list -}}
{{- $seen := dict -}}
{{- range reverse . -}}
  {{- if not (hasKey $seen .name) }}{{ $kept = prepend $kept . }}{{ end -}}
  {{- $_ := set $seen .name true -}}
{{- end -}}
{{- toYaml $kept -}}
{{- end }}
