//! Finds the exceptions that end soon or have just ended, and without which stored images are refused.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use roadstead_base::conditions::catalog::EXCEPTION_EXPIRING;
use roadstead_base::conditions::reminders::expiry_window;
use roadstead_base::conditions::{CLUSTER, Found};
use roadstead_base::format::{count, time};
use roadstead_cluster::metadata::events::notices;
use roadstead_cluster::metadata::{Fault, Reach, View};
use roadstead_cluster::scans::{self, Finding, State};
use roadstead_cluster::{read, unix_ms};
use roadstead_proto::rpc::state::Notice;
use roadstead_registry::policy::gate_rules::{Condition, Exception, Rule, words};

use super::some_of;
use crate::rules::exemptions::is_running;

pub(super) struct Expiring {
    project: Option<String>,
    exception: Exception,
    dependents: Dependents,
}

#[derive(Default)]
struct Dependents {
    images: u64,
    repositories: BTreeSet<String>,
}

/// Returns the exceptions within the window, and the grace period, on which an image depends. One
/// that was refused before the window began depends on none.
fn needed(counted: Vec<(Finding, Option<Exception>)>, window: &Range<u64>) -> BTreeSet<Exception> {
    let valid = |(_, exception): (Finding, Option<Exception>)| {
        exception.filter(|it| it.expires_at_unix_ms >= window.start)
    };
    let all: Option<BTreeSet<_>> = counted.into_iter().map(valid).collect();
    let mut needed = all.unwrap_or_default();
    needed.retain(|it| it.is_grace || window.contains(&it.expires_at_unix_ms));
    needed
}

pub(super) fn search(
    view: &dyn View,
    rules: &[Arc<Rule>],
    now_unix_ms: u64,
) -> Result<Vec<Expiring>, Fault> {
    let (window, mut found) = (expiry_window(now_unix_ms), Vec::new());
    for rule in rules {
        let Condition::Vulnerabilities(limits) = &rule.condition else {
            continue;
        };
        let mut ends = limits.exceptions().map(|it| it.expires_at_unix_ms);
        let has_expiring = ends.any(|end| window.contains(&end));
        let mut dependents = BTreeMap::<_, Dependents>::new();
        let reach = Reach::of(&rule.repositories);
        scans::for_each_scan_in(view, &reach, |repository, digest, row| {
            let has_grace = scans::verdicts(&row).any(|it| it.grace_until_unix_ms >= window.start);
            if !(has_expiring || has_grace) || !rule.covers(repository) {
                return Ok(());
            }
            let State::Scanned(summary) = State::from(row) else {
                return Ok(());
            };
            let needed = needed(limits.counted(&summary, repository), &window);
            if !needed.is_empty()
                && read::manifest(view, repository, digest)?.is_some()
                && !is_running(view, rule, repository, digest)?
            {
                for exception in needed {
                    let known = dependents.entry(exception).or_default();
                    known.images += 1;
                    known.repositories.insert(repository.to_owned());
                }
            }
            Ok(())
        })?;
        let expiring = |(exception, dependents): (Exception, _)| Expiring {
            project: rule.project.clone(),
            exception,
            dependents,
        };
        found.extend(dependents.into_iter().map(expiring));
    }
    Ok(found)
}

impl Expiring {
    /// Adds the condition, and returns the notice with its key.
    pub(super) fn report(self, found: &mut Found) -> (String, Notice) {
        let (id, end) = (&self.exception.id, self.exception.expires_at_unix_ms);
        let (verb, effect) = match end > unix_ms() {
            true => ("expires", "will then refuse"),
            false => ("expired", "now refuses"),
        };
        let policy = words::policy(self.project.as_deref());
        let repositories = some_of(self.dependents.repositories.into_iter());
        let noun = match self.exception.is_grace {
            true => "grace period",
            false => "exception",
        };
        let cause = format!(
            "the {noun} for {id} in {policy} {verb} at {}; the pull gate {effect} {} in {repositories}",
            time(end),
            count(self.dependents.images, "image"),
        );
        let project = self.project.unwrap_or_default();
        let scope = self.exception.repositories.join(",");
        let key = format!("{project} {id} {end} {scope:.256}");
        let condition = found.add(&EXCEPTION_EXPIRING, CLUSTER, cause);
        (condition.key, condition.project) = (key.clone(), project.clone());
        condition.remedy = match self.exception.is_grace {
            true => format!(
                "find the images with `roadstead vulnerabilities search {id}`; rebuild them on a \
                 supported release, or add an exception"
            ),
            false => condition.remedy.replace("ID", id),
        };

        let texts = [
            ("id", id.clone()),
            ("reason", self.exception.reason.clone()),
            ("repositories", format!("{repositories:.512}")),
        ];
        let numbers = [
            ("expires_at_unix_ms", end),
            ("images", self.dependents.images),
        ];
        let notice = Notice {
            action: notices::EXCEPTION_EXPIRING.to_owned(),
            repository: project.clone(),
            scope: project,
            texts: texts.map(|(key, text)| (key.to_owned(), text)).into(),
            numbers: numbers.map(|(key, number)| (key.to_owned(), number)).into(),
            ..Notice::default()
        };
        (key, notice)
    }
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::scans::Severity;

    use super::*;

    #[test]
    fn an_image_depends_on_an_exception_only_if_it_would_otherwise_be_served() {
        let finding = Finding {
            id: String::new(),
            severity: Severity::High,
            is_fixable: true,
        };
        let [past, soon, later] = [5, 15, 25].map(|expires_at_unix_ms| Exception {
            id: String::new(),
            expires_at_unix_ms,
            repositories: Vec::new(),
            reason: String::new(),
            is_grace: false,
        });
        for (exceptions, expected) in [
            (vec![], 0),
            (vec![Some(&later)], 0),
            (vec![Some(&soon), Some(&later), Some(&soon)], 1),
            (vec![Some(&soon), None], 0),
            (vec![Some(&soon), Some(&past)], 0),
        ] {
            let counted = exceptions.iter().map(|it| (finding.clone(), it.cloned()));
            assert_eq!(
                needed(counted.collect(), &(10..20)).len(),
                expected,
                "{exceptions:?}"
            );
        }
    }
}
