//! Reads the review of a restore, whose items are withheld until an administrator accepts them.
//!
//! The sentences that the restore prints are also the stored format. A sentence that is not known
//! here withholds everything, so a new kind of item needs a case in this file.

#[cfg(test)]
mod tests;
mod withheld;

use std::collections::BTreeSet;

use roadstead_proto::rpc::resources::{Kind, ProjectRole, Visibility};

use self::withheld::Repositories;
pub use self::withheld::Withheld;
use crate::metadata::accounts::resources::{KINDS, kind_name};

const GLOBAL_POLICY: &str = "the global policy";

/// Parts of the sentences that name no access, or only repeat what other items name.
const NOTES: [&str; 11] = [
    " cannot report until you create ",
    ", but this state lacks it; ",
    " loses a signature. ",
    "other sites may still have a deleted signature in ",
    " could not be checked, so old credentials may work ",
    "the passwords and secrets that an earlier `--rewind-all` had undone ",
    "sessions of ",
    ", which reports images in use",
    " with its last report",
    "undone: the later user ",
    " more warnings, which the restore has printed",
];

/// What one sentence withholds. A review that is too long keeps the first variants.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Item<'a> {
    /// The sentence is unknown, or says that items were omitted.
    Everything,
    /// Every credential of an account. The name of a robot starts with `robot+`.
    Login(String),
    /// A password that `--rewind-all` has brought back.
    Password(&'a str),
    /// A session or a personal token, by its ID.
    Credential(&'a str),
    GroupMember {
        group: &'a str,
        user: &'a str,
    },
    Member {
        project: &'a str,
        is_group: bool,
        name: &'a str,
        role: ProjectRole,
        latest: ProjectRole,
    },
    Visibility {
        project: &'a str,
        visibility: Visibility,
        latest: Visibility,
    },
    /// A project that the restore has removed from within a more visible one.
    NestedProject(&'a str),
    Grant {
        robot: &'a str,
        pattern: &'a str,
        actions: &'a str,
    },
    /// A webhook, an upstream or a replication rule.
    Exchange(Kind, &'a str),
    Source(&'a str),
    /// Repositories that have lost a rule of the pull gate, or trust another signer again.
    Pulls(Repositories),
    /// Repositories that have lost an immutability rule.
    Tags(Repositories),
    Verdicts,
    Block {
        project: Option<&'a str>,
        digest: &'a str,
    },
    Image {
        repository: &'a str,
        digest: &'a str,
    },
    Note,
}

/// Returns at most `limit` of the items, and one more that counts the others. Those that withhold
/// nothing are omitted first.
pub fn shorten(items: &BTreeSet<String>, limit: usize) -> Vec<String> {
    if items.len() <= limit {
        return items.iter().cloned().collect();
    }
    let mut ranked = Vec::from_iter(items.iter().map(|text| (parse(text), text)));
    ranked.sort();
    let omitted = items.len() - limit;
    let last = match ranked[limit].0 {
        Item::Note => format!("and {omitted} more warnings, which the restore has printed"),
        _ => format!("and {omitted} more, which the restore has printed"),
    };
    let kept = ranked[..limit].iter().map(|(_, text)| (*text).clone());
    kept.chain([last]).collect()
}

/// Returns whether a description of carried trust is that of a password or of a robot's secret.
pub fn is_secret(carried: &str) -> bool {
    owner_of_secret(carried).is_some()
}

fn owner_of_secret(carried: &str) -> Option<String> {
    let robot = carried.strip_prefix("the current secret and expiry of robot ");
    let user = carried.strip_prefix("the current password of user ");
    robot.map(robot_account).or(user.map(str::to_owned))
}

fn robot_account(name: &str) -> String {
    format!("robot+{name}")
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.strip_prefix(start)?.split_once(end)?.0)
}

fn parse(text: &str) -> Item<'_> {
    let item = match text.split_once(": ") {
        Some(("undone", carried)) => undone(carried),
        Some(("carried forward again", carried)) => owner_of_secret(carried).map(Item::Login),
        Some((GLOBAL_POLICY, change)) => policy(None, change),
        Some((label, change)) => setting(label, change),
        None => None,
    };
    let is_note = || NOTES.iter().any(|part| text.contains(part));
    item.or_else(|| between(text, "personal token ", " of ").map(Item::Credential))
        .or_else(|| image(text))
        .or_else(|| is_note().then_some(Item::Note))
        .unwrap_or(Item::Everything)
}

fn resource(label: &str) -> Option<(Kind, &str)> {
    let (word, name) = label.split_once(' ')?;
    Some((*KINDS.iter().find(|kind| kind_name(**kind) == word)?, name))
}

fn setting<'a>(label: &'a str, change: &'a str) -> Option<Item<'a>> {
    if let Some(project) = label.strip_prefix("the repositories of project ") {
        return Some(Item::NestedProject(project));
    }
    if let Some(source) = label.strip_prefix("in-use source ") {
        return change
            .ends_with(" can report")
            .then_some(Item::Source(source));
    }
    Some(match (resource(label)?, change) {
        ((Kind::User, name), "can log in") => Item::Login(name.to_owned()),
        ((Kind::Robot, name), "can log in") => Item::Login(robot_account(name)),
        ((Kind::Robot, robot), _) => {
            let (pattern, actions) = change.strip_prefix("grant ")?.rsplit_once(':')?;
            Item::Grant {
                robot,
                pattern,
                actions,
            }
        }
        ((Kind::Group, group), _) => Item::GroupMember {
            group,
            user: change.strip_prefix("member ")?,
        },
        ((Kind::Project, name), _) => {
            project(name, change).or_else(|| policy(Some(name), change))?
        }
        ((kind @ (Kind::Webhook | Kind::Upstream | Kind::ReplicationRule), name), _) => {
            Item::Exchange(kind, name)
        }
        ((Kind::User | Kind::Unspecified, _), _) => return None,
    })
}

/// Splits `VALUE instead of LATEST`. Without that ending, the latest state had `none`.
fn with_latest<'a>(text: &'a str, none: &'a str) -> (&'a str, &'a str) {
    text.split_once(" instead of ").unwrap_or((text, none))
}

fn project<'a>(project: &'a str, change: &'a str) -> Option<Item<'a>> {
    let (word, rest) = change.split_once(' ')?;
    if word == "visibility" {
        let (listed, latest) = with_latest(rest, "private");
        return Some(Item::Visibility {
            project,
            visibility: visibility(listed)?,
            latest: visibility(latest)?,
        });
    }
    let is_member = matches!(word, "member" | "group");
    let (name, roles) = rest.rsplit_once(" as ").filter(|_| is_member)?;
    let (listed, latest) = with_latest(roles, "none");
    Some(Item::Member {
        project,
        is_group: word == "group",
        name,
        role: role(listed)?,
        latest: role(latest)?,
    })
}

fn visibility(name: &str) -> Option<Visibility> {
    Some(match name {
        "private" => Visibility::Private,
        "internal" => Visibility::Internal,
        "public" => Visibility::Public,
        _ => return None,
    })
}

fn role(name: &str) -> Option<ProjectRole> {
    Some(match name {
        "none" => ProjectRole::Unspecified,
        "guest" => ProjectRole::Guest,
        "developer" => ProjectRole::Developer,
        "maintainer" => ProjectRole::Maintainer,
        "owner" => ProjectRole::Owner,
        _ => return None,
    })
}

fn policy<'a>(project: Option<&'a str>, change: &'a str) -> Option<Item<'a>> {
    if let Some(digest) = change.strip_prefix("no longer blocks ") {
        return Some(Item::Block { project, digest });
    }
    if change.starts_with("signer ") || change.starts_with("signing key ") {
        let patterns = change.rsplit_once(" for ")?.1;
        return Some(Item::Pulls(Repositories::new(project, patterns)));
    }
    let rule = between(change, "the latest `", " no longer applies")?;
    let (section, patterns) = rule.split_once("` rule for ")?;
    let repositories = Repositories::new(project, patterns);
    Some(match section {
        "immutability" => Item::Tags(repositories),
        _ => Item::Pulls(repositories),
    })
}

/// Parses trust that `--rewind-all` has not carried forward.
fn undone(carried: &str) -> Option<Item<'_>> {
    let (change, subject) = carried.strip_prefix("the ")?.split_once(" of ")?;
    let subject = subject.strip_prefix("the password of ").unwrap_or(subject);
    let subject = subject.strip_prefix("the secret of ").unwrap_or(subject);
    let credential =
        between(subject, "session ", " of ").or(between(subject, "personal token ", " of "));
    Some(match change {
        "newer scan verdict" | "newer scan verdicts" => Item::Verdicts,
        "identity provider's refusal" => Item::Login(subject.to_owned()),
        "binding" => {
            let user = subject.strip_suffix(" to its OpenID Connect subject")?;
            Item::Login(user.to_owned())
        }
        "block" => {
            let (digest, place) = subject.split_once(" in ")?;
            let project = (place != GLOBAL_POLICY).then_some(place);
            Item::Block { project, digest }
        }
        "current secrets" => {
            let (kind, name) = resource(subject)?;
            Item::Exchange(kind, name)
        }
        "current password" => Item::Password(subject.strip_prefix("user ")?),
        _ => match subject.split_once(' ')? {
            ("robot", name) => Item::Login(robot_account(name)),
            ("user", name) => Item::Login(name.trim_end_matches(", as `disabled: true`").into()),
            _ => Item::Credential(credential?),
        },
    })
}

/// Parses the return of a purged image or of a deleted signature.
fn image(text: &str) -> Option<Item<'_>> {
    let name = between(text, "a deleted signature of ", " comes back")
        .or_else(|| between(text, "the deleted signature ", " comes back"))
        .or_else(|| between(text, "", " may have been purged, "))?;
    let (name, digest) = name.split_once('@')?;
    let repository = name.split_once(':').map_or(name, |(name, _tag)| name);
    Some(Item::Image { repository, digest })
}
