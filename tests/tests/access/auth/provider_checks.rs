//! The hourly check of OpenID Connect users, and the pause of their credentials.

use std::cell::Cell;
use std::fs;
use std::time::Duration;

use roadstead_tests::visitor::{Visitor, exchange, push_status, text};
use roadstead_tests::wait::{LONG, poll, until};
use roadstead_tests::{Group, Registry, Setup};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::offline_provider::{OfflineProvider, TOKEN_PREFIX};
use super::provider::parameter;
use crate::access::projects::fixture::{admin, admin_json};
use crate::access::projects::pair::{Site, run_pair, settle};
use crate::storage::restore::scenario::{back_up, lose_metadata, offline};

const RULES: &str = "rules: [{repositories: ['**'], actions: [push], groups: ['oidc:developers']}]";
const OLD_KEY: &str = "the-first-key-of-at-least-32-characters";
const NEW_KEY: &str = "the-second-key-of-at-least-32-characters";
const REFUSED: &str = "the identity provider has refused its user; sign in";
const UNCONFIRMED: &str = "has not confirmed its user for seven days; sign in";
const DAY: u64 = 24 * 60;

/// A provider, with the clock and the key file of its registries.
struct World {
    provider: OfflineProvider,
    directory: TempDir,
    minutes: Cell<u64>,
}

impl World {
    fn new() -> Self {
        let world = Self {
            provider: OfflineProvider::start(),
            directory: tempfile::tempdir().expect("a directory"),
            minutes: Cell::new(0),
        };
        world.write("keys", OLD_KEY);
        world.advance(0);
        world
    }

    /// Replaces a file in one step.
    fn write(&self, name: &str, contents: &str) {
        let [draft, file] = ["draft", name].map(|name| self.directory.path().join(name));
        fs::write(&draft, contents).expect("a writable directory");
        fs::rename(draft, file).expect("a writable directory");
    }

    fn advance(&self, minutes: u64) {
        self.minutes.set(self.minutes.get() + minutes);
        self.write("clock", &format!("+{}m", self.minutes.get()));
    }

    fn without_key(&self, setup: Setup) -> Setup {
        let issuer = self.provider.state().issuer.clone();
        let auth = format!(
            "oidc: {{issuer: '{issuer}', clientid: registry, requiredclaims: {{staff: [true]}}}}"
        );
        setup
            .with("auth", &auth)
            .with("access", RULES)
            .with_clock(&self.directory.path().join("clock"))
            .variable("ROADSTEAD_PROVIDER_SCAN_MS", "50")
            .variable("ROADSTEAD_RELOAD_MS", "50")
    }

    fn with_key(&self, setup: Setup) -> Setup {
        let keys = self.directory.path().join("keys");
        (self.without_key(setup)).with("secrets", &format!("keyfile: '{}'", keys.display()))
    }

    fn start(&self) -> Registry {
        Registry::start(self.with_key(Setup::default()))
    }

    /// Signs in, and returns a personal token for 90 days.
    fn token(&self, registry: &Registry, user: &str) -> String {
        let mut visitor = Visitor::of(registry);
        self.provider.sign_in(&mut visitor, user);
        visitor.create_token("7776000")
    }

    /// Lets time pass, and waits until the check of `ada` is recorded.
    #[track_caller]
    fn confirm_after(&self, registry: &Registry, minutes: u64) {
        let confirmed_at = || {
            let answer = admin(registry, "access test oidc:ada push app --output json");
            let answer: Value = serde_json::from_str(&answer.stdout).expect("JSON");
            answer["groups_as_of_unix_ms"].clone()
        };
        let before = confirmed_at();
        self.advance(minutes);
        until("the check is recorded", LONG, || {
            (confirmed_at() != before).then_some(())
        });
    }

    /// Fails if the number of checks changes during many scans.
    #[track_caller]
    fn assert_checks(&self, count: usize) {
        let other = || Some(self.provider.state().checks).filter(|checks| *checks != count);
        assert_eq!(poll(Duration::from_secs(1), other), None);
    }
}

fn push(registry: &Registry, token: &str) -> u16 {
    push_status(registry, &exchange(registry, "token", token))
}

#[track_caller]
fn wait_for_pause(registry: &Registry, token: &str, reason: &str) {
    let refusal = until("the token is paused", LONG, || {
        Some(exchange(registry, "token", token)).filter(|response| response.status == 401)
    });
    assert!(text(&refusal).contains(reason), "{}", text(&refusal));
}

