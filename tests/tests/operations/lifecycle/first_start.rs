//! The first start: its log messages, and the defaults without a configuration file.

use reqwest::Version;
use roadstead_tests::{Registry, Setup, process};

#[test]
fn startup_logs_the_address_the_data_paths_and_a_push_hint() {
    let registry = Registry::start(Setup::default());
    let address = registry.address();
    registry.wait_for_log(&["listening on", &format!("http://{address}")]);
    registry.wait_for_log(&[&registry.data().display().to_string()]);
    registry.wait_for_log(&[&registry.metadata().display().to_string()]);
    registry.wait_for_log(&["docker push", &address.replace("127.0.0.1", "localhost")]);
}

#[test]
fn default_setup_uses_the_working_directory_and_allows_deletes() {
    let mut registry = Registry::start(Setup::without_file());
    let repository = registry.repository("first/default");
    let image = repository.push_image("latest", 1).manifest;
    let blob = repository.push_blob(b"to be deleted");
    repository.delete_blob(&blob).expect(202);
    repository.delete_manifest("latest").expect(202);
    repository.put_manifest("latest", &image).expect(201);
    assert!(
        registry
            .directory()
            .join("data/roadstead/v1/cluster")
            .is_file()
    );
    assert!(
        registry
            .directory()
            .join("data/roadstead/metadata/identity")
            .is_file()
    );
    registry.restart();
    repository.get_manifest("latest").expect(200);
}

#[test]
fn without_a_file_http2_needs_no_tls() {
    let registry = Registry::start(Setup::without_file());
    let response = registry.client().with_http2().get("/v2/").expect(200);
    assert_eq!(response.version, Version::HTTP_2);
    let setup = Setup::without_file().variable("REGISTRY_HTTP_HTTP2_DISABLED", "true");
    let registry = Registry::start(setup);
    let request = registry.client().with_http2().request("GET", "/v2/");
    assert!(request.try_send().is_err(), "HTTP/2 was answered");
    registry.client().get("/v2/").expect(200);
}

/// Uses the environment of Distribution's own Compose example.
#[test]
fn environment_of_the_compose_example_works_unchanged() {
    let setup = Setup::without_file()
        .variable("REGISTRY_STORAGE_DELETE_ENABLED", "true")
        .variable(
            "REGISTRY_HTTP_HEADERS_Access-Control-Allow-Origin",
            "[\"*\"]",
        );
    let registry = Registry::start(setup);
    let repository = registry.repository("first/compose");
    repository.push_image("latest", 2);
    let response = repository.get_manifest("latest").expect(200);
    assert_eq!(response.header("access-control-allow-origin"), "*");
    repository.delete_manifest("latest").expect(202);
}

#[test]
fn with_a_file_deletes_are_off_unless_a_variable_enables_them() {
    let registry = Registry::start(Setup::plain());
    let repository = registry.repository("first/file");
    let blob = repository.push_blob(b"stays");
    repository
        .delete_blob(&blob)
        .expect_error(405, "UNSUPPORTED");
    let setup = Setup::plain().variable("REGISTRY_STORAGE_DELETE_ENABLED", "true");
    let registry = Registry::start(setup);
    let repository = registry.repository("first/file");
    let blob = repository.push_blob(b"goes");
    repository.delete_blob(&blob).expect(202);
}

#[test]
fn file_may_be_named_by_the_environment() {
    let mut registry = Registry::prepare(Setup::plain());
    let text = std::fs::read_to_string(registry.config()).expect("it is there");
    std::fs::remove_file(registry.config()).expect("it can be removed");
    let path = registry.directory().join("elsewhere.yml");
    std::fs::write(&path, text).expect("it can be written");
    let output = process::command()
        .args(["config", "check"])
        .env("REGISTRY_CONFIGURATION_PATH", &path)
        .output()
        .expect("it can be started");
    let logged = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && logged.contains("elsewhere.yml"),
        "{output:?}"
    );
    registry.variable("REGISTRY_CONFIGURATION_PATH", "{folder}/elsewhere.yml");
    registry.run();
    assert!(registry.data().exists());
    registry.repository("first/named").push_blob(b"served");
}

/// Kubernetes injects such variables into every pod in a namespace that has a service named
/// `registry`.
#[test]
fn unknown_variables_log_warnings() {
    let setup = Setup::without_file()
        .variable("REGISTRY_PORT", "tcp://10.0.0.1:5000")
        .variable("REGISTRY_SERVICE_HOST", "10.0.0.1")
        .variable("REGISTRY_STORAGE_DELETE_ENABLE", "true");
    let registry = Registry::start(setup);
    for word in [
        "REGISTRY_PORT",
        "REGISTRY_SERVICE_HOST",
        "did you mean REGISTRY_STORAGE_DELETE_ENABLED?",
    ] {
        registry.wait_for_log(&["WARN", word]);
    }
}

#[test]
fn unnecessary_settings_log_warnings() {
    let setup = Setup::plain()
        .with("http", "secret: sesame")
        .with("storage", "cache:\n  blobdescriptor: inmemory")
        .with("redis", "addrs: [localhost:6379]");
    let registry = Registry::start(setup);
    for word in ["http.secret", "storage.cache", "redis"] {
        registry.wait_for_log(&["WARN", word]);
    }
    let logged = registry.stderr();
    assert!(
        !logged.contains("sesame"),
        "the log holds the secret: {logged}"
    );
}

/// With in-memory storage and no data directory configured, nothing may be left in the working
/// directory.
#[test]
fn in_memory_registry_needs_no_directory() {
    let setup = Setup::without_file().variable("REGISTRY_STORAGE_INMEMORY", "{}");
    let mut registry = Registry::start(setup);
    let repository = registry.repository("first/memory");
    repository.push_image("latest", 3);
    repository.get_manifest("latest").expect(200);
    assert!(!registry.data().exists());
    registry.restart();
    repository.get_manifest("latest").expect(404);
    repository.push_image("latest", 3);
}
