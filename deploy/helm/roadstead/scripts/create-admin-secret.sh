#!/bin/sh
# Creates the Secret with the administrator's password unless it exists.
set -eu
: "${SECRET:?}"

od -An -v -tx1 -N 16 /dev/urandom | tr -d ' \n' >/tmp/password
exec roadstead cluster create-secret "$SECRET" --admin-password /tmp/password
