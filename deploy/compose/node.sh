#!/bin/sh
# Runs a node of cluster.yaml, and idles after an exit that a restart cannot repair.
#
# Docker's restart policies cannot exempt an exit status, and `on-failure` would leave the nodes
# stopped after a reboot.

# Sourcing lets the entrypoint recover the variables that this shell drops.
# shellcheck source=/dev/null
(set -- serve && . /entrypoint.sh) &
node=$!
trap 'kill -TERM $node' TERM INT
trap 'kill -HUP $node' HUP
# A signal interrupts `wait`.
while
    wait $node
    status=$?
    kill -0 $node 2>/dev/null
do :; done

case $status in
2 | 3)
    trap 'exit $status' TERM INT
    trap '' HUP
    echo "roadstead: not restarting after exit status $status: the node was removed or its configuration is invalid" >&2
    sleep infinity &
    wait
    ;;
esac
exit $status
