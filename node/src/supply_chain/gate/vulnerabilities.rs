//! Judges an image by the summaries of the built-in scanner. Attached reports never count.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::read;
use roadstead_cluster::scans::{self, Finding, State};
use roadstead_proto::rpc::scans::{Severity, Summary};

use super::Violation;
use super::image::Image;
use super::limits::{FINDINGS_NAMED_MAX, PRIORITIZED_MAX};
use super::results::Proof;
use crate::content::gate_rules::Vulnerabilities;

/// A finding in any platform fails an index. A missing scan fails it only if no platform could be
/// pulled, because each platform is judged again when a client requests it.
pub(super) fn judge(
    view: &dyn View,
    rule: &Vulnerabilities,
    repository: &str,
    digest: &str,
    now_unix_ms: u64,
) -> Result<Result<Proof, Violation>, Fault> {
    let image = match Image::read(view, repository, digest)? {
        Ok(image) => image,
        Err(violation) => return Ok(Err(violation)),
    };
    let mut proof = Proof::at(now_unix_ms);
    proof.depend_on_scans(view)?;
    let (mut waiting, mut failure, mut has_scan) = (Vec::new(), None, false);
    for platform in &image.platforms {
        match scans::state(view, repository, platform)? {
            State::NotScannable => {}
            State::Waiting => waiting.push(platform.clone()),
            State::Failed(reason) => failure = failure.or(Some(reason)),
            State::Scanned(summary) => {
                let allowances = Allowances::of(rule, &summary);
                let denied = denied_findings(rule, &allowances, &summary, now_unix_ms, &mut proof);
                if !denied.is_empty() {
                    let mut children = image.children(view, repository)?.into_iter();
                    let platform = children.find(|(child, _)| child == platform);
                    let reason = describe(rule, &allowances, &denied, platform);
                    return Ok(Err(Violation::Other(reason)));
                }
                has_scan = true;
            }
        }
    }
    if rule.allows_unscanned {
        return Ok(Ok(proof));
    }
    for missing in &image.missing {
        // containerd reads a missing manifest from the blob endpoint, where no scan applies.
        if read::blob(view, repository, missing)?.is_some() {
            let reason = format!("cannot be scanned: its manifest {missing} was pushed as a blob");
            return Ok(Err(Violation::Other(reason)));
        }
    }
    if has_scan || !image.missing.is_empty() {
        return Ok(Ok(proof.while_missing(image.missing)));
    }
    waiting.truncate(PRIORITIZED_MAX);
    Ok(match failure {
        _ if !waiting.is_empty() => {
            let fault = scans::scan(view, repository, &waiting[0])?.map(|it| it.error);
            Err(Violation::Waiting(
                waiting,
                fault.filter(|it| !it.is_empty()),
            ))
        }
        Some(reason) => Err(Violation::Unscanned(format!(
            "requires a vulnerability scan, which failed: {reason}"
        ))),
        None => Ok(proof),
    })
}

/// Returns each denied vulnerability once, most severe first. The proof expires with the first
/// allowance that it needs.
fn denied_findings(
    rule: &Vulnerabilities,
    allowances: &Allowances<'_>,
    summary: &Summary,
    now_unix_ms: u64,
    proof: &mut Proof,
) -> Vec<Finding> {
    let mut denied = Vec::new();
    for finding in scans::findings(summary) {
        if finding.severity < rule.deny || (rule.only_fixable && !finding.is_fixable) {
            continue;
        }
        match allowances.until(&finding) {
            Some(until) if now_unix_ms < until => proof.expire_by(until),
            _ => denied.push(finding),
        }
    }
    denied.sort_by_key(|it| Reverse(it.severity));
    let mut seen = BTreeSet::new();
    denied.retain(|it| seen.insert(it.id.clone()));
    denied
}

/// The allow entries of a rule, as they apply to the findings of one verdict.
struct Allowances<'a> {
    rule: &'a Vulnerabilities,
    /// The findings whose advisory has an entry, and when the last of those expires.
    by_alias: BTreeMap<&'a str, u64>,
}

impl<'a> Allowances<'a> {
    fn of(rule: &'a Vulnerabilities, summary: &'a Summary) -> Self {
        let mut by_alias = BTreeMap::<_, u64>::new();
        for (alias, id) in scans::aliases(summary) {
            if let Some(until) = rule.allowed_until_unix_ms.get(&alias.to_ascii_uppercase()) {
                let latest = by_alias.entry(id).or_default();
                *latest = (*until).max(*latest);
            }
        }
        Self { rule, by_alias }
    }

    fn until(&self, finding: &Finding) -> Option<u64> {
        let own = self
            .rule
            .allowed_until_unix_ms
            .get(&finding.id.to_ascii_uppercase());
        own.max(self.by_alias.get(finding.id.as_str())).copied()
    }
}

fn describe(
    rule: &Vulnerabilities,
    allowances: &Allowances<'_>,
    denied: &[Finding],
    platform: Option<(String, String)>,
) -> String {
    let name = |severity: Severity| severity.as_str_name().to_ascii_lowercase();
    let named = denied.iter().take(FINDINGS_NAMED_MAX).map(|finding| {
        let note = allowances
            .until(finding)
            .map_or("", |_| "; its allow entry has expired");
        format!("{} ({}{note})", finding.id, name(finding.severity))
    });
    let mut list = Vec::from_iter(named).join(", ");
    if denied.len() > FINDINGS_NAMED_MAX {
        list += &format!(" and {} more", denied.len() - FINDINGS_NAMED_MAX);
    }
    let fixable = if rule.only_fixable { "fixable " } else { "" };
    let noun = if denied.len() == 1 {
        "vulnerability"
    } else {
        "vulnerabilities"
    };
    let place = platform.map(|(digest, name)| format!(" for {name} in its manifest {digest}"));
    let (count, place) = (denied.len(), place.unwrap_or_default());
    format!("has {count} {fixable}{noun} that the policy denies{place}: {list}")
}
