//! `auth.htpasswd`: loading, reloading and logs.

use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::{Registry, Setup, process};

use super::fixture::{
    HTPASSWD, PASSWORD, RULES, basic, bearer, client, entry, start, user, with_rules, write,
};

#[test]
fn missing_or_invalid_file_prevents_startup() {
    let mut registry = Registry::prepare(Setup::default().with("auth", HTPASSWD));
    registry
        .run_until_exit()
        .expect_failure(&["cannot read", "/htpasswd"]);
    write(&registry, "htpasswd", "# users\nalice:hunter2\n");
    registry
        .run_until_exit()
        .expect_failure(&["/htpasswd:2:", "htpasswd -B"]);
    assert!(!registry.logs().contains("hunter2"));
    let checked = process::command()
        .args(["config", "check"])
        .arg(registry.config())
        .output();
    CliOutput::from(checked.unwrap()).expect_failure(3, &["/htpasswd:2:"]);
}

#[test]
fn reload_discards_cached_results_and_tokens_of_removed_users() {
    let registry = with_rules();
    let clients = [
        user(&registry, "root"),
        client(&registry, &basic("root", "new")),
        client(&registry, &bearer(&user(&registry, "reader"), "")),
    ];
    let statuses = || clients.each_ref().map(|client| client.get("/v2/").status);
    assert_eq!(statuses(), [200, 401, 200]);
    write(&registry, "htpasswd", &entry("root", "new"));
    registry.wait_for_log(&["reloaded", "auth.htpasswd"]);
    assert_eq!(statuses(), [401, 200, 401]);
}

#[test]
fn a_bad_line_or_a_missing_file_keeps_no_removed_user() {
    let registry = with_rules();
    let statuses = || ["root", "reader", "writer"].map(|it| user(&registry, it).get("/v2/").status);
    assert_eq!(statuses(), [200; 3]);
    let lines = ["reader", "root"].map(|name| entry(name, PASSWORD));
    let contents = format!("{}reader:hunter2\n{}", lines[0], lines[1]);
    write(&registry, "htpasswd", &contents);
    registry.wait_for_log(&["reload failed", "/htpasswd:2:"]);
    assert_eq!(statuses(), [200, 401, 401]);
    assert!(!registry.logs().contains("hunter2"));
    let status = run_cli(&registry, &["cluster", "status"]).stdout;
    assert!(status.contains("uses only the valid entries"), "{status}");

    std::fs::remove_file(registry.directory().join("htpasswd")).unwrap();
    registry.wait_for_log(&["reload failed", "cannot read"]);
    assert_eq!(statuses(), [401; 3]);
}

#[test]
fn logs_and_metrics_name_users_but_no_secrets() {
    let registry = start(Setup::default().with_debug().with("log", "level: debug"));
    let wrong = client(&registry, &basic("reader", "hunter2")).get("/v2/");
    assert_eq!(wrong.header("www-authenticate"), "Basic realm=\"test\"");
    assert_eq!(wrong.body, user(&registry, "nobody").get("/v2/").body);
    user(&registry, "root").get("/v2/").expect(200);
    registry.wait_for_log(&["access denied", "reader", "127.0.0.1"]);
    registry.wait_for_log(&["127.0.0.1 - root [", " 200 "]);
    let metrics = registry.debug_client().get("/metrics").body;
    let output = registry.logs() + str::from_utf8(&metrics).unwrap();
    assert!(output.contains("roadstead_auth_refusals_total{reason=\"invalid_credentials\"} 2"));
    for secret in ["hunter2", PASSWORD, &basic("root", PASSWORD)[6..], "$2b$"] {
        assert!(!output.contains(secret), "{secret}");
    }
}

#[test]
fn password_typed_as_the_user_name_or_put_in_a_url_is_not_logged() {
    let registry = start(
        Setup::default()
            .with("access", RULES)
            .with("log", "level: debug"),
    );
    for name in ["hunter2", "robot+hunter2"] {
        client(&registry, &basic(name, "root"))
            .get("/v2/token?account=hunter2&service=roadstead")
            .expect(401);
    }
    user(&registry, "root")
        .request(
            "GET",
            "/v2/a/tags/list?hunter2&hunter2=&last=a;password=hunter2&code=hunter2&n=7",
        )
        .header("referer", "https://example.com/?code=hunter2")
        .send()
        .expect(404);
    registry.wait_for_log(&["access denied", "/v2/token?REDACTED&service=roadstead"]);
    registry.wait_for_log(&["&REDACTED&n=7 HTTP", "https://example.com/?REDACTED"]);
    assert!(!registry.logs().contains("hunter2"));
}
