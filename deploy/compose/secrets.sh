#!/bin/sh
# Generates or prints the secrets of cluster.yaml. Each directory in /secrets is a separate volume.
set -eu
umask 077
cd /secrets

random() { # file, number of bytes
    [ -s "$1" ] || od -An -v -tx1 -N "$2" /dev/urandom | tr -d ' \n' >"$1"
}

# Atomically writes standard input to a file that a running service may be reading.
publish() {
    cat >"$1.new"
    chown 65532:65532 "$1.new"
    mv "$1.new" "$1"
}

# Keeps existing passwords, keys and CAs, and renews the certificates.
generate() {
    random admin/password 16
    random garage/rpc-secret 32
    random garage/admin-token 32
    random garage/key-id 12
    random garage/key-secret 32
    printf '[default]\naws_access_key_id = GK%s\naws_secret_access_key = %s\n' \
        "$(cat garage/key-id)" "$(cat garage/key-secret)" | publish node/s3-credentials
    if [ ! -s node/htpasswd ]; then
        entry=$(roadstead htpasswd admin <admin/password)
        echo "$entry" | publish node/htpasswd
    fi

    # Any certificate from the peer CA can administer the cluster, so HAProxy has its own CA.
    roadstead cluster certs --folder admin/peer node1,node2,node3
    publish node/ca.pem <admin/peer/ca.pem
    publish node/peer.key <admin/peer/node1.key
    publish node/peer.pem <admin/peer/node1.pem
    roadstead cluster certs --folder admin/public "$HOSTS"
    cat admin/public/localhost.pem admin/public/localhost.key | publish haproxy/server.pem
    sync -f admin
}

case ${1:-} in
generate) generate ;;
password) cat admin/password && echo ;;
ca) cat admin/public/ca.pem ;;
*)
    echo "usage: secrets generate|password|ca" >&2
    exit 2
    ;;
esac
