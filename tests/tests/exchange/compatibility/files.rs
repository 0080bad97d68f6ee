//! Variables, unknown keys, password files and names, as people write them.

use std::fs;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_tests::cli::CliOutput;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, process};

fn run(registry: &Registry, arguments: &[&str]) -> CliOutput {
    let mut command = process::command();
    command.args(arguments).arg(registry.config());
    // `access test` asks a node about projects, and must not find another one at the default port.
    let unused = format!("127.0.0.1:{}", process::free_port());
    command.env("ROADSTEAD_ADMIN_ADDR", unused);
    command.output().expect("the binary runs").into()
}

fn login(registry: &Registry, user: &str, password: &str) -> u16 {
    let header = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
    let request = registry.client().request("GET", "/v2/");
    request.header("authorization", &header).send().status
}

fn htpasswd(file: &tempfile::NamedTempFile) -> String {
    format!("htpasswd: {{realm: test, path: {:?}}}", file.path())
}

#[test]
fn string_variables_are_literal_unless_quoted() {
    let cases = [
        ("ab #c", "ab #c"),
        ("#a", "#a"),
        ("a: b", "a: b"),
        ("*a&b", "*a&b"),
        ("&a b", "&a b"),
        ("!a b", "!a b"),
        ("[a]", "[a]"),
        ("{a", "{a"),
        ("yes", "yes"),
        ("0x1F", "0x1F"),
        (" a ", " a "),
        ("'a", "'a"),
        ("'a' #'b'", "'a' #'b'"),
        ("a\n", "a"),
        ("'ab #c'", "ab #c"),
        ("'it''s'", "it's"),
        ("\"a\\\"b\"\n", "a\"b"),
        ("|-\n  a: b\n", "a: b"),
    ];
    let file = tempfile::NamedTempFile::new().unwrap();
    let lines = (cases.iter().enumerate())
        .map(|(index, (_, password))| format!("u{index}:{}\n", bcrypt::hash(password, 4).unwrap()));
    fs::write(&file, lines.collect::<Vec<_>>().concat()).unwrap();
    let mut upstream = Registry::start(Setup::default());
    upstream.repository("app").push_image("v1", 1);
    upstream.variable("REGISTRY_AUTH", &htpasswd(&file));
    upstream.restart();
    let mut setup = Setup::default();
    for (index, (value, _)) in cases.iter().enumerate() {
        let name = |key: &str| format!("REGISTRY_PROXY_UPSTREAMS_{index}_{key}");
        setup = setup
            .variable(&name("PREFIX"), &format!("u{index}"))
            .variable(
                &name("REMOTEURL"),
                &format!("http://{}", upstream.address()),
            )
            .variable(&name("NAMESPACES"), "[]")
            .variable(&name("USERNAME"), &format!("u{index}"))
            .variable(&name("PASSWORD"), value);
    }
    let cache = Registry::start(setup.variable("REGISTRY_LOG_FIELDS_SITE", "a # b"));
    for (index, (value, _)) in cases.iter().enumerate() {
        let response = cache
            .repository(&format!("u{index}/app"))
            .get_manifest("v1");
        assert_eq!(response.status, 200, "{value:?}");
    }
    cache.wait_for_log(&["REGISTRY_LOG_FIELDS_SITE", "not a comment"]);
}

#[test]
fn harmless_unknown_keys_warn_but_fail_the_check() {
    let setup = Setup::default()
        .with("registry", "delete: {enabled: true}\nhttp: {addr: ':5000'}")
        .with("http", "cors: {origins: ['*']}")
        .with("log", "output: stdout");
    let registry = Registry::start(setup);
    for key in ["registry", "http.cors", "log.output"] {
        let unknown = format!("{key} is not a known key");
        registry.wait_for_log(&[&unknown, "ignored"]);
        run(&registry, &["config", "check"]).expect_failure(3, &[&unknown]);
    }
    run(&registry, &["health"]).expect_exit(0);
}

#[test]
fn unknown_keys_that_may_matter_stop_the_node() {
    for (section, lines) in [
        ("healt", "file: []"),
        ("Auth", "silly: {realm: a}"),
        ("authentication", "enabled: true"),
        ("registry", "auth: {silly: {realm: a}}"),
        ("registry", "http: {addr: '127.0.0.1:1'}"),
        ("registry", "storage: {filesystem: {rootdirectory: data}}"),
        ("registries", "- read-only: true"),
        ("http.prefix", "a"),
        ("http", "relative_urls: true"),
        ("http", "clientcas: [ca.pem]"),
        ("http", "ssl: true"),
        ("storage", "maintenance: {readonly: {active: true}}"),
        ("storage", "qiniu: {bucket: a}"),
        ("cluster", "colour: blue"),
    ] {
        let mut registry = Registry::prepare(Setup::default().with(section, lines));
        assert!(registry.try_run().is_err(), "{section}: {lines}");
        assert!(
            registry.stderr().contains("is not a known key"),
            "{section}: {}",
            registry.stderr()
        );
    }
}

#[test]
fn an_md5_entry_disables_only_its_user() {
    // `openssl passwd -apr1 -salt salt secret`
    let md5 = "$apr1$salt$VEpBc9VHGUKwI9.yg13Iu0";
    let bcrypt = bcrypt::hash("secret", 4).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(
        &file,
        format!(
            "alice:{bcrypt}\nbob:{md5}\ncarol:{{SHA}}5en6G6MezRroT3XKqkdPOmY/BfQ=\ndave:{bcrypt}\n"
        ),
    )
    .unwrap();
    let registry = Registry::start(Setup::default().with("auth", &htpasswd(&file)));
    registry.wait_for_log(&["cannot log in", "bob (line 2), carol (line 3)"]);
    let checked = run(&registry, &["config", "check"]).expect_exit(0);
    assert!(checked.stderr.contains("bob (line 2)"), "{checked:?}");
    assert!(!registry.logs().contains(md5));
    for (user, password, status) in [
        ("alice", "secret", 200),
        ("dave", "secret", 200),
        ("bob", "secret", 401),
        ("bob", md5, 401),
        ("carol", "secret", 401),
    ] {
        assert_eq!(login(&registry, user, password), status, "{user}");
    }
    fs::write(
        &file,
        format!("alice:{bcrypt}\ndave:{bcrypt}\ndave:{md5}\n"),
    )
    .unwrap();
    until("the last entry applies", LONG, || {
        (login(&registry, "dave", "secret") == 401).then_some(())
    });
    assert_eq!(login(&registry, "alice", "secret"), 200);
}

#[test]
fn only_ldap_names_ignore_case_in_access_test() {
    let access = "groups: {admins: ['ldap:Zoë']}\n\
        rules: [{repositories: [app], actions: [pull], users: ['ldap:Alice', 'oidc:Alice', Alice], \
        groups: [admins, 'ldap:Domain Users']}]";
    let registry = Registry::prepare(Setup::default().with("access", access));
    for (user, group, code) in [
        ("ldap:ALICE", "none", 0),
        ("ldap:ZOË", "none", 0),
        ("ldap:bob", "ldap:domain USERS", 0),
        ("ldap:bob", "ldap:other", 8),
        ("oidc:alice", "none", 8),
        ("alice", "none", 8),
    ] {
        run(
            &registry,
            &[
                "access", "test", user, "pull", "app", "--group", group, "--config",
            ],
        )
        .expect_exit(code);
    }
}
