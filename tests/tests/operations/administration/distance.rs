//! Commands that make many calls do not wait for a round trip for each.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, thread};

use roadstead_tests::cli::run_cli;
use roadstead_tests::proxy::{Fault, Proxy};
use roadstead_tests::wait::{self, LONG};
use roadstead_tests::{Registry, Setup, fixture, process};
use serde_json::Value;

use super::remote::Operator;
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::PASSWORD;
use crate::access::projects::fixture::{apply, apply_policy, empty, project, user};

/// What the relay has seen of one command.
#[derive(Debug, Default)]
struct Calls {
    total: usize,
    open: usize,
    peak: usize,
    /// The bytes of one response that the client accepts ahead of their use.
    window: u32,
}

/// Passes HTTP/2 frames on, and delays the end of each response as a distant link would.
fn relay(
    from: &mut TcpStream,
    to: &mut TcpStream,
    calls: &Mutex<Calls>,
    is_client: bool,
) -> io::Result<()> {
    const PREFACE_BYTES: u64 = 24;
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    const INITIAL_WINDOW_SIZE: [u8; 2] = [0, 4];
    const END_STREAM: u8 = 1;
    if is_client {
        io::copy(&mut from.take(PREFACE_BYTES), to)?;
    }
    loop {
        let mut head = [0; 9];
        from.read_exact(&mut head)?;
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        from.read_exact(&mut payload)?;
        match (is_client, head[3]) {
            (true, HEADERS) => {
                let mut calls = calls.lock().expect("no panic");
                calls.total += 1;
                calls.open += 1;
                calls.peak = calls.peak.max(calls.open);
            }
            (true, SETTINGS) => {
                if let Some(it) = payload.chunks(6).find(|it| it[..2] == INITIAL_WINDOW_SIZE) {
                    calls.lock().expect("no panic").window =
                        u32::from_be_bytes([it[2], it[3], it[4], it[5]]);
                }
            }
            (false, HEADERS) if head[4] & END_STREAM != 0 => {
                thread::sleep(Duration::from_millis(40));
                let mut calls = calls.lock().expect("no panic");
                calls.open = calls.open.saturating_sub(1);
            }
            _ => {}
        }
        to.write_all(&[head.as_slice(), &payload].concat())?;
    }
}

/// An administrator who reaches a node through the relay.
struct Distant {
    operator: Operator,
    calls: Arc<Mutex<Calls>>,
}

impl Distant {
    fn new(registry: &Registry) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let arguments = format!(
            "http://{} -u root",
            listener.local_addr().expect("an address")
        );
        let (calls, address) = (Arc::<Mutex<Calls>>::default(), registry.admin_address());
        let shared = Arc::clone(&calls);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let node = TcpStream::connect(&address).expect("a running node");
                for (from, to, is_client) in [(&client, &node, true), (&node, &client, false)] {
                    let (mut from, mut to) = (
                        from.try_clone().expect("a socket"),
                        to.try_clone().expect("a socket"),
                    );
                    let calls = Arc::clone(&shared);
                    thread::spawn(move || {
                        let _ = relay(&mut from, &mut to, &calls, is_client);
                        let _ = to.shutdown(Shutdown::Both);
                    });
                }
            }
        });
        let operator = Operator::new();
        operator.login_with(&arguments, PASSWORD).expect_exit(0);
        Self { operator, calls }
    }

    #[track_caller]
    fn run(&self, line: &str) -> (Value, Calls) {
        *self.calls.lock().expect("no panic") = Calls::default();
        let output = self.operator.json(line);
        (
            output,
            std::mem::take(&mut *self.calls.lock().expect("no panic")),
        )
    }
}

fn length(list: &Value) -> usize {
    list.as_array().expect("a list").len()
}

#[test]
fn long_lists_take_few_calls() {
    let registry = empty();
    let repository = auth::user(&registry, "root").repository("app");
    let image = repository.push_image("v0", 1);
    repository.put_tags((1..5_010).map(|it| format!("v{it}")), &image.manifest);
    let distant = Distant::new(&registry);

    let (output, calls) = distant.run("tag list app --limit 0 --sort size");
    let tags = output["tags"].as_array().unwrap();
    let names = BTreeSet::from_iter(tags.iter().map(|it| it["tag"].as_str()));
    assert_eq!((tags.len(), names.len(), calls.total), (5_010, 5_010, 2));
    assert!(tags.iter().all(|it| it["pull"] == "allowed"));
    assert_eq!(calls.window, 4 << 20);

    let (output, calls) = distant.run("search v --limit 1200");
    assert_eq!((length(&output["results"]), calls.total), (1_200, 1));
}

#[test]
fn many_users_are_listed_in_one_call_and_revoked_concurrently() {
    let registry = empty();
    let names = Vec::from_iter((0..50).map(|it| format!("member{it}")));
    let users = String::from_iter(names.iter().map(|name| user(name, PASSWORD)));
    apply(&registry, &users, "").expect_exit(0);
    let distant = Distant::new(&registry);
    let (_, few) = distant.run("user list");
    for name in &names {
        auth::signed_in(&registry, name);
    }
    assert_eq!(distant.run("user list").1.total, few.total);

    let (output, calls) = distant.run("user revoke --prefix member --yes");
    assert_eq!(length(&output["names"]), names.len());
    assert!(calls.peak > 1, "{calls:?}");
}

