#!/bin/sh
# Accepts a configuration path, a roadstead subcommand, or any other program.
# Also installed as `roadstead` and `registry`, so that `docker exec` uses the same configuration.
set -eu

binary=/usr/bin/roadstead
v2=/etc/docker/registry/config.yml
v3=/etc/distribution/config.yml

# A node without cluster.datadir works in a temporary directory. On a read-only root, use the volume.
if [ -z "${TMPDIR:-}" ] && ! (probe=$(mktemp) && rm "$probe") 2>/dev/null; then
    export TMPDIR=/var/lib/registry
fi

is_default() { cmp -s "$1" /usr/share/roadstead/config.yml; }
is_custom() { [ -e "$1" ] && ! is_default "$1"; }

# Never prefers the default to the user's file: the default has no authentication. If a mounted
# directory hides config.yml, the missing path is selected so that startup fails.
find_config() {
    if is_custom $v2 && is_custom $v3 && ! cmp -s $v2 $v3; then
        echo "roadstead: $v2 and $v3 differ; pass the one to use as the argument" >&2
        exit 3
    elif is_custom $v3 || is_default $v2; then
        echo $v3
    else
        echo $v2
    fi
}

# The path that the running server was started with, if any.
served_config() {
    for pid in $(pidof roadstead); do
        tr '\0' '\n' 2>/dev/null <"/proc/$pid/cmdline" | sed -n '2{/^serve$/!q};3p'
    done | head -n 1
}

# Executes a program with the variables that this shell drops because of their names, such as
# REGISTRY_HTTP_HEADERS_Access-Control-Allow-Origin. \001 stands for a newline within a value.
run() {
    while IFS= read -r variable; do
        [ -z "$variable" ] || set -- "$(printf %s "$variable" | tr '\001' '\n')" "$@"
    done <<VARIABLES
$(tr '\n\000' '\001\n' </proc/$$/environ | grep '^REGISTRY_[^=]*[^=A-Za-z0-9_][^=]*=')
VARIABLES
    exec env "$@"
}

run_with_config() { # path or "", subcommand...
    config=${1:-${REGISTRY_CONFIGURATION_PATH:-$(find_config)}}
    shift
    # registry:2 has no debug listener, so its users may serve the API on that port.
    case ${REGISTRY_HTTP_ADDR:-} in
    *:5001) if is_default "$config"; then export REGISTRY_HTTP_DEBUG="${REGISTRY_HTTP_DEBUG:-null}"; fi ;;
    esac
    run $binary "$@" "$config"
}

serve() { # path or ""
    run_with_config "$1" serve
}

[ $# -gt 0 ] || [ "${0##*/}" = entrypoint.sh ] || exec $binary
case ${1:-} in
registry | roadstead) shift ;;
esac
case $#:$* in
0: | 1:serve) serve "" ;;
1:*.yml | 1:*.yaml) serve "$1" ;;
"2:serve "[!-]*) serve "$2" ;;
"2:config check" | 1:health) run_with_config "$(served_config)" "$@" ;;
esac
case $* in
*" --config"*) ;;
"access test "* | "cluster restore "*) run_with_config "$(served_config)" "$@" --config ;;
esac
if [ $# -eq 1 ] && [ -f "$1" ] && [ ! -x "$1" ]; then
    serve "$1"
elif [ "${0##*/}" = entrypoint.sh ] && which -- "$1" >/dev/null && ! $binary help "$1" >/dev/null 2>&1; then
    run "$@"
fi
run $binary "$@"
