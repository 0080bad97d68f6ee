#!/bin/sh
# The preStop hook of a cluster member. Delays SIGTERM while the quorum depends on this pod.
# Kubernetes cannot cancel a deletion, so the script always succeeds and the wait is bounded.
set -u

deadline=$(($(date +%s) + $1))
ready_pods=$2
peer=/etc/roadstead/peer
failures=0
reported=false

metric() { echo "$metrics" | awk -v name="$1" '$1 == name { value = $2 } END { print value + 0 }'; }

while [ "$(date +%s)" -lt $deadline ]; do
    metrics=$(timeout 5 wget -q -Y off -O - http://127.0.0.1:5001/metrics)
    status=unavailable
    if [ "$(metric roadstead_raft_has_leader)" -eq 1 ]; then
        # One or two voters can never spare a member.
        [ "$(metric roadstead_raft_voters)" -gt 2 ] || break
        # The peer port works even if the loopback port requires a login.
        roadstead cluster ok-to-stop --address "$REGISTRY_CLUSTER_ADVERTISE" \
            --ca $peer/ca.crt --certificate $peer/tls.crt --key $peer/tls.key
        status=$?
    fi
    # If no ready pod is staying, the whole cluster is being stopped.
    if [ $status = 1 ] && ! nslookup "$ready_pods" 2>&1 | grep -q '^Name:'; then
        status=unavailable
    fi
    case $status in
    # Status 2 means that the image predates the command.
    0 | 2) break ;;
    1)
        failures=0
        # Kubernetes discards the output of hooks, so write to the container's log.
        $reported || echo "delaying shutdown: the quorum depends on this pod" >/proc/1/fd/2
        reported=true
        ;;
    *)
        # After more failures than an election explains, there is nothing to protect.
        failures=$((failures + 1))
        [ $failures -lt 5 ] || break
        ;;
    esac
    sleep 2
done
exit 0
