//! `roadstead policy add-exception` and `remove-exception`: edit the `allow` entries of the
//! vulnerability rules, in every policy that the caller may change.

use clap::Args;
use futures::{StreamExt, stream};
use roadstead_cluster::resources::is_within;
use roadstead_cluster::unix_ms;
use roadstead_config::policy_document;
use roadstead_config::policy_document::{exceptions, push_exception};
use roadstead_proto::rpc::policy::policies_client::PoliciesClient;
use roadstead_proto::rpc::policy::{
    Allowance, ApplyPolicyRequest, GetPolicyRequest, Policy, VulnerabilityRule,
};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Resource};
use roadstead_proto::{RepositoryGlob, wildcard};
use serde_json::json;
use tokio::time::sleep;
use tonic::Code;

use crate::accounts::resources::edit::{document_of, edit};
use crate::connection::remote::{CliError, Node, Options, print_either};
use crate::grammar::scope::Scope;
use crate::limits::{CALLS_CONCURRENT, EDIT_BACKOFF, EDIT_RETRIES_MAX};
use crate::print_warning;

#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// ID of a vulnerability or an advisory, such as CVE-2021-44228.
    id: String,
    #[command(flatten)]
    scope: Scope,
}

#[derive(Debug, Args)]
pub(crate) struct Addition {
    #[command(flatten)]
    selection: Selection,
    /// Last day of the exception, such as 2027-03-01.
    #[arg(long, value_name = "DATE")]
    until: String,
    /// Why the vulnerability is acceptable.
    #[arg(long, value_name = "TEXT")]
    reason: String,
}

/// Removes the exceptions for an ID from some repositories, and perhaps adds another for them.
struct Change {
    id: String,
    /// Empty for all repositories.
    patterns: Vec<String>,
    added: Option<Allowance>,
}

/// Returns whether a rule may apply to a repository that matches a pattern.
fn may_cover(rule: &VulnerabilityRule, pattern: &str) -> bool {
    let mut own = rule.repositories.iter();
    rule.repositories.is_empty()
        || pattern.contains(['*', '?'])
        || own.any(|it| wildcard::matches_repository(it, pattern))
}

impl Change {
    fn new(selection: Selection, added: Option<Allowance>) -> Result<Self, CliError> {
        let patterns = selection.scope.patterns();
        for pattern in &patterns {
            let parsed = pattern.parse::<RepositoryGlob>();
            parsed.map_err(|error| CliError::usage(error.to_string()))?;
        }
        Ok(Self {
            id: selection.id,
            patterns,
            added,
        })
    }

    /// Returns whether the change ends the exception for a stored pattern. An addition replaces only
    /// its equal, and a removal also ends those within its patterns.
    fn ends(&self, patterns: &[String], stored: &str) -> bool {
        let contains = |it: &str| self.added.is_none() && wildcard::matches_repository(it, stored);
        patterns.iter().any(|it| it == stored || contains(it))
    }

    /// Edits the global policy or that of a project. Returns whether the change concerns it.
    fn apply(&self, policy: &mut Policy, project: Option<&str>) -> bool {
        let is_everywhere = self.patterns.is_empty();
        let is_same = |entry: &Allowance| entry.id.eq_ignore_ascii_case(&self.id);
        let mut is_concerned = false;
        for rule in &mut policy.vulnerabilities {
            let mut patterns = self.patterns.clone();
            let before = rule.clone();
            rule.allow
                .retain(|entry| !(is_everywhere && is_same(entry)));
            rule.scoped_allow.retain_mut(|scoped| {
                if scoped.allowance.as_ref().is_some_and(is_same) {
                    let is_kept = |it: &String| !is_everywhere && !self.ends(&patterns, it);
                    scoped.repositories.retain(is_kept);
                }
                !scoped.repositories.is_empty()
            });
            is_concerned |= *rule != before;
            patterns
                .retain(|it| project.is_none_or(|name| is_within(it, name)) && may_cover(rule, it));
            if let Some(entry) = self.added.as_ref().filter(|_| !patterns.is_empty()) {
                push_exception(rule, patterns, entry.clone());
                is_concerned = true;
            }
        }
        is_concerned
    }

    /// Returns the repositories for which a policy has a valid exception for the ID.
    fn scopes(&self, policy: &Policy) -> Vec<String> {
        let all = policy.vulnerabilities.iter().flat_map(exceptions);
        let same = all.filter(|(_, entry)| entry.id.eq_ignore_ascii_case(&self.id));
        let valid = same.filter(|(_, entry)| entry.expires_at_unix_ms > unix_ms());
        Vec::from_iter(valid.map(|(scope, _)| match scope {
            [] => "all repositories of a rule".to_owned(),
            _ => scope.join(", "),
        }))
    }
}

pub(crate) async fn add(options: &Options, addition: Addition) -> Result<(), CliError> {
    let entry =
        policy_document::exception(&addition.selection.id, &addition.until, &addition.reason);
    let entry = entry.map_err(CliError::usage)?;
    if entry.expires_at_unix_ms <= unix_ms() {
        return Err(CliError::usage("--until is in the past"));
    }
    let change = Change::new(addition.selection, Some(entry))?;
    if change.patterns.is_empty() {
        return Err(CliError::usage(
            "name the repositories with --repository or --project",
        ));
    }
    run(options, &change).await
}

pub(crate) async fn remove(options: &Options, selection: Selection) -> Result<(), CliError> {
    run(options, &Change::new(selection, None)?).await
}

/// What became of one policy.
struct Outcome {
    name: String,
    /// Whether the change concerns it, or why it was not made.
    is_changed: Result<bool, CliError>,
    /// The policy as it is now, if the caller may read it.
    policy: Policy,
}

