//! Manifests that are malformed, inconsistent, too large or too deeply nested, or that have too
//! many descriptors or tags.

use std::time::Duration;

use roadstead_proto::media_type::{DOCKER_MANIFEST, OCI_IMAGE_INDEX, OCI_IMAGE_MANIFEST};
use roadstead_tests::fixture::{self, CONFIG, LAYER};
use roadstead_tests::raw::Raw;
use roadstead_tests::{Registry, Repository, Response, Setup};
use serde_json::{Value, json};

use super::refusal::check_stored;

const BYTES_MAX: usize = 4 << 20;

/// Starts a registry that has one image's blobs, and returns the image's manifest without pushing
/// it.
fn with_content(name: &str) -> (Registry, Repository, fixture::Document) {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository(name);
    let image = repository.push_content(1).manifest;
    (registry, repository, image)
}

#[track_caller]
fn push(repository: &Repository, media_type: &str, body: impl Into<Vec<u8>>) -> Response {
    let request = repository.request("PUT", "manifests/latest");
    request.header("content-type", media_type).body(body).send()
}

/// Checks that nothing is stored except the two blobs pushed earlier.
#[track_caller]
fn check_refused(registry: &Registry, repository: &Repository) {
    repository.get_manifest("latest").expect(404);
    let tags = repository.tags("").expect(200).json();
    assert_eq!(tags["tags"].as_array().map(Vec::len), Some(0), "{tags}");
    check_stored(registry, 2);
}

