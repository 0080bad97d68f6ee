//! Starting with wrong store settings fails with an error that names the problem.

use std::env;
use std::net::TcpListener;
use std::time::{Duration, Instant};

use roadstead_tests::fixture::random;
use roadstead_tests::process::{Exited, free_port};
use roadstead_tests::{Bucket, BucketRoot, Registry, Setup};

use crate::stores::stage::BucketRootExt;

/// Long enough for the retries and timeouts of the startup check.
const ENDED_WITHIN: Duration = Duration::from_secs(60);

/// Asserts that startup fails in time with these words, and without revealing the secret.
#[track_caller]
fn assert_start_fails(setup: Setup, words: &[&str]) -> Exited {
    let mut registry = Registry::prepare(setup);
    let began = Instant::now();
    let ended = registry.run_until_exit();
    ended.expect_failure(words);
    assert!(
        !ended.stderr.contains("secret-that"),
        "a secret is shown: {}",
        ended.stderr
    );
    let took = began.elapsed();
    assert!(took < ENDED_WITHIN, "it ended after {took:?}");
    ended
}

#[track_caller]
fn setup_with(change: impl FnOnce(&mut Bucket)) -> Setup {
    let bucket_root = BucketRoot::fresh();
    let mut bucket = bucket_root.bucket.clone();
    change(&mut bucket);
    bucket_root.setup_via(&bucket, &[])
}

fn tls(name: &str) -> String {
    let name = format!("ROADSTEAD_STORE_TLS_{name}");
    env::var(&name).unwrap_or_else(|_| panic!("{name} is not set: `make stores` runs these tests"))
}

#[test]
fn correct_settings_start() {
    let bucket_root = BucketRoot::fresh();
    Registry::start(bucket_root.setup()).assert_serving();
    // The startup probe object has been deleted. The deleted blob is collected later.
    let left = bucket_root.bucket.objects(&bucket_root.root);
    let probes = left.iter().filter(|one| one.key.contains("probe"));
    assert_eq!(probes.count(), 0, "{left:?}");
}

#[test]
fn wrong_secret() {
    let setup = setup_with(|bucket| bucket.secret_key = "secret-that-is-wrong".to_owned());
    assert_start_fails(setup, &["storage.s3.secretkey"]);
}

#[test]
fn wrong_key() {
    let setup = setup_with(|bucket| bucket.access_key = "GK0123456789abcdef01234567".to_owned());
    assert_start_fails(setup, &["storage.s3.accesskey"]);
}

#[test]
fn missing_bucket() {
    let setup = setup_with(|bucket| bucket.name = "not-there".to_owned());
    assert_start_fails(setup, &["storage.s3.bucket", "not-there"]);
}

/// For servers that check the region.
mod regional {
    use super::*;

    #[test]
    fn wrong_region() {
        let setup = setup_with(|bucket| bucket.region = "mars-north-7".to_owned());
        assert_start_fails(setup, &["storage.s3.region"]);
    }
}

#[test]
fn endpoint_that_refuses_connections() {
    let endpoint = format!("http://127.0.0.1:{}", free_port());
    let setup = setup_with(|bucket| endpoint.clone_into(&mut bucket.endpoint));
    assert_start_fails(setup, &["storage.s3.regionendpoint", &endpoint]);
}

#[test]
fn endpoint_that_never_responds() {
    // The socket listens but never accepts.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let setup = setup_with(|bucket| endpoint.clone_into(&mut bucket.endpoint));
    assert_start_fails(setup, &["storage.s3.regionendpoint", &endpoint]);
}

#[test]
fn endpoint_that_is_not_s3() {
    // A registry serves HTTP but not the S3 API.
    let other = Registry::start(Setup::default());
    let endpoint = format!("http://{}", other.address());
    let setup = setup_with(|bucket| endpoint.clone_into(&mut bucket.endpoint));
    assert_start_fails(setup, &["storage.s3.regionendpoint", "S3"]);
}

#[test]
fn untrusted_certificate_fails_the_start() {
    let endpoint = tls("ENDPOINT");
    let setup = setup_with(|bucket| endpoint.clone_into(&mut bucket.endpoint));
    assert_start_fails(setup, &["certificate", "storage.s3.skipverify"]);
}

#[test]
fn skipverify_or_a_trusted_ca_allows_the_start() {
    let set = |lines: &[&str]| {
        let bucket_root = BucketRoot::fresh();
        let mut bucket = bucket_root.bucket.clone();
        bucket.endpoint = tls("ENDPOINT");
        bucket_root.setup_via(&bucket, lines)
    };
    Registry::start(set(&["skipverify: true"])).assert_serving();
    // Verification succeeds if the CA is among the trusted roots.
    let authority = tls("AUTHORITY");
    for variable in ["SSL_CERT_FILE", "AWS_CA_BUNDLE"] {
        Registry::start(set(&[]).variable(variable, &authority)).assert_serving();
    }
    assert_start_fails(
        set(&[]).variable("AWS_CA_BUNDLE", "/dev/null"),
        &["AWS_CA_BUNDLE", "no PEM"],
    );
}

/// The node's clock is wrong, although to the node it looks as if the store's clock is.
///
/// Either the SDK learns the store's time from its responses and everything works, including
/// redirect URLs, or startup fails with an error that mentions the clock.
#[test]
fn skewed_clock_is_corrected_or_reported() {
    let directory = tempfile::tempdir().unwrap();
    let clock = directory.path().join("clock");
    // Garage tolerates a skew of up to one day.
    std::fs::write(&clock, "-2d\n").unwrap();
    let bucket_root = BucketRoot::fresh();
    let setup = bucket_root.redirecting().with_clock(&clock);
    let mut registry = Registry::prepare(setup);
    if let Err(reason) = registry.try_run() {
        assert!(reason.contains("clock"), "{reason}");
        return;
    }
    let repository = registry.repository("clock/app");
    let content = random(1, 1000);
    let digest = repository.push_blob(&content);
    let response = repository.get_blob(&digest).expect(307);
    let response = registry
        .client()
        .request_to("GET", response.header("location"));
    assert_eq!(response.send().expect(200).body, content);
}

#[test]
fn credentials_come_from_a_process_or_are_reported_missing() {
    let directory = tempfile::tempdir().unwrap();
    let profile = directory.path().join("config");
    let mut setup =
        setup_with(|bucket| (bucket.access_key, bucket.secret_key) = Default::default())
            .variable("AWS_EC2_METADATA_DISABLED", "true")
            .variable("AWS_PROFILE", "default");
    for variable in ["AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"] {
        setup = setup.variable(variable, profile.to_str().unwrap());
    }
    assert_start_fails(
        setup.clone(),
        &["no credentials found", "storage.s3.accesskey"],
    );
    let bucket = Bucket::from_env();
    let output = serde_json::json!({
        "Version": 1, "AccessKeyId": bucket.access_key, "SecretAccessKey": bucket.secret_key,
    });
    std::fs::write(
        profile,
        format!("[default]\ncredential_process = echo '{output}'\n"),
    )
    .unwrap();
    Registry::start(setup).assert_serving();
}
