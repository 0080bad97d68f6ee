#!/bin/sh
# Creates Garage's layout, access key and bucket through its admin API. Safe to run again.
set -eu

api() { # endpoint, optional JSON body
    wget -q -O - -Y off --header "Authorization: Bearer $(cat /secrets/admin-token)" \
        ${2:+--post-data "$2"} "http://garage:3903/v2/$1"
}
exists() { api "$1" >/dev/null 2>&1; }
first_id() { grep -oE '[0-9a-f]{64}' | head -n 1; }

for _ in $(seq 60); do
    if exists GetClusterStatus; then break; fi
    sleep 1
done
status=$(api GetClusterStatus)

if echo "$status" | grep -q '"layoutVersion": *0'; then
    # The capacity is a weight relative to other Garage nodes, not a quota.
    api UpdateClusterLayout '{"roles": [{"id": "'"$(echo "$status" | first_id)"'",
        "zone": "local", "capacity": 1000000000, "tags": []}]}' >/dev/null
    api ApplyClusterLayout '{"version": 1}' >/dev/null
fi

key=GK$(cat /secrets/key-id)
exists "GetKeyInfo?id=$key" || api ImportKey '{"name": "registry", "accessKeyId": "'"$key"'",
    "secretAccessKey": "'"$(cat /secrets/key-secret)"'"}' >/dev/null

bucket='GetBucketInfo?globalAlias=registry'
exists "$bucket" || api CreateBucket '{"globalAlias": "registry"}' >/dev/null
api AllowBucketKey '{"bucketId": "'"$(api "$bucket" | first_id)"'", "accessKeyId": "'"$key"'",
    "permissions": {"read": true, "write": true}}' >/dev/null
echo "bucket ready"
