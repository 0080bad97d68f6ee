//! A router in user space that forwards each IP packet after a delay.
//!
//! Many kernels lack `netem`. A TCP proxy would hide refused connections, resets and backpressure
//! from the nodes, so the delay applies to packets.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

use rustix::net::{
    AddressFamily, Protocol, SocketFlags, SocketType, eth, ipproto, socket_with, sockopt,
};

/// Further packets are dropped, as by any router.
const PACKETS_MAX: usize = 20_000;
const PACKET_BYTES_MAX: usize = 1 << 16;
/// Absorbs a burst while the thread waits for a CPU.
const RECEIVE_BUFFER_BYTES: usize = 16 << 20;
/// How often an idle thread checks whether it should exit.
const IDLE_TIMEOUT: Duration = Duration::from_millis(100);

/// A running router. Its thread exits after this is dropped.
#[derive(Debug)]
pub(super) struct DelayLine {
    delay: Arc<Mutex<Duration>>,
}

struct Packet {
    due: Instant,
    bytes: Vec<u8>,
}

impl DelayLine {
    /// Forwards the packets that arrive in the network namespace of the calling thread.
    pub(super) fn start() -> Self {
        let input = open(AddressFamily::PACKET, SocketType::DGRAM, eth::IP);
        let output = open(AddressFamily::INET, SocketType::RAW, ipproto::RAW);
        sockopt::set_socket_recv_buffer_size_force(&input, RECEIVE_BUFFER_BYTES)
            .expect("root can enlarge a buffer");
        let delay = Arc::new(Mutex::new(Duration::ZERO));
        let shared = Arc::downgrade(&delay);
        thread::spawn(move || forward(&input, &output, &shared));
        Self { delay }
    }

    /// Sets the delay of the packets that arrive from now on.
    pub(super) fn set(&self, delay: Duration) {
        *self.delay.lock().unwrap_or_else(PoisonError::into_inner) = delay;
    }
}

/// Opens a socket for whole IP packets. The methods of `UdpSocket` suit any datagram socket.
fn open(family: AddressFamily, kind: SocketType, protocol: Protocol) -> UdpSocket {
    let socket = socket_with(family, kind, SocketFlags::CLOEXEC, Some(protocol));
    socket.expect("root can open a raw socket").into()
}

fn forward(input: &UdpSocket, output: &UdpSocket, delay: &Weak<Mutex<Duration>>) {
    let mut queue = VecDeque::<Packet>::new();
    let mut buffer = vec![0; PACKET_BYTES_MAX];
    while let Some(delay) = delay.upgrade() {
        let now = Instant::now();
        while let Some(packet) = queue.pop_front_if(|packet| packet.due <= now) {
            send(output, packet.bytes);
        }
        let timeout = queue.front().map_or(IDLE_TIMEOUT, |next| next.due - now);
        input
            .set_read_timeout(Some(timeout))
            .expect("the timeout is not zero");
        match input.recv(&mut buffer) {
            Ok(length) if queue.len() < PACKETS_MAX => queue.push_back(Packet {
                due: Instant::now() + *delay.lock().unwrap_or_else(PoisonError::into_inner),
                bytes: buffer[..length].to_vec(),
            }),
            Ok(_) => {}
            Err(error) => assert!(
                matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted),
                "cannot receive a packet: {error}"
            ),
        }
    }
}

fn send(output: &UdpSocket, mut packet: Vec<u8>) {
    const TCP: u8 = 6;
    if packet[9] == TCP {
        set_tcp_checksum(&mut packet);
    }
    let destination = Ipv4Addr::new(packet[16], packet[17], packet[18], packet[19]);
    // A packet that cannot be sent is lost, and TCP sends it again.
    let _ = output.send_to(&packet, (destination, 0));
}

/// Computes the checksum that the sender left to its virtual network card.
fn set_tcp_checksum(packet: &mut [u8]) {
    let header_bytes = usize::from(packet[0] & 0xf) * 4;
    let (header, segment) = packet.split_at_mut(header_bytes);
    segment[16..18].fill(0);
    let (addresses, protocol) = (&header[12..20], usize::from(header[9]));
    let mut sum = sum_of_words(addresses) + protocol + segment.len() + sum_of_words(segment);
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    segment[16..18].copy_from_slice(&(!(sum as u16)).to_be_bytes());
}

/// Adds up big-endian 16-bit words. An odd last byte is padded with zero.
fn sum_of_words(bytes: &[u8]) -> usize {
    let word = |pair: &[u8]| u16::from_be_bytes([pair[0], pair.get(1).copied().unwrap_or(0)]);
    bytes.chunks(2).map(word).map(usize::from).sum()
}
