//! Nodes with a remote admin port, and operators who have their own contexts file.

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_tests::cli::CliOutput;
use roadstead_tests::tls::Authority;
use roadstead_tests::{Registry, Setup, process};
use serde_json::Value;
use tempfile::TempDir;

pub(crate) const PASSWORD: &str = "correct:horse";

/// `root` is an administrator through a rule, and `ada` through a role.
pub(crate) const ACCESS: &str = "\
groups: {oncall: [otto]}
rules:
  - {repositories: ['**'], actions: [admin], users: [root]}
  - {repositories: ['team/**'], actions: [admin], users: [dev]}
  - {repositories: ['**'], actions: [pull, push], anonymous: true}
roles:
  viewer: {users: [vera, otto, robot+monitor]}
  operator: {groups: [oncall]}
  admin: {users: [ada]}";

/// Gives a node that has not started its users and a remote admin port.
pub(crate) fn expose(registry: &mut Registry, access: &str) {
    let hash = bcrypt::hash(PASSWORD, 4).expect("a valid cost");
    let users = ["root", "ada", "otto", "vera", "dev"].map(|user| format!("{user}:{hash}\n"));
    let file = registry.directory().join("htpasswd");
    fs::write(&file, users.concat()).expect("a writable directory");
    let config = fs::read_to_string(registry.config()).expect("a configuration");
    let (file, access) = (file.display(), access.replace('\n', "\n  "));
    registry.write_config(&format!(
        "{config}auth:\n  htpasswd: {{realm: test, path: '{file}'}}\naccess:\n  {access}\n"
    ));
    registry.variable("REGISTRY_CLUSTER_ADMIN_LISTEN", "127.0.0.1:0");
    registry.variable("ROADSTEAD_RELOAD_MS", "50");
}

/// Starts a node that serves plain HTTP, and has its own certificate for the remote admin port.
pub(crate) fn start(ca: &Authority, admin: &str) -> Registry {
    let [certificate, key] = ["tls.crt", "tls.key"].map(|it| ca.file(it).display().to_string());
    let lines = format!("admin:\n  tls: {{certificate: '{certificate}', key: '{key}'}}\n  {admin}");
    let mut registry = Registry::prepare(Setup::default().with("cluster", &lines));
    expose(&mut registry, ACCESS);
    registry.run();
    registry
}

/// Returns the URL of a running node's remote admin port.
pub(crate) fn url(registry: &Registry) -> String {
    let line = registry.wait_for_log(&["remote admin API listening on"]);
    let url = &line[line.find("https://").expect("a URL")..];
    url.split([' ', '"'])
        .next()
        .expect("a word")
        .trim()
        .to_owned()
}

pub(crate) fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

/// Calls a method with a malformed message, and returns the gRPC status code if the call failed
/// at once. No handler acts on such a message.
pub(crate) fn probe(
    client: &reqwest::blocking::Client,
    url: &str,
    authorization: Option<&str>,
) -> Option<tonic::Code> {
    let mut request = client.post(url).header("content-type", "application/grpc");
    if let Some(value) = authorization {
        request = request.header("authorization", value);
    }
    let response = request
        .body(vec![0, 0, 0, 0, 1, 0xff])
        .send()
        .expect("a response");
    assert_eq!(response.status(), 200, "{url}");
    let code = response.headers().get("grpc-status")?;
    Some(tonic::Code::from_bytes(code.as_bytes()))
}

/// Someone who runs commands without connection flags.
pub(crate) struct Operator(TempDir);

impl Operator {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory"))
    }

    #[track_caller]
    pub(crate) fn logged_in(registry: &Registry, ca: &Authority, user: &str) -> Self {
        let operator = Self::new();
        operator
            .login(registry, ca, &format!("-u {user}"), PASSWORD)
            .expect_exit(0);
        operator
    }

    pub(crate) fn file(&self) -> PathBuf {
        self.0.path().join("roadstead/contexts.json")
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = process::command();
        command
            .env_remove("ROADSTEAD_CONTEXTS")
            .env("XDG_CONFIG_HOME", self.0.path());
        command.args(line.split_whitespace());
        command
    }

    pub(crate) fn run(&self, line: &str) -> CliOutput {
        self.command(line)
            .output()
            .expect("the binary can be started")
            .into()
    }

    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> Value {
        let output = self.run(&format!("{line} --output json")).expect_exit(0);
        serde_json::from_str(&output.stdout).expect("one document")
    }

    pub(crate) fn login(
        &self,
        node: &Registry,
        ca: &Authority,
        flags: &str,
        secret: &str,
    ) -> CliOutput {
        let (url, ca) = (url(node), ca.path());
        self.login_with(&format!("{url} --ca {} {flags}", ca.display()), secret)
    }

    pub(crate) fn login_with(&self, arguments: &str, secret: &str) -> CliOutput {
        let mut command = self.command(&format!("login {arguments} --password-stdin"));
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().expect("the binary can be started");
        // The command may fail before it reads.
        let _ = write!(child.stdin.take().expect("a pipe"), "{secret}\r\n");
        child.wait_with_output().expect("it ends").into()
    }
}
