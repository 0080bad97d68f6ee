//! The words for each action of the audit log.
//!
//! A phrase starts with a verb. `{name}` stands for the argument of that name; `{image}` and
//! `{repository}` can also stand for what the entry concerns.

use roadstead_cluster::resources::{KINDS, kind_name};
use roadstead_proto::rpc::events::AuditEntry;

/// The phrase of each administration call.
#[rustfmt::skip]
const CALLS: &[(&str, &str)] = &[
    ("AbortMove", "abort the move to another store"),
    ("AcceptRestoreReview", "accept the review of a restore"),
    ("AddNode", "add the node at {address}"),
    ("ApplyAccounts", "apply the accounts of another site"),
    ("ApplyPolicy", "apply the global policy"),
    ("ApplyResources", "apply resources"),
    ("Backup", "request a backup"),
    ("BindSource", "bind the in-use source {name} to {identity}"),
    ("BlockImage", "block {image}"),
    ("CancelUpload", "cancel the upload {id}"),
    ("ChangeDescription", "change the description of {repository}"),
    ("ChangePassword", "change their password"),
    ("CheckReplication", "start a check of replication"),
    ("CopyImage", "copy {source} to {target}"),
    ("CopyRepositories", "start to copy the repositories of {source} to {target}"),
    ("CreatePersonalToken", "create a personal token"),
    ("CreateRobot", "create the robot {robot}"),
    ("CreateToken", "ask for a personal token"),
    ("DeleteImages", "delete {images}"),
    ("DeleteRepository", "ask to delete the repository {repository}"),
    ("DeleteResource", "delete the {kind} {name}"),
    ("DownloadBackup", "request a backup"),
    ("DrainNode", "drain node {node}"),
    ("Export", "start an export in Distribution's format"),
    ("ExportAccounts", "export the accounts"),
    ("FinalizeImport", "ask to finalize the import"),
    ("FinishMove", "ask to finish the move to another store"),
    ("ForgetReplicationRule", "forget the replication rule {rule}"),
    ("ForgetSource", "forget the in-use source {name}"),
    ("ForgetUser", "forget the user {user}"),
    ("FreeSpace", "ask to free space"),
    ("OverlapRobotSecret", "rotate the secret of the robot {robot}"),
    ("PairSite", "pair this site with {with}"),
    ("PauseCollection", "pause garbage collection"),
    ("PauseMove", "pause the move to another store"),
    ("PauseUserCredentials", "pause the credentials of {user}"),
    ("PromoteNode", "promote node {node} to a voter"),
    ("PromoteSite", "promote this site to the primary"),
    ("PurgeContent", "purge content of {repository} from the trash"),
    ("PurgeFromTrash", "ask to purge {target} from the trash"),
    ("RaiseFeatureLevel", "raise the feature level to {level}"),
    ("ReceiveFromSite", "receive a change by {by} from {site}"),
    ("RecordAccess", "record who has access at node {node}"),
    ("RemoveNode", "remove node {node}"),
    ("RenewPersonalToken", "renew the personal token {token}"),
    ("RenewRobot", "renew the robot {robot}"),
    ("RenewToken", "renew a personal token"),
    ("ReportInUse", "report the images in use at {source}"),
    ("RestoreCluster", "restore the cluster to {to}"),
    ("RestoreFromTrash", "ask to restore content from the trash"),
    ("RestoreTag", "restore the tag {tag} from its history"),
    ("ResumeCollection", "resume garbage collection"),
    ("ResumeReplication", "resume replication"),
    ("RetireScanner", "retire the scanner {scanner}"),
    ("RevokePersonalToken", "revoke the personal token {token}"),
    ("RevokeRobot", "revoke the robot {robot}"),
    ("RevokeUserCredentials", "revoke credentials of {user}"),
    ("RotateRobot", "rotate the secret of the robot {robot}"),
    ("RunCollection", "start a run of garbage collection"),
    ("RunImport", "start an import"),
    ("RunReplication", "start a run of replication"),
    ("RunRetention", "start a run of retention"),
    ("ScanAllImages", "request a scan of all images"),
    ("ScanImage", "request a scan of {image}"),
    ("SetDescription", "save the description of {repository}"),
    ("SetLogLevel", "set the log level to {filter}"),
    ("SetOriginTimes", "set the original push times in {repository}"),
    ("SignIn", "sign in"),
    ("SignOut", "sign out"),
    ("SkipEvents", "skip events of the webhook {endpoint}"),
    ("StartMove", "start the move to another store"),
    ("TakeSnapshot", "take a snapshot of the metadata"),
    ("TestEndpoint", "test the webhook {endpoint}"),
    ("TestRemote", "start a test of the connection of {name}"),
    ("TransferLeadership", "transfer the leadership"),
    ("UnblockImage", "unblock {image}"),
    ("UnpairSite", "end the pair of sites"),
    ("Verify", "start to verify the stored content"),
    ("WarmCache", "start to warm the cache with {image}"),
];

