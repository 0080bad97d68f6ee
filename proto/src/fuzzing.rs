//! Fuzz checks of the parsers of this crate.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use roadstead_fuzzing::{DIGEST, Parser, accepted, samples};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::selector::{TagSelector, check_pattern, check_range};
use crate::{
    Algorithm, ContentRange, Digest, Hasher, Manifest, MediaType, Reference, RepositoryGlob,
    RepositoryName, UploadId, wildcard,
};

/// Whether `text` parses. A parsed value must survive formatting.
fn round_trips<T: FromStr<Err: Display> + Display + Debug + PartialEq>(text: &str) -> bool {
    let Some(value) = accepted(text.parse::<T>()) else {
        return false;
    };
    assert_eq!(value.to_string().parse::<T>().ok(), Some(value));
    true
}

roadstead_fuzzing::parsers! {
    fuzz_hash_states: HASH_STATES,
    fuzz_manifests: MANIFESTS,
    fuzz_names: NAMES,
    fuzz_patterns: PATTERNS,
    fuzz_selectors: SELECTORS,
    fuzz_upload_ranges: UPLOAD_RANGES,
}

const NAMES: Parser = Parser {
    seeds: || {
        samples(&[
            "library/alpine",
            "a.b__c--d/0",
            "v1.0-RC_1",
            DIGEST,
            "application/vnd.a+json; charset=utf-8",
            "0b9a1c58-3a3e-4b9f-9a52-6f6f0e3f5e11",
        ])
    },
    check: |input| {
        let text = &*String::from_utf8_lossy(input);
        let is_name = round_trips::<RepositoryName>(text);
        let is_reference = round_trips::<Reference>(text);
        let is_safe = text.bytes().all(|byte| byte.is_ascii_graphic())
            && text.split('/').all(|part| !matches!(part, "" | "." | ".."));
        assert!(is_safe || !(is_name || is_reference));
        is_name
            | is_reference
            | round_trips::<Digest>(text)
            | round_trips::<MediaType>(text)
            | round_trips::<UploadId>(text)
    },
};

/// A pattern and a repository name, separated by a space. Access rules and policies must agree.
const PATTERNS: Parser = Parser {
    seeds: || samples(&["team/** team/a/b", "**/a?/*x b/ab/x"]),
    check: |input| {
        let text = String::from_utf8_lossy(input);
        let (pattern, name) = text.split_once(' ').unwrap_or_default();
        let is_match = wildcard::matches_repository(pattern, name);
        let Some(glob) = accepted(pattern.parse::<RepositoryGlob>()) else {
            return false;
        };
        if name.parse::<RepositoryName>().is_ok() {
            assert_eq!(glob.matches(name), is_match);
        }
        true
    },
};

/// A tag pattern, a range and a tag, on three lines.
const SELECTORS: Parser = Parser {
    seeds: || {
        samples(&[
            "/^(?<version>.+)-a{1,2}$/\n>=1.20 <2 || 3.x\n1.21-a",
            "v*\n1 - 2, !=1.5\nv1.4",
        ])
    },
    check: |input| {
        let text = String::from_utf8_lossy(input);
        let mut lines = text.lines();
        let [pattern, versions, tag] = [(); 3].map(|()| lines.next().unwrap_or_default());
        if accepted(check_pattern(pattern).and(check_range(versions))).is_none() {
            return false;
        }
        let tags = &[pattern.to_owned()];
        let all = TagSelector {
            tags,
            ..TagSelector::default()
        };
        assert_eq!(all.selects(tag), all.parts(tag).is_some());
        assert!(all.selects(tag) || !TagSelector { versions, ..all }.selects(tag));
        true
    },
};

const UPLOAD_RANGES: Parser = Parser {
    seeds: || samples(&["0-99", "bytes 0-99/100", "bytes=5-5"]),
    check: |input| {
        let Some(range) = accepted(String::from_utf8_lossy(input).parse::<ContentRange>()) else {
            return false;
        };
        let canonical = format!("{}-{}", range.start, range.start + range.length() - 1);
        assert_eq!(canonical.parse(), Ok(range));
        true
    },
};

/// An upload must be able to continue from any state that is accepted.
const HASH_STATES: Parser = Parser {
    seeds: || {
        let state = |algorithm| {
            let mut hasher = Hasher::new(algorithm);
            hasher.update(&[7; 200]);
            hasher.save()
        };
        vec![state(Algorithm::Sha256), state(Algorithm::Sha512)]
    },
    check: |input| {
        let Some(mut whole) = Hasher::restore(input) else {
            return false;
        };
        let mut chunked = Hasher::restore(&whole.save()).expect("a saved state");
        // Long and short updates use different implementations of SHA-256.
        let content = [7; 1500];
        whole.update(&content);
        content.chunks(500).for_each(|chunk| chunked.update(chunk));
        assert_eq!(whole.finish(), chunked.finish());
        true
    },
};

const MANIFESTS: Parser = Parser {
    seeds: manifests,
    check: |body| {
        let Some(manifest) = accepted(Manifest::parse_pushed(body, None)) else {
            return false;
        };
        serde_json::from_slice::<IgnoredAny>(body).expect("a manifest is JSON");
        assert!(manifest.requirements().len() <= body.len() / DIGEST.len());
        let declared = Manifest::parse(body, Some(&manifest.media_type));
        assert_eq!(declared.as_ref(), Ok(&manifest));
        if let Ok(document) = serde_json::from_slice(body) {
            assert_content_is_required(&document, &manifest);
        }
        true
    },
};

/// Garbage collection keeps only the requirements, so they must include all that a client pulls.
fn assert_content_is_required(document: &Value, manifest: &Manifest) {
    let requirements = manifest.requirements();
    let lists = go_fields(document, "LAYERS").chain(go_fields(document, "MANIFESTS"));
    let descriptors = lists.filter_map(Value::as_array).flatten();
    for descriptor in descriptors.chain(go_fields(document, "CONFIG")) {
        for digest in go_fields(descriptor, "DIGEST").filter_map(Value::as_str) {
            let is_required = requirements.iter().any(|it| it.digest.as_str() == digest);
            assert!(is_required, "{digest} is hidden");
        }
    }
}

/// The values that Go, which ignores letter case, reads into the field `name`.
fn go_fields<'a>(object: &'a Value, name: &'a str) -> impl Iterator<Item = &'a Value> {
    let fields = object.as_object().into_iter().flatten();
    fields.filter_map(move |(key, value)| (key.to_uppercase() == name).then_some(value))
}

fn manifests() -> Vec<Vec<u8>> {
    let digest = |content: &str| Algorithm::Sha256.digest(content.as_bytes());
    let blob = |content| json!({"mediaType": "a/b", "digest": digest(content), "size": 7, "urls": ["https://a.test"]});
    let child = json!({
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "digest": DIGEST,
        "size": 7,
        "platform": {"os": "linux", "architecture": "arm64"},
    });
    let image = json!({
        "schemaVersion": 2,
        "mediaType": child["mediaType"],
        "config": blob("config"),
        "layers": [blob("layer")],
        "subject": child,
        "annotations": {"a": "b"},
    });
    let index = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.index.v1+json",
        "artifactType": "a/b",
        "manifests": [child],
    });
    let capitalized = json!({
        "SchemaVersion": 2,
        "MediaType": "application/vnd.docker.distribution.manifest.v2+json",
        "Config": {"Digest": digest("other config"), "Size": -1},
        "Layers": [{"Digest": digest("other layer"), "URLs": null}],
        "MANIFESTS": null,
    });
    samples(&[image, index, capitalized].map(|document| document.to_string()))
}
