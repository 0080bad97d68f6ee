//! What the gate would do with an image once it is copied or imported. Asking writes nothing.

use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::unix_ms;
use roadstead_config::Action;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_registry::policy::gate_rules::{Check, Condition, Rule};
use roadstead_remote::sites::{Offer, OfferedSignature};

use crate::limits::HOLDERS_SEARCHED_MAX;
use crate::rules::age::too_new;
use crate::rules::image::Image;
use crate::rules::results::Subject;
use crate::scan_queue::Updates;
use crate::signatures::Target;
use crate::{Breach, Decision, Gate, Violation};

impl Gate {
    /// Applies the rules of `target` to an image that is about to be copied from `source`. If the
    /// copy leaves out some signatures, `remaining` has the others.
    #[boxed]
    pub async fn forecast_of_copy(
        &self,
        source: &RepositoryName,
        target: &RepositoryName,
        digest: &Digest,
        remaining: Option<&[OfferedSignature]>,
    ) -> Result<Decision, RegistryError> {
        let mut violations = Vec::new();
        for rule in self.registry.pull_rules().matching(target.as_str())? {
            let here = self.breaches_in(&rule, target, target, digest).await?;
            // The source's signatures join those of the target.
            let is_open = |it: &Vec<Breach>| rule.check() == Check::Signatures && !it.is_empty();
            violations.extend(match here {
                Some(here) if !is_open(&here) => here,
                here => {
                    let there = self.breaches_in(&rule, source, target, digest).await?;
                    let mut breaches = there.or(here).unwrap_or_default();
                    if breaches.is_empty() {
                        let lost = self.lost_signature(&rule, source, target, digest, remaining);
                        breaches.extend(Box::pin(lost).await?);
                    }
                    breaches
                }
            });
        }
        Ok(Decision::of(violations))
    }

    /// Returns a breach if the copy leaves the valid signatures behind, such as that of an index.
    async fn lost_signature(
        &self,
        rule: &Rule,
        source: &RepositoryName,
        target: &RepositoryName,
        digest: &Digest,
        remaining: Option<&[OfferedSignature]>,
    ) -> Result<Option<Breach>, RegistryError> {
        let Condition::Signatures(signers) = &rule.condition else {
            return Ok(None);
        };
        let alone = Target::new(rule.id, signers, source, digest.as_str()).without_indexes();
        let verified = match remaining {
            Some(remaining) => self.verifier.offered(signers, digest, remaining).await?,
            None => self.verifier.verify(&alone, &|| Ok(false)).await?.map(drop),
        };
        let Err(rejection) = verified else {
            return Ok(None);
        };
        // The target may already have a signature or a signed index.
        let copied = Subject::new(target, digest.as_str());
        if self.judge(rule, &copied).await?.is_ok() {
            return Ok(None);
        }
        let violation = Violation::Signature(rejection);
        let subject = Subject::new(source, digest.as_str()).bound_for(Some(target));
        let reference = Reference::Digest(digest.clone());
        let exemption = self
            .exempt_content(rule, &subject, &reference, &violation)
            .await?;
        Ok(exemption
            .is_none()
            .then(|| Breach::of(rule, target.as_str(), &violation)))
    }

    /// Applies the rules of `target` to an image that a client has described. Its age and its verdict
    /// are known only if the client may pull it from some repository.
    #[boxed]
    pub async fn forecast_of_offer(
        &self,
        principal: &Principal,
        target: &RepositoryName,
        digest: &Digest,
        offer: &Offer,
    ) -> Result<Decision, RegistryError> {
        let source = self.readable_holder(principal, digest)?;
        let mut violations = Vec::new();
        for rule in self.registry.pull_rules().matching(target.as_str())? {
            let mut known = self.breaches_in(&rule, target, target, digest).await?;
            if let Some(source) = source.as_ref().filter(|_| known.is_none())
                && rule.check() != Check::Signatures
            {
                known = self.breaches_in(&rule, source, target, digest).await?;
            }
            let violation = match (&rule.condition, known) {
                (_, Some(known)) if known.is_empty() => None,
                (Condition::Signatures(signers), known)
                    if known.is_none() || !offer.signatures.is_empty() =>
                {
                    let verified = self.verifier.offered(signers, digest, &offer.signatures);
                    verified.await?.err().map(Violation::Signature)
                }
                (_, Some(known)) => {
                    violations.extend(known);
                    None
                }
                (Condition::MinimumAge(age_ms), None) => Some(too_new(unix_ms(), *age_ms)),
                (Condition::Vulnerabilities(limits), None) => (offer.is_runnable
                    && !limits.allows_unscanned)
                    .then(|| Violation::Waiting(Vec::new(), None)),
                _ => None,
            };
            violations.extend(violation.map(|it| Breach::of(&rule, target.as_str(), &it)));
        }
        Ok(Decision::of(violations))
    }

    /// Returns a repository from which a client may pull this manifest.
    pub fn readable_holder(
        &self,
        principal: &Principal,
        digest: &Digest,
    ) -> Result<Option<RepositoryName>, RegistryError> {
        let holders = keys::holders_of_manifest(digest.as_str());
        let holders =
            (self.registry).read_local(|view| view.keys(&holders, &[], HOLDERS_SEARCHED_MAX))?;
        let mut holders = holders.iter().map(|key| keys::last_part(key));
        let holder = holders.find(|name| principal.may_without_token(Action::Pull, name));
        Ok(holder
            .map(|name| name.parse::<RepositoryName>())
            .transpose()?)
    }

    /// Returns whether the result of a scan can make the gate refuse an image of this repository.
    pub fn enforces_scans(&self, name: &RepositoryName) -> Result<bool, RegistryError> {
        let rules = self.registry.pull_rules().matching(name.as_str())?;
        Ok(rules
            .iter()
            .any(|rule| !rule.is_audit && rule.check() == Check::Vulnerabilities))
    }

    /// Returns whether a pending scan could make an enforced rule of `target` refuse an image. If
    /// `target` lacks the image, the verdict in `source` counts.
    pub fn awaits_scan(
        &self,
        source: Option<&RepositoryName>,
        target: &RepositoryName,
        digest: &Digest,
        updates: &Updates,
    ) -> Result<bool, RegistryError> {
        if !self.enforces_scans(target)? {
            return Ok(false);
        }
        let name = match source {
            _ if self.is_stored(target, digest)? => target.as_str(),
            Some(source) if self.is_stored(source, digest)? => source.as_str(),
            _ => return Ok(true),
        };
        self.registry.read_local(|view| {
            let image = Image::read(view, name, digest.as_str())?.unwrap_or_default();
            for platform in &image.platforms {
                if updates.is_scan_due(view, name, platform)? {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }

    /// Applies a rule of `target` to the image in `place`, if it is stored there.
    async fn breaches_in(
        &self,
        rule: &Rule,
        place: &RepositoryName,
        target: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Vec<Breach>>, RegistryError> {
        if !self.is_stored(place, digest)? {
            return Ok(None);
        }
        let subject = Subject::new(place, digest.as_str()).bound_for(Some(target));
        let reference = Reference::Digest(digest.clone());
        let breaches = Box::pin(self.breaches(rule, &subject, &reference));
        breaches.await.map(Some)
    }
}
