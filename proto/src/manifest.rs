//! Parsing of OCI image manifests and indexes, and of Docker schema 2 manifests and lists.
//!
//! The registry stores and serves the original bytes. This module extracts the fields that the
//! registry needs, once, when the manifest is pushed.
//! <https://github.com/opencontainers/image-spec/blob/main/manifest.md>

mod spelling;

use std::collections::BTreeMap;

use serde::de::{Error as _, IgnoredAny};
use serde::{Deserialize, Deserializer};

use crate::descriptor::{Platform, annotations, null_as_default};
use crate::digest::shorten;
use crate::limits::{ANNOTATIONS_MAX, DESCRIPTORS_MAX, NESTING_MAX, VALUES_MAX};
use crate::media_type::{
    DOCKER_MANIFEST, DOCKER_MANIFEST_LIST, MANIFESTS, OCI_IMAGE_INDEX, OCI_IMAGE_MANIFEST,
};
use crate::{Descriptor, Digest, MediaType};

/// A parsed manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// The media type, which is one of [`MANIFESTS`].
    pub media_type: MediaType,
    /// The content that the manifest references.
    pub content: Content,
    /// The manifest that this one refers to. It need not exist.
    pub subject: Option<Descriptor>,
    /// The artifact type as the referrers API reports it: the manifest's `artifactType`, or else
    /// the config's media type.
    pub artifact_type: Option<String>,
    /// The manifest's annotations.
    pub annotations: BTreeMap<String, String>,
}

/// The content that a manifest references.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    /// An image or artifact: a config and layers, all of them blobs.
    Image {
        /// The configuration blob.
        config: Descriptor,
        /// The layers, lowest first.
        layers: Vec<Descriptor>,
    },
    /// An index or list of manifests.
    Index {
        /// The index's entries.
        manifests: Vec<Descriptor>,
    },
}

/// The reason why a manifest is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// The body is not JSON, or lacks the structure that its media type requires.
    #[error("cannot parse the manifest: {0}")]
    Malformed(String),
    /// The JSON is nested deeper than [`NESTING_MAX`].
    #[error("the manifest is nested more than {NESTING_MAX} levels deep")]
    TooDeep,
    /// The manifest has more than [`DESCRIPTORS_MAX`] descriptors.
    #[error("the manifest has {0} descriptors; the limit is {DESCRIPTORS_MAX}")]
    TooManyDescriptors(usize),
    /// A pushed manifest has more than [`ANNOTATIONS_MAX`] annotations of its own.
    #[error("the manifest has {0} annotations; the limit is {ANNOTATIONS_MAX}")]
    TooManyAnnotations(usize),
    /// A pushed manifest has more than [`VALUES_MAX`] JSON values.
    #[error("the manifest has {0} annotations and other JSON values; the limit is {VALUES_MAX}")]
    TooManyValues(usize),
    /// The media type is not a supported manifest type.
    #[error(
        "manifests of type `{0}` are not supported; use an OCI image manifest or index, or a \
         Docker schema 2 manifest or manifest list"
    )]
    UnsupportedMediaType(String),
    /// The `Content-Type` header and the manifest's `mediaType` field differ.
    #[error("the Content-Type is `{header}` but the mediaType in the manifest is `{body}`")]
    MediaTypeMismatch {
        /// The request's `Content-Type`.
        header: String,
        /// The manifest's `mediaType`.
        body: String,
    },
    /// The manifest has a field of another manifest type, so clients could interpret it in two
    /// ways.
    #[error("the manifest is ambiguous: its media type does not allow `{0}`")]
    Ambiguous(&'static str),
    /// A field that the media type requires is missing.
    #[error("the manifest has no `{0}`")]
    Missing(&'static str),
}

/// Content that must exist before a manifest may be stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Requirement<'a> {
    /// The digest of the content.
    pub digest: &'a Digest,
    /// Whether the content is a manifest rather than a blob.
    pub is_manifest: bool,
    /// Whether the content is an index entry. An entry may also be a blob: BuildKit stores its
    /// cache as an index of layers.
    pub is_child: bool,
    /// Whether the content may be stored elsewhere, so that it need not exist in this registry.
    pub is_optional: bool,
    /// The platform of an index entry.
    pub platform: Option<&'a Platform>,
}

