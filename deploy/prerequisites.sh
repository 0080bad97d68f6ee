# shellcheck shell=bash
# The prerequisites of each Makefile target. deploy/setup sources this file.
#
# A target NAME is a function needs_NAME (with _ for -) that declares its prerequisites:
#
#   need CHECK DESCRIPTION DEBIAN [FEDORA [ARCH]]   a system package, installed if CHECK fails
#   need_tool NAME                                  a conda-forge package; see deploy/tool
#   afterwards FUNCTION                             a step to run once the packages are installed

need_python() { need has_python "Python 3.9 or later" python3 python3 python; }
need_go() { need "$1" "Python's venv module, to install Go" python3-venv python3 python; }
need_faketime() { need has_faketime "libfaketime, to simulate clock jumps" libfaketime; }
need_distribution() {
    need has_distribution "Distribution, the reference registry" docker-registry docker-distribution distribution
}
need_network() {
    need "has unshare nsenter" "unshare and nsenter, for network namespaces" util-linux
    need "has ip" "ip, to create test networks" iproute2 iproute iproute2
    need "has iptables" "iptables, to partition test networks" iptables
    afterwards probe_network
}
# A Docker daemon in its own namespaces, and the servers that tests/deploy runs beside it.
need_private_docker() {
    probe_mount
    needs_test
    needs_dist
    need_python
    need "has dockerd" "Docker Engine, to run the image" docker.io moby-engine docker
    need "has iptables" "iptables, required by dockerd" iptables
    need "has ip" "ip, to create test networks" iproute2 iproute iproute2
    need "has debootstrap" "debootstrap, to create a base image" debootstrap
    afterwards install_docker_client
    afterwards probe_network
    need_tool garage
}
# The node of tests/deploy/kube-node.
need_kubernetes() {
    need_network
    need "has containerd ctr" "containerd, the kubelet's runtime" containerd
    need "has runc" "runc, to run containers" runc
    need has_cni_plugins "the CNI plugins, to connect pods" containernetworking-plugins containernetworking-plugins cni-plugins
    need "has conntrack" "conntrack, required by kube-proxy" conntrack conntrack-tools
    need "has pgrep" "pgrep, to find the node's process" procps procps-ng
    afterwards probe_user_namespace
    local name
    for name in coredns etcd kubernetes-client kubernetes-node kubernetes-server; do need_tool $name; done
}

