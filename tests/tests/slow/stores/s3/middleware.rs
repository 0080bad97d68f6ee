//! Storage middleware. The redirects are inspected, not followed.

use std::fs;
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};
use roadstead_tests::{BucketRoot, Registry, Setup, wait};
use serde_json::json;

use crate::stores::mock::Mock;
use crate::stores::serving::fails_to_start;
use crate::stores::stage::BucketRootExt;

fn location(registry: &Registry) -> String {
    let repository = registry.repository("app");
    let response = repository.get_blob(&repository.push_blob(b"layer"));
    response.expect(307).header("location").to_owned()
}

#[test]
fn redirect_and_rewrite_apply_in_order_on_any_driver() {
    let middleware = "storage:
- {name: redirect, options: {baseurl: 'http://a.test/x/y'}}
- {name: rewrite, options: {scheme: https, host: b.test, trimpathprefix: /x}}
- {name: rewrite, disabled: true, options: {host: c.test}}";
    for setup in [Setup::default(), BucketRoot::fresh().redirecting()] {
        let url = location(&Registry::start(setup.with("middleware", middleware)));
        assert!(
            url.starts_with("https://b.test/y/roadstead/v1/objects/"),
            "{url}"
        );
    }
}

#[test]
fn cloudfront_urls_are_signed_and_bypassed_inside_the_region() {
    let directory = tempfile::tempdir().unwrap();
    let openssl = |arguments: &str| {
        let output = Command::new("openssl")
            .args(arguments.split(' '))
            .current_dir(&directory)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    let ranges = Mock::start(|_, _| {
        let prefix = json!({ "ip_prefix": "127.0.0.0/8", "region": "here" });
        ("200 OK".to_owned(), json!({ "prefixes": [prefix] }))
    });
    let setup = |bucket_root: &BucketRoot, region| {
        let options = json!({
            "baseurl": "cdn.test", "keypairid": "K1", "privatekey": directory.path().join("key"),
            "ipfilteredby": "awsregion", "awsregion": region, "iprangesurl": ranges.url,
        });
        bucket_root.redirecting().with(
            "middleware",
            &format!("storage: [{{name: cloudfront, options: {options}}}]"),
        )
    };
    let bucket_root = BucketRoot::fresh();
    fails_to_start(setup(&bucket_root, "here"), &["privatekey"]);

    openssl("genrsa -traditional -out key 2048");
    let url = location(&Registry::start(setup(&bucket_root, "elsewhere")));
    let (resource, query) = url.split_once('?').unwrap();
    assert_eq!(
        resource,
        format!("https://cdn.test/{}", bucket_root.objects()[0].key)
    );
    assert!(query.ends_with("&Key-Pair-Id=K1&Hash-Algorithm=SHA256"));
    let value = |name| {
        query
            .split('&')
            .find_map(|pair| pair.strip_prefix(name))
            .unwrap()
    };
    let policy = [
        r#"{"Statement":[{"Resource":""#,
        resource,
        r#"","Condition":{"DateLessThan":{"AWS:EpochTime":"#,
        value("Expires="),
        "}}}]}",
    ];
    let signature = value("Signature=")
        .replace('-', "+")
        .replace('_', "=")
        .replace('~', "/");
    fs::write(directory.path().join("policy"), policy.concat()).unwrap();
    fs::write(
        directory.path().join("signature"),
        BASE64_STANDARD.decode(signature).unwrap(),
    )
    .unwrap();
    openssl("dgst -sha256 -prverify key -signature signature policy");

    let registry = Registry::start(setup(&BucketRoot::fresh(), "elsewhere, HERE"));
    wait::until("the client is sent to S3", wait::LONG, || {
        location(&registry)
            .starts_with(&bucket_root.bucket.endpoint)
            .then_some(())
    });
}
