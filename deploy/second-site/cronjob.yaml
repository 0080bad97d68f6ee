# Transfers Roadstead's accounts to a second site, until `roadstead site pair` replaces it. The Secret
# "transfer" has the keys environment (SOURCE, TARGET and ACCOUNT), password and ca.pem.
apiVersion: v1
kind: Namespace
metadata:
  name: roadstead-accounts
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: transfer, namespace: roadstead-accounts}
spec:
  schedule: "*/5 * * * *"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 240
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      activeDeadlineSeconds: 240
      # Suspending the CronJob in a failover would not stop the retries of a job.
      backoffLimit: 0
      template:
        metadata:
          labels: {app.kubernetes.io/name: roadstead-accounts}
        spec:
          automountServiceAccountToken: false
          enableServiceLinks: false
          restartPolicy: Never
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: transfer
              # Replace this with your copy of Roadstead's image.
              image: localhost/roadstead:0.8.0
              command:
                - sh
                - -euc
                - |
                  cd /run/settings
                  . ./environment
                  export ROADSTEAD_CONTEXTS=/run/scratch/contexts.json

                  # A session expires, so each run logs in.
                  trap 'roadstead logout source || true; roadstead logout target || true' EXIT
                  roadstead login "$SOURCE" --name source --username "$ACCOUNT" --password-stdin --ca ca.pem <password
                  roadstead login "$TARGET" --name target --username "$ACCOUNT" --password-stdin --ca ca.pem <password

                  roadstead accounts export /run/scratch/export.json --context source
                  # Never add --new-origin: a source that was rebuilt empty would then remove every account.
                  roadstead accounts apply /run/scratch/export.json --context target
              resources:
                requests: {cpu: 10m, memory: 64Mi}
                limits: {memory: 256Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: settings, mountPath: /run/settings, readOnly: true}
                - {name: scratch, mountPath: /run/scratch}
          volumes:
            - name: settings
              secret: {secretName: transfer, defaultMode: 0440}
            # The export has password hashes, so it stays off the disk.
            - name: scratch
              emptyDir: {medium: Memory}
