//! The state that feature level 6 adds to the release fixture, and the files that came with it.

use std::fs;
use std::process::Command;

use super::steps::{expect_words, run_with_file};
use super::{PASSWORD, level_3};
use crate::cli::{CliOutput, run_cli};
use crate::{Registry, Setup, process};

/// An export of the fixture's accounts.
pub(super) const ACCOUNTS: &str = "accounts";
/// A directory from `roadstead init`.
pub const SETUP: &str = "setup";

const RESOURCES: &str = "\
{kind: Upstream, name: kept, remoteurl: 'http://127.0.0.1:2', keepdeleted: true}
---
kind: Webhook
name: gate
url: 'http://127.0.0.1:1/'
actions: [exception.expiring, image.refused]
disabled: true
---
kind: Project
name: yard
policy:
  vulnerabilities:
    - repositories: [yard/**]
      deny: critical
      allow: [{id: CVE-2099-0005, repositories: [yard/web], until: 2999-01-01}]
";

/// Returns a running registry without accounts, which can apply an export.
pub fn empty_site(binary: std::path::PathBuf) -> Registry {
    let mut site = Registry::prepare(Setup::default());
    level_3::configure(&mut site);
    site.use_release(Some(binary));
    site.run();
    site
}

/// Applies the export in the directory of `from`.
pub fn apply_accounts(from: &Registry, to: &Registry) {
    let file = from.directory().join(ACCOUNTS).display().to_string();
    run_cli(to, &["accounts", "apply", &file, "--new-origin"]).expect_exit(0);
}

fn export(registry: &Registry) {
    let export = run_cli(registry, &["accounts", "export"]).expect_exit(0);
    fs::write(registry.directory().join(ACCOUNTS), export.stdout).expect("the file is writable");
}

/// Takes the user `frank` from another site. That replaces all accounts, so it must come first.
pub(super) fn follow_another_site(registry: &Registry) {
    let site = empty_site(registry.binary());
    let user = format!("{{kind: User, name: frank, password: {PASSWORD}}}");
    run_with_file(&site, "apply -f", &user);
    export(&site);
    apply_accounts(&site, registry);
}

pub(super) fn populate(registry: &Registry) {
    run_with_file(registry, "apply -f", RESOURCES);
    export(registry);
    init(
        registry,
        "--node a.test,b.test,c.test --host r.test --proxy 10.0.0.9 --s3-bucket blobs --s3-region eu",
    );
}

/// Runs `roadstead init` on [`SETUP`], and returns its output.
#[track_caller]
pub fn init(registry: &Registry, options: &str) -> String {
    let mut command = process::clean(Command::new(registry.binary()));
    command.args(["init", SETUP]).args(options.split(' '));
    let output = command.current_dir(registry.directory()).output();
    CliOutput::from(output.expect("the binary starts"))
        .expect_exit(0)
        .stdout
}

pub(super) fn check(registry: &Registry) {
    for (command, word) in [
        ("get users -o yaml", "frank"),
        ("get upstream kept -o yaml", "keepdeleted: true"),
        ("get webhook gate -o yaml", "image.refused"),
        ("get project yard -o yaml", "yard/web"),
    ] {
        expect_words(registry, command, &[word]);
    }
}