/// The phrase of each change of content, cause and notice.
#[rustfmt::skip]
const EVENTS: &[(&str, &str)] = &[
    ("blob.delete", "delete the blob {image}"),
    ("blob.mount", "mount the blob {image}"),
    ("blob.push", "upload the blob {image}"),
    ("manifest.delete", "delete the image {image}"),
    ("manifest.push", "push {image}"),
    ("repository.delete", "delete the repository {repository}"),
    ("tag.delete", "delete the tag {image}"),
    ("copy", "copy content to {image}"),
    ("restore", "restore {image} from the trash"),
    ("rollback", "restore the tag {image} from its history"),
    ("credential.expiring", "report that a credential is expiring"),
    ("exception.expiring", "report that an exception to a vulnerability rule is expiring"),
    ("image.refused", "report that the gate refuses the running image {image}"),
    ("quota.exceeded", "exceed a quota in {repository}"),
    ("replication.failed", "report that a replication rule is failing"),
    ("scan.finished", "finish a scan of {image}"),
];

/// The calls that only carry changes, which say better what happened.
const CARRIERS: [&str; 8] = [
    "ApplyResources",
    "DeleteRepository",
    "DeleteResource",
    "PurgeFromTrash",
    "RenewToken",
    "RestoreFromTrash",
    "RestoreTag",
    "SetDescription",
];

/// The calls that change content.
const CONTENT_CALLS: [&str; 6] = [
    "CopyImage",
    "CopyRepositories",
    "DeleteImages",
    "DeleteRepository",
    "RestoreFromTrash",
    "RestoreTag",
];

/// The calls that the state machine records with the change itself, apart from those for resources.
const CHANGES: [&str; 4] = [
    "ChangeDescription",
    "PurgeContent",
    "RenewPersonalToken",
    "RevokePersonalToken",
];

/// Past forms that no rule gives.
const IRREGULAR: [(&str, &str); 6] = [
    ("bind", "bound"),
    ("forget", "forgot"),
    ("set", "set"),
    ("skip", "skipped"),
    ("take", "took"),
    ("transfer", "transferred"),
];

/// What an entry stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Part {
    /// A request to the admin API, or something else that no other entry explains.
    Call,
    /// A change of a resource, a token, a description or the trash.
    Change,
    /// A change of blobs, manifests, tags or a repository.
    Content,
    Notice,
}

impl Part {
    pub(crate) fn of(entry: &AuditEntry) -> Self {
        let subject = entry.action.split('.').next().unwrap_or_default();
        match subject {
            "admin" if CHANGES.contains(&method(&entry.action)) => Self::Change,
            "admin" if resource_change(&entry.action, &entry.detail).is_some() => Self::Change,
            "admin" => Self::Call,
            "blob" | "manifest" | "tag" | "repository" => Self::Content,
            _ => Self::Notice,
        }
    }
}

fn method(action: &str) -> &str {
    action.strip_prefix("admin.").unwrap_or_default()
}

pub(super) fn is_carrier(call: &AuditEntry) -> bool {
    CARRIERS.contains(&method(&call.action)) && call.error.is_empty()
}

pub(super) fn changes_content(call: &AuditEntry) -> bool {
    CONTENT_CALLS.contains(&method(&call.action)) && call.error.is_empty()
}

