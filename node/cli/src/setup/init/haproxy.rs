//! The HAProxy configuration that `roadstead init` writes.
//!
//! An HAProxy server has one health state, but a node needs two: whether it gets new requests, and
//! whether its connections are closed. The servers that carry traffic have the second, and
//! `use-server` rules apply the first.

use roadstead_config::setup::Layout;

use super::templates::{GENERATED, address, listener};

const TLS: &str = " ssl crt registry.pem alpn http/1.1";

pub(super) fn config(layout: &Layout) -> String {
    let port = layout.ports.registry;
    let admin_port = layout.ports.admin;
    format!(
        "\
{GENERATED}\
global
    maxconn 2000
    # HAProxy's packages create this account. It replaces root once the ports are open.
    user haproxy
    group haproxy
    # The certificates are in the same directory as this file.
    default-path config
    # Scripts for Distribution match these names by case.
    h1-case-adjust content-length Content-Length
    h1-case-adjust content-type Content-Type
    h1-case-adjust docker-content-digest Docker-Content-Digest
    h1-case-adjust docker-distribution-api-version Docker-Distribution-Api-Version
    h1-case-adjust docker-upload-uuid Docker-Upload-Uuid
    h1-case-adjust etag Etag
    h1-case-adjust link Link
    h1-case-adjust location Location
    h1-case-adjust range Range
    h1-case-adjust www-authenticate Www-Authenticate

defaults
    mode http
    balance roundrobin
    timeout connect 2s
    timeout check 3s
    timeout http-request 30s
    timeout client 5m
    timeout server 5m
    retries 3
    option redispatch 1
    # `inter` also limits the TLS handshake of a check, which a busy node can miss once.
    default-server inter 2s fall 2 rise 1 init-addr libc,none verify required ca-file https-ca.pem

frontend registry
    # From version 2.8, the default is HTTP/2, whose flow control slows distant uploads.
{bind}
    option h1-case-adjust-bogus-client
    http-request del-header Forwarded
    http-request del-header X-Forwarded-Host
    http-request del-header X-Forwarded-Port
    http-request del-header X-Real-IP
    http-request set-header X-Forwarded-For %[src]
    http-request set-header X-Forwarded-Proto https
    default_backend nodes

backend nodes
    retry-on conn-failure empty-response response-timeout 502 503 504
    # Replaying a write that already took effect could undo a later push.
    http-request disable-l7-retry unless {{ method GET HEAD }}
{selection}
{nodes}
{administration}
# The remaining backends only run checks.
backend ready
    option httpchk GET /readyz
{ready}

# Unlike /livez, this path also fails on a node that is still waiting for its cluster.
backend live
    option httpchk GET /
{live}

# A node's connections are closed when its check below fails. A draining node closes port {port}
# before its transfers end, so the check then moves to the admin port. It sends no data.
{processes}",
        bind = bind(layout, layout.ports.proxy, TLS),
        selection = prefer_ready(layout, "http-request"),
        nodes = for_each_node(layout, port, &|name, address| format!(
            "    server {name} {address} ssl track {name}/process on-marked-down shutdown-sessions"
        )),
        administration = administration(layout),
        // A resumed TLS session would hide a bad certificate.
        ready = servers(layout, port, "ssl check fastinter 500ms no-ssl-reuse"),
        // This check must notice a closed port before the process check has failed twice.
        live = servers(layout, port, "ssl check inter 1s fall 1"),
        processes = for_each_node(layout, port, &|name, address| format!(
            "\
backend {name}
    option tcp-check
    tcp-check connect port srv_is_up(live/{name}),iif({port},{admin_port}) ssl linger
    server process {address} ssl verify none check downinter 500ms
"
        )),
    )
}

/// Returns the lines that listen on a port. HAProxy exits if the kernel lacks IPv6, and cannot test
/// for that, so either the setup or the host must show that it has it.
fn bind(layout: &Layout, port: u16, options: &str) -> String {
    let address = listener(&layout.host, port);
    let first = format!("    bind {address}{options}");
    let ipv6 = format!("    bind :::{port} v6only{options}");
    let has_ipv6 = layout.host.contains(':') || layout.proxies.iter().any(|it| it.addr().is_ipv6());
    if !address.starts_with(':') {
        first
    } else if has_ipv6 {
        format!("{first}\n{ipv6}")
    } else {
        format!("{first}\n.if defined(ROADSTEAD_IPV6)\n{ipv6}\n.endif")
    }
}

/// Joins the lines that `text` returns for each node's server name and address.
fn for_each_node(layout: &Layout, port: u16, text: &dyn Fn(&str, &str) -> String) -> String {
    let nodes = layout.hosts().iter().zip(1_usize..);
    let lines = nodes.map(|(host, number)| text(&format!("node{number}"), &address(host, port)));
    Vec::from_iter(lines).join("\n")
}

fn servers(layout: &Layout, port: u16, options: &str) -> String {
    for_each_node(layout, port, &|name, address| {
        format!("    server {name} {address} {options}")
    })
}

/// Returns the rules that spread traffic evenly over the ready nodes.
fn prefer_ready(layout: &Layout, directive: &str) -> String {
    let [ready, live] = ["ready", "live"].map(|backend| {
        for_each_node(layout, layout.ports.registry, &|name, _| {
            format!("    use-server {name} if {{ srv_is_up({backend}/{name}) }} chosen")
        })
    });
    format!(
        "    # Choose a ready node at random. If none is ready, as without a quorum, choose a live one.
    {directive} set-var(txn.count) nbsrv(ready)
    {directive} set-var(txn.count) nbsrv(live) if {{ nbsrv(ready) eq 0 }}
    {directive} set-var(txn.skip) rand,mod(txn.count)
    acl chosen var(txn.skip),sub(1),set-var(txn.skip) -m int lt 0
{ready}
{live}"
    )
}

/// Passes the admin API through, so that nodes see the client's own TLS connection. A node on
/// the proxy's machine already has this port.
fn administration(layout: &Layout) -> String {
    let is_node = |host: &String| layout.hosts().contains(host);
    if is_node(&layout.host) || layout.proxy_hosts().iter().any(is_node) {
        return String::new();
    }
    format!(
        "
# TLS passes through, so the client verifies the node's certificate.
listen administration
{}
    mode tcp
{}
{}
",
        bind(layout, layout.ports.admin, ""),
        prefer_ready(layout, "tcp-request content"),
        for_each_node(layout, layout.ports.admin, &|name, address| format!(
            "    server {name} {address} track {name}/process on-marked-down shutdown-sessions"
        )),
    )
}
