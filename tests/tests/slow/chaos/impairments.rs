//! Each impairment of the test network has its effect on the selected links, until it is repaired.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::thread;
use std::time::{Duration, Instant};

use roadstead_tests::network::Impairment;
use roadstead_tests::wait::LONG;
use roadstead_tests::{Network, fixture};

/// Connects two hosts, and returns how long it takes until `bytes` have arrived intact.
fn transfer(network: &Network, from: usize, to: usize, bytes: usize) -> Duration {
    let address = (network.host(to).address, 0);
    let listener = network.within(to, || TcpListener::bind(address).expect("a free port"));
    let (address, sent) = (
        listener.local_addr().expect("a bound socket"),
        fixture::random(1, bytes),
    );
    let began = Instant::now();
    let connect = || TcpStream::connect_timeout(&address, LONG).expect("a connection");
    let mut sender = network.within(from, connect);
    sender
        .set_write_timeout(Some(LONG))
        .expect("a valid timeout");
    let mut received = vec![0; bytes];
    thread::scope(|scope| {
        scope.spawn(|| sender.write_all(&sent).expect("the data is sent"));
        let (mut receiver, _) = listener.accept().expect("a connection");
        receiver
            .set_read_timeout(Some(LONG))
            .expect("a valid timeout");
        receiver
            .read_exact(&mut received)
            .expect("the data arrives");
    });
    assert!(received == sent);
    began.elapsed()
}

/// Sends 1,000 datagrams from one host to another, and returns how many are lost.
fn losses(network: &Network, from: usize, to: usize) -> usize {
    let [sender, receiver] = [from, to].map(|host| {
        let address = (network.host(host).address, 0);
        network.within(host, || UdpSocket::bind(address).expect("a free port"))
    });
    sender
        .connect(receiver.local_addr().expect("a bound socket"))
        .expect("a route");
    let timeout = Duration::from_millis(200);
    receiver
        .set_read_timeout(Some(timeout))
        .expect("a valid timeout");
    let mut lost = 0;
    // A batch fits into the receive buffer.
    for _ in 0..10 {
        for _ in 0..100 {
            sender.send(b"x").expect("the datagram is sent");
        }
        let arrived = (0..100).take_while(|_| receiver.recv(&mut [0]).is_ok());
        lost += 100 - arrived.count();
    }
    lost
}

#[test]
fn a_delayed_link_is_slow_and_keeps_data_intact() {
    let delay = Impairment::Delay { round_trip_ms: 600 };
    // The handshake takes one round trip, and the data half of one.
    let expected = Duration::from_millis(900);
    Network::with(3, LONG, |network| {
        network.impair(&[0], delay);
        assert!(transfer(network, 0, 1, 1) >= expected);
        assert!(transfer(network, 2, 0, 200_001) >= expected);
        assert!(transfer(network, 1, 2, 1) < expected);
        network.repair(delay);
        assert!(transfer(network, 0, 1, 1) < expected);
    });
}

#[test]
fn a_lossy_link_drops_its_share() {
    let loss = Impairment::Loss { percent: 20 };
    Network::with(3, LONG, |network| {
        network.impair(&[0], loss);
        network.heal();
        for lost in [losses(network, 0, 1), losses(network, 2, 0)] {
            assert!((120..280).contains(&lost), "{lost}");
        }
        assert_eq!(losses(network, 1, 2), 0);
        network.repair(loss);
        assert_eq!(losses(network, 0, 1), 0);
    });
}

#[test]
fn a_narrow_link_limits_the_rate() {
    let narrow = Impairment::Narrow {
        kbit_per_second: 1_000,
    };
    let (bytes, expected) = (150_000, Duration::from_secs(1));
    Network::with(3, LONG, |network| {
        network.impair(&[0], narrow);
        assert!(transfer(network, 0, 1, bytes) >= expected);
        assert!(transfer(network, 2, 0, bytes) >= expected);
        assert!(transfer(network, 1, 2, bytes) < expected);
        network.repair(narrow);
        assert!(transfer(network, 0, 1, bytes) < expected);
    });
}
