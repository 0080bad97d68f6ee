//! Finds the parts of a policy that select nothing, and so protect nothing.

use std::collections::BTreeSet;

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::resources::is_within;
use roadstead_cluster::{Error, Metadata, in_use, read, unix_ms};
use roadstead_config::policy_document::exceptions;
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::wildcard;

use crate::limits::PATTERN_SAMPLE;

pub(crate) fn warnings(metadata: &Metadata, policy: &Policy) -> Result<Vec<String>, Error> {
    let resources = metadata.resources()?;
    metadata.read_local(|view| {
        let mut warnings = Vec::new();
        for (section, pattern) in patterns(policy) {
            if matches_any(view, pattern)? != Some(false) {
                continue;
            }
            let is_project = |name: &str| resources.project(name).is_some();
            let below = format!("{pattern}/**");
            if is_project(pattern) || matches_any(view, &below)? == Some(true) {
                warnings.push(format!(
                    "{section}: `{pattern}` matches no repository; write `{below}` to select \
                     those below it"
                ));
            } else if let Some((host, rest)) = pattern.split_once('/')
                && host.contains('.')
                && !rest.starts_with('*')
                && !resources.projects().any(|it| is_within(it.0.name(), host))
                && matches_any(view, rest)? == Some(true)
            {
                warnings.push(format!(
                    "{section}: `{pattern}` matches no repository; if {host} is this registry, \
                     write `{rest}`"
                ));
            }
        }
        warnings.extend(stray_exceptions(policy));
        for (section, source) in sources(policy) {
            if in_use::source(view, source)?.is_none() {
                warnings.push(format!(
                    "{section}: there is no in-use source `{source}`, so it exempts no image; see \
                     `roadstead in-use list`"
                ));
            }
        }
        Ok(warnings)
    })
}

/// Finds the exceptions that have expired, or name a repository to which their rule does not apply.
fn stray_exceptions(policy: &Policy) -> BTreeSet<String> {
    let mut warnings = BTreeSet::new();
    for rule in &policy.vulnerabilities {
        for (patterns, entry) in exceptions(rule) {
            if entry.expires_at_unix_ms <= unix_ms() {
                let id = &entry.id;
                warnings.insert(format!(
                    "vulnerabilities: an exception for {id} has expired; extend or remove it"
                ));
            }
            for name in patterns.iter().filter(|it| !it.contains(['*', '?'])) {
                let mut covering = rule.repositories.iter();
                if !covering.any(|pattern| wildcard::matches_repository(pattern, name)) {
                    warnings.insert(format!(
                        "vulnerabilities: the exception for {} names `{name}`, to which its rule \
                         does not apply; write the repository's full name",
                        entry.id
                    ));
                }
            }
        }
    }
    warnings
}

/// Returns whether a pattern matches a repository, unless too many begin like it.
fn matches_any(view: &dyn View, pattern: &str) -> Result<Option<bool>, Fault> {
    let Some((start, _)) = pattern.split_once(['*', '?']) else {
        return Ok(Some(read::repository(view, pattern)?.is_some()));
    };
    let mut names = read::repositories(view, Some(start), PATTERN_SAMPLE)?.items;
    names.retain(|name| name.starts_with(start));
    let is_sample = names.len() == PATTERN_SAMPLE;
    if !start.is_empty() && !start.ends_with('/') && read::repository(view, start)?.is_some() {
        names.push(start.to_owned());
    }
    let has_match = names
        .iter()
        .any(|name| wildcard::matches_repository(pattern, name));
    Ok((has_match || !is_sample).then_some(has_match))
}

/// Adds the texts in one field of each rule of a section.
fn add<'a, R>(
    found: &mut BTreeSet<(&'static str, &'a str)>,
    section: &'static str,
    rules: &'a [R],
    field: fn(&R) -> &Vec<String>,
) {
    let texts = rules.iter().flat_map(field);
    found.extend(texts.map(|it| (section, it.as_str())));
}

fn patterns(policy: &Policy) -> BTreeSet<(&'static str, &str)> {
    let mut all = BTreeSet::new();
    add(&mut all, "immutability", &policy.immutability, |it| {
        &it.repositories
    });
    add(&mut all, "retention", &policy.retention, |it| {
        &it.repositories
    });
    add(&mut all, "retention", &policy.retention, |it| {
        &it.excluded_repositories
    });
    add(&mut all, "signatures", &policy.signatures, |it| {
        &it.repositories
    });
    add(&mut all, "vulnerabilities", &policy.vulnerabilities, |it| {
        &it.repositories
    });
    for rule in &policy.vulnerabilities {
        add(&mut all, "vulnerabilities", &rule.scoped_allow, |it| {
            &it.repositories
        });
    }
    add(&mut all, "blocklist", &policy.blocklist, |it| {
        &it.repositories
    });
    add(&mut all, "minimumage", &policy.minimum_age, |it| {
        &it.repositories
    });
    all
}

fn sources(policy: &Policy) -> BTreeSet<(&'static str, &str)> {
    let mut all = BTreeSet::new();
    add(&mut all, "vulnerabilities", &policy.vulnerabilities, |it| {
        &it.in_use_sources
    });
    add(&mut all, "minimumage", &policy.minimum_age, |it| {
        &it.in_use_sources
    });
    all
}
