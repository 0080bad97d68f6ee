//! Starting with an invalid configuration gives an error that states the problem, its location and
//! the fix.

use roadstead_tests::{Registry, Setup};

/// Checks that `serve` rejects the configuration with these words, and creates nothing on disk.
#[track_caller]
fn check_refused(setup: Setup, words: &[&str]) {
    let mut registry = Registry::prepare(setup);
    let ended = registry.run_until_exit();
    ended.expect_failure(words);
    assert_eq!(ended.status.code(), Some(3), "{}", ended.stderr);
    assert!(!registry.data().exists(), "the data folder was made");
}

#[test]
fn configuration_with_an_unknown_key() {
    let setup = Setup::plain().with("http", "adr: 127.0.0.1:1");
    check_refused(
        setup,
        &["config.yml:4", "http.adr", "did you mean http.addr?"],
    );
    let setup = Setup::plain().with("storge", "filesystem:");
    check_refused(setup, &["config.yml:", "storge", "did you mean storage?"]);
}

#[test]
fn configuration_with_a_wrong_type() {
    let setup = Setup::plain().with("storage", "delete:\n  enabled: \"yes please\"");
    let expected = "expected true or false, for example true";
    check_refused(setup, &["config.yml:", "storage.delete.enabled", expected]);
    let setup = Setup::plain().variable("REGISTRY_HTTP_RELATIVEURLS", "[1, 2]");
    check_refused(
        setup,
        &["REGISTRY_HTTP_RELATIVEURLS", "http.relativeurls", expected],
    );
}

#[test]
fn configuration_with_two_storage_drivers() {
    let setup = Setup::plain().with("storage", "inmemory:");
    let words = [
        "storage.inmemory",
        "storage.filesystem",
        "expected exactly one",
    ];
    check_refused(setup, &words);
    let setup = Setup::plain().variable("REGISTRY_STORAGE_INMEMORY", "{}");
    check_refused(
        setup,
        &["REGISTRY_STORAGE_INMEMORY", "expected exactly one"],
    );
}

#[test]
fn all_configuration_errors_are_reported_together() {
    let setup = Setup::plain()
        .with("http", "adr: x\ndraintimeout: soon")
        .with("tags", "maxtags: many");
    let words = ["http.adr", "http.draintimeout", "tags.maxtags"];
    check_refused(setup, &words);
}

#[test]
fn configuration_that_cannot_be_read() {
    let registry = Registry::prepare(Setup::without_file());
    let path = registry.directory().join("absent.yml");
    let serve = |path: &std::path::Path| {
        let output = roadstead_tests::process::command()
            .args(["serve".as_ref(), path.as_os_str()])
            .current_dir(registry.directory())
            .output()
            .expect("it can be started");
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(3), "{stderr}");
        assert!(stderr.contains(&path.display().to_string()), "{stderr}");
        stderr
    };
    let stderr = serve(&path);
    assert!(stderr.contains("cannot be read"), "{stderr}");
    for (text, words) in [
        (&b"version: 0.1\n\tstorage: x\n"[..], "config.yml:1"),
        (b"version: 0.1\nstorage: {filesystem: [\n", "config.yml:"),
        (b"version: 0.1\n\xff\xfe\n", "config.yml:2"),
        (b"", "version is missing"),
    ] {
        std::fs::write(registry.config(), text).expect("it can be written");
        let stderr = serve(&registry.config());
        assert!(stderr.contains(words), "{stderr}");
    }
    assert!(!registry.data().exists());
}

/// An unsupported setting that would affect behavior or security must not be ignored.
#[test]
fn configuration_with_an_unsupported_protection() {
    let setup = Setup::plain().with("middleware", "registry: [{name: x}]");
    check_refused(
        setup,
        &["config.yml:", "middleware.registry is not supported"],
    );
}
