//! Compares the name of a project with the prefixes and patterns of settings.

use roadstead_cluster::resources::{KINDS, has_content};
use roadstead_cluster::{in_use, policy};
use roadstead_config::{Rules, policy_document};
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::wildcard;
use serde_json::Value;

use crate::{Context, ResourceError};

/// Returns whether the owner of a new project would gain access to what others have, or expect, under
/// its prefix.
pub(crate) fn is_in_use(
    context: &Context<'_>,
    rules: &Rules,
    name: &str,
) -> Result<bool, ResourceError> {
    let mut grants = rules.list.iter().flat_map(|rule| &rule.grant.repositories);
    if grants.any(|it| reserves(it.as_str(), name))
        || in_other_settings(context)?
            .iter()
            .any(|it| overlaps(it, name))
    {
        return Ok(true);
    }
    let mut others = context.pending(Kind::Project).filter(|it| it.name != name);
    if others.any(|it| overlaps(&it.name, name)) {
        return Ok(true);
    }
    for kind in KINDS.iter().copied() {
        let handler = context.resources.handler(kind)?;
        let in_files = handler.in_files();
        let stored = context
            .all_stored(kind)?
            .into_iter()
            .flat_map(|it| &it.resource);
        let all = stored.chain(in_files.iter().map(|(resource, _)| resource));
        if all
            .flat_map(|it| handler.prefixes(it))
            .any(|it| overlaps(&it, name))
        {
            return Ok(true);
        }
    }
    Ok(context
        .resources
        .metadata
        .read_local(|view| has_content(view, name))?)
}

/// Returns whether a grant is meant for particular repositories, rather than for all.
pub(crate) fn is_specific(pattern: &str) -> bool {
    !matches!(pattern.split('/').next(), Some("*" | "**"))
}

fn reserves(pattern: &str, project: &str) -> bool {
    is_specific(pattern) && overlaps(pattern, project)
}

/// Returns whether a prefix or pattern lies above, at or below a project. The empty prefix is the
/// whole registry.
fn overlaps(pattern: &str, project: &str) -> bool {
    let components = pattern.split_terminator('/').take_while(|it| *it != "**");
    let mut pairs = components.zip(project.split('/'));
    pairs.all(|(pattern, name)| wildcard::matches(pattern, name))
}

/// Returns the patterns of the global policy, the in-use sources and the rest of the configuration.
fn in_other_settings(context: &Context<'_>) -> Result<Vec<String>, ResourceError> {
    let (policy, sources) = context
        .resources
        .metadata
        .read_local(|view| Ok((policy::current(view)?, in_use::sources(view)?)))?;
    let mut names = named_in(&policy_document::to_json(
        &policy.policy.unwrap_or_default(),
    ));
    names.extend(
        sources
            .into_iter()
            .flat_map(|(_, it)| it.repositories)
            .filter(|it| names_a_prefix(it)),
    );
    names.extend_from_slice(&context.resources.reserved);
    Ok(names)
}

/// Returns the patterns at any depth of a document that name a prefix.
pub(crate) fn named_in(document: &Value) -> Vec<String> {
    let mut names = Vec::from_iter(document.as_array().into_iter().flatten().flat_map(named_in));
    for (key, value) in document.as_object().into_iter().flatten() {
        if matches!(key.as_str(), "repositories" | "exclude" | "prefix") {
            let texts = value
                .as_array()
                .into_iter()
                .flatten()
                .chain([value])
                .filter_map(Value::as_str);
            names.extend(texts.filter(|it| names_a_prefix(it)).map(str::to_owned));
        } else {
            names.extend(named_in(value));
        }
    }
    names
}

/// A rule for `team-*/**` is meant for projects that creators have yet to make.
fn names_a_prefix(pattern: &str) -> bool {
    pattern
        .split('/')
        .next()
        .is_some_and(|it| !it.contains(['*', '?']))
}

/// Returns whether a pattern can match a repository of a project.
pub(crate) fn can_match_inside(pattern: &str, project: &str) -> bool {
    overlaps(pattern, project)
        && (pattern.contains("**") || pattern.split('/').count() >= project.split('/').count())
}
