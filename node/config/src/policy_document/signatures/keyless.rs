//! The trusted root and the identities for keyless cosign signatures.

use std::fmt;

use roadstead_proto::rpc::policy::{KeylessIdentity, SignatureRule};
use roadstead_proto::wildcard;
use serde_json::Value;
use sigstore_verify::trust_root::TrustedRoot;
use sigstore_verify::{VerificationPolicy, Verifier};

use super::limits::IDENTITY_BYTES_MAX;
use crate::reading::Problem;

/// Whom a rule trusts to sign without a key.
pub struct Keyless {
    pub verifier: Verifier,
    /// Requires an entry in each kind of log that the trusted root lists. Accepts any identity.
    pub evidence: VerificationPolicy,
    identities: Vec<KeylessIdentity>,
}

impl Keyless {
    /// Returns `None` if the rule accepts no keyless signatures.
    pub(crate) fn of(rule: &SignatureRule) -> Result<Option<Self>, Problem> {
        let (root, identities) = (&rule.cosign_trusted_root, &rule.cosign_identities);
        match (root.is_empty(), identities.is_empty()) {
            (true, true) => return Ok(None),
            (false, false) => drop(Problem::each("cosign.identities", identities, validate)?),
            _ => return Err("cosign needs both trustedroot and identities".into()),
        }
        let (root, verifier) = parse(root)?;
        let mut evidence = VerificationPolicy::any_identity();
        if root.tlogs.is_empty() {
            evidence = evidence.skip_tlog_unsafe();
        }
        if root.ctlogs.is_empty() {
            evidence = evidence.skip_sct();
        }
        Ok(Some(Self {
            verifier,
            evidence,
            identities: identities.clone(),
        }))
    }

    /// A `*` does not match a slash, so a branch name cannot stand in for a part of a workflow's path.
    pub fn trusts(&self, issuer: &str, subject: &str) -> bool {
        let mut identities = self.identities.iter();
        identities
            .any(|it| it.issuer == issuer && wildcard::matches_repository(&it.subject, subject))
    }
}

impl fmt::Debug for Keyless {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(&self.identities).finish()
    }
}

fn validate(KeylessIdentity { issuer, subject }: &KeylessIdentity) -> Result<(), String> {
    if [issuer, subject]
        .iter()
        .any(|it| !(1..=IDENTITY_BYTES_MAX).contains(&it.len()))
    {
        Err(format!(
            "a cosign identity needs an issuer and a subject of up to {IDENTITY_BYTES_MAX} bytes"
        ))
    } else if issuer.contains('*') || !issuer.contains("://") {
        Err(format!(
            "the issuer {issuer:?} must be an exact URL, for example https://accounts.google.com"
        ))
    } else if subject.starts_with('^') || subject.ends_with('$') || subject.contains('\\') {
        Err(format!(
            "the subject {subject:?} is a regular expression; use a pattern with * and **"
        ))
    } else {
        Ok(())
    }
}

fn parse(text: &str) -> Result<(TrustedRoot, Verifier), String> {
    let invalid = |error: &dyn fmt::Display| format!("invalid Sigstore trusted root: {error}");
    let root = TrustedRoot::from_json(text).map_err(|error| invalid(&error))?;
    if root.certificate_authorities.is_empty() {
        return Err(invalid(&"it lists no certificate authority"));
    }
    if root.tlogs.is_empty() && root.timestamp_authorities.is_empty() {
        return Err(invalid(
            &"it lists no transparency log or timestamp authority",
        ));
    }
    let verifier = Verifier::new(&root).map_err(|error| invalid(&error))?;
    Ok((root, verifier))
}

/// Checks a trusted root and returns it without white space.
pub(super) fn compact_root(text: &str) -> Result<String, String> {
    parse(text)?;
    let document: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    Ok(document.to_string())
}
