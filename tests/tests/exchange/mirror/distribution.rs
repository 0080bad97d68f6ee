//! The shared scenarios against real Distribution servers. `make mirror` runs them.

use std::ffi::OsStr;
use std::fs;
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use roadstead_proto::media_type::MANIFESTS;
use roadstead_tests::Client;
use roadstead_tests::process::free_port;
use roadstead_tests::wait::{LONG, until};

use super::interoperability::{Remote, scenarios};
use super::profiles::{Quirk, forward};
use super::scripted::{Reply, Scripted};
use super::transfers::across_a_breaking_link;

/// Prints the path of Distribution 3, which it builds on first use.
const INSTALL: &str = "import gotools, sys
tool = gotools.GoTool('github.com/distribution/distribution/v3', 'v3.0.0', 'cmd/registry', (1, 23))
print(gotools.installed(tool, lambda text: print(text, file=sys.stderr)))";

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Adapts the test's own client, which is written for Roadstead. The nodes do not use this.
fn gateway(address: &str) -> Scripted {
    let (gateway, address) = (Scripted::start(Reply::status(404)), address.to_owned());
    gateway.script(move |request| {
        let mut request = request.clone();
        request
            .headers
            .insert("accept".into(), MANIFESTS.join(", "));
        // Distribution responds with 500 to a request that reads a tag while it is being written.
        let is_final = |reply: &Reply| reply.status != 500 || request.method() != "HEAD";
        let attempt = || Some(forward(&address, &request)).filter(is_final);
        until("Distribution reads the tag", LONG, attempt)
            .with("docker-distribution-api-version", "registry/2.0")
            .with("x-request-id", "none")
    });
    gateway
}

fn run(program: impl AsRef<OsStr>) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let address = format!("127.0.0.1:{}", free_port());
    let config = directory.path().join("config.yml");
    let text = format!(
        "version: 0.1\nlog: {{level: error, accesslog: {{disabled: true}}}}\n\
         http: {{addr: '{address}'}}\n\
         storage: {{filesystem: {{rootdirectory: {:?}}}, delete: {{enabled: true}}}}",
        directory.path().join("data")
    );
    fs::write(&config, text).expect("a writable file");
    let mut command = Command::new(program);
    command.arg("serve").arg(config).stdout(Stdio::null());
    let child = command.env("OTEL_TRACES_EXPORTER", "none").spawn();
    let _server = Server(child.expect("Distribution is installed; run `make mirror`"));
    until("Distribution listens", LONG, || {
        TcpStream::connect(&address).ok()
    });
    let store = gateway(&address);
    let client = Client::new(store.url().trim_start_matches("http://"));
    scenarios(&Remote {
        url: format!("http://{address}"),
        store: client.clone(),
        profile: &[Quirk::Referrers(404)],
    });
    across_a_breaking_link(&address, &client);
}

#[test]
#[ignore = "needs Distribution; `make mirror` runs it"]
fn version_2() {
    run(std::env::var_os("DISTRIBUTION").unwrap_or("docker-registry".into()));
}

#[test]
#[ignore = "builds Distribution with Go; `make mirror` runs it"]
fn version_3() {
    let mut python = Command::new("python3");
    python.args(["-B", "-c", INSTALL]).stderr(Stdio::inherit());
    let output = python.current_dir(env!("CARGO_MANIFEST_DIR")).output();
    let output = output.expect("Python is installed");
    assert!(output.status.success());
    run(String::from_utf8_lossy(&output.stdout).trim());
}
