#!/bin/sh
# Prints, as JSON, what a host has installed. It changes nothing.
#
# Usage: survey.sh SERVICE RECORD CONFIG_DIRECTORY METADATA_DIRECTORY
set -eu
service=$1 record=$2 directory=$3 metadata=$4
unit=/etc/systemd/system/roadstead.service
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

holds() {
    if "$@" >/dev/null 2>&1; then echo true; else echo false; fi
}

# A package's unchanged example is nobody's edit, so it counts as absent.
is_example() {
    case $examples in *" $1 $(md5sum <"$1" | cut -c -32)"* | *" $1 $(sha256sum <"$1" | cut -c -64)"*) ;; *) return 1 ;; esac
}

checksums() {
    separator=
    for path in "$@"; do
        name=${path##*/}
        case $name in *[\"\\[:space:]]*) continue ;; esac
        if [ -f "$path" ] && [ "$path" != "$directory/roadstead.service" ] && ! is_example "$path"; then
            printf '%s"%s": "%s"' "$separator" "$name" "$(sha256sum <"$path" | cut -c -64)"
            separator=,
        fi
    done
}

examples=$(dpkg-query --show --showformat "\${Conffiles}" "$service" 2>/dev/null ||
    rpm --query --queryformat '[ %{FILENAMES} %{FILEDIGESTS}]' "$service" 2>/dev/null || true)
set -- "$directory"/*
[ "$service" != roadstead ] || set -- "$@" "$unit"
cat <<END
{
  "files": {$(checksums "$@")},
  "record": $(cat "$record" 2>/dev/null || echo '{}'),
  "program": "$(command -v "$service" || true)",
  "has_user": $(holds id "$service"),
  "has_data": $(holds test -n "$(ls -A "$metadata" 2>/dev/null)"),
  "has_staged": $(holds test -e "$directory.staged"),
  "has_firewalld": $(holds systemctl is-active firewalld),
  "has_selinux": $(holds selinuxenabled),
  "is_active": $(holds systemctl is-active "$service"),
  "is_enabled": $(holds systemctl is-enabled "$service")
}
END
