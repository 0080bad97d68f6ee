//! Tests each step of a pull from a registry, for `roadstead upstream test`. Writes nothing.

use futures::TryStreamExt;
use reqwest::StatusCode;
use roadstead_cluster::boxed;
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::rpc::replication::TestStep as Step;
use roadstead_proto::rpc::replication::test_step::Verdict;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_storage::proxy;
use tokio::time::Instant;

use crate::auth::Scheme;
use crate::transport::response::{is_denial, printable, successful};
use crate::{Client, Document, Error, optional};

/// Platforms of one image, and repositories of one rule, that are tested.
const TESTED_MAX: usize = 32;

/// What to test at a registry.
pub struct Subject<'a> {
    /// If absent, the first selected repository of the catalog.
    pub repository: Option<RepositoryName>,
    /// Further repositories that must exist.
    pub others: Vec<RepositoryName>,
    /// If absent, the first tag.
    pub reference: Option<Reference>,
    pub selects: &'a (dyn Fn(&str) -> bool + Sync),
    pub needs_catalog: bool,
    /// The target of a push rule, where the image may not exist yet.
    pub is_target: bool,
}

fn outcome(name: &str, verdict: Verdict, detail: &str, advice: &str) -> Step {
    Step {
        name: name.to_owned(),
        verdict: verdict.into(),
        detail: printable(detail),
        advice: advice.to_owned(),
    }
}

fn success(name: &str, detail: &str) -> Step {
    outcome(name, Verdict::Ok, detail, "")
}

fn failure(name: &str, error: &Error) -> Step {
    outcome(name, Verdict::Failed, &error.to_string(), advice(error))
}

fn advice(error: &Error) -> &'static str {
    match error {
        Error::Network(reason) if reason.contains("certificate") => {
            "set `ca` to the certificate's issuer, and use a host name that the certificate lists"
        }
        _ if error.to_string().contains(proxy::THROUGH) => {
            "check the URL and the proxy's log; allow the host there, or add it to NO_PROXY"
        }
        Error::Network(_) | Error::Timeout => {
            "check the URL's scheme, host and port, the firewall and HTTPS_PROXY"
        }
        Error::Throttled(_) => "wait, or use an account with a higher rate limit",
        Error::Login(reason) if reason.contains("trustedrealms") => {
            "add the token server to `trustedrealms` if it may receive the credentials"
        }
        Error::Login(_) => "check `username` and `password`, or the output of `exec.command`",
        Error::Refused { .. } => "the remote registry's pull gate stops it; ask its operator",
        _ if error.is_denied() => "check the name, and give the account access to it",
        _ if error.is_not_found() => "name an image that exists with --image",
        _ => "check that the URL is the root of a registry, and read that registry's log",
    }
}

