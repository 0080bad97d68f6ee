#!/bin/sh
# Accepts a configuration path, a roadstead subcommand, or any other program.
set -eu

v2=/etc/docker/registry/config.yml
v3=/etc/distribution/config.yml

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
    for pid in $(pidof roadstead registry); do
        tr '\0' '\n' <"/proc/$pid/cmdline" | sed -n '2{/^serve$/!q};3p'
    done | head -n 1
}

run_with_config() { # path or "", subcommand...
    config=${1:-${REGISTRY_CONFIGURATION_PATH:-$(find_config)}}
    shift
    # registry:2 has no debug listener, so its users may serve the API on that port.
    case ${REGISTRY_HTTP_ADDR:-} in
    *:5001) if is_default "$config"; then export REGISTRY_HTTP_DEBUG="${REGISTRY_HTTP_DEBUG:-null}"; fi ;;
    esac
    exec roadstead "$@" "$config"
}

case ${1:-} in
registry | roadstead) shift ;;
esac
case $#:$* in
0: | 1:serve) run_with_config "" serve ;;
1:*.yml | 1:*.yaml) run_with_config "$1" serve ;;
"2:serve "[!-]*) run_with_config "$2" serve ;;
"2:config check") run_with_config "" config check ;;
1:health) run_with_config "$(served_config)" health ;;
esac
if [ $# -eq 1 ] && [ -f "$1" ] && [ ! -x "$1" ]; then
    run_with_config "$1" serve
elif which -- "$1" >/dev/null && ! roadstead help "$1" >/dev/null 2>&1; then
    exec "$@"
fi
exec roadstead "$@"
