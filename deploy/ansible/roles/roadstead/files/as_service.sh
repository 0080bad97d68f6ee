#!/bin/sh
# Runs a command as the service would: as its user, with its environment, and with the files of
# DIRECTORY in CONFIG_DIRECTORY.
#
# Usage: as_service.sh DIRECTORY CONFIG_DIRECTORY COMMAND...
set -eu
directory=$1 target=$2
shift 2
# SELinux refuses the descriptors that `systemd-run --pipe` passes, so the output goes through files.
output=$(mktemp -d /run/roadstead-output.XXXXXX)
trap 'rm -r "$output"' EXIT
chmod 711 "$output"
for stream in 1 2; do install -o roadstead -m 600 /dev/null "$output/$stream"; done
set -- sh -c "exec \"\$@\" >$output/1 2>$output/2" sh "$@"
[ "$directory" = "$target" ] || set -- --property="BindReadOnlyPaths=$directory:$target" "$@"
status=0
systemd-run --quiet --wait --collect --property=User=roadstead --property="EnvironmentFile=-$directory/environment" "$@" || status=$?
cat "$output/1"
cat "$output/2" >&2
exit "$status"
