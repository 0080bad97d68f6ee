//! Judges an image by the summaries of the built-in scanner. Attached reports never count.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::read;
use roadstead_cluster::scans::{self, Finding, State};
use roadstead_proto::rpc::scans::Severity;
use roadstead_registry::policy::gate_rules::{Exception, Vulnerabilities};

use super::image::Image;
use super::results::Proof;
use crate::Violation;
use crate::limits::{FINDINGS_NAMED_MAX, PRIORITIZED_MAX};

/// Judges an image in the repository that has it.
pub(crate) fn judge(
    view: &dyn View,
    rule: &Vulnerabilities,
    repository: &str,
    digest: &str,
    now_unix_ms: u64,
) -> Result<Result<Proof, Violation>, Fault> {
    judge_for(view, rule, repository, digest, repository, now_unix_ms)
}

/// Applies the exceptions of `place`, from which clients will pull the image.
///
/// A finding in any platform fails an index. A missing scan fails it only if no platform could be
/// pulled, because each platform is judged again when a client requests it.
pub(crate) fn judge_for(
    view: &dyn View,
    rule: &Vulnerabilities,
    repository: &str,
    digest: &str,
    place: &str,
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
                let counted = rule.counted(&summary, place);
                let denied = denied_findings(counted, now_unix_ms, &mut proof);
                if !denied.is_empty() {
                    let mut children = image.children(view, repository)?.into_iter();
                    let platform = children.find(|(child, _)| child == platform);
                    let reason = describe(rule, &denied, platform);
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
    if has_scan || image.expected().next().is_some() {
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
        None => Ok(proof.while_missing(image.missing)),
    })
}

/// Returns each denied vulnerability once, most severe first. The proof expires with the first
/// exception that it needs.
fn denied_findings(
    mut counted: Vec<(Finding, Option<Exception>)>,
    now_unix_ms: u64,
    proof: &mut Proof,
) -> Vec<(Finding, Option<Exception>)> {
    counted.retain(|(_, exception)| {
        let until = exception.as_ref().map_or(0, |it| it.expires_at_unix_ms);
        if now_unix_ms < until {
            proof.expire_by(until);
        }
        until <= now_unix_ms
    });
    counted.sort_by_key(|(finding, _)| Reverse(finding.severity));
    let mut seen = BTreeSet::new();
    counted.retain(|(finding, _)| seen.insert(finding.id.clone()));
    counted
}

fn describe(
    rule: &Vulnerabilities,
    denied: &[(Finding, Option<Exception>)],
    platform: Option<(String, String)>,
) -> String {
    let name = |severity: Severity| severity.as_str_name().to_ascii_lowercase();
    let named = denied.iter().take(FINDINGS_NAMED_MAX);
    let named = named.map(|(finding, exception)| {
        let note = match exception {
            Some(exception) if exception.is_grace => "; its grace period has ended",
            Some(_) => "; its allow entry has expired",
            None => "",
        };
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
