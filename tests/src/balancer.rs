//! An haproxy load balancer in front of several nodes, configured by `tests/haproxy.cfg`.

use std::fmt::Write;
use std::fs;
use std::net::TcpStream;
use std::process::{Child, Stdio};

use tempfile::TempDir;

use crate::Client;
use crate::mount::command;
use crate::process::free_port;
use crate::wait::{LONG, until};

/// A running haproxy.
#[derive(Debug)]
pub struct Balancer {
    process: Child,
    port: u16,
    statistics_port: u16,
    nodes: usize,
    // Holds haproxy's configuration file.
    _directory: TempDir,
}

/// The haproxy configuration, without the backend servers and the listen addresses.
const SETTINGS: &str = include_str!("../haproxy.cfg");

/// `inter` also limits the TLS handshake of a check, so a short one fails on a busy machine.
const PASSTHROUGH: &str = "defaults
    mode tcp
    timeout connect 2s
    timeout client 60s
    timeout server 60s
    timeout check 5s
    option redispatch 1
backend nodes
    balance roundrobin
    option httpchk GET /readyz
    default-server check check-ssl verify none inter 1s fastinter 200ms fall 2 rise 1
";

impl Balancer {
    /// Starts haproxy in front of the nodes at these addresses, and waits until it reaches one of
    /// them.
    #[track_caller]
    pub fn start(nodes: &[String]) -> Self {
        let balancer = Self::spawn(SETTINGS, nodes);
        until("haproxy reaches a node", LONG, || {
            balancer.client().is_ready().then_some(())
        });
        balancer
    }

    /// Starts an haproxy that forwards TLS connections unchanged, and so cannot retry a request.
    #[track_caller]
    pub fn passthrough(nodes: &[String]) -> Self {
        let balancer = Self::spawn(PASSTHROUGH, nodes);
        until("haproxy listens", LONG, || {
            TcpStream::connect(("127.0.0.1", balancer.statistics_port)).ok()
        });
        balancer
    }

    fn spawn(settings: &str, nodes: &[String]) -> Self {
        let directory = tempfile::tempdir().expect("a temporary folder can be made");
        let (port, statistics_port) = (free_port(), free_port());
        let mut text = settings.to_owned();
        for (number, node) in nodes.iter().enumerate() {
            let _ = writeln!(text, "    server node{number} {node}");
        }
        let _ = write!(text, "frontend clients\n    bind 127.0.0.1:{port}\n");
        text.push_str("    default_backend nodes\n");
        let _ = write!(
            text,
            "frontend statistics\n    bind 127.0.0.1:{statistics_port}\n"
        );
        text.push_str("    mode http\n    stats enable\n    stats uri /\n");
        let path = directory.path().join("haproxy.cfg");
        fs::write(&path, text).expect("it can be written");
        // haproxy is in an sbin directory, which may not be in the user's `PATH`.
        let mut command = command("haproxy");
        command.arg("-db").arg("-f").arg(&path);
        // haproxy logs every node that goes down, and tests stop nodes on purpose.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let process = command.spawn().expect("haproxy can be started");
        Self {
            process,
            port,
            statistics_port,
            nodes: nodes.len(),
            _directory: directory,
        }
    }

    /// Waits until haproxy reports every node as up.
    #[track_caller]
    pub fn wait_until_all_up(&self) {
        let statistics = Client::new(&format!("127.0.0.1:{}", self.statistics_port));
        until("haproxy reaches every node", LONG, || {
            let table = statistics.get("/;csv").expect(200);
            let table = String::from_utf8_lossy(&table.body).into_owned();
            let nodes = table.lines().filter(|line| line.starts_with("nodes,node"));
            let up = nodes.filter(|line| line.contains(",UP,")).count();
            (up == self.nodes).then_some(())
        });
    }

    /// Returns the listen address as `host:port`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Returns a client that connects through the load balancer.
    pub fn client(&self) -> Client {
        Client::new(&self.address())
    }
}

impl Drop for Balancer {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
