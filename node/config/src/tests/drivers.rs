//! The `gcs`, `azure` and `swift` sections, and storage middleware.

use roadstead_storage::{azure, swift};

use super::{config, show_file, with_file};
use crate::Driver;

fn file(storage: &str) -> String {
    format!("version: 0.1\ncluster: {{datadir: /data}}\nstorage:\n  {storage}\n")
}

#[test]
fn every_driver_redirects_and_hides_its_secrets() {
    for storage in [
        "gcs: {bucket: b, credentials: {private_key: hunter2, client_id: 1}, chunksize: 262144}",
        "azure: {accountname: a, container: c, accountkey: hunter2}",
        "swift: {authurl: h/v1.0, username: u, password: hunter2, container: c}",
    ] {
        let storage = config(&file(storage)).storage;
        assert!(storage.may_redirect());
        assert!(!format!("{storage:?}").contains("hunter2"));
    }
}

#[test]
fn azure_derives_its_endpoint_and_defaults_to_ambient_credentials() {
    let text = file("azure: {accountname: a, container: c, realm: example.cn, accountkey: ''}");
    let Driver::Azure(options) = config(&text).storage.driver else {
        panic!("not azure")
    };
    assert_eq!(options.endpoint.as_str(), "https://a.blob.example.cn/");
    assert_eq!(options.credentials, azure::Credentials::Default);
}

#[test]
fn swift_detects_keystone_and_keeps_numeric_names() {
    let text = file("swift: {authurl: h/v3, username: u, password: p, container: c, tenant: 0123}");
    let Driver::Swift(options) = config(&text).storage.driver else {
        panic!("not swift")
    };
    let project = options.login.keystone.unwrap().project;
    assert_eq!(project, Some(swift::Reference::Name("0123".to_owned())));
}

#[test]
fn variables_set_keys_with_several_underscores() {
    let variable = [("REGISTRY_STORAGE_GCS_CREDENTIALS_PRIVATE_KEY_ID", "k")];
    let loaded = with_file(file("gcs: {bucket: b}"), &variable).1.unwrap();
    let expected = config(&file("gcs: {bucket: b, credentials: {private_key_id: k}}"));
    assert_eq!(loaded.config.storage, expected.storage);
}

#[test]
fn mistakes_name_the_setting() {
    let middleware = |entry| format!("s3: {{bucket: b}}\nmiddleware: {{storage: [{entry}]}}");
    let swift = |url| format!("swift: {{authurl: {url}, username: u, password: p, container: c}}");
    for (storage, message) in [
        ("gcs: {}", "storage.gcs.bucket is missing"),
        ("gcs: {bucket: 'gs://b'}", "without slashes"),
        ("gcs: {bucket: b, credentials: hunter2}", "must be a map"),
        (
            "gcs: {bucket: b, buffermemory: 1MiB}",
            "twice the chunksize",
        ),
        ("azure: {accountname: a/b, container: c}", "valid host name"),
        (
            "azure: {accountname: a, container: c, credentials: {type: shared_key}}",
            "accountkey is missing",
        ),
        (
            "azure: {accountname: a, container: c, credentials: {secret: hunter2}}",
            "tenantid is missing",
        ),
        ("swift: {password: hunter2}", "authurl is missing"),
        (&swift("h/v2.0"), "Keystone v2 is not supported"),
        (&swift("h"), "storage.swift.authversion"),
        (&middleware("{name: alicdn}"), "expected redirect, rewrite"),
        (&middleware("{name: redirect}"), "baseurl is missing"),
        (
            &middleware("{name: rewrite, options: {host: a/b}}"),
            "a host name",
        ),
        (
            &middleware("{name: cloudfront, options: {ipfilteredby: awsregion}}"),
            "awsregion is missing",
        ),
    ] {
        let shown = show_file(&file(storage));
        assert!(shown.contains(message), "{storage}: {shown}");
        assert!(
            !shown.contains("hunter2") && !shown.contains("known key"),
            "{shown}"
        );
    }
}
