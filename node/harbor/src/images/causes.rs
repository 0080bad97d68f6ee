//! Reports each difference with its cause, for which the lists do not always suffice.

use std::collections::HashMap;

use roadstead_client::error::CliError;
use roadstead_proto::digest_tag::lists_signatures;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_remote::Client;
use roadstead_remote::image::Signatures;
use roadstead_replication::copy::copier::{Error, Site};

use super::Run;
use crate::api::Project;
use crate::comparison::{Comparison, Difference, State};
use crate::findings::Kind;
use crate::limits::DIAGNOSED_MAX;
use crate::source;
use crate::source::Source;

/// The switches of a project's Deployment security.
const GATES: [&str; 3] = [
    "enable_content_trust_cosign",
    "enable_content_trust",
    "prevent_vul",
];

const EXPIRED: &str = "retention here has removed this tag; widen or remove the retention rule for this repository and run --images, or pass --exclude";

/// Fails if Harbor does not serve a manifest, or has lost one of its blobs.
async fn probe(harbor: &Source<'_>, name: &RepositoryName, digest: &Digest) -> Result<(), Error> {
    let Some(document) = harbor.manifest(name, digest).await? else {
        return Ok(());
    };
    for (digest, _) in document.blobs().filter(|(_, blob)| !blob.is_optional) {
        match harbor.has_blob(name, digest).await {
            Ok(true) => {}
            Ok(false) => return Err(source::lost(&format!("blob {digest}"))),
            // A check needs no access to the store that Harbor redirects to.
            Err(_) => break,
        }
    }
    Ok(())
}

impl Run<'_> {
    pub(super) async fn report(
        &self,
        name: &RepositoryName,
        listed: &Comparison<'_>,
        differences: &[Difference],
        failures: &HashMap<String, Error>,
    ) -> Result<(), CliError> {
        self.findings.borrow_mut().repositories += 1;
        self.findings.borrow_mut().tags += listed.harbor.tags.len();
        self.findings.borrow_mut().untagged += listed.harbor.untagged().count();
        for tag in &listed.harbor.invalid_tags {
            self.note(Kind::InvalidName, &format!("{name}:{tag}"), "");
        }
        for difference in differences {
            if self.is_merged(name, listed, difference).await? {
                continue;
            }
            let (image, digest) = (difference.image(name), &difference.digest);
            let (kind, detail) = match (failures.get(&image), &difference.state) {
                (Some(error), _) => match source::withheld(error) {
                    Some(reason) => (Kind::Withheld, reason.to_owned()),
                    None => (Kind::Failed, error.to_string()),
                },
                (None, State::Outdated) => continue,
                (None, State::Missing) => {
                    let cause = Box::pin(self.why_missing(name, listed, difference)).await;
                    (Kind::Missing, cause.unwrap_or_default().to_owned())
                }
                (None, State::Incomplete(_, fault)) => (Kind::Incomplete, fault.clone()),
                (None, State::Moved(ours)) => (
                    Kind::Different,
                    format!("{ours} was copied here; Harbor has {digest}"),
                ),
                (None, State::Pushed(ours)) => {
                    let kind = if self.writer.is_some() {
                        Kind::Kept
                    } else {
                        Kind::Different
                    };
                    (kind, format!("{ours} was pushed here; Harbor has {digest}"))
                }
            };
            self.note(kind, &image, &detail);
        }
        Ok(())
    }

    /// Explains why a copy has skipped a tag without an error.
    async fn why_missing(
        &self,
        name: &RepositoryName,
        listed: &Comparison<'_>,
        difference: &Difference,
    ) -> Option<&'static str> {
        let Reference::Tag(tag) = &difference.reference else {
            return None;
        };
        let client = self.writer.as_ref()?.client;
        let pushed = listed.harbor.tags.get(tag)?.pushed_at_unix_ms;
        let has_expired = client.has_expired(name, tag, &difference.digest, Some(pushed));
        has_expired.await.ok()?.then_some(EXPIRED)
    }

    /// Returns the errors that a copy would meet in Harbor, by image.
    pub(super) async fn obstacles(
        &self,
        project: &Project,
        name: &RepositoryName,
        listed: &Comparison<'_>,
        differences: &[Difference],
    ) -> Result<HashMap<String, Error>, CliError> {
        let mut obstacles = HashMap::new();
        let is_gated = GATES.iter().any(|key| project.switch(key) == Some(true));
        let limit = if is_gated { usize::MAX } else { DIAGNOSED_MAX };
        let harbor = Source {
            client: self.source,
            listed,
        };
        let pending = differences
            .iter()
            .filter(|difference| !difference.work().is_empty());
        for difference in pending.take(limit) {
            for digest in listed.absent_parts(&difference.digest) {
                let read = self.persist(async || probe(&harbor, name, digest).await);
                if let Err(error) = read.await? {
                    obstacles.insert(difference.image(name), error);
                    break;
                }
            }
        }
        Ok(obstacles)
    }

    /// Returns whether one of cosign's tags differs only by the signatures that were added here.
    async fn is_merged(
        &self,
        name: &RepositoryName,
        listed: &Comparison<'_>,
        difference: &Difference,
    ) -> Result<bool, CliError> {
        let (State::Pushed(ours), Reference::Tag(tag)) = (&difference.state, &difference.reference)
        else {
            return Ok(false);
        };
        if !lists_signatures(tag.as_str()) || !listed.here.is_sound(ours) {
            return Ok(false);
        }
        let (client, theirs) = (
            self.local().await?,
            Reference::Digest(difference.digest.clone()),
        );
        let compare = async || {
            let ours = Box::pin(Client::manifest(client, name, &difference.reference)).await?;
            let theirs = Box::pin(Client::manifest(self.source, name, &theirs)).await?;
            let theirs = Signatures::of(&theirs.body);
            Ok(!theirs.is_empty() && Signatures::of(&ours.body).includes(&theirs))
        };
        Ok(self.persist(compare).await?.unwrap_or(false))
    }
}