needs_build() {
    need has_c "a C compiler and linker" g++ gcc
    need has_cxx "a C++20 compiler, for RocksDB" g++ gcc-c++ gcc
    need "has make" "GNU Make" make
    need has_libclang "libclang and its headers, to generate RocksDB bindings" libclang-dev clang-devel clang
    need has_certificates "CA certificates, to download dependencies" ca-certificates
    afterwards "install_rust has_rust"
    afterwards install_rocksdb
}
needs_test() {
    needs_build
    need "has git" "Git, to list source files" git
    need "has curl" "curl, a test client" curl
    need "has openssl" "OpenSSL, to create test certificates" openssl
    need "has pebble pebble-challtestsrv" "Pebble, an ACME test server" pebble
    need "has haproxy" "HAProxy, the load balancer for cluster tests" haproxy
    need_faketime
    need_python
}
needs_lint() {
    need "has git" "Git, to list source files" git
}
needs_verify() {
    needs_test
    afterwards "install_rust has_rust_checkers"
    afterwards install_cargo_deny
}
needs_crash() {
    probe_crash
    needs_test
    need has_fuse "fusermount3, to mount FUSE file systems without root" fuse3
}
needs_pressure() {
    probe_pressure
    needs_test
    need "has mount fsfreeze" "mount and fsfreeze, to simulate disk faults" mount util-linux
    need "has mkfs.ext4" "mkfs.ext4, to create test file systems" e2fsprogs
}
needs_chaos() {
    needs_pressure
    need_network
}
needs_sick() {
    probe_mount
    need_network
    need_python
    need_faketime
    need has_c "a C compiler and linker" g++ gcc
    need "has mount" "mount, to create small disks" mount util-linux
    need "has haproxy" "HAProxy, the load balancer for cluster tests" haproxy
    need "has skopeo" "skopeo, a test client" skopeo
    need "has promtool" "promtool, to test the alerts" prometheus
    need_tool crane
}
needs_sites() {
    probe_mount
    need_network
    need_python
    need "has mount" "mount, to give each node its files" mount util-linux
    need "has haproxy" "HAProxy, the load balancer for cluster tests" haproxy
    need "has curl" "curl, a test client" curl
    need "has jq" "jq, to follow the guide" jq
    need "has openssl" "OpenSSL, to follow the guide" openssl
    need_tool cosign
    need_tool crane
}
needs_collect() {
    needs_test
}
needs_stores() {
    needs_crash
    needs_drivers_short
    need_faketime
    if [[ " ${STORES:-rgw} " == *" rgw "* ]]; then
        need "has ceph-mon" "Ceph's monitor" ceph-mon
        need "has ceph-osd" "Ceph's storage daemon" ceph-osd
        need "has radosgw" "Ceph's object gateway" radosgw ceph-radosgw ceph-rgw
    fi
}
needs_drivers_short() {
    needs_stores_short
    need_go has_go_for_stores_or_venv
    need "has npm" "npm, to install Azurite" npm
    need "has memcached" "memcached, for Swift's tokens" memcached
    need "has swift-ring-builder" "OpenStack Swift" swift openstack-swift
    local server
    for server in proxy account container object; do
        need "has swift-$server-server" "Swift's $server server" "swift-$server" "openstack-swift-$server"
    done
}
needs_stores_short() {
    needs_test
    need_distribution
    need_python
    need "has openssl" "OpenSSL, to create test certificates" openssl
}
needs_moves() {
    probe_mount
    needs_stores_short
}
needs_soak() {
    needs_build
    need_python
    need_distribution
}
needs_harbor() { need_python; }
needs_conformance() {
    needs_test
    need_python
    need_go has_go_or_venv
}
needs_browser() {
    needs_demo
    need_go has_go_for_clients_or_venv
    need "has chromedriver" "Chromium and ChromeDriver, to test the web UI" chromium-driver chromedriver chromium
    need has_venv "Python's venv module, to install Schemathesis" python3-venv python3 python
    afterwards install_schemathesis
}
needs_supply_chain() {
    need "has runc" "runc, which BuildKit requires" runc
    need "has jq" "jq, to follow the recipe for GitHub Actions" jq
    need "has curl" "curl, a test client" curl
    need "has skopeo" "skopeo, a test client" skopeo
    need "has npm" "npm, to install Sigstore's mock services" npm
    afterwards "install_npm sigstore-mock @sigstore/mock 0.13.0"
    need "has openssl" "OpenSSL, to create test certificates" openssl
    needs_build
    need_python
    need_go has_go_for_clients_or_venv
}
# Not part of supply-chain: the one test that needs this large download requests it.
needs_renovate() { afterwards install_renovate; }
needs_bundles() {
    need_python
    need_go has_go_for_clients_or_venv
    need "has openssl" "OpenSSL, to create test certificates" openssl
    need "has skopeo" "skopeo, a test client" skopeo
    need "has zstd" "zstd, to compress a test archive" zstd
}
needs_clients() {
    need "has openssl" "OpenSSL, to create test certificates" openssl
    needs_build
    need_python
    need_go has_go_for_clients_or_venv
    need "has dockerd" "Docker Engine, a test client" docker.io moby-engine docker
    need "has iptables" "iptables, required by dockerd" iptables
    need "has podman" "Podman, a test client" podman
    need "has crun" "crun, required by Podman" crun
    need "has runc" "runc, to run containers" runc
    need "has skopeo" "skopeo, a test client" skopeo
    need "has buildah" "Buildah, a test client" buildah
    need "has containerd ctr" "containerd, a test client" containerd
    need "has busybox" "a static BusyBox, for test images" busybox-static busybox
    need "has mvn java" "Maven and Java, to run Jib" maven
    afterwards install_docker_client
}
needs_api_clients() {
    need_python
    need_go has_go_for_clients_or_venv
    need "has curl" "curl, a test client" curl
    need "has openssl" "OpenSSL, to create test certificates" openssl
    need "has mvn java" "Maven and Java, to install and run OpenAPI Generator" maven
    need "has npm" "npm, to install TypeScript" npm
    need has_venv "Python's venv module, to install gRPC and ORAS" python3-venv python3 python
    afterwards install_openapi_generator
    afterwards install_python_clients
    afterwards "install_npm typescript typescript 5.9.3"
}
needs_mirror() {
    needs_clients
    need_distribution
    need "has unshare" "unshare, for network namespaces" util-linux
    need "has ip" "ip, to create test networks" iproute2 iproute iproute2
}
needs_demo() {
    needs_build
    need_python
    need "has openssl" "OpenSSL, to sign the sample images" openssl
}
needs_cluster() {
    needs_build
    need "has haproxy" "HAProxy, the load balancer" haproxy
}
needs_manual() {
    need_python
    if ! has micromamba; then
        need has_c "a C compiler and linker, to compile mdBook" g++ gcc
        need has_certificates "CA certificates, to download dependencies" ca-certificates
    fi
    afterwards install_mdbook
}
# shellcheck disable=SC2154 # deploy/setup sets the directories.
install_mdbook() {
    local version
    version=$(sed -n 's/^mdbook=//p' "$repository/deploy/tools.txt")
    [ "$("$tools/bin/mdbook" --version 2>/dev/null)" = "mdbook v$version" ] && return
    install_tool mdbook && return
    install_rust has_rust
    say "compiling mdBook $version into $tools instead; this takes several minutes"
    (cd "$repository" && env -u CARGO_TARGET_DIR -u CARGO_BUILD_BUILD_DIR \
        cargo install --locked --quiet --debug --no-default-features --features search \
        --version "$version" --root "$tools" mdbook) >&2 ||
        lacks "failed to compile mdBook $version" "see the output above"
}
needs_dist() {
    needs_manual
    need "has g++ objdump strip" "g++ and binutils, to inspect and strip the binary" g++ gcc-c++ gcc
    need "has dpkg-deb" "dpkg-deb, to build the Debian package" dpkg
    need "has patchelf" "patchelf, to bundle shared libraries" patchelf
}
needs_release_push() {
    need "has jq" "jq, to read image manifests" jq
    afterwards "install_rust has_rust"
    afterwards fetch_crates
    local name
    for name in cosign crane kubernetes-helm syft; do need_tool $name; done
}
needs_deploy_check() {
    needs_manual
    need "has promtool" "promtool, to test the alerts" prometheus
    need "has systemd-analyze" "systemd-analyze, to check the units" systemd
    need_tool kubernetes-helm
}
needs_deploy_test() {
    need_private_docker
    need_kubernetes
    needs_deploy_check
    need "has prometheus" "Prometheus, to run the dashboard queries" prometheus
    need_distribution
    need "has npm" "npm, to install Azurite" npm
    need "has rsync" "rsync, to follow the backup guide" rsync
    need "has nginx" "nginx, a proxy under test" nginx-light nginx
    needs_release_push
    local name
    for name in docker-compose gh traefik; do need_tool $name; done
}
needs_tutorials() {
    need_tool ansible-lint
    need_private_docker
    need_kubernetes
}
needs_deploy_test_install() {
    needs_test
    need_python
}
needs_integrations() {
    needs_test
    need_distribution
    need has_venv "Python's venv module, to install an OpenTelemetry collector" python3-venv python3 python
    afterwards install_rotel
    need "has slapd" "the OpenLDAP server" slapd openldap-servers openldap
    need "has ldapdelete" "the OpenLDAP clients" ldap-utils openldap-clients openldap
    need "has ns-slapd" "389 Directory Server" 389-ds-base 389-ds-base 389-ds-base
    need "test -x /usr/bin/docker" "the Docker client" docker.io moby-engine docker
    need "has npm" "npm, to install an OpenID Connect provider" npm
    afterwards "install_npm oidc-provider oidc-provider 9.16.1"
}
needs_active_directory() {
    probe_mount
    need_network
    need_python
    need "has samba samba-tool winbindd" "Samba, an Active Directory domain controller" samba-ad-dc samba-dc samba
    need "test -d /usr/share/samba/setup/ad-schema" "Samba's directory schema" samba-ad-provision samba-dc-provision samba
    need "has ldapmodify" "the OpenLDAP clients" ldap-utils openldap-clients openldap
}
needs_keycloak() {
    needs_test
    need "has mvn java" "Maven and Java, to install and run Keycloak" maven
    afterwards install_keycloak
}
needs_bench_gc() {
    needs_build
    need_python
    need_go has_go_for_stores_or_venv
}
needs_bench() {
    needs_cluster
    needs_bench_gc
    need "has nginx" "nginx, a benchmark baseline" nginx-light nginx
    need "has wrk" "wrk, an HTTP load generator" wrk
    need "has curl" "curl, a test client" curl
    need "has openssl" "OpenSSL, to create test certificates" openssl
    need "has strace" "strace, to count fsync calls" strace
    need has_etcd "etcd, the baseline for replicated writes" etcd-server etcd
    need "has h2load" "h2load, a gRPC load generator" nghttp2-client nghttp2
    need_go has_go_for_zot_or_venv
}
needs_bench_events() {
    needs_build
    need_python
    need "has nginx" "nginx, a webhook receiver" nginx-light nginx
}
needs_bench_features() {
    needs_bench
    need "has skopeo" "skopeo, the baseline for bundles" skopeo
}
needs_profile() {
    needs_bench_features
    need "has perf" "perf, the Linux profiler" linux-perf perf
}
needs_bench_store() {
    needs_stores_short
    need_go has_go_for_stores_or_venv
}
needs_bench_cluster() {
    needs_bench_gc
    need has_etcd "etcd, the baseline for replicated writes" etcd-server etcd
    need "has wrk" "wrk, an HTTP load generator" wrk
    need "has h2load" "h2load, a gRPC load generator" nghttp2-client nghttp2
}
