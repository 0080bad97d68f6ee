#!/bin/sh
# Creates the scanners' Secret unless it exists. Reuses the secret that Helm generated, if there is one.
set -eu
: "${SECRET:?}"

[ ! -s /current/secret ] || exit 0
file=/previous/secret
if [ ! -s $file ]; then
    file=/tmp/secret
    head -c 36 /dev/urandom | base64 >$file
fi
exec roadstead cluster create-secret "$SECRET" --scanner-secret $file