#[test]
fn a_refusal_pauses_the_credentials_until_the_next_sign_in() {
    let world = World::new();
    let registry = world.start();
    let mut browser = Visitor::of(&registry);
    let scope = world.provider.sign_in(&mut browser, "ada");
    assert_eq!(scope, "openid profile email offline_access");
    let token = browser.create_token("86400");
    world.advance(58);
    world.assert_checks(0);
    world.confirm_after(&registry, 2);
    world.confirm_after(&registry, 60);
    world.assert_checks(2);

    world.provider.state().users.remove("ada");
    world.advance(58);
    let issued = exchange(&registry, "token", &token);
    assert_eq!(push_status(&registry, &issued), 202);
    world.advance(2);
    wait_for_pause(&registry, &token, REFUSED);
    assert_eq!(push_status(&registry, &issued), 401);
    assert!(!browser.is_signed_in());
    assert_eq!(
        admin_json(&registry, "user show oidc:ada")["paused_because"],
        "the identity provider has refused the user"
    );
    let answer = admin(&registry, "access test oidc:ada push app").expect_exit(8);
    assert!(answer.stdout.contains("has refused user"), "{answer:?}");
    let audit = admin(&registry, "audit list --output json").stdout;
    assert!(audit.contains("PauseUserCredentials"), "{audit}");
    world.advance(60);
    world.assert_checks(3);

    world.provider.sign_in(&mut browser, "ada");
    assert_eq!(push(&registry, &token), 202);
    world.confirm_after(&registry, 60);
    back_up(&registry);
    let backup = fs::read(registry.directory().join("backup")).unwrap();
    let stored = registry.logs() + &String::from_utf8_lossy(&backup);
    assert!(!stored.contains(TOKEN_PREFIX));
}

#[test]
fn an_outage_or_a_wrong_client_secret_pauses_nothing_for_seven_days() {
    let world = World::new();
    let registry = world.start();
    let token = world.token(&registry, "ada");
    world.confirm_after(&registry, 5 * DAY);
    for failure in [(503, "invalid_grant"), (401, "invalid_client"), (429, "")] {
        world.provider.state().failure = Some(failure);
        world.advance(2 * DAY + 7 * 60);
        registry.wait_for_log(&["failed to check a user", &format!("with {}", failure.0)]);
        assert_eq!(push(&registry, &token), 202);
    }
    world.advance(3 * 60);
    wait_for_pause(&registry, &token, UNCONFIRMED);
    until("the last check has failed", LONG, || {
        (world.provider.state().checks == 5).then_some(())
    });
    world.provider.state().failure = None;
    world.confirm_after(&registry, 61);
    assert_eq!(push(&registry, &token), 202);
}

#[test]
fn a_check_applies_changed_groups_and_required_claims() {
    let world = World::new();
    let registry = world.start();
    let token = world.token(&registry, "ada");
    let set_claims = |claims| {
        world
            .provider
            .state()
            .users
            .insert("ada".to_owned(), claims)
    };

    world.provider.state().overrides = json!({ "id_token": null });
    world.confirm_after(&registry, 60);
    assert_eq!(push(&registry, &token), 202);

    // The new refresh token is kept, although the response proves nothing.
    world.provider.state().overrides = json!({ "id_token": "damaged" });
    world.advance(60);
    registry.wait_for_log(&["failed to check a user"]);
    world.assert_checks(2);
    world.provider.state().overrides = json!({});
    set_claims(json!({ "groups": ["sales"], "staff": true }));
    world.confirm_after(&registry, 60);
    assert_eq!(push(&registry, &token), 403);

    set_claims(json!({ "groups": ["developers"], "staff": false }));
    world.advance(60);
    wait_for_pause(&registry, &token, REFUSED);
}

#[test]
fn sign_in_works_without_offline_access_and_lasts_seven_days() {
    let world = World::new();
    let registry = world.start();
    let mut tokens = Vec::new();
    world.provider.state().refuses_offline_codes = true;
    for user in ["refused-scope", "refused-code"] {
        let mut visitor = Visitor::of(&registry);
        let first = visitor.get("/ui/login/oidc?next=tokens").expect(303);
        let url = first.header("location");
        let second = if user == "refused-scope" {
            let state = parameter(url, "state");
            visitor.get(&format!(
                "/ui/login/callback?state={state}&error=invalid_scope"
            ))
        } else {
            world.provider.authorize(&mut visitor, url, user)
        };
        let url = second.header("location");
        assert_eq!(parameter(url, "scope"), "openid profile email");
        let back = world.provider.authorize(&mut visitor, url, user);
        assert_eq!(back.header("location"), "/ui/tokens");
        tokens.push(visitor.create_token("7776000"));
    }
    world.provider.state().refuses_offline_codes = false;
    for (user, overrides) in [
        ("no-token", json!({ "refresh_token": null })),
        ("short-token", json!({ "refresh_expires_in": 1800 })),
    ] {
        world.provider.state().overrides = overrides;
        tokens.push(world.token(&registry, user));
    }
    world.advance(7 * DAY - 10);
    world.assert_checks(0);
    for token in &tokens {
        assert_eq!(push(&registry, token), 202);
    }
    world.advance(10);
    for token in &tokens {
        wait_for_pause(&registry, token, UNCONFIRMED);
    }
}

