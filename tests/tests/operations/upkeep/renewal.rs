//! Changed peer certificates take effect only if the members can still connect with them.

use std::fs;

use roadstead_tests::Group;
use roadstead_tests::cli::run_cli;
use tempfile::TempDir;

use super::scenario::{run_in, start_three, wait_for_condition, wait_until_cleared};

/// Three nodes with files of their own, and the certificates of two CAs, `old` and `new`.
struct Site {
    group: Group,
    files: TempDir,
}

/// Gives a node the CAs in `trusted`, and the certificate `own`.
fn install(files: &TempDir, node: usize, trusted: &[&str], own: &str) {
    let read = |name: String| fs::read_to_string(files.path().join(name)).expect("it was issued");
    for (extension, contents) in [
        (
            "ca",
            trusted
                .iter()
                .map(|it| read(format!("{it}/ca.pem")))
                .collect(),
        ),
        ("pem", read(format!("{own}.pem"))),
        ("key", read(format!("{own}.key"))),
    ] {
        fs::write(files.path().join(format!("{node}.{extension}")), contents)
            .expect("it is writable");
    }
}

impl Site {
    fn start() -> Self {
        let files = tempfile::tempdir().expect("a directory");
        for ca in ["old", "new"] {
            run_in(
                files.path(),
                &format!("cluster certs --folder {ca} 127.0.0.1 elsewhere"),
            )
            .expect_exit(0);
        }
        let group = start_three(|node, setup| {
            install(&files, node, &["old"], "old/127.0.0.1");
            let own = format!("{}/{node}", files.path().display());
            setup.with(
                "cluster",
                &format!("tls: {{ca: {own}.ca, certificate: {own}.pem, key: {own}.key}}"),
            )
        });
        let site = Self { group, files };
        site.assert_connected();
        site
    }

    /// Checks the link between the first two nodes on new connections.
    fn assert_connected(&self) {
        run_cli(
            &self.group.nodes[2],
            &["cluster", "ok-to-stop", "--wait=20s"],
        )
        .expect_exit(0);
    }
}

#[test]
fn a_wrong_certificate_is_refused_and_the_old_one_stays() {
    let site = Site::start();
    let nodes = &site.group.nodes;
    let check = format!("config check {}", nodes[0].config().display());
    for (trusted, own, cause) in [
        ("old", "new/127.0.0.1", "not signed by a CA"),
        ("old", "old/elsewhere", "not valid for 127.0.0.1"),
        ("new", "new/127.0.0.1", "from a CA that is not in"),
    ] {
        install(&site.files, 0, &[trusted], own);
        wait_for_condition(&nodes[1], "reload_failed", cause);
        let checked = run_in(site.files.path(), &check).expect_exit(3);
        assert!(checked.stderr.contains(cause), "{checked:?}");
        site.assert_connected();
    }
    install(&site.files, 0, &["old"], "old/127.0.0.1");
    wait_until_cleared(&nodes[1], "reload_failed");
    run_in(site.files.path(), &check).expect_exit(0);
}

#[test]
fn a_new_ca_takes_effect_when_the_other_members_have_it() {
    let mut site = Site::start();
    install(&site.files, 0, &["new"], "new/127.0.0.1");
    for node in [1, 2] {
        install(&site.files, node, &["old", "new"], "old/127.0.0.1");
    }
    wait_for_condition(&site.group.nodes[1], "reload_failed", "still uses");
    for node in [1, 2] {
        install(&site.files, node, &["new"], "new/127.0.0.1");
    }
    wait_until_cleared(&site.group.nodes[1], "reload_failed");
    site.group.nodes[1].restart();
    site.assert_connected();
}
