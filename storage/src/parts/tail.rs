//! How tails are named: after the key of their upload, so that they are found with it.

use uuid::Uuid;

use crate::error::{Error, Result};
use crate::path::ObjectKey;

/// Stands between the key of an upload and what makes the name of one tail its own.
const INFIX: &str = ".tail-";
const SEGMENT_INFIX: &str = ".part-";

/// A fresh name for a tail of an upload.
pub(crate) fn name_of_tail(key: &str) -> String {
    format!("{key}{INFIX}{}", Uuid::new_v4().simple())
}

/// The name of a part, where the service stores parts as objects. `id` is a UUID.
pub(crate) fn name_of_segment(key: &str, id: &str) -> String {
    format!("{key}{SEGMENT_INFIX}{id}")
}

/// The key that `name` is a segment of, if it is one.
pub(crate) fn segment_owner(name: &str) -> Option<&str> {
    let (key, id) = name.rsplit_once(SEGMENT_INFIX)?;
    Uuid::try_parse(id).is_ok().then_some(key)
}

/// What a name stands for: a key, and whether it is that of a tail.
///
/// # Errors
///
/// [`Error::InvalidKey`].
pub(crate) fn parse(name: &str) -> Result<(ObjectKey, bool)> {
    match name.rsplit_once(INFIX) {
        Some((key, own)) if Uuid::try_parse(own).is_ok() => Ok((ObjectKey::parse(key)?, true)),
        _ => Ok((ObjectKey::parse(name)?, false)),
    }
}

/// Refuses a key that would be taken for the name of a tail or a segment.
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
    fn tails_lead_to_their_upload_and_are_no_keys() {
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
