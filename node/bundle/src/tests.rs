use std::fs;
use std::io::Write;
use std::path::Path;

use bytes::Bytes;
use indicatif::ProgressBar;
use roadstead_fuzzing::file_with;
use roadstead_proto::{Algorithm, Digest};
use serde_json::{Value, json};
use tar::{EntryType, Header};

use super::*;
use crate::contents::{CONTENTS, Contents, Entry, SIGNATURE, VERSION};
use crate::create::output::Output;
use crate::fuzzing::{blob, manifest, tar};
use crate::layout::files::blob_path;
use crate::layout::index::INDEX;

fn digest_of(document: &Value) -> Digest {
    Algorithm::Sha256.digest(document.to_string().as_bytes())
}

fn open(path: &Path, keys: Option<&TrustedKeys>) -> Result<Bundle, Error> {
    Bundle::open(path, keys, None, &ProgressBar::hidden())
}

fn refusal(archive: &[u8]) -> String {
    open(file_with(archive).path(), None)
        .unwrap_err()
        .to_string()
}

/// A layout of `documents`, in which each has the given annotations, if it is listed.
fn layout(documents: &[(&Value, Option<Value>)]) -> Vec<u8> {
    let mut files = vec![blob(b"{}")];
    let mut listed = Vec::new();
    for (document, annotations) in documents {
        files.push(blob(document.to_string().as_bytes()));
        let describe = |it| json!({ "digest": digest_of(document), "annotations": it });
        listed.extend(annotations.as_ref().map(describe));
    }
    let index = json!({ "manifests": listed }).to_string();
    files.push((INDEX.to_owned(), index.into_bytes()));
    tar(&files)
}

fn named(name: &str) -> Option<Value> {
    Some(json!({ "org.opencontainers.image.ref.name": name }))
}

fn variant(field: &str, value: Value) -> Value {
    let mut document = manifest();
    document[field] = value;
    document
}

fn steps(bundle: &Bundle) -> Vec<Vec<String>> {
    let names = |image: &layout::images::Image| image.steps.iter().map(Entry::name).collect();
    bundle.images.iter().map(names).collect()
}

fn raw_entry(name: &str, kind: EntryType, size: u64) -> Vec<u8> {
    let mut header = Header::new_gnu();
    header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_cksum();
    [header.as_bytes().as_slice(), &[0; 1024]].concat()
}

#[test]
fn hostile_archives_are_refused() {
    for (name, kind, size, expected) in [
        ("../a", EntryType::Regular, 0, "outside the layout"),
        ("/etc/a", EntryType::Regular, 0, "outside the layout"),
        ("index.json", EntryType::Symlink, 0, "is a link"),
        ("index.json", EntryType::Link, 0, "is a link"),
        ("index.json", EntryType::Fifo, 0, "not a regular file"),
        ("index.json", EntryType::Regular, 1 << 40, "false size"),
        ("index.json", EntryType::Regular, u64::MAX, "false size"),
        ("a", EntryType::XHeader, 1 << 30, "too large"),
        ("a/layer.tar", EntryType::Link, 0, "is a link"),
    ] {
        let message = refusal(&raw_entry(name, kind, size));
        assert!(message.contains(expected), "{name}: {message}");
    }
    assert!(refusal(&tar(&[blob(b"a"), blob(b"a")])).contains("twice"));
    assert!(refusal(&tar(&[blob(b"a")])[..1024]).contains("truncated"));
}

#[test]
fn a_decompression_bomb_is_refused_at_its_header() {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&raw_entry("a", EntryType::Regular, 1 << 30))
        .unwrap();
    assert!(refusal(&gzip.finish().unwrap()).contains("expands to more than"));
}

#[test]
fn documents_that_expand_too_far_are_not_parsed() {
    let index = format!(
        r#"{{"annotations":{{"a":[{}0]}}}}"#,
        r#"{"":0},"#.repeat(800_000)
    );
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
    gzip.write_all(&tar(&[(INDEX.to_owned(), index.into_bytes())]))
        .unwrap();
    assert!(refusal(&gzip.finish().unwrap()).contains("documents expand to more than"));
}

#[test]
fn attachments_of_hauler_and_oras_precede_the_tag() {
    let image = manifest();
    let digest = digest_of(&image);
    let signature = variant("artifactType", json!("a/signature"));
    let referrer = variant("subject", json!({ "digest": digest }));
    let mut report = referrer.clone();
    report["annotations"] = json!({ "io.roadstead.scan": "true" });
    let hauler =
        |kind: &str| Some(json!({ "io.containerd.image.name": "r.test/a:1", "kind": kind }));
    let file = file_with(&layout(&[
        (&signature, hauler("dev.hauler/sigs")),
        (&image, hauler("dev.hauler/image")),
        (&referrer, Some(json!({}))),
        (&report, Some(json!({}))),
    ]));
    let bundle = open(file.path(), None).unwrap();
    let expected = [
        format!("a@{digest}"),
        format!("a@{}", digest_of(&referrer)),
        format!("a:sha256-{}.sig", digest.hex()),
        "a:1".to_owned(),
    ];
    assert_eq!(steps(&bundle), [expected]);
    assert_eq!(bundle.warnings, ["ignored 1 scan report"]);
}

