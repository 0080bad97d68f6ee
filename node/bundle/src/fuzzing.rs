//! Fuzz checks of bundles, inventories and files of references.

use indicatif::ProgressBar;
use roadstead_fuzzing::{DIGEST, Parser, accepted, file_with, samples};
use roadstead_proto::Algorithm;
use serde_json::json;

use crate::contents::{CONTENTS, Contents, Entry};
use crate::layout::files::blob_path;
use crate::layout::index::INDEX;
use crate::layout::{archive, index};
use crate::{Bundle, Inventory, Selector, printable};

pub(crate) fn tar(files: &[(String, Vec<u8>)]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (name, content) in files {
        bytes.extend(archive::header(name, content.len() as u64).expect("a valid name"));
        bytes.extend(content);
        bytes.resize(bytes.len().next_multiple_of(512), 0);
    }
    bytes.extend([0; 1024]);
    bytes
}

pub(crate) fn blob(content: &[u8]) -> (String, Vec<u8>) {
    (
        blob_path(&Algorithm::Sha256.digest(content)),
        content.to_vec(),
    )
}

/// A manifest whose config is `{}`.
pub(crate) fn manifest() -> serde_json::Value {
    let config =
        json!({ "mediaType": "a/b", "digest": Algorithm::Sha256.digest(b"{}"), "size": 2 });
    json!({ "schemaVersion": 2, "config": config, "layers": [] })
}

fn sample_index() -> Vec<u8> {
    let digest = Algorithm::Sha256.digest(manifest().to_string().as_bytes());
    let entry = |name: &str, kind: &str| {
        let annotations = json!({ "org.opencontainers.image.ref.name": name, "kind": kind });
        json!({ "digest": digest, "annotations": annotations })
    };
    let manifests = [
        entry("r.test:1/a/b:1", "dev.hauler/image"),
        entry("r.test:1/a/b:1", "dev.hauler/sigs"),
        entry("latest", ""),
        entry("", ""),
    ];
    json!({ "manifests": manifests }).to_string().into_bytes()
}

fn sample_contents() -> Vec<u8> {
    let digest = Algorithm::Sha256.digest(manifest().to_string().as_bytes());
    let name = "a/b".parse().expect("a valid name");
    let contents = json!({
        "bundle_version": 1,
        "created_at_unix_ms": 1,
        "index": Algorithm::Sha256.digest(&sample_index()),
        "entries": [Entry::new(&name, "1".parse().ok(), &digest)],
        "blobs": {},
        "omitted": { DIGEST: ["a"] },
        "absent": [],
        "parts": [],
    });
    contents.to_string().into_bytes()
}

fn layout(index: &[u8], contents: Option<&[u8]>) -> Vec<u8> {
    let mut files = vec![blob(b"{}"), blob(manifest().to_string().as_bytes())];
    files.extend(contents.map(|it| (CONTENTS.to_owned(), it.to_vec())));
    files.push((INDEX.to_owned(), index.to_vec()));
    tar(&files)
}

fn inspect(archive: &[u8]) -> bool {
    let (file, progress) = (file_with(archive), ProgressBar::hidden());
    let bundle = Bundle::open(file.path(), None, "a".parse().ok().as_ref(), &progress);
    match bundle.and_then(|it| it.inspect(&progress)) {
        Ok(inspection) => {
            assert!(!inspection.images.is_empty());
            let rows = inspection.images.iter().map(|it| &it.row);
            let texts = rows.flat_map(|it| it.reason.iter().chain([&it.name]));
            assert!(
                !texts
                    .chain(&inspection.warnings)
                    .any(|it| it.contains(char::is_control))
            );
            true
        }
        Err(error) => {
            let message = printable(&error.to_string());
            assert!(!message.is_empty() && !message.contains(char::is_control));
            false
        }
    }
}

roadstead_fuzzing::parsers! {
    fuzz_bundle_archives: ARCHIVES,
    fuzz_bundle_indexes: INDEXES,
    fuzz_bundle_contents: LISTS_OF_CONTENTS,
    fuzz_inventories: INVENTORIES,
    fuzz_bundle_references: REFERENCES,
}

const ARCHIVES: Parser = Parser {
    seeds: || {
        use std::io::Write;
        let plain = layout(&sample_index(), Some(&sample_contents()));
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(&plain).expect("a writable buffer");
        let level = ruzstd::encoding::CompressionLevel::Fastest;
        let zstd = ruzstd::encoding::compress_to_vec(plain.as_slice(), level);
        let saved = json!([{ "Config": "c", "RepoTags": ["a:1"], "Layers": ["l"] }]);
        let config = json!({ "rootfs": { "diff_ids": [Algorithm::Sha256.digest(b"1")] } });
        let saved = [("manifest.json", saved), ("c", config), ("l", json!(1))];
        let saved = saved.map(|(name, it)| (format!("a/{name}"), it.to_string().into_bytes()));
        vec![
            tar(&saved),
            plain,
            gzip.finish().expect("a writable buffer"),
            zstd,
        ]
    },
    check: inspect,
};

const INDEXES: Parser = Parser {
    seeds: || vec![sample_index()],
    check: |input| {
        let is_accepted = inspect(&layout(input, None));
        assert!(!is_accepted || index::read(input, "a".parse().ok().as_ref()).is_ok());
        is_accepted
    },
};

const LISTS_OF_CONTENTS: Parser = Parser {
    seeds: || vec![sample_contents()],
    check: |input| {
        let is_accepted = inspect(&layout(&sample_index(), Some(input)));
        assert!(!is_accepted || Contents::parse(input).is_ok());
        is_accepted
    },
};

const INVENTORIES: Parser = Parser {
    seeds: || {
        let retention = r#"# retention a/b {"rules":[{"last":1}]}"#;
        samples(&[format!(
            "# roadstead inventory 1\n{retention}\n{DIGEST} a/b c\n"
        )])
    },
    check: |input| {
        let (mut first, mut second) = (Inventory::default(), Inventory::default());
        let is_accepted = accepted(first.add_text(&String::from_utf8_lossy(input))).is_some();
        assert_eq!(second.add_text(&first.to_string()), Ok(()));
        assert_eq!(first, second);
        is_accepted
    },
};

const REFERENCES: Parser = Parser {
    seeds: || samples(&[format!("# a\nprod/**\na/b:1.* # b\na:1@{DIGEST}\n")]),
    check: |input| accepted(Selector::parse_lines(&String::from_utf8_lossy(input))).is_some(),
};
