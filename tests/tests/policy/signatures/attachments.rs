//! Attachments need no signature, and images cannot pose as attachments.

use roadstead_tests::fixture::{CONFIG, LAYER, image, index, unknown};
use serde_json::{Value, json};

use super::fixture::*;

/// An archive of one empty file whose name starts like JSON.
fn tar() -> Vec<u8> {
    let mut archive = vec![0; 1536];
    archive[..2].copy_from_slice(b"{}");
    archive[148..156].fill(b' ');
    let checksum: u32 = archive.iter().copied().map(u32::from).sum();
    archive[148..155].copy_from_slice(format!("{checksum:06o}\0").as_bytes());
    archive
}

#[test]
fn documents_are_served_by_digest_and_by_attachment_tags() {
    let (_registry, app, trusted) = protected();
    let subject = app.push_image("v1", 1).manifest;
    let signature = sign_by_tag(&app, &subject, &trusted);
    app.get_manifest(signature_tag(&subject)).expect(200);
    app.get_manifest(signature.digest()).expect(200);
    let digits = format!("[{}]", "1".repeat(1000));
    let large = format!("[{}0]", "1,".repeat(200_000));
    for content in [
        "{}\n{}\n",
        "<!-- a -->\n<bom><a b='c'>&amp;</a></bom>\n",
        "SPDXVersion: SPDX-2.3\r\n\r\n## A\r\nComment: <text>a\r\nb c</text>\r\n",
        &large,
        "\u{feff}\r\n{}",
        "<?xml?><bom/>",
        "SPDXVersion: SPDX-2.3",
        &digits,
    ] {
        // `oras attach` labels files as tar layers by default.
        let sbom = attach(&app, &subject, "example/sbom", blob(&app, LAYER, content));
        app.get_manifest(sbom.digest()).expect(200);
        app.put_manifest("latest", &sbom).expect(201);
        denied(&app, "latest", UNSIGNED);
        denied(&app, put(&app, sbom.without("subject")).digest(), UNSIGNED);
    }
}

#[test]
fn runnable_content_is_denied_whatever_it_claims_to_be() {
    let (_registry, app, trusted) = protected();
    let subject = app.push_image("v1", 1).manifest;
    attest(&app, &subject, &trusted, SIGN);
    let runnable = app.push_image("v2", 2).manifest;
    let payload = blob(&app, SIMPLE_SIGNING, "{}");
    let with_layer = |layer: Value| {
        image(
            &blob(&app, CONFIG, placeholder(&layer).to_string()),
            &[layer],
        )
    };
    let with_config = |key: &str, value: Value| {
        let mut config = placeholder(&payload);
        config[key] = value;
        image(
            &blob(&app, CONFIG, config.to_string()),
            std::slice::from_ref(&payload),
        )
    };
    let mut extended = payload.clone();
    extended["unknown"] = json!(unknown(1));
    for (status, manifest) in [
        (200, with_layer(payload.clone())),
        // Replication and bundles merge signatures without a new config.
        (
            200,
            with_layer(payload.clone()).with(
                "layers",
                json!([payload, blob(&app, SIMPLE_SIGNING, r#"{"a":1}"#)]),
            ),
        ),
        (403, with_layer(blob(&app, SIMPLE_SIGNING, tar()))),
        (
            403,
            with_layer(blob(&app, SIMPLE_SIGNING, b"\x1f\x8b\x08\0")),
        ),
        (
            403,
            with_layer(blob(&app, SIMPLE_SIGNING, b"\0asm\x01\0\0\0")),
        ),
        (403, with_layer(blob(&app, LAYER, "{}"))),
        (403, with_layer(extended)),
        (
            403,
            with_layer(payload.clone()).with("blobs", runnable.value["layers"].clone()),
        ),
        (403, with_config("config", json!({"Cmd": ["sh"]}))),
        (403, with_config("Config", json!({"Cmd": ["sh"]}))),
        (
            403,
            with_config(
                "rootfs",
                json!({"type": "layers", "diff_ids": [unknown(1)]}),
            ),
        ),
        (403, index(&[runnable.descriptor()])),
        (403, runnable),
    ] {
        let manifest = manifest
            .with("subject", subject.descriptor())
            .with("artifactType", json!(BUNDLE));
        app.put_manifest(signature_tag(&subject), &manifest)
            .expect(201);
        app.get_manifest(signature_tag(&subject)).expect(status);
        app.get_manifest(manifest.digest()).expect(status);
    }
}

#[test]
fn a_file_must_parse_to_its_end() {
    let (_registry, app, _) = protected();
    let subject = app.push_image("v1", 1).manifest;
    // An empty skippable frame, whose magic number starts with `[`, and then a zstd frame.
    let zstd = b"[*M\x18\0\0\0\0\x28\xb5\x2f\xfd\x20\0\x01\0\0";
    let zip = b"PK\x03\x04".as_slice();
    let large = format!("[{}0]", "1,".repeat(200_000));
    for content in [
        zstd.to_vec(),
        [b"{}".as_slice(), zip].concat(),
        [large.as_bytes(), zip].concat(),
        [b"<a/>".as_slice(), zip].concat(),
        b"<a/> text".to_vec(),
        b"<?php echo 1; ?>".to_vec(),
        b"{ echo; }".to_vec(),
        b"[1, 2".to_vec(),
        b"SPDXVersion: SPDX-2.3\necho a".to_vec(),
        [b"\xd2\x84\x40\xa0\x40\x40".as_slice(), zip].concat(),
    ] {
        let posing = attach(&app, &subject, "example/sbom", blob(&app, LAYER, content));
        denied(&app, posing.digest(), UNSIGNED);
    }
}
