#!/bin/sh
# Fails an upgrade that would delete a member's pod for good, or lose the quorum.
# Reads only the metrics port, so it needs no credentials and works with every release.
set -u
: "${STATEFULSET:?}" "${NAMESPACE:?}" "${PEER_DOMAIN:?}" "${CLUSTER_DOMAIN:?}" "${REPLICAS:?}" "${WAIT_SECONDS:?}"

metric() { echo "$response" | awk -v name="$1" '$1 == name { value = $2 } END { print value + 0 }'; }

# Queries the pods that the upgrade keeps, and those that it deletes. A pod is up if it has a leader.
survey() {
    up=0 voters=0 last_known_voters=0 down='' departing='' silent='' responded=false is_last_up=false
    ordinal=0 absent=0
    # The previous number of replicas is unknown, so the scan ends after two further pods do not respond.
    while [ "$ordinal" -lt $((REPLICAS + 2)) ] || [ $absent -lt 2 ]; do
        pod=$STATEFULSET-$ordinal
        response=$(timeout 5 wget -q -Y off -O - "http://$pod.$PEER_DOMAIN:5001/metrics" 2>&1)
        absent=$((absent + 1))
        case $response in
        *roadstead_raft_has_leader*) responded=true absent=0 ;;
        *"bad address"* | *"Connection refused"* | *"HTTP/1."?" 503"*) ;;
        # Any other failure does not show that the pod is down.
        *) silent="$silent $pod" ;;
        esac

        count=$(metric roadstead_raft_voters)
        [ "$count" -le "$last_known_voters" ] || last_known_voters=$count
        if [ "$(metric roadstead_raft_has_leader)" -eq 0 ]; then
            [ "$ordinal" -ge "$REPLICAS" ] || down="$down $pod"
        else
            [ "$count" -le "$voters" ] || voters=$count
            if [ "$ordinal" -lt "$REPLICAS" ]; then up=$((up + 1)); else departing="$departing $pod"; fi
            [ "$ordinal" -ne $((REPLICAS - 1)) ] || is_last_up=true
        fi
        ordinal=$((ordinal + 1))
    done
}

refuse_to_scale_down() { # number of voters
    echo "upgrade refused: the cluster has $1 voters, but replicas is $REPLICAS. Remove the departing members first:"
    for ordinal in $(seq $(($1 - 1)) -1 "$REPLICAS"); do
        echo "  kubectl -n $NAMESPACE exec $STATEFULSET-0 -- roadstead cluster remove $STATEFULSET-$ordinal.$PEER_DOMAIN:7400"
    done
    exit 1
}

# Sets `problem` to the reason to wait, or to nothing.
assess() {
    problem=
    if [ -n "$departing" ]; then
        problem="the upgrade deletes pods that are still members:$departing. Remove them with \`roadstead cluster remove\`"
    elif [ "$voters" -gt 0 ]; then
        # The controller restarts the highest ordinal first, and waits for it but not for lower ones.
        remaining=$((up - 1))
        if ! $is_last_up && [ "$voters" -eq "$REPLICAS" ]; then remaining=$up; fi
        if [ "$voters" -gt 2 ] && [ $remaining -le $((voters / 2)) ]; then
            problem="restarting a pod would lose the quorum, because these pods are down:$down"
        fi
    elif ! $responded && [ -n "$silent" ]; then
        problem="cannot read metrics from port 5001 of these pods:$silent. Check the network policies"
    elif ! $responded && ! nslookup "kubernetes.default.svc.$CLUSTER_DOMAIN" 2>&1 | grep -q '^Name:'; then
        problem="DNS does not resolve kubernetes.default.svc.$CLUSTER_DOMAIN. Check clusterDomain and the network policies"
    fi
}

deadline=$(($(date +%s) + WAIT_SECONDS))
leaderless=0
while :; do
    survey
    [ "$voters" -le "$REPLICAS" ] || refuse_to_scale_down "$voters"
    assess
    if [ -n "$problem" ]; then
        leaderless=0
        [ "$(date +%s)" -lt $deadline ] || break
        [ "$problem" = "${reported:-}" ] || echo "waiting: $problem"
        reported=$problem
    elif [ "$voters" -gt 0 ]; then
        echo "upgrade allowed: $up of $voters voters are up"
        exit 0
    else
        # Wait out an election. A cluster that has no quorum may need this upgrade to recover.
        leaderless=$((leaderless + 1))
        if ! $responded || [ $leaderless -ge 5 ]; then
            [ "$last_known_voters" -le "$REPLICAS" ] || refuse_to_scale_down "$last_known_voters"
            echo "upgrade allowed: the cluster has no quorum to lose"
            exit 0
        fi
    fi
    sleep 2
done
echo "upgrade refused: $problem. To skip this check, set upgradeCheck.enabled=false"
exit 1
