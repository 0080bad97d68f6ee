//! Finds the parts of a policy that select nothing, and so protect nothing.

use std::collections::BTreeSet;

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Error, Metadata, in_use, read};
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::wildcard;

use crate::config::policy_document::exceptions;

pub(super) fn warnings(metadata: &Metadata, policy: &Policy) -> Result<Vec<String>, Error> {
    let resources = metadata.resources()?;
    metadata.read_local(|view| {
        let mut warnings = Vec::new();
        for (section, pattern) in patterns(policy) {
            let is_project = || resources.projects().any(|it| it.0.name() == pattern);
            if !pattern.contains(['*', '?'])
                && read::repository(view, pattern)?.is_none()
                && (has_children(view, pattern)? || is_project())
            {
                warnings.push(format!(
                    "{section}: `{pattern}` matches no repository; write `{pattern}/**` to select \
                     those below it"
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

/// Finds the exceptions that name a repository to which their rule does not apply.
fn stray_exceptions(policy: &Policy) -> BTreeSet<String> {
    let mut warnings = BTreeSet::new();
    for rule in &policy.vulnerabilities {
        for (patterns, entry) in exceptions(rule) {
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

fn has_children(view: &dyn View, name: &str) -> Result<bool, Fault> {
    let prefix = format!("{name}/");
    let next = read::repositories(view, Some(&prefix), 1)?.items;
    Ok(next.iter().any(|it| it.starts_with(&prefix)))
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
