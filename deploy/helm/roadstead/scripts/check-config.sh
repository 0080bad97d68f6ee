#!/bin/sh
# Fails an installation or upgrade whose configuration or policy the image rejects.
set -u

check() { # value, command...
    value=$1
    shift
    output=$("$@" 2>&1) && return
    echo "$output"
    # A node only warns about some unknown keys. `health` loads the file as a node does, and then finds no node.
    case $value:$output in
    config:*"is not a known key"*)
        if roadstead health 2>&1 | grep -q 'the node is not ready'; then
            echo "warning: the pods ignore those keys, and \`config\` was checked only in part"
            return
        fi
        ;;
    esac
    case $output in
    # Init containers, injectors and other charts provide files that this Job does not have.
    *"No such file or directory"*) echo "warning: \`$value\` was checked only in part, because a file is missing" ;;
    *)
        echo "refused: correct the value \`$value\`. To skip this check, set upgradeCheck.enabled=false"
        exit 1
        ;;
    esac
}

# The policy is checked alone first, because a check stops at the first missing file.
policy=/etc/roadstead/config/policy.yml
[ ! -e $policy ] || check policy env -i "PATH=$PATH" REGISTRY_POLICY_FILE=$policy roadstead config check
check config roadstead config check
echo "the configuration is accepted"