/// Returns the phrase for a change of a resource. Its arguments tell it from a call of the same name.
pub(super) fn resource_change(action: &str, detail: &str) -> Option<String> {
    let (verb, kind) = ["Create", "Update", "Delete"]
        .into_iter()
        .find_map(|verb| Some((verb, method(action).strip_prefix(verb)?)))?;
    let is_resource = KINDS.iter().any(|it| kind_name(*it) == kind) && detail.starts_with("name=");
    is_resource.then(|| format!("{} the {} {{name}}", words(verb), words(kind)))
}

/// Returns the phrase of an action or a cause, unless only a later release knows it.
pub fn phrase(action: &str, detail: &str) -> Option<String> {
    let (table, name) = match method(action) {
        "" => (EVENTS, action),
        method => (CALLS, method),
    };
    let listed = || table.iter().find(|(known, _)| *known == name);
    let listed = || listed().map(|(_, text)| (*text).to_owned());
    let phrase = resource_change(action, detail).or_else(listed)?;
    let marks = [" +exceptions=", " -exceptions=", "policy.exceptions: "];
    Some(match marks.iter().any(|mark| detail.contains(mark)) {
        true => format!("{phrase} with changed exceptions"),
        false => phrase,
    })
}

/// Returns whether the fixed words of a phrase contain `text`, in either tense.
pub(super) fn mentions(phrase: &str, text: &str) -> bool {
    [phrase, &past(phrase)].iter().any(|phrase| {
        let words = phrase.split(' ').filter(|word| !word.starts_with('{'));
        Vec::from_iter(words).join(" ").contains(text)
    })
}

/// Puts a phrase into the past tense.
pub(super) fn past(phrase: &str) -> String {
    let (verb, rest) = phrase.split_at(phrase.find(' ').unwrap_or(phrase.len()));
    if let Some((_, form)) = IRREGULAR.iter().find(|(known, _)| *known == verb) {
        format!("{form}{rest}")
    } else if let Some(stem) = verb.strip_suffix('y') {
        format!("{stem}ied{rest}")
    } else {
        format!("{}ed{rest}", verb.strip_suffix('e').unwrap_or(verb))
    }
}

/// Writes an identifier such as `ReplicationRule` or `keep_roles` as words.
pub(super) fn words(identifier: &str) -> String {
    let mut text = String::new();
    for character in identifier.replace(['_', '.'], " ").chars() {
        if character.is_ascii_uppercase() && !text.is_empty() && !text.ends_with(' ') {
            text.push(' ');
        }
        text.push(character.to_ascii_lowercase());
    }
    text
}

#[cfg(test)]
mod tests {
    use roadstead_cluster::metadata::events;
    use roadstead_cluster::metadata::events::notices;
    use roadstead_proto::rpc::state::Event;
    use roadstead_proto::rpc::state::event::Kind;

    use super::super::{Cause, action};
    use super::*;

    /// The methods of the admin API have a test next to their table.
    #[test]
    fn every_stored_event_has_a_phrase() {
        let unnamed = [Kind::Unspecified, Kind::AdminCall, Kind::Notice];
        let unstored = [Kind::BlobPull, Kind::ManifestPull];
        let kinds = (0..1_000).filter_map(|number: i32| Kind::try_from(number).ok());
        let kinds = kinds.filter(|kind| !unnamed.contains(kind) && !unstored.contains(kind));
        let mut actions = Vec::from_iter(kinds.map(|kind| {
            action(&Event {
                kind: kind.into(),
                ..Event::default()
            })
        }));
        actions.extend(notices::ACTIONS.iter().map(|it| (*it).to_owned()));
        actions.extend(Cause::ALL.map(|cause| cause.as_str().to_owned()));
        let methods = CHANGES.iter().chain(&CARRIERS).chain(&CONTENT_CALLS);
        let methods = methods.chain([&events::RECORD_ACCESS]);
        actions.extend(methods.map(|method| format!("admin.{method}")));
        for kind in KINDS {
            actions.push(format!("admin.Update{}", kind_name(*kind)));
        }
        actions.retain(|action| phrase(action, "name=a").is_none());
        assert_eq!(actions, [""; 0], "add a phrase for these actions");
    }

    #[test]
    fn a_search_finds_the_words_in_either_tense_but_not_the_placeholders() {
        let phrase = "copy {source} to {target}";
        let found = ["copy", "copied", "source"].map(|text| mentions(phrase, text));
        assert_eq!(found, [true, true, false]);
    }
}
