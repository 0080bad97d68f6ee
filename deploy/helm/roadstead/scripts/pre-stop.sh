#!/bin/sh
# The preStop hook of a cluster member. Delays SIGTERM while the cluster depends on this pod.
# Kubernetes cannot cancel a deletion, so the script always succeeds and the wait is bounded.
set -u

deadline=$(($(date +%s) + $1))
ready_pods=$2
all_pods=$3
peer=/etc/roadstead/peer
failures=0
last_needed=$(date +%s)
reported=false

get() { timeout 5 wget -q -Y off -O - "http://$1:5001/$2"; } # host, path
metric() { echo "$metrics" | awk -v name="$1" '$1 == name { value = $2 } END { print value + 0 }'; }

# The peer port works even if the loopback port requires a login.
cluster() {
    roadstead cluster "$@" --address "$REGISTRY_CLUSTER_ADVERTISE" \
        --ca $peer/ca.crt --certificate $peer/tls.crt --key $peer/tls.key
}

running_members() { cluster status | awk '$2 ~ /:7400$/ && !/draining|unreachable/ { print $2 }'; }

# Fails if all running members are being deleted, or if no pod can serve clients.
is_cluster_in_use() {
    nslookup "$ready_pods" 2>&1 | grep -q '^Name:' && return 0
    # Without this check, unready pods that are deleted together would wait for each other.
    get 127.0.0.1 readyz >/dev/null || return 1
    # DNS omits both deleted and unready pods. A member that fails /readyz may be staying, and still votes.
    for address in $(running_members); do
        metrics=$(get "${address%:*}" metrics)
        if [ "$(metric roadstead_raft_has_leader)" -eq 1 ] && ! get "${address%:*}" readyz >/dev/null; then
            # It may have failed because it has just begun to drain.
            running_members | grep -qxF "$address" && return 0
        fi
    done
    return 1
}

# Members need the headless Service to reach each other, so only an uninstallation deletes it.
is_uninstalled() {
    case $(nslookup "$all_pods" 2>&1) in
    *Name:*) return 1 ;;
    *NXDOMAIN*) return 0 ;;
    *) return 1 ;;
    esac
}

while [ "$(date +%s)" -lt $deadline ] && ! is_uninstalled; do
    metrics=$(get 127.0.0.1 metrics)
    status=unavailable
    if [ "$(metric roadstead_raft_has_leader)" -eq 1 ]; then
        # One or two voters can never spare a member.
        [ "$(metric roadstead_raft_voters)" -gt 2 ] || break
        reason=$(cluster ok-to-stop 2>&1)
        status=$?
    fi
    if [ $status = 1 ] && ! is_cluster_in_use; then
        status=unavailable
    fi
    case $status in
    0) break ;;
    1)
        failures=0 last_needed=$(date +%s)
        # Kubernetes discards the output of hooks, so write to the container's log.
        $reported || echo "delaying shutdown: ${reason#roadstead: }" >/proc/1/fd/2
        reported=true
        ;;
    *)
        # After failures for longer than an election explains, there is nothing to protect.
        failures=$((failures + 1))
        [ $failures -lt 2 ] || [ "$(date +%s)" -lt $((last_needed + 10)) ] || break
        ;;
    esac
    sleep 2
done
exit 0
