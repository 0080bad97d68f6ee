//! An isolated test network in which traffic between any two hosts can be blocked, separately in
//! each direction, and in which links can be [impaired](Impairment). Requires root.
//!
//! Each host is a network namespace with one link to a bridge in a further namespace. Nothing is
//! attached to the machine's own network. The test's clients run in the bridge's namespace, so they
//! can reach a host that is partitioned from all others. Delayed packets take a detour through a
//! router, which has its own namespace on the bridge.
//!
//! Invariant: a namespace is kept alive only by a holder process, which exits when its pipe from
//! the test process closes, and by the threads and processes started in it. No namespace leaks,
//! however the test ends.

mod delay_line;
mod impairment;

use std::ffi::OsStr;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::panic::resume_unwind;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::client::client_with_timeout;
use crate::group::PORT;
use crate::mount::command;
use delay_line::DelayLine;
pub use impairment::Impairment;

/// The address of the bridge, where the clients run.
const HUB: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 1);
/// The address of the router that delays packets.
const ROUTER: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 2);

/// Hosts connected by a bridge.
#[derive(Debug)]
pub struct Network {
    hosts: Vec<Host>,
    namespaces: Vec<Namespace>,
    delay_line: DelayLine,
    _router: Namespace,
    // Dropped last, so that no link loses its bridge end first.
    hub: Namespace,
}

/// A host in the test network.
#[derive(Debug, Clone)]
pub struct Host {
    /// The host's IP address.
    pub address: Ipv4Addr,
    namespace: String,
    pub(crate) http: reqwest::blocking::Client,
}

/// A network namespace.
#[derive(Debug)]
struct Namespace {
    // Keeps the namespace alive, and exits when its standard input closes.
    holder: Child,
}

impl Network {
    /// Creates a network of `hosts` hosts and runs `test` in the bridge's namespace. Client
    /// requests time out after `timeout`.
    ///
    /// # Panics
    /// If the test panics, or the user is not allowed to create network namespaces.
    pub fn with<T: Send>(
        hosts: usize,
        timeout: Duration,
        test: impl FnOnce(&Self) -> T + Send,
    ) -> T {
        let mut network = Self::make(hosts);
        thread::scope(|scope| {
            let inside = scope.spawn(|| {
                network.hub.enter();
                let http = client_with_timeout(timeout);
                network.hosts = (0..hosts)
                    .map(|host| Host {
                        address: address(host),
                        namespace: network.namespaces[host].path(),
                        http: http.clone(),
                    })
                    .collect();
                test(&network)
            });
            match inside.join() {
                Ok(done) => done,
                Err(panic) => resume_unwind(panic),
            }
        })
    }

    #[track_caller]
    fn make(hosts: usize) -> Self {
        let hub = Namespace::make();
        hub.run(&format!(
            "ip link set lo up
             ip link add bridge type bridge
             ip link set bridge up
             ip address add {HUB}/24 dev bridge"
        ));
        let namespaces: Vec<_> = (0..hosts).map(|_| Namespace::make()).collect();
        for (host, namespace) in namespaces.iter().enumerate() {
            namespace.attach(&hub, &format!("host{host}"), address(host));
        }
        let router = Namespace::make();
        router.attach(&hub, "router", ROUTER);
        // Only the delay line may forward packets, and it can send none that exceeds the MTU.
        router.run("echo 0 >/proc/sys/net/ipv4/conf/port/forwarding");
        hub.run("ip link set router gso_max_segs 1");
        Self {
            hosts: Vec::new(),
            namespaces,
            delay_line: router.within(DelayLine::start),
            _router: router,
            hub,
        }
    }

    /// Returns one host.
    pub fn host(&self, host: usize) -> Host {
        self.hosts[host].clone()
    }

    /// Runs `work` on a host. The sockets that it opens stay on that host.
    pub fn within<T: Send>(&self, host: usize, work: impl FnOnce() -> T + Send) -> T {
        self.namespaces[host].within(work)
    }