impl<'a> Requirement<'a> {
    fn of_blob(descriptor: &'a Descriptor) -> Self {
        Self {
            digest: &descriptor.digest,
            is_manifest: false,
            is_child: false,
            is_optional: descriptor.media_type.is_non_distributable(),
            platform: None,
        }
    }
}

/// The fields of all manifest types. Go matches field names case-insensitively, so some tools
/// capitalize them.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    #[serde(alias = "SchemaVersion")]
    schema_version: Option<u64>,
    #[serde(alias = "MediaType", default, deserialize_with = "own_media_type")]
    media_type: Option<MediaType>,
    #[serde(alias = "Config")]
    config: Option<Descriptor>,
    #[serde(alias = "Layers")]
    layers: Option<Vec<Descriptor>>,
    #[serde(alias = "Manifests")]
    manifests: Option<Vec<Descriptor>>,
    // Present only in schema 1, which must not be accepted as another type.
    fs_layers: Option<IgnoredAny>,
    subject: Option<Descriptor>,
    artifact_type: Option<String>,
    #[serde(default, deserialize_with = "annotations")]
    annotations: BTreeMap<String, String>,
}

/// Deserializes a manifest's `mediaType`. An empty string counts as absent.
fn own_media_type<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<MediaType>, D::Error> {
    let text: String = null_as_default(deserializer)?;
    (!text.is_empty())
        .then(|| text.parse().map_err(D::Error::custom))
        .transpose()
}

impl Manifest {
    /// Parses `body`. `declared` is the request's `Content-Type`, if it had one.
    ///
    /// # Errors
    /// Returns a [`ManifestError`] if the body is not a valid manifest. The body is treated as
    /// untrusted.
    pub fn parse(body: &[u8], declared: Option<&MediaType>) -> Result<Self, ManifestError> {
        if measure(body).depth > NESTING_MAX {
            return Err(ManifestError::TooDeep);
        }
        if let Some(declared) = declared
            && !MANIFESTS.contains(&declared.as_str())
        {
            return Err(ManifestError::UnsupportedMediaType(shorten(
                declared.as_str(),
            )));
        }
        let document: Document = serde_json::from_slice(body)
            .map_err(|error| ManifestError::Malformed(shorten(&error.to_string())))?;
        let media_type = document.media_type(declared)?;
        if document.schema_version != Some(2) {
            return Err(ManifestError::Malformed(
                "`schemaVersion` must be 2".to_owned(),
            ));
        }
        if document.layers.is_none() && document.manifests.is_none() {
            spelling::check_lists(body)?;
        }
        document.into_manifest(media_type)
    }

    /// Parses a manifest that is being pushed. Use [`Self::parse`] for stored manifests, which
    /// earlier releases checked less strictly.
    ///
    /// # Errors
    /// Like [`Self::parse_unambiguous`], and also if it has too many annotations or other values.
    pub fn parse_pushed(body: &[u8], declared: Option<&MediaType>) -> Result<Self, ManifestError> {
        let values = measure(body).values;
        if values > VALUES_MAX {
            return Err(ManifestError::TooManyValues(values));
        }
        let manifest = Self::parse_unambiguous(body, declared)?;
        match manifest.annotations.len() {
            ..=ANNOTATIONS_MAX => Ok(manifest),
            count => Err(ManifestError::TooManyAnnotations(count)),
        }
    }

    /// Parses a manifest that every client reads alike.
    ///
    /// # Errors
    /// Like [`Self::parse`], and also if clients could read other content from it than the
    /// registry, because a field appears in another letter case.
    pub fn parse_unambiguous(
        body: &[u8],
        declared: Option<&MediaType>,
    ) -> Result<Self, ManifestError> {
        let manifest = Self::parse(body, declared)?;
        spelling::check_all(body)?;
        Ok(manifest)
    }

