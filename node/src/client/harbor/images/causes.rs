//! Reports each difference with its cause, for which the lists do not always suffice.

use std::collections::HashMap;

use roadstead_proto::digest_tag::lists_signatures;
use roadstead_proto::{Reference, RepositoryName};

use super::Run;
use crate::base::image::Signatures;
use crate::base::remote_registry::Client;
use crate::client::error::CliError;
use crate::client::harbor::api::Project;
use crate::client::harbor::comparison::{Comparison, Difference, State};
use crate::client::harbor::findings::Kind;
use crate::client::harbor::source::{self, Source};
use crate::exchange::replication::copier::{Error, Site};

/// The switches of a project's Deployment security.
const GATES: [&str; 3] = [
    "enable_content_trust_cosign",
    "enable_content_trust",
    "prevent_vul",
];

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
                (None, State::Missing) => (Kind::Missing, String::new()),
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

    /// Returns the refusals of Harbor's gate that a copy would meet, by image.
    pub(super) async fn withheld(
        &self,
        project: &Project,
        name: &RepositoryName,
        listed: &Comparison<'_>,
        differences: &[Difference],
    ) -> Result<HashMap<String, Error>, CliError> {
        let mut refusals = HashMap::new();
        if !GATES.iter().any(|it| project.switch(it) == Some(true)) {
            return Ok(refusals);
        }
        let harbor = Source {
            client: self.source,
            listed,
        };
        for difference in differences.iter().filter(|it| !it.work().is_empty()) {
            for digest in listed.absent_parts(&difference.digest) {
                let read = self.persist(async || harbor.manifest(name, digest).await);
                if let Err(error) = read.await?
                    && source::withheld(&error).is_some()
                {
                    refusals.insert(difference.image(name), error);
                    break;
                }
            }
        }
        Ok(refusals)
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
