#!/bin/sh
# Creates the peer Secret unless it exists. Reuses the certificate that Helm generated, if there is one.
set -eu
: "${SECRET:?}" "${PEER_DOMAIN:?}"

if [ -s /previous/tls.key ]; then
    set -- --ca /previous/ca.crt --certificate /previous/tls.crt --key /previous/tls.key
else
    # The wildcard covers pods added later, so the CA's key is not kept.
    name="*.$PEER_DOMAIN"
    roadstead cluster certs --folder /tmp/certs --days 3650 "$name"
    set -- --ca /tmp/certs/ca.pem --certificate "/tmp/certs/$name.pem" --key "/tmp/certs/$name.key"
fi
exec roadstead cluster create-secret "$SECRET" "$@"
