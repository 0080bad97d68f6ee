# shellcheck shell=bash
# The prerequisites of each Makefile target. deploy/setup sources this file. A list has these words:
#
#   +LIST                     everything in another list
#   PACKAGE                   a Debian package, installed if no program has its name
#   PACKAGE=CHECK,...         the same, if a check fails: a program, a path, or a has_ function of deploy/setup
#   require_NAME              a function of deploy/setup that runs before anything is installed
#   install_NAME[:ARG,...]    a function that runs after the packages are installed, as does probe_NAME

declare -A needs=(
    # Lists that several targets share.
    [compiler]="g++=cc,c++ ca-certificates=has_certificates"
    [python]="require_python"
    # The suites use venv to install Python packages, and Go if the machine has no recent one.
    [venv]="+python python3-venv=has_venv"
    [faketime]="libfaketime=has_faketime"
    [distribution]="docker-registry=${DISTRIBUTION:-docker-registry}"
    [maven]="maven=mvn,java"
    [network]="util-linux=unshare,nsenter iproute2=ip iptables probe_network"
    [docker]="docker.io=dockerd iptables install_docker_client"
    [private-docker]="require_mount +test +dist +docker +network debootstrap install_tools:garage"
    [kubernetes]="+network containerd=containerd,ctr runc containernetworking-plugins=has_cni_plugins conntrack
        procps=pgrep probe_user_namespace
        install_tools:coredns,etcd,kubernetes-client,kubernetes-node,kubernetes-server"
    [ceph]="ceph-mon ceph-osd radosgw"
    [swift]="memcached swift=swift-ring-builder swift-proxy=swift-proxy-server swift-account=swift-account-server
        swift-container=swift-container-server swift-object=swift-object-server"

    # Building and releasing.
    [build]="+compiler make libclang-dev=has_libclang install_rust install_rocksdb"
    [demo]="+build +python openssl"
    [cluster]="+build haproxy"
    [manual]="+python install_crate:mdbook,--no-default-features,--features=search"
    [dist]="+manual g++=g++,objdump,strip dpkg=dpkg-deb patchelf"
    [release-push]="jq install_rust install_crate_sources install_tools:cosign,crane,kubernetes-helm,syft"

    # Checks and the Rust suites.
    [lint]="git"
    [test]="+build +python +faketime git curl openssl haproxy pebble=pebble,pebble-challtestsrv"
    [verify]="+test install_rust:fmt,clippy install_crate:cargo-deny"
    [collect]="+test"
    [crash]="require_fuse +test fuse3=has_fuse"
    [pressure]="require_loop_devices +test mount=mount,fsfreeze e2fsprogs=mkfs.ext4"
    [chaos]="+pressure +network"

    # Clusters and object stores.
    [soak]="+build +python +distribution"
    [sick]="require_mount +network +python +faketime g++=cc,c++ mount haproxy skopeo prometheus=promtool
        install_tools:crane"
    [sites]="require_mount +network +python mount haproxy curl g++=cc,c++ install_tools:cosign,crane"
    [stores-short]="+test +distribution"
    [moves]="require_mount +stores-short"
    [drivers-short]="+stores-short +venv +swift npm"
    [stores]="+crash +drivers-short +ceph"

    # Clients and other products.
    [conformance]="+test +venv"
    [harbor]="+python"
    [browser]="+demo +venv chromium-driver=chromedriver"
    [bundles]="+venv openssl skopeo zstd"
    [supply-chain]="+build +venv runc jq curl skopeo openssl npm install_npm:sigstore-mock,@sigstore/mock,0.13.0"
    # One test needs each of these large downloads, and requests it.
    [renovate]="install_renovate:44.121.2,nodejs=24.16.0"
    [schemathesis]="+venv install_schemathesis:4.32.5"
    [clients]="+build +venv +docker +maven openssl podman crun runc skopeo buildah containerd=containerd,ctr
        busybox-static=busybox"
    [mirror]="+clients +distribution util-linux=unshare iproute2=ip"
    [api-clients]="+venv +maven curl openssl npm
        install_maven:openapi-generator,org.openapitools,openapi-generator-cli,7.27.0,jar
        install_python_clients install_npm:typescript,typescript,7.1.2"
    [integrations]="+test +distribution +venv slapd ldap-utils=ldapdelete 389-ds-base=ns-slapd
        docker.io=/usr/bin/docker npm install_rotel:0.0.1a15,python=3.13.16
        install_npm:oidc-provider,oidc-provider,9.18.0"
    [keycloak]="+test +maven install_maven:keycloak,org.keycloak,keycloak-quarkus-dist,26.7.3,tar.gz"
    [active-directory]="require_mount +network +python samba-ad-dc=samba,samba-tool,winbindd
        samba-ad-provision=/usr/share/samba/setup/ad-schema ldap-utils=ldapmodify"

    # Deployments.
    [deploy-check]="+manual prometheus=promtool systemd=systemd-analyze install_tools:kubernetes-helm"
    [deploy-test-kubernetes]="+private-docker +kubernetes install_tools:crane,kubernetes-helm"
    [deploy-test]="+deploy-test-kubernetes +deploy-check +release-push +distribution prometheus npm rsync
        nginx-light=nginx install_tools:docker-compose,gh,traefik"
    [deploy-test-install]="+test"
    [tutorials]="install_tools:ansible-lint +private-docker +kubernetes"

    # Benchmarks.
    [bench-gc]="+build +venv"
    [bench-cluster]="+bench-gc etcd-server=${ETCD:-etcd} wrk nghttp2-client=h2load"
    [bench]="+cluster +bench-cluster nginx-light=nginx curl openssl strace"
    [bench-features]="+bench skopeo"
    [bench-events]="+build +python nginx-light=nginx"
    [bench-store]="+stores-short +venv"
    [profile]="+bench-features linux-perf=perf"
)

# A selection with STORES or ONLY installs less.
[[ " ${STORES:-rgw} " == *" rgw "* ]] || needs["ceph"]=
[[ " ${STORES:-swift} " == *" swift "* ]] || needs["swift"]=
[[ ! ${ONLY:-} =~ ^(kubernetes[^ ]*\ *)+$ ]] || needs["deploy-test"]=+deploy-test-kubernetes
# Without micromamba, mdBook is compiled.
command -v micromamba >/dev/null || needs["manual"]+=" +compiler"
