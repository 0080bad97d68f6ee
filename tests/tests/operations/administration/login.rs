//! `roadstead login`, `logout` and saved contexts.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::tls::Authority;
use roadstead_tests::{Registry, Setup};

use super::remote::{self, Operator, PASSWORD, basic};

#[test]
fn login_saves_a_session_that_logout_and_revocation_end() {
    let ca = Authority::new();
    let registry = remote::start(&ca, "");
    let otto = Operator::logged_in(&registry, &ca, "otto");
    assert_eq!(otto.json("whoami")["role"], "operator");
    let saved = fs::read_to_string(otto.file()).unwrap();
    assert!(!saved.contains(PASSWORD) && !saved.contains(&basic("otto", PASSWORD)));
    let mode = fs::metadata(otto.file()).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    otto.run("logout").expect_exit(0);
    assert_eq!(otto.json("context list")["contexts"], serde_json::json!([]));
    // A copy of the file, here as a Windows editor would save it, is now useless.
    fs::write(
        otto.file(),
        format!("\u{feff}{}", saved.replace('\n', "\r\n")),
    )
    .unwrap();
    let advice = format!("roadstead login {}", remote::url(&registry));
    otto.run("gc status")
        .expect_failure(7, &["session", &advice]);

    otto.login(&registry, &ca, "-u otto", PASSWORD)
        .expect_exit(0);
    otto.run("gc status").expect_exit(0);
    run_cli(&registry, &["user", "revoke", "otto"]).expect_exit(0);
    otto.run("gc status").expect_failure(7, &["session"]);
    otto.run("logout").expect_exit(0);
}

#[test]
fn failed_logins_explain_why_and_save_nothing() {
    let ca = Authority::new();
    let registry = remote::start(&ca, "");
    let (operator, url) = (Operator::new(), remote::url(&registry));
    let login = |flags, secret| operator.login(&registry, &ca, flags, secret);
    login("-u otto", "wrong").expect_failure(7, &["invalid user name or password"]);
    login("-u dev", PASSWORD).expect_failure(7, &["viewer role", "access.roles"]);
    login("", PASSWORD).expect_failure(2, &["--username"]);
    login("-u otto", "").expect_failure(2, &["empty"]);
    let stranger = operator.login(&registry, &Authority::new(), "-u otto", PASSWORD);
    stranger.expect_failure(6, &["certificate"]);
    for (target, code, words) in [
        (url.clone(), 6, "--ca"),
        (
            format!("https://{}", registry.admin_address()),
            6,
            "cannot connect",
        ),
        (url.replace("https", "http"), 6, "https://HOST:5056"),
        ("http://registry.invalid".to_owned(), 2, "use https://"),
        (format!("{url}/v2/"), 2, "only a host and port"),
        (
            url.replace("//", "//otto:hunter2@"),
            2,
            "only a host and port",
        ),
    ] {
        let output = operator.login_with(&format!("{target} -u otto"), PASSWORD);
        assert!(!output.stderr.contains("hunter2"));
        output.expect_failure(code, &[words]);
    }
    let line = format!("login {url} --ca {} -u otto", ca.path().display());
    operator.run(&line).expect_failure(2, &["--password-stdin"]);
    assert!(!operator.file().exists());
}

#[test]
fn flags_and_variables_select_the_context() {
    let ca = Authority::new();
    let (production, open) = (remote::start(&ca, ""), Registry::start(Setup::default()));
    let operator = Operator::new();
    let (local, address) = (
        format!("http://{}", open.admin_address()),
        open.admin_address(),
    );
    operator
        .login_with(&format!("{local} -u x --name test"), "unchecked")
        .expect_exit(0);
    assert!(
        !fs::read_to_string(operator.file())
            .unwrap()
            .contains("Basic")
    );
    operator
        .login(&production, &ca, "-u vera --name prod", PASSWORD)
        .expect_exit(0);
    let url = |flags: &str, variables: &[(&str, &str)]| {
        let mut command = operator.command(&format!("whoami {flags}"));
        let output = command.envs(variables.iter().copied()).output().unwrap();
        let text = CliOutput::from(output).expect_exit(0).stdout;
        text.split(' ').nth(2).unwrap().to_owned()
    };
    let prod = remote::url(&production);
    assert_eq!(url("", &[]), prod);
    assert_eq!(url("--context test", &[]), local);
    assert_eq!(url("", &[("ROADSTEAD_CONTEXT", "test")]), local);
    assert_eq!(url("", &[("ROADSTEAD_ADMIN_ADDR", &address)]), local);
    assert_eq!(
        url("--context prod", &[("ROADSTEAD_ADMIN_ADDR", &address)]),
        prod
    );
    // The current context's credentials are not sent to another address.
    let other = format!("whoami --address {}", production.admin_address());
    assert_eq!(operator.json(&other)["user"], "");

    operator.run("context use test").expect_exit(0);
    assert_eq!(url("", &[]), local);
    assert_eq!(url(&prod.replace("https://", "--address "), &[]), prod);
    operator
        .run("context use nothing")
        .expect_failure(2, &["context list"]);
    assert_eq!(
        operator.json("context list")["contexts"][1]["is_current"],
        true
    );
    operator.run("context unset").expect_exit(0);
    assert_eq!(
        operator.json("context list")["contexts"][1]["is_current"],
        false
    );

    fs::write(operator.file(), "{").unwrap();
    operator
        .run("whoami")
        .expect_failure(1, &["contexts.json", "line 1"]);
    operator.run(&other).expect_exit(0);
}