#[test]
fn projects_are_previewed_and_changed_concurrently() {
    let registry = empty();
    let names = Vec::from_iter((10..30).map(|it| format!("team{it}")));
    let documents = |last: u32| {
        String::from_iter(names.iter().map(|name| {
            let scope = format!("repositories: ['{name}/**']");
            let retention = format!("retention: [{{{scope}, keep: {{last: {last}}}}}]");
            let gate = format!("vulnerabilities: [{{{scope}, deny: critical}}]");
            project(name, &format!("policy: {{{retention}, {gate}}}"))
        }))
    };
    apply(&registry, &documents(5), "").expect_exit(0);
    let file = registry.directory().join("projects.yml");
    fs::write(&file, documents(3)).unwrap();
    let (distant, file) = (Distant::new(&registry), file.display());
    let scopes = names.join(" --project ");
    for line in [
        format!("apply -f {file} --dry-run"),
        format!("retention preview --policy {file}"),
        format!(
            "policy add-exception CVE-2099-0001 --project {scopes} --until 2099-01-01 --reason x"
        ),
    ] {
        let (_, calls) = distant.run(&line);
        assert!(calls.peak > 1, "{line}: {calls:?}");
    }
    let (output, _) = distant.run("policy remove-exception CVE-2099-0001");
    assert_eq!(length(&output["changed"]), names.len());
}

/// Runs a bundle command until it has sent two different marked requests, which get no response.
#[track_caller]
fn assert_concurrent(registry: &Registry, line: &str, is_marked: fn(&str) -> bool) {
    let link = Proxy::in_front_of(&registry.address());
    link.inject(move |it| is_marked(&format!("{}?{}", it.path, it.query)).then_some(Fault::Hang));
    let mut command = process::command();
    command.args([
        "bundle",
        "--registry",
        &format!("http://{}", link.address()),
    ]);
    command
        .args(line.split(' '))
        .args(["--address", &registry.admin_address()]);
    let mut child = command
        .current_dir(registry.directory())
        .stdout(Stdio::null())
        .spawn()
        .expect("the binary can be started");
    wait::until(line, LONG, || {
        assert_eq!(child.try_wait().expect("a child"), None, "{line}");
        let held = link.requests().into_iter().filter(|it| it.fault.is_some());
        (BTreeSet::from_iter(held.map(|it| it.path)).len() > 1).then_some(())
    });
    child.kill().expect("a child");
    child.wait().expect("a child");
}

#[test]
fn bundle_commands_make_their_lookups_concurrently() {
    let (sender, receiver) = (
        Registry::start(Setup::default()),
        Registry::start(Setup::default()),
    );
    for seed in 0..3 {
        let repository = sender.repository("docker.io/team/app");
        repository.push_image(&format!("v{seed}"), seed);
        let subject = fixture::unknown(seed).to_string().replace(':', "-");
        sender
            .repository(&format!("signed/{seed}"))
            .push_image("v1", seed);
        sender
            .repository("signed/0")
            .push_image(&format!("{subject}.sig"), seed);
    }
    let is_subject = |target: &str| target.contains("/manifests/sha256:");
    assert_concurrent(&sender, "create signed/0 --to signed", is_subject);
    assert_concurrent(&sender, "inventory signed/*", |target| {
        target.ends_with("list?n=1")
    });

    let path = sender.directory().join("mirror").display().to_string();
    let url = format!("http://{}", sender.address());
    let create = [
        "bundle",
        "--registry",
        &url,
        "create",
        "docker.io/team/app",
        "--to",
        &path,
    ];
    run_cli(&sender, &create).expect_exit(0);
    let import = format!("import {path}");
    assert_concurrent(&receiver, &import, |target| {
        target.starts_with("/v2/team/app/manifests/")
    });
    let limited = Registry::start(Setup::default());
    apply_policy(&limited, "quotas: [{prefix: docker.io, size: 1GiB}]");
    assert_concurrent(&limited, &import, |target| target.contains("/manifests/v"));
}

#[test]
fn a_bundle_import_asks_once_for_what_is_absent() {
    let [sender, receiver] = [(); 2].map(|()| Registry::start(Setup::default()));
    sender.repository("app").push_image("v1", 1);
    let path = sender.directory().join("bundle").display().to_string();
    let url = format!("http://{}", sender.address());
    let create = ["bundle", "--registry", &url, "create", "app", "--to", &path];
    run_cli(&sender, &create).expect_exit(0);

    let link = Proxy::in_front_of(&receiver.address());
    let url = format!("http://{}", link.address());
    run_cli(&receiver, &["bundle", "--registry", &url, "import", &path]).expect_exit(0);
    let count = |method| link.count(|it| it.method == method && it.path.contains("/manifests/"));
    assert_eq!([count("GET"), count("PUT")], [0, 1]);
}
