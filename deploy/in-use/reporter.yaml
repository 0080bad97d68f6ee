# Reports the images of a Kubernetes cluster to Roadstead. docs/guides/in-use.md describes the Secret
# "reporter", which has the keys url, source, username, password and, optionally, ca.crt and lists.
apiVersion: v1
kind: Namespace
metadata:
  name: roadstead-in-use
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: reporter, namespace: roadstead-in-use}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: roadstead-in-use}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [apps], resources: [deployments, statefulsets, daemonsets], verbs: [list]}
  - {apiGroups: [batch], resources: [cronjobs], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: roadstead-in-use}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: roadstead-in-use}
subjects:
  - {kind: ServiceAccount, name: reporter, namespace: roadstead-in-use}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: reporter, namespace: roadstead-in-use}
spec:
  schedule: "*/5 * * * *"
  # A slow job must not replace the report of a later one.
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 240
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      activeDeadlineSeconds: 600
      backoffLimit: 1
      template:
        metadata:
          labels: {app.kubernetes.io/name: roadstead-in-use}
        spec:
          serviceAccountName: reporter
          restartPolicy: Never
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: report
              # Any image with a POSIX shell and curl works.
              image: docker.io/curlimages/curl:8.11.1@sha256:c1fe1679c34d9784c1b0d1e5f62ac0a79fca01fb6377cdd33e90473c6f9f9a69
              env:
                - name: LISTS
                  value: >-
                    apis/apps/v1/deployments
                    apis/apps/v1/statefulsets
                    apis/apps/v1/daemonsets
                    apis/batch/v1/cronjobs
                    api/v1/pods
              command:
                - sh
                - -euc
                - |
                  account=/var/run/secrets/kubernetes.io/serviceaccount
                  cd /run/settings

                  # Takes a URL and options, and fails unless the whole response has arrived with 200.
                  # Credentials come from standard input, which keeps them out of the process list.
                  request() {
                    : >/run/work/response
                    status=$(curl --silent --show-error --compressed --connect-timeout 30 --config - \
                      --output /run/work/response --write-out '%{http_code}' "$@") &&
                      [ "$status" = 200 ] && return
                    echo "$1 failed with status $status" >&2
                    head -c 1000 /run/work/response >&2
                    return 1
                  }

                  # A report replaces the previous one, so nothing is sent until every list is complete.
                  host=$KUBERNETES_SERVICE_HOST
                  case $host in *:*) host="[$host]" ;; esac
                  : >/run/work/report
                  # The API paths of other workload kinds, such as apis/serving.knative.dev/v1/services.
                  if [ -f lists ]; then LISTS="$LISTS $(tr ',\r' '  ' <lists)"; fi
                  for list in $LISTS; do
                    printf 'oauth2-bearer = "%s"' "$(cat $account/token)" |
                      request "https://$host:$KUBERNETES_SERVICE_PORT/${list#/}?pretty=false" --cacert $account/ca.crt
                    cat /run/work/response >>/run/work/report
                  done

                  set --
                  if [ -f ca.crt ]; then set -- --cacert ca.crt; fi
                  url=$(cat url)
                  printf 'user = "%s:%s"' "$(cat username)" "$(cat password)" |
                    request "${url%/}/api/v1/in-use/$(cat source)" --upload-file /run/work/report "$@"
                  printf '%s\n' "$(cat /run/work/response)"

                  # The report was accepted, so these do not fail the job.
                  warn() {
                    if grep -qF "\"$1\":[\"" /run/work/response; then echo "warning: $2; see \"$1\"" >&2; fi
                  }
                  warn unread "the images of some objects could not be read, and are not protected"
                  warn trashed "some images in use are in the trash, and cannot be pulled"
              resources:
                requests: {cpu: 10m, memory: 32Mi}
                limits: {memory: 128Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: settings, mountPath: /run/settings, readOnly: true}
                - {name: work, mountPath: /run/work}
          volumes:
            - name: settings
              secret: {secretName: reporter, defaultMode: 0440}
            - name: work
              emptyDir: {}
