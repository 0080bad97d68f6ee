{{- if (.Values.scanner).enabled }}
{{- $name := include "roadstead.name" . }}
{{- $scanner := .Values.scanner }}
{{- $program := $scanner.program | default "trivy" }}
{{- $selector := include "roadstead.scannerSelector" . | fromYaml }}
{{- $url := $scanner.url }}
{{- if and (not $url) (or .Values.tls.existingSecret (.Values.config.http).tls) }}
  {{- fail "the pods serve HTTPS, so set scanner.url to an address that their certificate covers" }}
{{- end }}
{{- if and (ne $program "trivy") (not (and $scanner.image $scanner.path)) }}
  {{- fail "scanner.program=grype requires scanner.image and scanner.path" }}
{{- end }}
{{- $url = $url | default (print "http://" $name ":" .Values.service.port ((.Values.config.http).prefix | default "")) }}
{{- if not (or $scanner.existingSecret (include "roadstead.jobOwnsSecret" (list . "scanner"))) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "roadstead.scannerSecret" . }}
  {{- include "roadstead.metadata" . | nindent 2 }}
data:
  {{- $live := lookup "v1" "Secret" .Release.Namespace (include "roadstead.scannerSecret" .) }}
  secret: {{ dig "data" "secret" (randAlphaNum 48 | b64enc) $live }}
---
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-scanner
  {{- include "roadstead.metadata" . | nindent 2 }}
spec:
  replicas: {{ dig "replicas" 1 $scanner }}
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (dict) $selector (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
    spec:
      # The registry's service account may have access to the object store.
      automountServiceAccountToken: false
      {{- include "roadstead.podSettings" (list . "default") | nindent 6 }}
      {{- with .Values.affinity.nodeAffinity }}
      affinity:
        nodeAffinity:
          {{- toYaml . | nindent 10 }}
      {{- end }}
      initContainers:
        - name: program
          image: {{ $scanner.image | default "docker.io/aquasec/trivy:0.70.0@sha256:be1190afcb28352bfddc4ddeb71470835d16462af68d310f9f4bca710961a41e" | quote }}
          command: [cp, {{ $scanner.path | default "/usr/local/bin/trivy" | quote }}, /program/{{ $program }}]
          {{- with $scanner.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.securityContext }}
          securityContext:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - {name: program, mountPath: /program}
      containers:
        - name: scanner
          {{- include "roadstead.image" . | nindent 10 }}
          command:
            - roadstead
            - scanner
            - {{ print "--registry=" $url | quote }}
            - --secret-file=/etc/roadstead/scanner/secret
            - --scanner={{ $program }}
            - --program=/program/{{ $program }}
            {{- if $scanner.caSecret }}
            - --ca=/etc/roadstead/ca/ca.crt
            {{- end }}
            {{- range $scanner.args }}
            - {{ quote . }}
            {{- end }}
          {{- $variables := list (dict "name" "TMPDIR" "value" "/tmp") (dict "name" "XDG_CACHE_HOME" "value" "/tmp/cache") }}
          env:
            {{- include "roadstead.env" (concat $variables ($scanner.env | default list)) | nindent 12 }}
          {{- with $scanner.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.securityContext }}
          securityContext:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: program, mountPath: /program, readOnly: true}
            - {name: secret, mountPath: /etc/roadstead/scanner, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if $scanner.caSecret }}
            - {name: ca, mountPath: /etc/roadstead/ca, readOnly: true}
            {{- end }}
      volumes:
        - name: program
          emptyDir: {}
        - name: secret
          secret: {secretName: {{ include "roadstead.scannerSecret" . | quote }}, defaultMode: 0440}
        - name: tmp
          {{- $scanner.volume | default (dict "emptyDir" dict) | toYaml | nindent 10 }}
        {{- with $scanner.caSecret }}
        - name: ca
          secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
{{- end }}
