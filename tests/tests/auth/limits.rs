//! Login back-off, rate limits and trusted proxies.

use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Answer, Client, Registry, Setup};

use super::fixture::{basic, client, start, user};

const PROXY: &str = "trustedproxies: [127.0.0.0/8]";
const LIMIT: &str = "ratelimit: {rate: 1, burst: 3}";

fn forwarded(client: &Client, hops: &str) -> Answer {
    client
        .request("GET", "/v2/")
        .header("x-forwarded-for", hops)
        .send()
}

/// Sends requests until one gets 429, and returns how many came before it.
#[track_caller]
fn exhaust(send: impl Fn(u8) -> Answer) -> usize {
    let (count, response) = (0..200)
        .map(send)
        .enumerate()
        .find(|(_, response)| response.status == 429)
        .expect("a 429 response");
    assert!(
        response
            .header("retry-after")
            .parse::<u64>()
            .is_ok_and(|seconds| seconds > 0)
    );
    response.refused(429, "TOOMANYREQUESTS");
    count
}

#[test]
fn wrong_passwords_delay_only_that_user_at_that_address() {
    let registry = start(Setup::default().with("http", PROXY));
    let root = user(&registry, "root");
    forwarded(&root, "192.0.2.1").expect(200);
    let guesses = exhaust(|number| {
        forwarded(
            &client(&registry, &basic("root", &number.to_string())),
            "192.0.2.1",
        );
        forwarded(&root, "192.0.2.1")
    });
    assert!(guesses >= 4);
    forwarded(&root, "192.0.2.2").expect(200);
    forwarded(&user(&registry, "reader"), "192.0.2.1").expect(200);
    until("the back-off ends", LONG, || {
        (forwarded(&root, "192.0.2.1").status == 200).then_some(())
    });
}

#[test]
fn one_outdated_password_causes_no_backoff() {
    let registry = start(Setup::default());
    let outdated = client(&registry, &basic("root", "old"));
    for _ in 0..20 {
        outdated.get("/v2/").expect(401);
    }
    user(&registry, "root").get("/v2/").expect(200);
}

#[test]
fn failures_for_many_users_delay_new_logins_from_the_address() {
    let registry = start(Setup::default());
    user(&registry, "root").get("/v2/").expect(200);
    assert!(exhaust(|number| user(&registry, &format!("user{number}")).get("/v2/")) >= 100);
    user(&registry, "root").get("/v2/").expect(200);
}

#[test]
fn users_have_separate_rate_limits_and_probes_have_none() {
    let registry = start(Setup::default().with("http", LIMIT));
    for client in [
        registry.client(),
        user(&registry, "root"),
        user(&registry, "reader"),
    ] {
        assert!(exhaust(|_| client.get("/v2/")) >= 3);
        client.get("/readyz").expect(200);
    }
}

#[test]
fn forwarded_addresses_count_only_from_trusted_proxies() {
    let direct = Registry::start(Setup::default().with("http", LIMIT));
    exhaust(|number| forwarded(&direct.client(), &format!("192.0.2.{number}")));

    let proxied = Registry::start(Setup::default().with("http", LIMIT).with("http", PROXY));
    let client = proxied.client();
    exhaust(|number| {
        forwarded(
            &client,
            &format!("192.0.2.{number}, 203.0.113.1, 127.0.0.2"),
        )
    });
    forwarded(&client, "203.0.113.2:4711").expect(200);
    proxied.says(&["203.0.113.2 - - ["]);
    exhaust(|number| forwarded(&client, &format!("2001:db8::{number}")));
}
