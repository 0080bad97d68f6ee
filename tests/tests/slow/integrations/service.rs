//! A third-party server that runs for the duration of a test.

use std::net::TcpStream;
use std::process::{Child, Command};

use roadstead_tests::process::free_port;
use roadstead_tests::wait::{LONG, until};
use tempfile::NamedTempFile;

pub(super) struct Service {
    child: Child,
    output: NamedTempFile,
}

impl Service {
    /// Starts the server without waiting for it.
    pub(super) fn spawn(command: &mut Command) -> Self {
        let output = NamedTempFile::new().expect("a temporary file");
        let stream = || output.as_file().try_clone().expect("a file descriptor");
        let child = command.stdout(stream()).stderr(stream()).spawn();
        let child = child.expect("the program is installed; run `make integrations`");
        Self { child, output }
    }

    /// Starts the server and waits until it listens on `address`.
    pub(super) fn start(command: &mut Command, address: &str) -> Self {
        let service = Self::spawn(command);
        until("the server listens", LONG, || {
            TcpStream::connect(address).ok()
        });
        service
    }

    /// Starts an empty Distribution with more configuration sections. Returns its address too.
    pub(super) fn distribution(prefix: &str, sections: &str) -> (Self, String) {
        let address = format!("127.0.0.1:{}", free_port());
        let config = NamedTempFile::new().expect("a temporary file");
        let text = format!(
            "version: 0.1\nstorage: {{inmemory: {{}}, delete: {{enabled: true}}}}\n\
             http: {{addr: '{address}', prefix: '{prefix}'}}\n{sections}"
        );
        std::fs::write(&config, text).expect("a writable file");
        let program = std::env::var_os("DISTRIBUTION").unwrap_or("docker-registry".into());
        let mut command = Command::new(program);
        command
            .arg("serve")
            .arg(config.path())
            .envs([("TZ", "UTC"), ("OTEL_TRACES_EXPORTER", "none")]);
        (Self::start(&mut command, &address), address)
    }

    pub(super) fn output(&self) -> String {
        std::fs::read_to_string(&self.output).expect("text output")
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let _ = std::io::copy(&mut self.output().as_bytes(), &mut std::io::stderr());
        }
    }
}
