//! The local admin port of a registry that has a login.

use std::fs::{self, Permissions};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::Stdio;
use std::{io, thread};

use roadstead_proto::rpc::admin::GetClusterStatusRequest;
use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::process::{self, free_port};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use rustix::process::{Pid, Signal, kill_process};
use tonic::{Code, Request};

use super::grpc::{client, wait};
use crate::access::auth::fixture::{PASSWORD, RULES, basic, start, with_rules};

const REFUSAL: [&str; 2] = ["only root and the node's user", "roadstead login http://"];

fn token_file(registry: &Registry) -> PathBuf {
    registry.metadata().join("admin.token")
}

/// Returns the `authorization` header of those who can read the node's token.
pub(crate) fn bearer(registry: &Registry) -> String {
    let text = fs::read_to_string(token_file(registry)).expect("a token");
    format!("Bearer {}", text.lines().next().expect("a secret"))
}

fn call(registry: &Registry, authorization: Option<&str>) -> Code {
    let mut request = Request::new(GetClusterStatusRequest {});
    if let Some(value) = authorization {
        let value = value.parse().expect("a header");
        request.metadata_mut().insert("authorization", value);
    }
    let response = wait(async { client(registry).await.get_cluster_status(request).await });
    response.map_or_else(|status| status.code(), |_| Code::Ok)
}

fn status_at(address: &str) -> CliOutput {
    let mut command = process::command();
    command.args(["gc", "status", "--address", address]);
    command.output().expect("the binary starts").into()
}

#[test]
fn a_call_needs_a_login_or_the_current_token() {
    let mut registry = with_rules();
    let first = bearer(&registry);
    assert_eq!(call(&registry, None), Code::Unauthenticated);
    assert_eq!(call(&registry, Some("Bearer rsl_")), Code::Unauthenticated);
    assert_eq!(call(&registry, Some(&first)), Code::Ok);
    assert_eq!(call(&registry, Some(&basic("root", PASSWORD))), Code::Ok);
    assert_eq!(
        call(&registry, Some(&basic("reader", PASSWORD))),
        Code::PermissionDenied
    );
    assert!(!registry.logs().contains(&first["Bearer ".len()..]));

    fs::set_permissions(token_file(&registry), Permissions::from_mode(0o660)).unwrap();
    registry.restart();
    let mode = fs::metadata(token_file(&registry))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    assert_eq!(call(&registry, Some(&first)), Code::Unauthenticated);
    assert_eq!(call(&registry, Some(&bearer(&registry))), Code::Ok);
}

#[test]
fn the_cli_works_only_for_users_who_can_read_the_token() {
    let registry = with_rules();
    let address = registry.admin_address();
    run_cli(&registry, &["project", "create", "shop"]).expect_exit(0);
    status_at(&address.replace("127.0.0.1", "localhost")).expect_exit(0);

    // Without root, a test cannot become another user.
    if !rustix::process::geteuid().is_root() {
        fs::set_permissions(token_file(&registry), Permissions::from_mode(0o000)).unwrap();
    }
    let stranger = Registry::prepare(Setup::default().unprivileged());
    for arguments in [&["project", "create", "mine"][..], &["audit", "list"]] {
        let mut command = stranger.bare_command();
        let output = command
            .args(arguments)
            .args(["--address", &address])
            .output();
        CliOutput::from(output.unwrap()).expect_failure(7, &REFUSAL);
    }
}

#[test]
fn a_written_requireauth_keeps_its_meaning() {
    for (value, expected) in [("false", Code::Ok), ("true", Code::Unauthenticated)] {
        let setup = Setup::default().with("access", RULES);
        let registry = start(setup.with("cluster", &format!("admin: {{requireauth: {value}}}")));
        assert_eq!(call(&registry, None), expected, "{value}");
        assert_eq!(
            call(&registry, Some(&bearer(&registry))),
            expected,
            "{value}"
        );
    }
}

#[test]
fn a_node_that_has_lost_its_login_keeps_the_port_closed() {
    let mut registry = Registry::start(Setup::default().with("access", "rules: []"));
    registry.stop();
    crate::access::auth::required::forget_access(&registry);
    registry.spawn();
    registry.wait_for_log(&["serves nothing"]);
    assert_eq!(call(&registry, None), Code::Unauthenticated);
    run_cli(&registry, &["gc", "status"]).expect_exit(0);
}

#[test]
fn the_token_is_not_sent_to_a_port_that_relays_the_node() {
    let registry = with_rules();
    let (node, relay) = (
        registry.admin_address(),
        TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    let address = relay.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for near in relay.incoming().flatten() {
            let far = TcpStream::connect(&node).unwrap();
            let back = (far.try_clone().unwrap(), near.try_clone().unwrap());
            for (mut from, mut to) in [(near, far), back] {
                thread::spawn(move || {
                    io::copy(&mut from, &mut to).and_then(|_| to.shutdown(Shutdown::Write))
                });
            }
        }
    });
    status_at(&address).expect_failure(7, &REFUSAL);
}

#[test]
fn the_cli_ignores_a_link_and_the_token_of_another_network() {
    let registry = with_rules();
    let (address, file) = (registry.admin_address(), token_file(&registry));
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, text.replace("net:[", "net:[1")).unwrap();
    status_at(&address).expect_failure(7, &REFUSAL);

    let elsewhere = registry.directory().join("elsewhere");
    fs::write(&elsewhere, text).unwrap();
    fs::remove_file(&file).unwrap();
    symlink(&elsewhere, &file).unwrap();
    status_at(&address).expect_failure(7, &REFUSAL);

    fs::rename(&elsewhere, &file).unwrap();
    status_at(&address).expect_exit(0);
}

#[test]
fn a_running_command_follows_a_restart() {
    let address = format!("127.0.0.1:{}", free_port());
    let mut registry = start(Setup::default().variable("REGISTRY_CLUSTER_ADMIN_ADDR", &address));
    let output = registry.directory().join("watched");
    let documents = || {
        fs::read_to_string(&output)
            .unwrap()
            .matches("cluster_id")
            .count()
    };
    let mut watch = process::command()
        .args([
            "cluster",
            "status",
            "--watch",
            "--output",
            "json",
            "--address",
            &address,
        ])
        .stdout(Stdio::from(fs::File::create(&output).unwrap()))
        .spawn()
        .unwrap();
    until("the first status", LONG, || (documents() > 0).then_some(()));
    // The command would end if it polled a stopped node.
    kill_process(Pid::from_child(&watch), Signal::STOP).unwrap();
    registry.kill();
    registry.run();
    let before = documents();
    kill_process(Pid::from_child(&watch), Signal::CONT).unwrap();
    let has_continued = until("the command continues or ends", LONG, || {
        let ended = watch.try_wait().unwrap().map(|_| false);
        ended.or((documents() > before).then_some(true))
    });
    watch.kill().unwrap();
    watch.wait().unwrap();
    assert!(has_continued);
}