    /// Drops all packets from host `from` to host `to`. The opposite direction is unaffected.
    #[track_caller]
    pub fn cut(&self, from: usize, to: usize) {
        let from = address(from);
        self.namespaces[to].run(&format!("iptables -w -A INPUT -s {from} -j DROP"));
    }

    /// Makes host `to` refuse peer connections from host `from`, as if nothing listened.
    #[track_caller]
    pub fn refuse(&self, from: usize, to: usize) {
        let from = address(from);
        self.namespaces[to].run(&format!(
            "iptables -w -A INPUT -p tcp -s {from} --dport {PORT} -j REJECT --reject-with tcp-reset"
        ));
    }

    /// Sends the connections that host `from` opens to host `old` to host `new`, as if a name had
    /// moved. [`Self::heal`] does not undo this.
    #[track_caller]
    pub fn redirect(&self, from: usize, old: usize, new: usize) {
        let (old, new) = (address(old), address(new));
        self.namespaces[from].run(&format!(
            "iptables -w -t nat -A OUTPUT -d {old} -j DNAT --to-destination {new}"
        ));
    }

    /// Removes all partitions. Impairments stay.
    #[track_caller]
    pub fn heal(&self) {
        for namespace in &self.namespaces {
            namespace.run("iptables -w -F INPUT");
        }
    }
}

fn address(host: usize) -> Ipv4Addr {
    let last = u8::try_from(host + 11).expect("a network has a handful of hosts");
    Ipv4Addr::new(10, 77, 0, last)
}

impl Host {
    /// Builds a command that runs a program on this host.
    pub fn program(&self, program: &Path) -> Command {
        enter(&self.namespace, program)
    }
}

fn enter(namespace: &str, program: impl AsRef<OsStr>) -> Command {
    let mut entering = command("nsenter");
    entering
        .arg(format!("--net={namespace}"))
        .arg("--")
        .arg(program);
    entering
}

impl Namespace {
    #[track_caller]
    fn make() -> Self {
        let mut unshare = command("unshare");
        unshare.args(["--net", "sh", "-c", "echo there && exec cat"]);
        unshare.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = unshare.spawn().expect("unshare can be run");
        let stdout = holder.stdout.take().expect("its output is a pipe");
        let mut line = String::new();
        // The holder prints this line once it is inside the new namespace.
        let read = BufReader::new(stdout).read_line(&mut line);
        let namespace = Self { holder };
        assert!(
            read.is_ok() && line == "there\n",
            "no network namespace can be made (it needs root)"
        );
        namespace
    }

    fn path(&self) -> String {
        format!("/proc/{}/ns/net", self.holder.id())
    }

    /// Links the namespace to the bridge in `hub`, where the link is named `device`.
    #[track_caller]
    fn attach(&self, hub: &Self, device: &str, address: Ipv4Addr) {
        let holder = self.holder.id();
        hub.run(&format!(
            "ip link add {device} type veth peer name port netns {holder}
             ip link set {device} master bridge
             ip link set {device} up"
        ));
        self.run(&format!(
            "ip link set lo up
             ip address add {address}/24 dev port
             ip link set port up"
        ));
    }

    /// Runs `work` on a new thread in the namespace.
    fn within<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        thread::scope(|scope| {
            let inside = scope.spawn(|| {
                self.enter();
                work()
            });
            inside.join().unwrap_or_else(|panic| resume_unwind(panic))
        })
    }

    /// Moves this thread into the namespace. Threads and processes that it starts later inherit the
    /// namespace.
    #[track_caller]
    fn enter(&self) {
        let link = File::open(self.path()).expect("the namespace is there");
        let moved = move_into_link_name_space(link.as_fd(), Some(LinkNameSpaceType::Network));
        moved.expect("a thread can go into a network namespace (it needs root)");
    }

    /// Runs a shell script in the namespace.
    #[track_caller]
    fn run(&self, lines: &str) {
        let ran = enter(&self.path(), "sh").args(["-ec", lines]).output();
        let ran = ran.expect("nsenter can be run");
        assert!(
            ran.status.success(),
            "{lines}: {}",
            String::from_utf8_lossy(&ran.stderr)
        );
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // A signal sent to the test's process group may have killed it already.
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}
