//! Names of tail objects. They start with their upload's key, so that listing the key finds them.

use uuid::Uuid;

use crate::error::{Error, Result};
use crate::path::ObjectKey;

/// Separates an upload's key from the unique suffix of a tail.
const INFIX: &str = ".tail-";
const SEGMENT_INFIX: &str = ".part-";

/// Returns a new, unique name for a tail of an upload.
pub(crate) fn name_of_tail(key: &str) -> String {
    format!("{key}{INFIX}{}", Uuid::new_v4().simple())
}

/// Returns the name of a part on a service that stores parts as objects. `id` is a UUID.
pub(crate) fn name_of_segment(key: &str, id: &str) -> String {
    format!("{key}{SEGMENT_INFIX}{id}")
}

/// Returns the key that `name` is a segment of, if it is a segment.
pub(crate) fn segment_owner(name: &str) -> Option<&str> {
    let (key, id) = name.rsplit_once(SEGMENT_INFIX)?;
    Uuid::try_parse(id).is_ok().then_some(key)
}

/// Parses an object name. Returns the key it belongs to and whether it is a tail.
///
/// # Errors
///
/// [`Error::InvalidKey`] if the name does not contain a valid key.
pub(crate) fn parse(name: &str) -> Result<(ObjectKey, bool)> {
    match name.rsplit_once(INFIX) {
        Some((key, own)) if Uuid::try_parse(own).is_ok() => Ok((ObjectKey::parse(key)?, true)),
        _ => Ok((ObjectKey::parse(name)?, false)),
    }
}

/// Rejects a key that would be mistaken for the name of a tail or a segment.
pub(super) fn check(key: &ObjectKey) -> Result<()> {
    match parse(key.as_str()) {
        Ok((_, is_tail)) if is_tail || segment_owner(key.as_str()).is_some() => Err(
            Error::invalid_key(key.as_str(), "the name is reserved for incomplete uploads"),
        ),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tail_names_map_to_their_key_and_are_reserved() {
        let key = ObjectKey::parse("objects/a").unwrap();
        let name = name_of_tail(key.as_str());
        assert_ne!(name, name_of_tail(key.as_str()));
        assert_eq!(parse(&name).unwrap(), (key.clone(), true));
        assert!(check(&ObjectKey::parse(&name).unwrap()).is_err());
        let near = ObjectKey::parse("objects/a.tail-x").unwrap();
        assert_eq!(parse(near.as_str()).unwrap(), (near.clone(), false));
        check(&near).unwrap();
        check(&key).unwrap();
    }
}
