//! A registry with two projects, and people who manage them from the command line.

use std::fs;

use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::{Registry, Setup};
use serde_json::Value;
use tempfile::NamedTempFile;

use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::PASSWORD;
use crate::operations::administration::remote::Operator;

pub(crate) const ACCESS: &str = "\
groups: {staff: [reader]}
rules:
  - {repositories: ['**'], actions: [admin], users: [root]}
  - {repositories: ['legacy/**'], actions: [push], users: [writer]}
projects:
  creators: {users: [olga, boris]}
  quota: 1MiB
  limit: 2";

pub(crate) const SHOP_MEMBERS: &str = "\
members:
  - {user: gus, role: guest}
  - {group: shop-devs, role: developer}
  - {user: mia, role: maintainer}
  - {user: olga, role: owner}
  - {user: sid, role: maintainer, repositories: ['shop/sdk/**']}
";

pub(crate) fn user(name: &str, password: &str) -> String {
    let hash = bcrypt::hash(password, 4).expect("a valid cost");
    format!("---\nkind: User\nname: {name}\npasswordhash: '{hash}'\n")
}

pub(crate) fn project(name: &str, rest: &str) -> String {
    format!("---\nkind: Project\nname: {name}\n{rest}\n")
}

/// The project `shop` with its usual members, and further lines.
pub(crate) fn shop(rest: &str) -> String {
    project("shop", &format!("{SHOP_MEMBERS}{rest}"))
}

pub(crate) fn documents() -> String {
    let users = ["gus", "dev", "mia", "olga", "sid", "boris"].map(|name| user(name, PASSWORD));
    users.concat()
        + "---\nkind: Group\nname: shop-devs\nmembers: [dev]\n"
        + &shop("")
        + &project("bank", "members: [{user: boris, role: owner}]")
}

pub(crate) fn empty() -> Registry {
    auth::start(Setup::default().with("access", ACCESS))
}

pub(crate) fn start() -> Registry {
    let registry = empty();
    apply(&registry, &documents(), "").expect_exit(0);
    registry
}

fn file(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().expect("a temporary file");
    fs::write(&file, text).expect("a writable file");
    file
}

/// Runs a command as the administrator of the local port.
pub(crate) fn admin(registry: &Registry, line: &str) -> CliOutput {
    run_cli(registry, &Vec::from_iter(line.split_whitespace()))
}

#[track_caller]
pub(crate) fn admin_json(registry: &Registry, line: &str) -> Value {
    let output = admin(registry, &format!("{line} --output json")).expect_exit(0);
    serde_json::from_str(&output.stdout).expect("one document")
}

pub(crate) fn apply(registry: &Registry, text: &str, flags: &str) -> CliOutput {
    let file = file(text);
    admin(
        registry,
        &format!("apply -f {} {flags}", file.path().display()),
    )
}

pub(crate) fn apply_policy(registry: &Registry, text: &str) {
    let file = file(text);
    admin(registry, &format!("policy apply {}", file.path().display())).expect_exit(0);
}

#[track_caller]
pub(crate) fn login(registry: &Registry, name: &str) -> Operator {
    let operator = Operator::new();
    let arguments = format!("http://{} -u {name}", registry.admin_address());
    operator.login_with(&arguments, PASSWORD).expect_exit(0);
    operator
}

pub(crate) fn apply_as(operator: &Operator, text: &str, flags: &str) -> CliOutput {
    let file = file(text);
    operator.run(&format!("apply -f {} {flags}", file.path().display()))
}

/// The `name` of each item of a list.
pub(crate) fn names(list: &Value) -> Vec<&str> {
    let items = list.as_array().expect("a list").iter();
    items
        .map(|it| it["name"].as_str().expect("a name"))
        .collect()
}

/// The `Authorization` header for the output of `robot create` or `robot rotate`.
pub(crate) fn robot_header(printed: &Value) -> String {
    let field = |name: &str| printed[name].as_str().expect("a string");
    auth::basic(field("username"), field("secret"))
}
