//! `roadstead site`. `make sites` follows the guide with two clusters.

mod accounts;
mod failover;
mod levels;
mod pairing;

use std::fs;

use roadstead_tests::cli::CliOutput;
use roadstead_tests::proxy::{Fault, Proxy};
use roadstead_tests::visitor::exchange;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Repository, Response, Setup};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::fixture::{ACCESS, admin, admin_json, apply, documents};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::{PASSWORD, basic};
use crate::operations::administration::remote::Operator;

/// A registry, and the link through which the other site reaches it.
pub(crate) struct Site {
    pub(crate) node: Registry,
    name: &'static str,
    link: Proxy,
    _keys: TempDir,
}

impl Site {
    fn start(name: &'static str) -> Self {
        Self::start_with(name, Setup::default().with("access", ACCESS))
    }

    /// Each site has its own key for secrets.
    pub(crate) fn start_with(name: &'static str, setup: Setup) -> Self {
        let keys = tempfile::tempdir().expect("a directory");
        let file = keys.path().join("keys");
        fs::write(
            &file,
            format!("the-key-of-{name}-has-at-least-32-characters"),
        )
        .expect("a writable file");
        let setup = setup
            .with("secrets", &format!("keyfile: '{}'", file.display()))
            .variable("ROADSTEAD_SITE_PROBLEM_MS", "0");
        let node = auth::start(setup);
        Self {
            link: Proxy::in_front_of(&node.address()),
            node,
            name,
            _keys: keys,
        }
    }

    pub(crate) fn run(&self, line: &str) -> CliOutput {
        admin(&self.node, line)
    }

    #[track_caller]
    pub(crate) fn must(&self, line: &str) -> String {
        self.run(line).expect_exit(0).stdout
    }

    #[track_caller]
    fn apply(&self, documents: &str) {
        apply(&self.node, documents, "").expect_exit(0);
    }

    fn status(&self) -> Value {
        admin_json(&self.node, "site status")
    }

    fn roles(&self) -> [Value; 2] {
        let status = self.status();
        [0, 1].map(|index| status["sites"][index]["role"].clone())
    }

    fn app(&self) -> Repository {
        auth::user(&self.node, "root").repository("shop/app")
    }

    fn admits(&self, authorization: &str) -> bool {
        auth::client(&self.node, authorization).get("/v2/").status == 200
    }

    fn token(&self, user: &str) -> String {
        basic(
            "token",
            &auth::signed_in(&self.node, user).create_token("86400"),
        )
    }

    fn robot(&self, command: &str) -> String {
        auth::robot(&self.node, command)
    }

    fn describe(&self, repository: &str, text: &str) -> Response {
        let root = auth::user(&self.node, "root");
        let request = root.request(
            "PUT",
            &format!("/api/v1/description?repository={repository}"),
        );
        let request = request.header("content-type", "application/json");
        request.body(json!({ "text": text }).to_string()).send()
    }

    fn description(&self, repository: &str) -> Value {
        let path = format!("/api/v1/description?repository={repository}");
        auth::user(&self.node, "root").get(&path).json()["text"].take()
    }

    #[track_caller]
    fn wait_for_description(&self, repository: &str, text: &str) {
        until("the description arrives", LONG, || {
            (self.description(repository) == text).then_some(())
        });
    }

    #[track_caller]
    fn wait_for_tag(&self, tag: &str, status: u16) {
        let what = format!("{} answers {status} for {tag}", self.name);
        until(&what, LONG, || {
            (self.app().head_manifest(tag).status == status).then_some(())
        });
    }

    #[track_caller]
    fn wait_for_condition(&self, words: &str) {
        until(&format!("{} reports {words}", self.name), LONG, || {
            self.run("doctor").stdout.contains(words).then_some(())
        });
    }
}

/// Runs `site pair` with a new login at each site.
pub(crate) fn run_pair(primary: &Site, other: &Site, flags: &str) -> CliOutput {
    run_pair_at(primary, other, [primary, other], flags)
}

/// Like [`run_pair`], with the URLs of these sites.
fn run_pair_at(primary: &Site, other: &Site, urls: [&Site; 2], flags: &str) -> CliOutput {
    let operator = Operator::new();
    for site in [primary, other] {
        let arguments = format!(
            "http://{} -u root --name {}",
            site.node.admin_address(),
            site.name
        );
        operator.login_with(&arguments, PASSWORD).expect_exit(0);
    }
    let [url, with_url] = urls.map(|site| site.link.address());
    operator.run(&format!(
        "site pair --context {} --with {} --url http://{url} --with-url http://{with_url} {flags}",
        primary.name, other.name
    ))
}

/// Returns two unpaired sites with the same htpasswd file. East has two projects and an image.
fn unpaired() -> (Site, Site) {
    let (east, west) = (Site::start("east"), Site::start("west"));
    copy_htpasswd(&east, &west);
    east.apply(&documents());
    east.app().push_image("1", 1);
    (east, west)
}

fn copy_htpasswd(from: &Site, to: &Site) {
    let mut users = fs::read_to_string(from.node.directory().join("htpasswd")).expect("it exists");
    if !users.contains("copied:") {
        users += &auth::entry("copied", PASSWORD);
    }
    for site in [from, to] {
        auth::write(&site.node, "htpasswd", &users);
        until("the file is loaded", LONG, || {
            (exchange(&site.node, "copied", PASSWORD).status == 200).then_some(())
        });
    }
}

fn paired() -> (Site, Site) {
    let (east, west) = unpaired();
    run_pair(&east, &west, "").expect_exit(0);
    west.wait_for_tag("1", 200);
    (east, west)
}

fn cut(sites: [&Site; 2]) {
    for site in sites {
        site.link.inject(|_| Some(Fault::Reset));
    }
}

fn heal(sites: [&Site; 2]) {
    sites.iter().for_each(|site| site.link.heal());
}

/// Waits until the follower has what either site has changed so far. A status includes an exchange.
#[track_caller]
pub(crate) fn settle(follower: &Site) {
    until("the accounts are current", LONG, || {
        let status = follower.status();
        let as_of = status["sites"][0]["accounts_as_of_unix_ms"].as_u64();
        let is_silent = status["problems"].to_string().contains("does not answer");
        (!is_silent && as_of >= status["heard_at_unix_ms"].as_u64()).then_some(())
    });
}