    /// Returns all referenced content in order, including duplicates but excluding the subject.
    pub fn requirements(&self) -> Vec<Requirement<'_>> {
        match &self.content {
            Content::Image { config, layers } => std::iter::once(config)
                .chain(layers)
                .map(Requirement::of_blob)
                .collect(),
            Content::Index { manifests } => manifests
                .iter()
                .map(|child| Requirement {
                    digest: &child.digest,
                    is_manifest: child.media_type.as_str().is_empty()
                        || MANIFESTS.contains(&child.media_type.as_str()),
                    is_child: true,
                    is_optional: false,
                    platform: child.platform.as_ref(),
                })
                .collect(),
        }
    }

    /// Returns the layers, which are the only descriptors that may have `urls`. An index has none.
    pub fn layers(&self) -> &[Descriptor] {
        match &self.content {
            Content::Image { layers, .. } => layers,
            Content::Index { .. } => &[],
        }
    }
}

impl Document {
    /// Determines the media type, on which the header and the body must agree.
    fn media_type(&self, declared: Option<&MediaType>) -> Result<MediaType, ManifestError> {
        let sniffed = if self.manifests.is_some() {
            OCI_IMAGE_INDEX
        } else {
            OCI_IMAGE_MANIFEST
        };
        let media_type = match (declared, &self.media_type) {
            (Some(header), Some(body)) if header != body => {
                return Err(ManifestError::MediaTypeMismatch {
                    header: header.to_string(),
                    body: shorten(body.as_str()),
                });
            }
            // Docker manifests must declare their own type. Otherwise the same bytes could have two
            // types, and the first push would decide for all later ones.
            (Some(header), None)
                if matches!(header.as_str(), DOCKER_MANIFEST | DOCKER_MANIFEST_LIST) =>
            {
                return Err(ManifestError::Missing("mediaType"));
            }
            (_, Some(media_type)) | (Some(media_type), None) => media_type.clone(),
            (None, None) => sniffed
                .parse()
                .map_err(|_| ManifestError::UnsupportedMediaType(sniffed.to_owned()))?,
        };
        if MANIFESTS.contains(&media_type.as_str()) {
            Ok(media_type)
        } else {
            Err(ManifestError::UnsupportedMediaType(shorten(
                media_type.as_str(),
            )))
        }
    }

    fn into_manifest(self, media_type: MediaType) -> Result<Manifest, ManifestError> {
        if self.fs_layers.is_some() {
            return Err(ManifestError::Ambiguous("fsLayers"));
        }
        let lists = [&self.layers, &self.manifests].into_iter().flatten();
        let descriptors = lists.map(Vec::len).sum();
        if descriptors > DESCRIPTORS_MAX {
            return Err(ManifestError::TooManyDescriptors(descriptors));
        }
        let mut artifact_type = self.artifact_type;
        let content = match media_type.as_str() {
            OCI_IMAGE_MANIFEST | DOCKER_MANIFEST => {
                if self.manifests.is_some() {
                    return Err(ManifestError::Ambiguous("manifests"));
                }
                let config = self.config.ok_or(ManifestError::Missing("config"))?;
                // Referrers: "if the artifactType is empty or missing in the image manifest, the
                // value of artifactType MUST be set to the config descriptor mediaType value".
                if artifact_type.as_deref().unwrap_or_default().is_empty() {
                    artifact_type = Some(config.media_type.to_string());
                }
                let layers = self.layers.unwrap_or_default();
                Content::Image { config, layers }
            }
            OCI_IMAGE_INDEX | DOCKER_MANIFEST_LIST => {
                if self.layers.is_some() {
                    return Err(ManifestError::Ambiguous("layers"));
                }
                if self.config.is_some() {
                    return Err(ManifestError::Ambiguous("config"));
                }
                let manifests = self.manifests.unwrap_or_default();
                Content::Index { manifests }
            }
            other => return Err(ManifestError::UnsupportedMediaType(other.to_owned())),
        };
        Ok(Manifest {
            media_type,
            content,
            subject: self.subject,
            artifact_type: artifact_type.filter(|text| !text.is_empty()),
            annotations: self.annotations,
        })
    }
}

#[derive(Default)]
struct Shape {
    /// The maximum nesting depth of objects and arrays.
    depth: usize,
    /// The number of their members. An empty one counts as having one.
    values: usize,
}

