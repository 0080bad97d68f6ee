//! Links that work badly: they delay packets, lose them, or have little bandwidth.

use std::time::Duration;

use super::{Network, ROUTER, address};

/// A way in which a host's link works badly, in both directions. Different kinds can be combined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Impairment {
    /// Delays the packets between the host and all other hosts. Clients are unaffected. All
    /// delayed links have the round trip that was set last.
    Delay {
        /// The time that is added to each round trip.
        round_trip_ms: u64,
    },
    /// Drops packets between the host and all other hosts at random. Clients are unaffected.
    Loss {
        /// The share of the packets that is dropped in each direction.
        percent: u8,
    },
    /// Limits the bandwidth that the host's peers and clients share.
    Narrow {
        /// The bandwidth in each direction.
        kbit_per_second: u32,
    },
}

/// The longest time that a packet waits for a narrow link before the queue overflows.
const QUEUE_MS: u32 = 100;

impl Network {
    /// Impairs the links of `hosts`. A packet between two of them is delayed or exposed to loss
    /// only once.
    #[track_caller]
    pub fn impair(&self, hosts: &[usize], impairment: Impairment) {
        match impairment {
            Impairment::Delay { round_trip_ms } => {
                let one_way = Duration::from_millis(round_trip_ms) / 2;
                self.delay_line.set(one_way);
                self.run_for_peers(hosts, |peer| {
                    format!("ip route replace {} via {ROUTER}", address(peer))
                });
            }
            Impairment::Loss { percent } => {
                let probability = f64::from(percent) / 100.0;
                // Partitions use the filter table, so healing them leaves these rules.
                self.run_for_peers(hosts, |peer| {
                    format!(
                        "iptables -w -t mangle -A INPUT -s {} \
                         -m statistic --mode random --probability {probability} -j DROP",
                        address(peer)
                    )
                });
            }
            Impairment::Narrow { kbit_per_second } => {
                let limit = format!("tbf rate {kbit_per_second}kbit burst 8k latency {QUEUE_MS}ms");
                for host in hosts {
                    self.set_queue(*host, &limit);
                }
            }
        }
    }

    /// Removes this kind of impairment from all links.
    #[track_caller]
    pub fn repair(&self, impairment: Impairment) {
        for (host, namespace) in self.namespaces.iter().enumerate() {
            match impairment {
                Impairment::Delay { .. } => namespace.run(&format!("ip route flush via {ROUTER}")),
                Impairment::Loss { .. } => namespace.run("iptables -w -t mangle -F INPUT"),
                Impairment::Narrow { .. } => self.set_queue(host, "pfifo"),
            }
        }
    }

    /// Runs `command` at both ends of each path that starts or ends at one of `hosts`. It receives
    /// the host at the other end.
    #[track_caller]
    fn run_for_peers(&self, hosts: &[usize], command: impl Fn(usize) -> String) {
        for (host, namespace) in self.namespaces.iter().enumerate() {
            let peers = (0..self.namespaces.len()).filter(|peer| *peer != host);
            let affected = peers.filter(|peer| hosts.contains(&host) || hosts.contains(peer));
            namespace.run(&Vec::from_iter(affected.map(&command)).join("\n"));
        }
    }

    /// Sets the queueing discipline at both ends of a host's link.
    #[track_caller]
    fn set_queue(&self, host: usize, discipline: &str) {
        let replace = |device: &str| format!("tc qdisc replace dev {device} root {discipline}");
        self.namespaces[host].run(&replace("port"));
        self.hub.run(&replace(&format!("host{host}")));
    }
}
