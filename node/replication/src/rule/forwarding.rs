//! Which of this site's deletions its push rules pass on, and to whom.

use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_cluster::events;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_config::ReplicationRule;
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::rpc::state::Forwarding;
use roadstead_proto::{Algorithm, Reference, RepositoryName};
use roadstead_registry::Registry;
use roadstead_registry::replicas::listing;
use roadstead_remote::sites::listing::{Deleter, Deletion, Listing};

use crate::cursor_name;

/// The name of a peer that is another product.
pub(crate) const OTHER_PRODUCT: &str = "other";

/// Returns the record of a rule. A new or changed push rule begins at its cursor, and a pull rule when
/// its record is stored.
pub(crate) fn of(view: &dyn View, rule: &ReplicationRule) -> Result<Forwarding, Fault> {
    let selection = Algorithm::Sha256.digest(rule.deletion_scope().as_bytes());
    let (selection, cursor) = (
        selection.hex(),
        events::cursor(view, &cursor_name(&rule.name))?,
    );
    let after = cursor
        .as_ref()
        .filter(|_| rule.follows_events())
        .map_or(u64::MAX, |it| it.position);
    let recorded = cursor.and_then(|it| it.forwarding);
    Ok(recorded
        .filter(|it| it.selection == selection)
        .unwrap_or(Forwarding {
            selection: selection.to_owned(),
            after,
            peer: String::new(),
        }))
}

/// Returns whether a push rule passes a deletion on. One that has arrived from its peer, or from an
/// unknown site, does not go back.
pub(crate) fn passes(
    rule: &ReplicationRule,
    forwarding: &Forwarding,
    name: &Reference,
    deletion: &Deletion,
) -> bool {
    let is_selected = match name {
        Reference::Tag(tag) => rule.selects(tag) || cosign_subject(tag.as_str()).is_some(),
        Reference::Digest(_) => true,
    };
    let is_returned = deletion.by == Deleter::Rule
        && (deletion.origin.is_empty() || deletion.origin == forwarding.peer);
    rule.deletes && is_selected && !is_returned && deletion.sequence > forwarding.after
}

/// Returns the rules that send the deletions of a repository elsewhere.
fn senders<'a>(
    rules: &'a [ReplicationRule],
    repository: &'a str,
) -> impl Iterator<Item = &'a ReplicationRule> {
    let deleting = rules.iter().filter(|it| it.deletes && it.follows_events());
    deleting.filter(|it| it.target_of(repository).is_some())
}

/// Like [`listing::read`], with the peers to which each deletion goes.
pub(crate) fn read(
    view: &dyn View,
    rules: &[ReplicationRule],
    repository: &str,
    names: &[Reference],
    last: Option<&str>,
) -> Result<Listing, Fault> {
    let mut listing = listing::read(view, repository, names, last)?;
    for rule in senders(rules, repository) {
        let forwarding = of(view, rule)?;
        for (name, deletion) in &mut listing.deletions {
            if passes(rule, &forwarding, name, deletion) {
                deletion.passed_to.insert(forwarding.peer.clone());
            }
        }
    }
    Ok(listing)
}

/// Lists the images to which `names` lead, or without any the page after `last`.
#[boxed]
pub async fn list(
    registry: &Registry,
    rules: Vec<ReplicationRule>,
    repository: &RepositoryName,
    names: Vec<Reference>,
    last: Option<String>,
) -> Result<Listing, RegistryError> {
    registry.check_metadata().await?;
    let name = repository.to_string();
    let query = move |view: &dyn View| read(view, &rules, &name, &names, last.as_deref());
    let listing = registry.read_at_length(query).await?;
    registry.confirm_listing(repository).await?;
    Ok(listing)
}