#[test]
fn an_index_is_reduced_to_its_present_platforms() {
    let (present, absent) = (manifest(), variant("artifactType", json!("a/b")));
    let child = |it| json!({ "digest": digest_of(it), "platform": { "os": "linux" } });
    let index = json!({ "schemaVersion": 2, "manifests": [child(&absent), child(&present)] });
    let reduced = json!({ "schemaVersion": 2, "manifests": [child(&present)] });
    let file = file_with(&layout(&[(&index, named("a:1")), (&present, None)]));
    let bundle = open(file.path(), None).unwrap();
    assert_eq!(bundle.images[0].root.digest, digest_of(&reduced));
    assert!(bundle.images[0].absent.is_empty() && bundle.warnings.len() == 1);
}

#[test]
fn a_false_size_of_a_platform_is_refused() {
    let child = json!({ "digest": digest_of(&manifest()), "size": 1 });
    let index = json!({ "schemaVersion": 2, "manifests": [child] });
    let archive = layout(&[(&index, named("a:1")), (&manifest(), None)]);
    assert!(refusal(&archive).contains("false size"));
}

#[test]
fn names_are_checked() {
    let (first, second) = (manifest(), variant("artifactType", json!("a/b")));
    let twice = layout(&[(&first, named("a:1")), (&second, named("a:1"))]);
    let bundle = open(file_with(&twice).path(), None).unwrap();
    assert_eq!(bundle.images[0].root.digest, digest_of(&second));
    assert_eq!(
        bundle.warnings,
        ["a:1 is listed twice; the last one counts"]
    );
    assert!(refusal(&layout(&[(&first, named("1"))])).contains("--repository"));
    let file = file_with(&layout(&[(&first, named("a\u{1b}[2J:1"))]));
    assert_eq!(
        open(file.path(), None).unwrap().rejected[0].name,
        "a\\u{1b}[2J:1"
    );
}

/// Writes a bundle in parts of 1 KiB, after a damaged blob that spans several of them.
fn write_split(path: &Path, signer: &Signer) {
    let output = Output::create(&Destination::new(path, Some(1024)).unwrap()).unwrap();
    let (config, image) = (Algorithm::Sha256.digest(b"{}"), digest_of(&manifest()));
    let add = |size, bytes: &[u8]| {
        let mut chunks = std::iter::once(Bytes::copy_from_slice(bytes));
        output.add_blob((&config, size), &mut chunks).unwrap()
    };
    output
        .add(&blob_path(&image), manifest().to_string().as_bytes())
        .unwrap();
    assert!(!add(9_000, &[1; 9_000]) && add(2, b"{}"));
    let describe = |parts| {
        let list = serde_json::to_vec(&Contents {
            bundle_version: VERSION,
            created_at_unix_ms: 1,
            index: config.clone(),
            entries: vec![Entry::new(&"a".parse().unwrap(), "1".parse().ok(), &image)],
            blobs: [(config.clone(), Vec::new())].into(),
            omitted: [].into(),
            carried: Vec::new(),
            sent: Default::default(),
            absent: [].into(),
            omitted_platforms: [].into(),
            parts,
        });
        let list = list.unwrap();
        Ok(vec![
            (SIGNATURE, signer.sign(&list)?.into_bytes()),
            (CONTENTS, list),
        ])
    };
    assert!(!path.exists());
    output.finish((INDEX, b"{}"), describe).unwrap();
}

fn key_pair(algorithm: &'static rcgen::SignatureAlgorithm) -> (Signer, TrustedKeys) {
    let pair = rcgen::KeyPair::generate_for(algorithm).unwrap();
    let signer = Signer::parse(&pair.serialize_pem()).unwrap();
    (signer, TrustedKeys::parse(&pair.public_key_pem()).unwrap())
}

#[test]
fn each_bad_part_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("bundle");
    write_split(&path, &key_pair(&rcgen::PKCS_ED25519).0);
    assert_eq!(steps(&open(&path, None).unwrap()), [["a:1"]]);
    assert_eq!(fs::read_dir(&path).unwrap().count(), 4 + 2);
    fs::remove_file(path.join("bundle.tar.001")).unwrap();
    fs::write(path.join("bundle.tar.002"), [0; 10]).unwrap();
    fs::write(path.join("bundle.tar.004"), [1; 1024]).unwrap();
    let message = open(&path, None).unwrap_err().to_string();
    for expected in ["001 is missing", "002 is truncated", "004 is altered"] {
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn only_the_signers_key_verifies_a_bundle() {
    for algorithm in [
        &rcgen::PKCS_ECDSA_P256_SHA256,
        &rcgen::PKCS_ECDSA_P384_SHA384,
        &rcgen::PKCS_ED25519,
    ] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("bundle");
        let ((signer, keys), (_, other)) = (key_pair(algorithm), key_pair(algorithm));
        write_split(&path, &signer);
        let is_untrusted = |keys| matches!(open(&path, Some(keys)), Err(Error::Untrusted(_)));
        assert_eq!(
            open(&path, Some(&keys)).unwrap().signature,
            Signature::Verified
        );
        assert_eq!(open(&path, None).unwrap().signature, Signature::Unchecked);
        assert!(is_untrusted(&other));
        let list = fs::read_to_string(path.join(CONTENTS)).unwrap();
        fs::write(
            path.join(CONTENTS),
            list.replace(r#""tag":"1""#, r#""tag":"2""#),
        )
        .unwrap();
        assert!(is_untrusted(&keys));
        fs::remove_file(path.join(SIGNATURE)).unwrap();
        assert!(is_untrusted(&keys));
    }
}

#[test]
fn an_unfinished_bundle_is_removed() {
    let directory = tempfile::tempdir().unwrap();
    let destination = Destination::new(&directory.path().join("a.tar"), None).unwrap();
    let output = Output::create(&destination).unwrap();
    assert!(Output::create(&destination).is_err());
    drop(output);
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}
