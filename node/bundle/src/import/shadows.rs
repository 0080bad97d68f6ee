//! Finds the imported tags that a mirror request does not reach, because another repository answers.

use std::collections::HashMap;

use futures::{StreamExt, TryStreamExt, stream};
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use roadstead_remote::{Client, mirror};

use crate::limits::LOOKUPS_MAX;
use crate::{Error, Row, Status, unthrottled};

/// The digest of each name that an import has set, or would set in a dry run.
type Arrived = HashMap<String, Digest>;

/// Marks the rows of shadowed tags. Their tags have moved, so that deleting the other tag is enough.
pub(crate) async fn mark(
    client: &Client,
    rows: &mut [Row],
    requires_pullable: bool,
) -> Result<(), Error> {
    let arrived: Arrived = rows
        .iter()
        .filter(|row| matches!(row.status, Status::Imported | Status::Unchanged))
        .filter_map(|row| Some((row.name.clone(), row.digest.clone()?)))
        .collect();
    let arrived = &arrived;
    let is_arrived = |row: &&mut Row| arrived.contains_key(&row.name);
    let lookups = stream::iter(rows.iter_mut().filter(is_arrived)).map(|row| async move {
        let other = shadow(client, row, arrived).await;
        other.map(|other| (row, other))
    });
    let mut lookups = lookups.buffered(LOOKUPS_MAX);
    while let Some((row, other)) = lookups.try_next().await? {
        let Some(other) = other else {
            continue;
        };
        let shadowed = format!(
            "shadowed: nodes that use this registry as a mirror get another image from {other}; \
             delete that tag to serve this one"
        );
        row.pull = Some(match &row.pull {
            Some(answer) => format!("{answer}; {shadowed}"),
            None => shadowed,
        });
        if requires_pullable {
            row.status = Status::Failed;
            row.reason = Some("it is pullable only by its full name".to_owned());
        }
    }
    Ok(())
}

/// Returns the tag that a mirror request gets instead, if that has another image.
async fn shadow(client: &Client, row: &Row, arrived: &Arrived) -> Result<Option<String>, Error> {
    let tagged = row.name.split_once(':').filter(|_| !row.name.contains('@'));
    let Some((repository, tag)) = tagged else {
        return Ok(None);
    };
    for preferred in mirror::preferred_to(repository) {
        let name = format!("{preferred}:{tag}");
        let digest = match arrived.get(&name) {
            Some(digest) => Some(digest.clone()),
            None => visible_digest(client, &preferred, tag).await?,
        };
        if digest.is_some() {
            return Ok((digest != row.digest).then_some(name));
        }
    }
    Ok(None)
}

async fn visible_digest(client: &Client, name: &str, tag: &str) -> Result<Option<Digest>, Error> {
    let (Ok(name), Ok(tag)) = (name.parse::<RepositoryName>(), tag.parse::<Tag>()) else {
        return Ok(None);
    };
    let reference = Reference::Tag(tag);
    match unthrottled(|| client.resolve_target(&name, &reference)).await {
        Ok(head) => Ok(Some(head.digest)),
        Err(error) if error.is_transient() => Err(error.into()),
        Err(_) => Ok(None),
    }
}
