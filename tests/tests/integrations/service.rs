//! A third-party server that runs for the duration of a test.

use std::net::TcpStream;
use std::process::{Child, Command};

use roadstead_tests::wait::{LONG, until};
use tempfile::NamedTempFile;

pub(super) struct Service {
    child: Child,
    output: NamedTempFile,
}

impl Service {
    /// Starts the server and waits until it listens on `address`.
    pub(super) fn start(command: &mut Command, address: &str) -> Self {
        let output = NamedTempFile::new().expect("a temporary file");
        let stream = || output.as_file().try_clone().expect("a file descriptor");
        let child = command.stdout(stream()).stderr(stream()).spawn();
        let child = child.expect("the program is installed; run `make integrations`");
        let service = Self { child, output };
        until("the server listens", LONG, || {
            TcpStream::connect(address).ok()
        });
        service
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
