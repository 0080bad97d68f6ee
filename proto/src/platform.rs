//! Platform names such as `linux/arm/v7`, and the manifests of an index that belong to each.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use crate::Digest;
use crate::limits::VARIANT_CHARS_MAX;

/// The values of Go's `GOOS` and `GOARCH` that images use. The OCI specification recommends them.
const SYSTEMS: &str =
    "linux windows darwin freebsd netbsd openbsd illumos solaris aix android wasi wasip1";
const ARCHITECTURES: &str =
    "amd64 arm64 arm 386 ppc64le ppc64 s390x riscv64 loong64 mips mipsle mips64 mips64le wasm";

/// BuildKit's annotation that ties an attestation to the manifest of its platform.
pub const ATTESTED: &str = "vnd.docker.reference.digest";

/// The artifact type of BuildKit's attestations, if they are also referrers.
pub const ATTESTATION: &str = "application/vnd.docker.attestation.manifest.v1+json";

/// A set of platform names.
pub type Names = BTreeSet<String>;

/// Why a text is not the name of a platform.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlatformError {
    /// It does not have two or three parts, or its variant is malformed.
    #[error("expected OS/ARCHITECTURE[/VARIANT], such as linux/amd64")]
    Malformed,
    /// The first part is unknown.
    #[error("expected one of these operating systems: {}", SYSTEMS.replace(' ', ", "))]
    System,
    /// The second part is unknown.
    #[error("expected one of these architectures: {}", ARCHITECTURES.replace(' ', ", "))]
    Architecture,
}

/// Returns the name of a platform. A misspelled one would select nothing, so it must be known.
///
/// # Errors
/// Returns the first part that is wrong.
pub fn parse(text: &str) -> Result<String, PlatformError> {
    let is_among = |known: &str, part: &str| known.split(' ').any(|it| it == part);
    let is_variant = |part: &str| {
        (1..=VARIANT_CHARS_MAX).contains(&part.len())
            && part
                .bytes()
                .all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'.'))
    };
    match Vec::from_iter(text.split('/'))[..] {
        [_] | [_, _, _, _, ..] => Err(PlatformError::Malformed),
        [_, _, variant] if !is_variant(variant) => Err(PlatformError::Malformed),
        [system, ..] if !is_among(SYSTEMS, system) => Err(PlatformError::System),
        [_, architecture, ..] if !is_among(ARCHITECTURES, architecture) => {
            Err(PlatformError::Architecture)
        }
        _ => Ok(text.to_owned()),
    }
}

/// Returns whether a filter selects a platform. An empty filter selects all, and a name without a
/// variant matches every variant.
pub fn selects(filter: &[String], platform: &str) -> bool {
    let matches = |wanted: &String| {
        let mut parts = wanted.split('/').zip(platform.split('/'));
        parts.all(|(wanted, found)| wanted == found)
    };
    filter.is_empty() || filter.iter().any(matches)
}

/// Splits names that [`join`] has joined.
pub fn split(text: &str) -> Names {
    text.split(',').map(|it| it.trim().to_owned()).collect()
}

/// Joins names for a header, a row or a message.
pub fn join(names: &Names) -> String {
    Vec::from_iter(names.iter().map(String::as_str)).join(", ")
}

#[derive(Deserialize)]
struct Index {
    manifests: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    digest: Digest,
    platform: Option<Fields>,
    annotations: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
struct Fields {
    os: Option<String>,
    architecture: Option<String>,
    variant: Option<String>,
}

impl Fields {
    fn name(&self) -> Option<String> {
        let name = format!("{}/{}", self.os.as_ref()?, self.architecture.as_ref()?);
        match self.variant.as_deref().unwrap_or_default() {
            "" => parse(&name).ok(),
            variant => parse(&format!("{name}/{variant}")).ok(),
        }
    }
}

impl Entry {
    fn name(&self) -> Option<String> {
        self.platform.as_ref()?.name()
    }