async fn run(options: &Options, change: &Change) -> Result<(), CliError> {
    let node = options.connect().await?;
    let mut outcomes = vec![change_global(&node, change).await];
    let mut projects = Vec::new();
    for entry in node.list_resources(Kind::Project, "").await? {
        let Resource { name, spec } = entry.resource.unwrap_or_default();
        if let Some(Spec::Project(project)) = spec {
            let policy = project.policy.unwrap_or_default();
            projects.push(change_project(&node, change, name, policy));
        }
    }
    let projects = stream::iter(projects).buffered(CALLS_CONCURRENT);
    outcomes.extend(projects.collect::<Vec<_>>().await);
    let (mut changed, mut failure) = (Vec::new(), None);
    for outcome in outcomes {
        for scope in change.scopes(&outcome.policy) {
            if change.added.is_none() {
                print_warning(&format!(
                    "{} still has an exception for {scope}",
                    outcome.name
                ));
            }
        }
        match outcome.is_changed {
            Ok(true) => changed.push(outcome.name),
            Ok(false) => {}
            Err(error) => {
                print_warning(&format!(
                    "{} is unchanged: {}",
                    outcome.name,
                    error.message()
                ));
                failure = failure.or(Some(error).filter(|it| !it.is_refused()));
            }
        }
    }
    if let Some(error) = failure {
        return Err(error);
    }
    let (id, names) = (&change.id, changed.join(", "));
    let text = match (&change.added, changed.is_empty()) {
        (Some(_), false) => format!("exception for {id} added to {names}"),
        (None, false) => format!("exception for {id} removed from {names}"),
        (Some(_), true) => {
            let reason = "no vulnerability rule that you may change covers these repositories";
            return Err(CliError::refused(reason));
        }
        (None, true) => {
            return Err(CliError::not_found(format!(
                "no policy that you may change has such an exception for {id}"
            )));
        }
    };
    print_either(
        options.output,
        &json!({ "id": id, "changed": changed }),
        &text,
    )
}

async fn change_global(node: &Node, change: &Change) -> Outcome {
    let mut client = PoliciesClient::new(node.channel.clone());
    let (mut current, mut retries) = (Policy::default(), 0);
    let is_changed = loop {
        let stored = match client.get_policy(GetPolicyRequest {}).await {
            Ok(stored) => stored.into_inner(),
            Err(status) => break Err(status),
        };
        current = stored.policy.unwrap_or_default();
        let mut policy = current.clone();
        if !change.apply(&mut policy, None) {
            break Ok(false);
        }
        let request = ApplyPolicyRequest {
            policy: Some(policy.clone()),
            dry_run: false,
            revision: Some(stored.revision),
        };
        match client.apply_policy(request).await {
            Ok(_) => {
                current = policy;
                break Ok(true);
            }
            Err(status) if status.code() == Code::Aborted && retries < EDIT_RETRIES_MAX => {}
            Err(status) => break Err(status),
        }
        sleep(EDIT_BACKOFF.delay(retries)).await;
        retries += 1;
    };
    Outcome {
        name: "the global policy".to_owned(),
        is_changed: is_changed.map_err(|status| match status.code() {
            Code::PermissionDenied => CliError::refused("only an administrator can change it"),
            _ => node.failed(&status),
        }),
        policy: current,
    }
}

async fn change_project(node: &Node, change: &Change, name: String, stored: Policy) -> Outcome {
    let mut policy = stored.clone();
    let mut is_changed = Ok(change.apply(&mut policy, Some(&name)));
    if policy != stored {
        let changed = async |mut resource: Resource| {
            if let Some(Spec::Project(project)) = &mut resource.spec {
                change.apply(project.policy.get_or_insert_default(), Some(&name));
            }
            Ok(document_of(resource))
        };
        let edited = edit(node, Kind::Project, &name, changed).await;
        is_changed = edited.map(|_| true);
    }
    Outcome {
        name: format!("project {name}"),
        policy: if is_changed.is_ok() { policy } else { stored },
        is_changed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(patterns: &str, until: Option<&str>) -> Change {
        let entry = |until| policy_document::exception("CVE-1", until, "why").unwrap();
        Change {
            id: "cve-1".to_owned(),
            patterns: patterns.split_whitespace().map(str::to_owned).collect(),
            added: until.map(entry),
        }
    }

    fn policy(patterns: &[&str]) -> Policy {
        let rules = patterns.iter().map(|pattern| VulnerabilityRule {
            repositories: vec![(*pattern).to_owned()],
            ..VulnerabilityRule::default()
        });
        Policy {
            vulnerabilities: rules.collect(),
            ..Policy::default()
        }
    }

    #[test]
    fn an_exception_goes_into_the_rules_that_cover_its_repositories() {
        let (add, mut rules) = (
            change("shop/a lab/b", Some("2099-01-01")),
            policy(&["shop/**"]),
        );
        assert!(!add.apply(&mut policy(&["other/**"]), None));
        assert!(!add.apply(&mut policy(&["**"]), Some("other")));
        assert!(add.apply(&mut rules, None) && add.apply(&mut rules, None));
        assert_eq!(add.scopes(&rules), ["shop/a"]);
    }

    #[test]
    fn a_removal_narrows_an_exception_or_ends_it() {
        let mut rules = policy(&["**"]);
        change("a b c p/x p/y/**", Some("2099-01-01")).apply(&mut rules, None);
        assert!(change("p p/**", None).apply(&mut rules, None));
        assert!(!change("d", None).apply(&mut rules, None));
        assert!(change("b", None).apply(&mut rules, None));
        assert_eq!(change("", None).scopes(&rules), ["a, c"]);
        assert!(change("", None).apply(&mut rules, None));
        assert_eq!(rules, policy(&["**"]));
    }
}