impl Client {
    /// Runs the steps in order, and stops at a failure that later steps depend on.
    #[boxed]
    pub async fn diagnose<'a>(&'a self, subject: Subject<'a>) -> Vec<Step> {
        let mut steps = Vec::new();
        if let Err(step) = Box::pin(self.run_steps(subject, &mut steps)).await {
            steps.push(step);
        }
        steps
    }

    /// Ends the pause after a rejected login. An operator's command always reaches the registry.
    pub fn resume_logins(&self) {
        self.authorizer.account.resume();
    }

    async fn run_steps(&self, subject: Subject<'_>, steps: &mut Vec<Step>) -> Result<(), Step> {
        self.check_connection(steps).await?;
        self.resume_logins();
        let login = self.check_token().await;
        steps.push(login.map_err(|error| failure("token", &error))?);
        let (step, listed) = self.check_catalog(&subject).await;
        steps.push(step);
        let Some(name) = subject.repository.or(listed) else {
            let (detail, advice) = ("no repository is known", "name an image with --image");
            return Err(outcome("manifest", Verdict::Skipped, detail, advice));
        };
        let document = match self.check_manifest(&name, subject.reference).await {
            Ok(document) => document,
            Err(error) if subject.is_target && (error.is_not_found() || error.is_denied()) => {
                let (detail, advice) = (format!("{name}: {error}"), advice(&error));
                return Err(outcome("manifest", Verdict::Warning, &detail, advice));
            }
            Err(error) => return Err(failure("manifest", &error)),
        };
        steps.push(success("manifest", &format!("{name}@{}", document.digest)));
        let step = self.check_referrers(&name, &document.digest).await;
        steps.push(step.unwrap_or_else(|error| failure("referrers", &error)));
        steps.extend(self.check_blob(&name, document).await?);
        for other in subject.others.iter().take(TESTED_MAX) {
            if let Err(error) = self.tags(other).await {
                let advice = "correct the name in `repositories`, or give the account access to it";
                return Err(outcome(
                    "tags",
                    Verdict::Failed,
                    &format!("{other}: {error}"),
                    advice,
                ));
            }
        }
        Ok(())
    }

    async fn check_connection(&self, steps: &mut Vec<Step>) -> Result<(), Step> {
        let response = self.ping(None).await;
        let response = response.map_err(|error| failure("tls", &error))?;
        steps.push(if self.base.scheme() == "https" {
            success("tls", "the certificate is trusted")
        } else {
            let (detail, advice) = ("connected without TLS", "use an https URL if there is one");
            outcome("tls", Verdict::Warning, detail, advice)
        });
        let failed = |error| failure("challenge", &error);
        if response.url().origin() != self.base.origin() {
            let origin = response.url().origin().ascii_serialization();
            let detail = format!("redirected to {origin}, which receives no credentials");
            steps.push(success("challenge", &detail));
            return Ok(());
        } else if response.status() == StatusCode::UNAUTHORIZED {
            let discovered = self.authorizer.discovered(response.headers());
            discovered.map_err(failed)?;
        } else {
            let response = successful(response).await;
            response.map_err(|error| failed(Error::invalid(format!("/v2/: {error}"))))?;
        }
        let detail = match self.authorizer.scheme() {
            Scheme::Unknown | Scheme::Open => "none".to_owned(),
            Scheme::Basic => "Basic".to_owned(),
            Scheme::Bearer(realm) => {
                format!("Bearer, from {}", realm.origin().ascii_serialization())
            }
        };
        steps.push(success("challenge", &detail));
        Ok(())
    }

    async fn check_token(&self) -> Result<Step, Error> {
        let skipped = |detail| Ok(outcome("token", Verdict::Skipped, detail, ""));
        match self.authorizer.scheme() {
            Scheme::Unknown | Scheme::Open => return skipped("/v2/ needs no credentials"),
            Scheme::Bearer(_) if !self.authorizer.has_login() => {
                return skipped("no credentials are set; tokens are anonymous");
            }
            Scheme::Bearer(endpoint) => self.authorizer.check_login(&endpoint).await?,
            Scheme::Basic => {
                let basic = self.authorizer.basic(Instant::now()).await?;
                if is_denial(&self.ping(basic.as_ref()).await?) {
                    let reason = "the credentials are missing or wrong";
                    return Err(self.authorizer.account.rejected(basic.as_ref(), reason));
                }
            }
        }
        Ok(success("token", "the credentials are accepted"))
    }

    /// Also returns the first selected repository.
    async fn check_catalog(&self, subject: &Subject<'_>) -> (Step, Option<RepositoryName>) {
        let (detail, first) = match self.catalog().await {
            Ok(names) => {
                let selected: Vec<_> = names.iter().filter(|it| (subject.selects)(it)).collect();
                (
                    format!("{} of {} repositories match", selected.len(), names.len()),
                    selected.first().and_then(|name| name.parse().ok()),
                )
            }
            Err(error) => (error.to_string(), None),
        };
        let step = match first {
            Some(_) => success("catalog", &detail),
            None if subject.needs_catalog => outcome(
                "catalog",
                Verdict::Failed,
                &detail,
                "use an account that may list the catalog, or name repositories without wildcards",
            ),
            None => {
                let detail = format!("not needed; {detail}");
                outcome("catalog", Verdict::Skipped, &detail, "")
            }
        };
        (step, first)
    }

    async fn check_manifest(
        &self,
        name: &RepositoryName,
        reference: Option<Reference>,
    ) -> Result<Document, Error> {
        let reference = match reference {
            Some(reference) => reference,
            None => {
                let tags = self.tags(name).await?;
                let tag = tags
                    .into_iter()
                    .find(|tag| !is_attachment_tag(tag.as_str()));
                Reference::Tag(tag.ok_or_else(|| Error::Status {
                    status: StatusCode::NOT_FOUND,
                    detail: ": the repository has no tags".to_owned(),
                })?)
            }
        };
        let digest = self.resolve(name, &reference).await?.digest;
        self.manifest(name, &Reference::Digest(digest)).await
    }

    /// Starts to download a blob, which many registries serve from another host.
    async fn check_blob(
        &self,
        name: &RepositoryName,
        mut document: Document,
    ) -> Result<Option<Step>, Step> {
        let platforms = Vec::from_iter(document.children().take(TESTED_MAX).cloned());
        // In reverse, so that the first platform that exists provides the blob.
        for platform in platforms.into_iter().rev() {
            let image = optional(self.manifest(name, &Reference::Digest(platform)).await);
            if let Some(image) = image.map_err(|error| failure("blob", &error))? {
                document = image;
            }
        }
        let Some((digest, blob)) = document
            .blobs()
            .filter(|(_, blob)| !blob.is_optional)
            .last()
        else {
            return Ok(None);
        };
        let download = async {
            self.blob(name, digest, Some(blob.size))
                .await?
                .chunks
                .try_next()
                .await
        };
        let advice = "allow the host to which the registry redirects downloads, and read its log";
        Ok(Some(match download.await {
            Ok(_) => success("blob", digest.as_str()),
            Err(error) => outcome("blob", Verdict::Failed, &error.to_string(), advice),
        }))
    }

    async fn check_referrers(&self, name: &RepositoryName, digest: &Digest) -> Result<Step, Error> {
        let detail = match self.referrers_api(name, digest).await? {
            Some(found) => format!("{} from the referrers API", found.len()),
            None => {
                let found = self.referrers(name, digest).await?.len();
                format!("{found} from the fallback tag; the referrers API is not available")
            }
        };
        Ok(success("referrers", &detail))
    }
}