    fn attested(&self) -> Option<Digest> {
        self.annotations.as_ref()?.get(ATTESTED)?.parse().ok()
    }
}

/// Returns whether an image config names a platform that a filter does not select, or is that of an
/// attestation, which only its index ties to a platform.
pub fn excludes_config(filter: &[String], config: &[u8]) -> bool {
    let Ok(fields) = serde_json::from_slice::<Fields>(config) else {
        return false;
    };
    let is_attestation =
        [&fields.os, &fields.architecture].map(Option::as_deref) == [Some("unknown"); 2];
    is_attestation || fields.name().is_some_and(|name| !selects(filter, &name))
}

/// Returns the entries of an index that only unwanted platforms need, with the names of those.
///
/// An attestation belongs to the platform that it describes. Any client may need an entry without a
/// known platform, so that is never returned.
pub fn unwanted_entries(index: &[u8], is_wanted: impl Fn(&str) -> bool) -> BTreeMap<Digest, Names> {
    let Ok(Index { manifests }) = serde_json::from_slice(index) else {
        return BTreeMap::new();
    };
    let mut own = BTreeMap::<_, Names>::new();
    for entry in &manifests {
        own.entry(&entry.digest).or_default().extend(entry.name());
    }
    let (mut unwanted, mut needed) = (BTreeMap::<_, Names>::new(), BTreeSet::new());
    for entry in &manifests {
        let names = match entry.name() {
            Some(name) => Names::from([name]),
            None => (entry.attested())
                .and_then(|image| own.get(&image).cloned())
                .unwrap_or_default(),
        };
        if names.is_empty() || names.iter().any(|name| is_wanted(name)) {
            needed.insert(&entry.digest);
        }
        unwanted
            .entry(entry.digest.clone())
            .or_default()
            .extend(names);
    }
    unwanted.retain(|digest, _| !needed.contains(digest));
    unwanted
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::Algorithm;

    fn digest(name: &str) -> Digest {
        Algorithm::Sha256.digest(name.as_bytes())
    }

    fn entry(name: &str, platform: &str) -> Value {
        let fields = ["os", "architecture", "variant"].into_iter();
        let fields = BTreeMap::from_iter(fields.zip(platform.split('/')));
        json!({ "digest": digest(name), "platform": fields })
    }

    fn attestation(name: &str, image: &str) -> Value {
        let mut entry = entry(name, "unknown/unknown");
        entry["annotations"] = json!({ ATTESTED: digest(image) });
        entry
    }

    #[track_caller]
    fn assert_omits(entries: &[Value], filter: &str, expected: &[(&str, &str)]) {
        let index = json!({ "manifests": entries }).to_string();
        let filter = Vec::from_iter(split(filter));
        let found = unwanted_entries(index.as_bytes(), |name| selects(&filter, name));
        let expected = expected.iter().map(|it| (digest(it.0), split(it.1)));
        assert_eq!(found, expected.collect());
    }

    #[test]
    fn a_name_has_a_known_system_and_architecture() {
        for name in [
            "linux/amd64",
            "windows/amd64",
            "linux/arm/v7",
            "linux/arm64/v8.2",
        ] {
            assert_eq!(parse(name).as_deref(), Ok(name));
        }
        for (name, error) in [
            ("", PlatformError::Malformed),
            ("amd64", PlatformError::Malformed),
            ("linux/arm/", PlatformError::Malformed),
            ("linux/arm/v7/x", PlatformError::Malformed),
            ("linux/amd64,linux/arm64", PlatformError::Architecture),
            ("Linux/amd64", PlatformError::System),
            ("unknown/unknown", PlatformError::System),
            ("linux/x86_64", PlatformError::Architecture),
        ] {
            assert_eq!(parse(name), Err(error), "{name}");
        }
    }

    #[test]
    fn variants_differ_only_if_both_names_have_one() {
        for (wanted, platform, is_selected) in [
            ("linux/arm", "linux/arm/v6", true),
            ("linux/arm64/v8", "linux/arm64", true),
            ("linux/arm/v7", "linux/arm/v6", false),
            ("linux/arm", "linux/arm64", false),
            ("linux/amd64", "windows/amd64", false),
        ] {
            assert_eq!(selects(&[wanted.to_owned()], platform), is_selected);
        }
        assert!(selects(&[], "linux/s390x"));
    }

    #[test]
    fn a_config_is_excluded_only_if_it_names_another_platform_or_an_attestation() {
        for (config, is_excluded) in [
            (r#"{"os":"linux","architecture":"amd64"}"#, false),
            (r#"{"os":"linux","architecture":"arm64"}"#, true),
            (r#"{"os":"unknown","architecture":"unknown"}"#, true),
            (r#"{"name":"chart"}"#, false),
            ("not JSON", false),
        ] {
            let filter = ["linux/amd64".to_owned()];
            assert_eq!(
                excludes_config(&filter, config.as_bytes()),
                is_excluded,
                "{config}"
            );
        }
    }

    #[test]
    fn an_attestation_follows_its_platform() {
        let entries = [
            attestation("of arm", "arm"),
            entry("amd", "linux/amd64"),
            entry("arm", "linux/arm64"),
            attestation("of amd", "amd"),
        ];
        let arm = [("arm", "linux/arm64"), ("of arm", "linux/arm64")];
        assert_omits(&entries, "linux/amd64", &arm);
        assert_omits(&entries, "linux/amd64, linux/arm64", &[]);
    }

    #[test]
    fn a_manifest_of_several_platforms_stays_if_one_is_wanted() {
        let entries = [
            entry("arm", "linux/arm/v6"),
            entry("arm", "linux/arm/v7"),
            attestation("of arm", "arm"),
        ];
        assert_omits(&entries, "linux/arm/v7", &[]);
        let both = "linux/arm/v6, linux/arm/v7";
        assert_omits(&entries, "linux/amd64", &[("arm", both), ("of arm", both)]);
    }

    #[test]
    fn what_has_no_known_platform_stays() {
        let entries = [
            json!({ "digest": digest("nested") }),
            entry("odd", "linux/x86_64"),
            entry("artifact", "unknown/unknown"),
            attestation("of odd", "odd"),
            attestation("of nothing", "absent"),
            entry("twice", "linux/arm64"),
            json!({ "digest": digest("twice"), "platform": null }),
        ];
        assert_omits(&entries, "linux/amd64", &[]);
        assert!(unwanted_entries(b"{}", |_| false).is_empty());
    }
}