/// Measures JSON without allocating. The input need not be valid.
fn measure(body: &[u8]) -> Shape {
    let (mut shape, mut depth) = (Shape::default(), 0usize);
    let (mut in_string, mut escaped) = (false, false);
    for byte in body {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_string => escaped = true,
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'{' | b'[' => {
                depth += 1;
                shape.depth = shape.depth.max(depth);
                shape.values += 1;
            }
            b',' => shape.values += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    shape
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEX: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

    fn descriptor(media_type: &str) -> String {
        format!(r#"{{"mediaType":"{media_type}","digest":"sha256:{HEX}","size":0}}"#)
    }

    fn image(extra: &str) -> String {
        let config = descriptor("application/vnd.oci.image.config.v1+json");
        format!(r#"{{"schemaVersion":2,"config":{config},"layers":[]{extra}}}"#)
    }

    fn parse(body: &str, declared: Option<&str>) -> Result<Manifest, ManifestError> {
        let declared = declared.map(|text| text.parse::<MediaType>().unwrap());
        Manifest::parse(body.as_bytes(), declared.as_ref())
    }

    #[test]
    fn reads_all_four_types() {
        let child = descriptor(OCI_IMAGE_MANIFEST);
        let index = format!(r#"{{"schemaVersion":2,"manifests":[{child}]}}"#);
        for (media_type, body, requirements) in [
            (OCI_IMAGE_MANIFEST, image(""), 1),
            (DOCKER_MANIFEST, image(""), 1),
            (OCI_IMAGE_INDEX, index.clone(), 1),
            (DOCKER_MANIFEST_LIST, index, 1),
        ] {
            let typed = format!(r#"{{"mediaType":"{media_type}","#);
            let typed = body.replacen('{', &typed, 1);
            let manifest = parse(&typed, Some(media_type)).expect(media_type);
            let is_docker = media_type.contains("docker");
            assert_eq!(parse(&body, Some(media_type)).is_err(), is_docker);
            assert_eq!(manifest.media_type.as_str(), media_type);
            assert_eq!(manifest.requirements().len(), requirements);
        }
    }

    #[test]
    fn infers_the_media_type_if_none_is_declared() {
        let manifest = parse(&image(""), None).unwrap();
        assert_eq!(manifest.media_type.as_str(), OCI_IMAGE_MANIFEST);
        let manifest = parse(r#"{"schemaVersion":2,"manifests":null}"#, None);
        assert!(manifest.is_err(), "null is neither an index nor an image");
        let manifest = parse(r#"{"schemaVersion":2,"manifests":[]}"#, None).unwrap();
        assert_eq!(manifest.media_type.as_str(), OCI_IMAGE_INDEX);
    }

    #[test]
    fn artifact_type_defaults_to_the_config_media_type() {
        let config = Some("application/vnd.oci.image.config.v1+json".to_owned());
        for (extra, expected) in [
            ("", config.clone()),
            (r#","artifactType":"""#, config),
            (r#","artifactType":"a/b""#, Some("a/b".to_owned())),
        ] {
            assert_eq!(
                parse(&image(extra), None).unwrap().artifact_type,
                expected,
                "{extra}"
            );
        }
    }

    #[test]
    fn accepts_null_where_go_writes_it() {
        let manifest = parse(&image(r#","annotations":null,"subject":null"#), None).unwrap();
        assert!(manifest.annotations.is_empty() && manifest.subject.is_none());
        // BuildKit writes `null` for an image without layers.
        let manifest = parse(&image("").replace("[]", "null"), Some(OCI_IMAGE_MANIFEST)).unwrap();
        assert!(manifest.layers().is_empty());
        let index = r#"{"schemaVersion":2,"manifests":null}"#;
        let index = parse(index, Some(OCI_IMAGE_INDEX)).unwrap();
        assert!(index.requirements().is_empty());
    }

    /// BuildKit pushes its cache as an index of blobs.
    #[test]
    fn an_index_may_reference_blobs() {
        let layer = descriptor("application/vnd.oci.image.layer.v1.tar+gzip");
        let child = descriptor(OCI_IMAGE_MANIFEST);
        let index = format!(r#"{{"schemaVersion":2,"manifests":[{layer},{child}]}}"#);
        let index = parse(&index, Some(OCI_IMAGE_INDEX)).unwrap();
        let kinds = index.requirements();
        let kinds: Vec<_> = kinds.iter().map(|content| content.is_manifest).collect();
        assert_eq!(kinds, [false, true]);
    }

    #[test]
    fn rejects_invalid_manifests() {
        let config = descriptor("a/b");
        let huge = config.replace(r#""size":0"#, r#""size":9223372036854775808"#);
        let negative = config.replace(r#""size":0"#, r#""size":-2"#);
        let deep = format!("{}{}", "[".repeat(10_000), "]".repeat(10_000));
        let many = vec![config.clone(); DESCRIPTORS_MAX + 1].join(",");
        let oci = Some(OCI_IMAGE_MANIFEST);
        for (name, body, declared) in [
            ("empty", String::new(), oci),
            ("not JSON", "<html>".to_owned(), oci),
            ("not an object", "[]".to_owned(), oci),
            ("trailing text", format!("{}x", image("")), oci),
            (
                "no schema version",
                format!(r#"{{"config":{config},"layers":[]}}"#),
                oci,
            ),
            (
                "schema 1",
                r#"{"schemaVersion":1,"fsLayers":[]}"#.to_owned(),
                None,
            ),
            (
                "schema 1 by type",
                image(""),
                Some("application/vnd.docker.distribution.manifest.v1+prettyjws"),
            ),
            ("other type", image(""), Some("text/plain")),
            (
                "contradiction",
                image(r#","mediaType":"application/vnd.docker.distribution.manifest.v2+json""#),
                oci,
            ),
            ("both", image(r#","manifests":[]"#), oci),
            ("index with layers", image(""), Some(OCI_IMAGE_INDEX)),
            (
                "no config",
                r#"{"schemaVersion":2,"layers":[]}"#.to_owned(),
                oci,
            ),
            (
                "hidden layers",
                format!(r#"{{"schemaVersion":2,"config":{config},"LAYERS":[{config}]}}"#),
                oci,
            ),
            (
                "huge size",
                format!(r#"{{"schemaVersion":2,"config":{huge},"layers":[]}}"#),
                oci,
            ),
            (
                "negative size",
                format!(r#"{{"schemaVersion":2,"config":{negative},"layers":[]}}"#),
                oci,
            ),
            ("field twice", image(r#","layers":[]"#), oci),
            ("deep", image(&format!(r#","x":{deep}"#)), oci),
            (
                "many",
                format!(r#"{{"schemaVersion":2,"config":{config},"layers":[{many}]}}"#),
                oci,
            ),
        ] {
            let error = parse(&body, declared).expect_err(name).to_string();
            assert!(error.len() < 400, "{name}: {error}");
        }
    }

    #[test]
    fn only_a_push_is_limited_in_annotations_and_values() {
        let annotated = |count: usize| {
            let pairs = Vec::from_iter((0..count).map(|key| format!(r#""{key}":",""#)));
            image(&format!(r#","annotations":{{{}}}"#, pairs.join(",")))
        };
        assert!(Manifest::parse_pushed(annotated(ANNOTATIONS_MAX).as_bytes(), None).is_ok());
        let unknown_field = image(&format!(r#","x":[{}0]"#, "0,".repeat(VALUES_MAX)));
        for (body, limit) in [
            (annotated(ANNOTATIONS_MAX + 1), ANNOTATIONS_MAX),
            (annotated(VALUES_MAX), VALUES_MAX),
            (unknown_field, VALUES_MAX),
        ] {
            let error = Manifest::parse_pushed(body.as_bytes(), None).unwrap_err();
            assert!(error.to_string().ends_with(&format!("limit is {limit}")));
            assert!(Manifest::parse_unambiguous(body.as_bytes(), None).is_ok());
        }
    }

    #[test]
    fn brackets_in_strings_are_not_nesting() {
        assert_eq!(measure(br#"{"a":"[[[[\"[["}"#).depth, 1);
        assert_eq!(measure(br"[[]]]]][").depth, 2);
    }
}