#[test]
fn seven_days_count_from_a_sign_in_or_a_failover_but_not_from_a_restart() {
    let world = World::new();
    let mut registry = Registry::start(world.without_key(Setup::default()));
    let mut visitor = Visitor::of(&registry);
    let scope = world.provider.sign_in(&mut visitor, "ada");
    assert_eq!(scope, "openid profile email");
    let token = visitor.create_token("7776000");
    let lasts_seven_days = |registry: &mut Registry| {
        world.advance(7 * DAY - 10);
        registry.restart();
        assert_eq!(push(registry, &token), 202);
        world.advance(10);
        wait_for_pause(registry, &token, UNCONFIRMED);
    };
    lasts_seven_days(&mut registry);

    let other = Registry::start(world.without_key(Setup::default()));
    let scope = world.provider.sign_in(&mut Visitor::of(&other), "ada");
    assert_eq!(scope, "openid profile email");
    let transfer = |registry: &Registry, flags: &str| {
        let export = admin(&other, "accounts export").expect_exit(0).stdout;
        world.write("export", &export);
        let file = world.directory.path().join("export");
        admin(
            registry,
            &format!("accounts apply {} {flags}", file.display()),
        )
        .expect_exit(0);
    };
    transfer(&registry, "--new-origin");
    lasts_seven_days(&mut registry);
    transfer(&registry, "");
    wait_for_pause(&registry, &token, UNCONFIRMED);
}

#[test]
fn a_check_moves_the_refresh_token_to_a_new_key_and_a_lost_key_is_no_refusal() {
    let world = World::new();
    let mut registry = world.start();
    let token = world.token(&registry, "ada");
    for keys in [&format!("{NEW_KEY}\n{OLD_KEY}"), NEW_KEY] {
        world.write("keys", keys);
        registry.restart();
        world.confirm_after(&registry, 60);
    }
    world.write("keys", OLD_KEY);
    registry.restart();
    world.advance(60);
    registry.wait_for_log(&["failed to check a user", "another key"]);
    assert_eq!(push(&registry, &token), 202);
    world.assert_checks(2);
}

#[test]
fn a_rehearsal_neither_uses_nor_requests_refresh_tokens() {
    let world = World::new();
    let mut registry = world.start();
    world.token(&registry, "ada");
    back_up(&registry);
    lose_metadata(&mut registry);
    offline(
        &registry,
        &["restore", "backup", "--rehearsal", "--take-over"],
    )
    .expect_exit(0);
    registry.run();
    admin(&registry, "verify").expect_exit(0);
    world.advance(60);
    world.assert_checks(0);
    let scope = world.provider.sign_in(&mut Visitor::of(&registry), "bob");
    assert_eq!(scope, "openid profile email");
}

#[test]
fn one_node_of_a_cluster_checks_each_user_once() {
    let world = World::new();
    let mut group = Group::prepare_each(3, |_, setup| world.with_key(setup));
    group.nodes.iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    let leader = group.leader();
    let follower = (leader + 1) % 3;
    let token = world.token(&group.nodes[follower], "ada");
    world.confirm_after(&group.nodes[follower], 60);
    world.assert_checks(1);
    group.nodes[leader].kill();
    world.provider.state().users.remove("ada");
    world.advance(60);
    wait_for_pause(&group.nodes[follower], &token, REFUSED);
    world.assert_checks(2);
}

#[test]
fn every_page_of_accounts_is_checked() {
    let world = World::new();
    let registry = world.start();
    for number in 0..300 {
        let user = format!("a{number}");
        world.provider.sign_in(&mut Visitor::of(&registry), &user);
    }
    world.token(&registry, "ada");
    world.confirm_after(&registry, 60);
    until("every user is checked", LONG, || {
        (world.provider.state().checks == 301).then_some(())
    });
}

#[test]
fn a_pair_carries_a_user_and_the_providers_refusal_but_no_refresh_token() {
    let world = World::new();
    let [east, west] = ["east", "west"].map(|name| {
        let issuer = world.provider.state().issuer.clone();
        let setup = Setup::default()
            .with("auth", &format!("oidc: {{issuer: '{issuer}', clientid: registry, requiredclaims: {{staff: [true]}}}}"))
            .with("access", &RULES.replace("}]", "}, {repositories: ['**'], actions: [admin], users: [root]}]"))
            .with_clock(&world.directory.path().join("clock"))
            .variable("ROADSTEAD_PROVIDER_SCAN_MS", "50");
        Site::start_with(name, setup)
    });
    let token = world.token(&east.node, "ada");
    run_pair(&east, &west, "").expect_exit(0);
    assert_eq!(push(&west.node, &token), 202);
    world.confirm_after(&east.node, 61);
    settle(&west);
    world.assert_checks(1);

    // West can sign her in, and east learns of the token that she creates there.
    let second = world.token(&west.node, "bea");
    west.must("site promote");
    assert_eq!([&token, &second].map(|it| push(&east.node, it)), [202, 202]);
    world.provider.state().users.remove("ada");
    world.advance(61);
    wait_for_pause(&west.node, &token, REFUSED);
}
