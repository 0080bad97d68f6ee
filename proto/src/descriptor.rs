//! Descriptors, with which a manifest references content.
//!
//! <https://github.com/opencontainers/image-spec/blob/main/descriptor.md>

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};

use crate::{Digest, MediaType};

/// A reference to content in a manifest or index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    /// The type of the content. It may be empty or lack the form `type/subtype`.
    #[serde(
        alias = "MediaType",
        default = "MediaType::unspecified",
        deserialize_with = "any_media_type"
    )]
    pub media_type: MediaType,
    /// The digest of the content.
    #[serde(alias = "Digest")]
    pub digest: Digest,
    /// The size in bytes, or 0 if the field is absent or -1, which some tools write for "unknown".
    #[serde(alias = "Size", default, deserialize_with = "signed_size")]
    pub size: u64,
    /// Alternative URLs from which the content may be downloaded.
    #[serde(
        default,
        deserialize_with = "null_as_default",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub urls: Vec<String>,
    /// Arbitrary key-value metadata.
    #[serde(
        default,
        deserialize_with = "annotations",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    pub annotations: BTreeMap<String, String>,
    /// The platform of an index entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<Platform>,
    /// The type of an artifact, in an index entry or a referrers response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifact_type: Option<String>,
}

/// The fields of an index entry's platform that validation uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Platform {
    /// The CPU architecture, such as `amd64` or `arm64`.
    #[serde(default, deserialize_with = "null_as_default")]
    pub architecture: String,
    /// The operating system, such as `linux` or `windows`.
    #[serde(default, deserialize_with = "null_as_default")]
    pub os: String,
}

/// Deserializes `null` as the default value, because Go encodes an absent list or map as `null`.
pub(crate) fn null_as_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// Deserializes annotations. A `null` value becomes an empty string, as it does in Go.
pub(crate) fn annotations<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    let map: BTreeMap<String, Option<String>> = null_as_default(deserializer)?;
    Ok(map
        .into_iter()
        .map(|(key, value)| (key, value.unwrap_or_default()))
        .collect())
}

fn any_media_type<'de, D: Deserializer<'de>>(deserializer: D) -> Result<MediaType, D::Error> {
    let text: String = null_as_default(deserializer)?;
    MediaType::lenient(&text).map_err(serde::de::Error::custom)
}

fn signed_size<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    match null_as_default::<_, i64>(deserializer)? {
        -1 => Ok(0),
        size => u64::try_from(size).map_err(|_| serde::de::Error::custom("size is negative")),
    }
}