#[test]
fn manifest_that_is_not_json() {
    let (registry, repository, image) = with_content("manifests/json");
    let good = image.value.to_string();
    let cut = &good[..good.len() - 1];
    let trailing = format!("{good}x");
    let twice = good.replacen('{', r#"{"schemaVersion":2,"#, 1);
    for body in [
        &b""[..],
        b" ",
        b"<html>",
        b"\xff\xfe\x00",
        b"[]",
        b"null",
        b"\"manifest\"",
        b"{}",
        cut.as_bytes(),
        trailing.as_bytes(),
        twice.as_bytes(),
    ] {
        for media_type in [OCI_IMAGE_MANIFEST, OCI_IMAGE_INDEX, DOCKER_MANIFEST] {
            let refusal = push(&repository, media_type, body);
            refusal
                .expect_error(400, "MANIFEST_INVALID")
                .mentions("manifest");
        }
    }
    check_refused(&registry, &repository);
}

#[test]
fn manifest_whose_media_type_contradicts_its_content_type() {
    let (registry, repository, image) = with_content("manifests/contradiction");
    let index = fixture::index(&[]);
    for (content_type, document) in [
        (DOCKER_MANIFEST, &image),
        (OCI_IMAGE_INDEX, &image),
        (OCI_IMAGE_MANIFEST, &index),
    ] {
        let refusal = push(&repository, content_type, document.bytes());
        let refusal = refusal.expect_error(400, "MANIFEST_INVALID");
        refusal
            .mentions(content_type)
            .mentions(&document.media_type);
    }
    // The fields must not contradict the type either, or clients could interpret the manifest in
    // two ways.
    let both = image.with("manifests", json!([]));
    push(&repository, OCI_IMAGE_MANIFEST, both.bytes()).expect_error(400, "MANIFEST_INVALID");
    let layered = index.with("layers", json!([]));
    push(&repository, OCI_IMAGE_INDEX, layered.bytes()).expect_error(400, "MANIFEST_INVALID");
    check_refused(&registry, &repository);
}

#[test]
fn manifest_with_an_unknown_media_type() {
    let (registry, repository, image) = with_content("manifests/type");
    for media_type in ["text/plain", "application/json", "nonsense", CONFIG] {
        let untyped = image.clone().without("mediaType");
        let refusal = push(&repository, media_type, untyped.bytes());
        refusal
            .expect_error(400, "MANIFEST_INVALID")
            .mentions(media_type);
    }
    check_refused(&registry, &repository);
}

#[test]
fn manifest_over_4_mebibytes() {
    let (registry, repository, image) = with_content("manifests/large");
    let padded = |length: usize| {
        let padding = json!({ "padding": "x".repeat(length) });
        image.clone().with("annotations", padding).bytes()
    };
    let smallest = padded(BYTES_MAX + 1 - padded(0).len());
    assert_eq!(smallest.len(), BYTES_MAX + 1);
    for body in [smallest, padded(5 << 20), padded(40 << 20)] {
        let response = push(&repository, OCI_IMAGE_MANIFEST, body.clone());
        response.expect_any_error(413).mentions("4194304");
        let request = repository.request("PUT", "manifests/latest");
        let request = request.header("content-type", OCI_IMAGE_MANIFEST);
        // The connection may be closed while the client is still sending.
        if let Ok(response) = request.stream(body).try_send() {
            response.expect_any_error(413).mentions("4194304");
        }
    }
    check_refused(&registry, &repository);
}

/// The request is rejected based on `Content-Length` alone, without waiting for the body.
#[test]
fn manifest_that_announces_a_terabyte() {
    let (registry, repository, _) = with_content("manifests/terabyte");
    let host = registry.address();
    let mut raw = Raw::connect(&host);
    raw.set_read_timeout(Duration::from_secs(25));
    raw.send(format!(
        "PUT /v2/manifests/terabyte/manifests/latest HTTP/1.1\r\nHost: {host}\r\n\
         Content-Type: {OCI_IMAGE_MANIFEST}\r\nContent-Length: 1099511627776\r\n\r\n"
    ));
    let (_, text) = raw.response().expect_error(413);
    assert!(text.contains("4194304"), "{text}");
    check_refused(&registry, &repository);
}

#[test]
fn manifest_nested_ten_thousand_deep() {
    let (registry, repository, image) = with_content("manifests/deep");
    let good = image.value.to_string();
    for (open, close) in [("[", "]"), (r#"{"a":"#, "}")] {
        let core = if open == "[" { "" } else { "1" };
        let (open, close) = (open.repeat(10_000), close.repeat(10_000));
        let deep = format!("{open}{core}{close}");
        let inside = good.replacen('{', &format!(r#"{{"x":{deep},"#), 1);
        for body in [deep, inside] {
            let refusal = push(&repository, OCI_IMAGE_MANIFEST, body);
            refusal
                .expect_error(400, "MANIFEST_INVALID")
                .mentions("nested");
        }
    }
    check_refused(&registry, &repository);
}

#[test]
fn manifest_with_a_hundred_thousand_descriptors() {
    let (registry, repository, image) = with_content("manifests/many");
    let layer = &image.value["layers"][0];
    // 20,000 descriptors fit in the size limit but exceed the count limit. 100,000 exceed the size
    // limit.
    let with_layers = |layers: Vec<Value>| image.clone().with("layers", json!(layers)).bytes();
    let many = with_layers(vec![layer.clone(); 20_000]);
    assert!(many.len() < BYTES_MAX);
    let refusal = push(&repository, OCI_IMAGE_MANIFEST, many);
    refusal
        .expect_error(400, "MANIFEST_INVALID")
        .mentions("20000");
    let all = with_layers(vec![layer.clone(); 100_000]);
    push(&repository, OCI_IMAGE_MANIFEST, all)
        .expect_any_error(413)
        .mentions("4194304");
    let empty = with_layers(vec![json!({}); 100_000]);
    push(&repository, OCI_IMAGE_MANIFEST, empty).expect_error(400, "MANIFEST_INVALID");
    let child = json!({ "mediaType": "a/b", "digest": fixture::EMPTY, "size": 0 });
    let index = fixture::index(&vec![child; 20_000]);
    let refusal = push(&repository, OCI_IMAGE_INDEX, index.bytes());
    refusal
        .expect_error(400, "MANIFEST_INVALID")
        .mentions("20000");
    check_refused(&registry, &repository);
}

#[test]
fn manifest_referencing_missing_blobs() {
    let (registry, repository, image) = with_content("manifests/absent");
    let digest = fixture::unknown(1);
    let layers = json!([fixture::describe(LAYER, &digest, 10)]);
    let broken = image.with("layers", layers);
    let refusal = push(&repository, OCI_IMAGE_MANIFEST, broken.bytes());
    refusal
        .expect_error(404, "MANIFEST_BLOB_UNKNOWN")
        .mentions(digest.as_str());
    repository.get_manifest(broken.digest()).expect(404);
    check_refused(&registry, &repository);
}

#[test]
fn manifest_with_invalid_sizes() {
    let (registry, repository, image) = with_content("manifests/sizes");
    let good = image.value.to_string();
    let size = format!(r#""size":{}"#, image.value["layers"][0]["size"]);
    assert!(good.contains(&size), "{good}");
    for wrong in ["-2", "-9223372036854775808", "1.5", "1e400", "\"5\"", "[]"] {
        let body = good.replacen(&size, &format!(r#""size":{wrong}"#), 1);
        let refusal = push(&repository, OCI_IMAGE_MANIFEST, body);
        refusal
            .expect_error(400, "MANIFEST_INVALID")
            .mentions("manifest");
    }
    check_refused(&registry, &repository);
}

/// Digests in a manifest must follow the same grammar as those in URLs.
#[test]
fn manifest_with_invalid_digests() {
    let (registry, repository, image) = with_content("manifests/digests");
    for (wrong, named) in [
        ("", "digest"),
        ("sha256:x", "sha256:x"),
        ("md5:d41d8cd98f00b204e9800998ecf8427e", "md5"),
        ("../../etc/passwd", "digest"),
    ] {
        let mut layer = image.value["layers"][0].clone();
        layer["digest"] = json!(wrong);
        let broken = image.clone().with("layers", json!([layer]));
        let refusal = push(&repository, OCI_IMAGE_MANIFEST, broken.bytes());
        refusal
            .expect_error(400, "MANIFEST_INVALID")
            .mentions(named);
        let broken = image.clone().with("subject", json!({ "digest": wrong }));
        push(&repository, OCI_IMAGE_MANIFEST, broken.bytes()).expect_error(400, "MANIFEST_INVALID");
    }
    check_refused(&registry, &repository);
}

/// Go reads the last field of a name in any letter case. A client would pull content that garbage
/// collection does not keep, or follow URLs that were not checked.
#[test]
fn manifest_with_a_field_in_another_letter_case() {
    let (registry, repository, image) = with_content("manifests/case");
    let layer = &image.value["layers"][0];
    let with_layer = |name: &str, value: &Value| {
        let mut layer = layer.clone();
        layer[name] = value.clone();
        image.clone().with("layers", json!([layer]))
    };
    let mut manifests = Vec::new();
    for (name, value) in [
        ("LAYERS", json!([layer])),
        ("layer\u{17f}", json!([layer])),
        ("MANIFESTS", json!([layer])),
        ("CONFIG", layer.clone()),
        ("mediatype", json!(DOCKER_MANIFEST)),
    ] {
        manifests.push((name, image.clone().with(name, value)));
    }
    for (name, value) in [
        ("DIGEST", json!(fixture::unknown(1))),
        ("URLs", json!(["https://layers.test/a"])),
        ("MEDIATYPE", json!(CONFIG)),
    ] {
        manifests.push((name, with_layer(name, &value)));
    }
    for (name, manifest) in manifests {
        let refusal = push(&repository, OCI_IMAGE_MANIFEST, manifest.bytes());
        refusal.expect_error(400, "MANIFEST_INVALID").mentions(name);
    }
    check_refused(&registry, &repository);
    // Go writes this for a structure without field tags.
    let untagged = with_layer("URLs", &Value::Null);
    push(&repository, OCI_IMAGE_MANIFEST, untagged.bytes()).expect(201);
}

#[test]
fn more_tags_than_one_push_may_set() {
    const TAGS_MAX: usize = 64;
    let (registry, repository, image) = with_content("manifests/tags");
    // Use tags of the maximum length, which also produces the largest response.
    let push = |count: usize| {
        let tags: Vec<_> = (0..count).map(|n| format!("tag={n:0>128}")).collect();
        let path = format!("manifests/{}?{}", image.digest(), tags.join("&"));
        let request = repository.request("PUT", &path);
        let request = request.header("content-type", OCI_IMAGE_MANIFEST);
        request.body(image.bytes()).send()
    };
    for count in [TAGS_MAX + 1, 300] {
        let refused = push(count).expect_any_error(414);
        refused.mentions("at most 64").mentions(&count.to_string());
    }
    repository.get_manifest(image.digest()).expect(404);
    check_refused(&registry, &repository);
    // Like many clients, this one uses hyper, which must be able to read all the response headers.
    let pushed = push(TAGS_MAX).expect(201);
    assert_eq!(pushed.headers.get_all("oci-tag").iter().count(), TAGS_MAX);
    let tags = repository.tags("").expect(200).json();
    assert_eq!(tags["tags"].as_array().map(Vec::len), Some(TAGS_MAX));
}
