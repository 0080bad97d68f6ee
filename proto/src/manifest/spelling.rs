//! Finds fields that a client would read but the registry would not.
//!
//! Go matches field names in any letter case, and the last match wins. A second spelling could name
//! content that the registry considers unreferenced and collects, or URLs that it did not check.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::ManifestError;
use crate::digest::shorten;

/// The fields of an object. The value is `None` for null.
type Fields = BTreeMap<String, Option<IgnoredAny>>;

/// A field that decides what a client pulls.
struct Field {
    /// The spellings that the registry reads, starting with the standard one.
    names: &'static [&'static str],
    /// Null empties a list in Go, so it hides nothing. It leaves other values as they were.
    is_list: bool,
}

const fn single(names: &'static [&'static str]) -> Field {
    Field {
        names,
        is_list: false,
    }
}

const fn list(names: &'static [&'static str]) -> Field {
    Field {
        names,
        is_list: true,
    }
}

const MEDIA_TYPE: Field = single(&["mediaType", "MediaType"]);
const LAYERS: Field = list(&["layers", "Layers"]);
const MANIFESTS: Field = list(&["manifests", "Manifests"]);

#[derive(Deserialize)]
struct Descriptors {
    #[serde(alias = "Config")]
    config: Option<Fields>,
    #[serde(alias = "Layers")]
    layers: Option<Vec<Fields>>,
    #[serde(alias = "Manifests")]
    manifests: Option<Vec<Fields>>,
}

/// Rejects another spelling of the list of layers or manifests.
pub(super) fn check_lists(body: &[u8]) -> Result<(), ManifestError> {
    check(&read(body)?, &[LAYERS, MANIFESTS])
}

/// Rejects another spelling of any field that decides what a client pulls.
pub(super) fn check_all(body: &[u8]) -> Result<(), ManifestError> {
    const TOP_LEVEL: &[Field] = &[MEDIA_TYPE, single(&["config", "Config"]), LAYERS, MANIFESTS];
    const DESCRIPTOR: &[Field] = &[MEDIA_TYPE, single(&["digest", "Digest"]), list(&["urls"])];
    check(&read(body)?, TOP_LEVEL)?;
    let found: Descriptors = read(body)?;
    let listed = found.layers.iter().chain(&found.manifests).flatten();
    listed
        .chain(&found.config)
        .try_for_each(|fields| check(fields, DESCRIPTOR))
}

fn read<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, ManifestError> {
    serde_json::from_slice(body)
        .map_err(|error| ManifestError::Malformed(shorten(&error.to_string())))
}

fn check(found: &Fields, fields: &[Field]) -> Result<(), ManifestError> {
    for (name, value) in found {
        // Go also folds U+017F to `s`, as `to_uppercase` does.
        let folded = name.to_uppercase();
        let field = fields
            .iter()
            .find(|field| field.names[0].eq_ignore_ascii_case(&folded));
        if let Some(field) = field
            && !field.names.contains(&name.as_str())
            && (value.is_some() || !field.is_list)
        {
            let standard = field.names[0];
            return Err(ManifestError::Malformed(format!(
                "`{name}` must be written `{standard}`"
            )));
        }
    }
    Ok(())
}
