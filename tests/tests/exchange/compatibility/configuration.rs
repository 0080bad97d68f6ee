//! The kinds of configuration that Distribution accepts.

use roadstead_tests::cli::CliOutput;
use roadstead_tests::tls::Authority;
use roadstead_tests::{Registry, Setup, process};

const SMALLEST: &str = "version: 0.1\nstorage:\n  filesystem:\n";

fn check(text: &str, variables: &[(&str, &str)]) -> CliOutput {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, text).expect("a writable file");
    let mut command = process::command();
    command
        .args(["config", "check"])
        .arg(file.path())
        .envs(variables.iter().copied());
    command.output().expect("the binary runs").into()
}

#[test]
fn tolerated_files_pass_with_warnings() {
    for (text, warnings) in [
        (
            include_str!("configs/templated.yml"),
            &["serves plain HTTP", "auth is empty"][..],
        ),
        (
            include_str!("configs/release2.yml"),
            &[
                "compatibility is ignored",
                "reporting is ignored",
                "log.hooks is ignored",
                "v4auth is ignored",
            ],
        ),
        (
            include_str!("configs/edited.yml"),
            &[
                "did you mean storage.delete?",
                "duplicate key filesystem",
                "both sections apply",
                "http.host is ignored",
                "http.health is ignored",
            ],
        ),
    ] {
        let checked = check(text, &[]).expect_exit(0);
        for warning in warnings {
            assert!(checked.stderr.contains(warning), "{warning}: {checked:?}");
        }
    }
}

#[test]
fn typos_and_lost_protections_are_errors() {
    for (lines, error) in [
        ("delet: {enabled: true}", "delet is not a known key"),
        ("readonly: {enabled: true}", "readonly is not a known key"),
        (
            "accesslog: {disabled: true, auth: {htpasswd: {path: b}}}",
            "accesslog is not a known key",
        ),
        (
            "http: {tls: {key: b}}\nhttp: {tls: {}}",
            "duplicate key http",
        ),
        ("tls: {certificate: a, key: b}", "tls is not a known key"),
        (
            "http: {auth: {htpasswd: {realm: a, path: b}}}",
            "http.auth is not a known key",
        ),
        (
            "maintenance: {readonly: {enabled: true}}",
            "maintenance is not a known key",
        ),
        (
            "delete: {enabled: true, auth: {silly: {realm: a}}}",
            "delete is not a known key",
        ),
        (
            "compatibility: {auth: {silly: {realm: a}}}",
            "compatibility.auth",
        ),
        (
            "auth: {htpasswd: {realm: '', path: ''}}",
            "auth.htpasswd.path is missing",
        ),
        (
            "http: {tls: {certificate: '', key: b}}",
            "http.tls.certificate is missing",
        ),
        (
            "  maintenance: {readonly: {enabled: true}}\n  maintenance: {}",
            "duplicate key maintenance",
        ),
        (
            "  maintenance: {readonly: {enabled: true, enabled: false}}",
            "duplicate key enabled",
        ),
        (
            "auth: {silly: {realm: a, service: b}}\nauth: {}",
            "duplicate key auth",
        ),
        ("    rootdirectory: ''", "rootdirectory"),
    ] {
        check(&format!("{SMALLEST}{lines}\n"), &[]).expect_failure(3, &[error]);
    }
}

#[test]
fn an_empty_variable_is_never_silent() {
    let text = format!(
        "{SMALLEST}  maintenance: {{readonly: {{enabled: true}}}}\n\
         http: {{addr: '127.0.0.1:1', prefix: a}}\npolicy: {{repository: {{classes: [image]}}}}\n\
         validation: {{manifests: {{urls: {{deny: [a]}}}}}}"
    );
    for (name, warning) in [
        ("HTTP_ADDR", "sets a protection"),
        ("STORAGE_MAINTENANCE", "sets a protection"),
        ("STORAGE_MAINTENANCE_READONLY_ENABLED", "sets a protection"),
        ("POLICY", "sets a protection"),
        ("VALIDATION_MANIFESTS_URLS_DENY", "sets a protection"),
        ("HTTP_PREFIX", "unsets http.prefix"),
        ("HTTP_TLS_CERTIFICATE", "serves plain HTTP"),
    ] {
        let checked = check(&text, &[(&format!("REGISTRY_{name}"), "")]).expect_exit(0);
        assert!(checked.stderr.contains(warning), "{name}: {checked:?}");
    }
}

#[test]
fn empty_variables_leave_tls_on() {
    let setup = Setup::default()
        .with_tls(&Authority::new(), "")
        .variable("REGISTRY_HTTP_TLS", "")
        .variable("REGISTRY_HTTP_TLS_CERTIFICATE", "")
        .variable("REGISTRY_HTTP_TLS_KEY", "\"\"");
    let registry = Registry::start(setup);
    registry.wait_for_log(&["REGISTRY_HTTP_TLS:", "ignored"]);
    registry.assert_serving();
}

#[test]
fn the_last_repeated_key_applies_and_a_misplaced_key_does_not() {
    let setup = Setup::plain()
        .with("storage", "  rootdirectory: {folder}/last")
        .with("delete", "enabled: true");
    let registry = Registry::start(setup);
    let repository = registry.repository("a");
    repository
        .delete_blob(&repository.push_blob(b"content"))
        .expect(405);
    assert!(registry.directory().join("last").exists() && !registry.data().exists());
}
