{{- $name := include "roadstead.name" . }}
{{- $clustered := include "roadstead.clustered" . }}
{{- $quorumWait := empty $clustered | ternary 0 (dig "quorumWaitSeconds" 900 .Values.drain) | int }}
{{- $secrets := include "roadstead.secrets" . | fromYaml }}
{{- $checksum := include "roadstead.config" . | sha256sum }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "roadstead.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-headless
  # No pod is ready without a quorum, so pods must start together. Updates still roll one at a time,
  # but may ignore lower ordinals that are down; the upgrade check and the preStop hook cover that.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "roadstead.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "roadstead.selector" . | fromYaml) (.Values.podLabels | default dict) (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        checksum/config: {{ quote $checksum }}
        {{- merge (dict) (.Values.podAnnotations | default dict) (dict "kubectl.kubernetes.io/default-container" "roadstead") | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ include "roadstead.serviceAccount" . | quote }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ add $quorumWait .Values.drain.noticeSeconds .Values.drain.timeoutSeconds 30 }}
      {{- include "roadstead.podSettings" (list . (include "roadstead.serviceAccount" .)) | nindent 6 }}
      initContainers:
        - name: keep-config
          {{- include "roadstead.image" . | nindent 10 }}
          command:
            - sh
            - -c
            - |
              {{- .Files.Get "scripts/keep-config.sh" | trim | nindent 14 }}
            - keep-config
            - {{ quote $checksum }}
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.securityContext }}
          securityContext:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: config, mountPath: /etc/roadstead/config, readOnly: true}
            - {name: pod-config, mountPath: /etc/roadstead/pod}
        {{- with .Values.initContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      containers:
        - name: roadstead
          {{- include "roadstead.image" . | nindent 10 }}
          {{- if .Values.maintenance }}
          command: [sh, -c, "trap 'exit 0' TERM; while sleep 1; do :; done"]
          {{- else }}
          command: [roadstead, serve]
          {{- end }}
          {{- $variables := list (dict "name" "REGISTRY_CONFIGURATION_PATH" "value" "/etc/roadstead/pod/config.yml") }}
          {{- if $clustered }}
            {{- /* The address does not use POD_NAME, which `env` may replace. */}}
            {{- $podName := dict "fieldRef" (dict "fieldPath" "metadata.name") }}
            {{- $variables = concat $variables (list
              (dict "name" "POD_NAME" "valueFrom" $podName)
              (dict "name" "PEER_NAME" "valueFrom" $podName)
              (dict "name" "REGISTRY_CLUSTER_ADVERTISE" "value" (print "$(PEER_NAME)." (include "roadstead.peerDomain" .) ":7400"))
              (dict "name" "REGISTRY_CLUSTER_MEMBERS" "valueFrom" (dict "configMapKeyRef" (dict "name" (print $name "-members") "key" "members")))) }}
          {{- end }}
          env:
            {{- include "roadstead.env" (concat $variables (.Values.env | default list)) | nindent 12 }}
          {{- with .Values.envFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: registry, containerPort: 5000}
            - {name: metrics, containerPort: 5001}
            - {name: peer, containerPort: 7400}
            {{- if (.Values.adminAPI).enabled }}
            - {name: admin, containerPort: 5056}
            {{- end }}
          {{- if not .Values.maintenance }}
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 4
            # A frozen process cannot drain, and its clients' connections stay open until it is killed.
            terminationGracePeriodSeconds: 5
          {{- if $quorumWait }}
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    {{- .Files.Get "scripts/pre-stop.sh" | trim | nindent 20 }}
                  - pre-stop
                  - {{ quote $quorumWait }}
                  - {{ $name }}-ready.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
                  - {{ include "roadstead.peerDomain" . }}
          {{- end }}
          {{- end }}
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            # Removes a frozen pod within 8 seconds, but outlasts a leader election, which delays every pod.
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.securityContext }}
          securityContext:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: data, mountPath: /var/lib/registry}
            - {name: tmp, mountPath: /tmp}
            - {name: pod-config, mountPath: /etc/roadstead/pod, readOnly: true}
            {{- range $volume, $_ := $secrets }}
            - {name: {{ $volume }}, mountPath: /etc/roadstead/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- if .Values.sharedVolume.existingClaim }}
            - {name: shared, mountPath: /mnt/shared}
            {{- end }}
            {{- if (.Values.blobCache).volume }}
            - {name: blob-cache, mountPath: {{ include "roadstead.cacheDirectory" . | quote }}}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        # Not in memory, so that it survives a reboot of the node.
        - name: pod-config
          emptyDir: {}
        {{- range $volume, $secret := $secrets }}
        - name: {{ $volume }}
          {{- /* Disabling the scanner deletes its Secret before the rollout replaces the pods. */}}
          secret: {secretName: {{ quote $secret }}, defaultMode: 0440{{ if eq $volume "scanner" }}, optional: true{{ end }}}
        {{- end }}
        {{- with .Values.sharedVolume.existingClaim }}
        - name: shared
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        {{- with (.Values.blobCache).volume }}
        - name: blob-cache
          {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if not (hasKey .Values.affinity "podAntiAffinity") }}
        podAntiAffinity:
          {{- if eq .Values.spread "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "roadstead.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "roadstead.selector" . | nindent 20 }}
          {{- end }}
        {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "roadstead.selector" . | nindent 14 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
