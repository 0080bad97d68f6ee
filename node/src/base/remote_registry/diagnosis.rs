//! Tests each step of a pull from a registry, for `roadstead upstream test`. Writes nothing.

use reqwest::StatusCode;
use roadstead_proto::{Digest, Reference, RepositoryName};

use super::auth::Scheme;
use super::response::{is_denial, printable, successful};
use super::{Client, Document, Error};

/// The result of one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Ok,
    Skipped,
    /// Roadstead works without it.
    Warning,
    Failed,
}

pub(crate) struct Step {
    pub(crate) name: &'static str,
    pub(crate) verdict: Verdict,
    pub(crate) detail: String,
    /// What to change. Empty if the step succeeded.
    pub(crate) advice: &'static str,
}

/// What to test at a registry.
pub(crate) struct Subject<'a> {
    /// If absent, the first selected repository of the catalog.
    pub(crate) repository: Option<RepositoryName>,
    /// If absent, the first tag.
    pub(crate) reference: Option<Reference>,
    pub(crate) selects: &'a dyn Fn(&str) -> bool,
    pub(crate) needs_catalog: bool,
    /// The target of a push rule, where the image may not exist yet.
    pub(crate) is_target: bool,
}

impl Step {
    fn new(name: &'static str, verdict: Verdict, detail: &str, advice: &'static str) -> Self {
        Self {
            name,
            verdict,
            detail: printable(detail),
            advice,
        }
    }

    fn ok(name: &'static str, detail: &str) -> Self {
        Self::new(name, Verdict::Ok, detail, "")
    }

    fn failed(name: &'static str, error: &Error) -> Self {
        Self::new(name, Verdict::Failed, &error.to_string(), advice(error))
    }
}

fn advice(error: &Error) -> &'static str {
    match error {
        Error::Network(reason) if reason.contains("certificate") => {
            "set `ca` to the certificate's issuer (for a resource, add it to the system's trust \
             store on every node and restart), and use a host name that the certificate lists"
        }
        Error::Network(_) => "check the URL's scheme, host and port, the firewall and HTTPS_PROXY",
        Error::Throttled(_) => "wait, or use an account with a higher rate limit",
        Error::Login(reason) if reason.contains("trustedrealms") => {
            "add the token server to `trustedrealms` if it may receive the credentials"
        }
        Error::Login(_) => "check `username` and `password`, or the output of `exec.command`",
        _ if error.is_denied() => "check the name, and give the account access to it",
        _ if error.is_not_found() => "name an image that exists with --image",
        _ => "check that the URL is the root of a registry, and read that registry's log",
    }
}

impl Client {
    /// Runs the steps in order, and stops at a failure that later steps depend on.
    pub(crate) async fn diagnose(&self, subject: Subject<'_>) -> Vec<Step> {
        let mut steps = Vec::new();
        if let Err(step) = Box::pin(self.run_steps(subject, &mut steps)).await {
            steps.push(step);
        }
        steps
    }

    async fn run_steps(&self, subject: Subject<'_>, steps: &mut Vec<Step>) -> Result<(), Step> {
        self.check_connection(steps).await?;
        let login = self.check_token().await;
        steps.push(login.map_err(|error| Step::failed("token", &error))?);
        let (step, listed) = self.check_catalog(&subject).await;
        steps.push(step);
        let Some(name) = subject.repository.or(listed) else {
            let (detail, advice) = ("no repository is known", "name an image with --image");
            return Err(Step::new("manifest", Verdict::Skipped, detail, advice));
        };
        let document = match self.check_manifest(&name, subject.reference).await {
            Ok(document) => document,
            Err(error) if subject.is_target && (error.is_not_found() || error.is_denied()) => {
                let (detail, advice) = (format!("{name}: {error}"), advice(&error));
                return Err(Step::new("manifest", Verdict::Warning, &detail, advice));
            }
            Err(error) => return Err(Step::failed("manifest", &error)),
        };
        steps.push(Step::ok("manifest", &format!("{name}@{}", document.digest)));
        let step = self.check_referrers(&name, &document.digest).await;
        steps.push(step.unwrap_or_else(|error| Step::failed("referrers", &error)));
        Ok(())
    }

    async fn check_connection(&self, steps: &mut Vec<Step>) -> Result<(), Step> {
        let response = self.ping(None).await;
        let response = response.map_err(|error| Step::failed("tls", &error))?;
        steps.push(if self.base.scheme() == "https" {
            Step::ok("tls", "the certificate is trusted")
        } else {
            let (detail, advice) = ("connected without TLS", "use an https URL if there is one");
            Step::new("tls", Verdict::Warning, detail, advice)
        });
        let failed = |error| Step::failed("challenge", &error);
        if response.url().origin() != self.base.origin() {
            let origin = response.url().origin().ascii_serialization();
            let detail = format!("redirected to {origin}, which receives no credentials");
            steps.push(Step::ok("challenge", &detail));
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
        steps.push(Step::ok("challenge", &detail));
        Ok(())
    }

    async fn check_token(&self) -> Result<Step, Error> {
        let skipped = |detail| Ok(Step::new("token", Verdict::Skipped, detail, ""));
        match self.authorizer.scheme() {
            Scheme::Unknown | Scheme::Open => return skipped("/v2/ needs no credentials"),
            Scheme::Bearer(_) if !self.authorizer.has_login() => {
                return skipped("no credentials are set; tokens are anonymous");
            }
            Scheme::Bearer(endpoint) => self.authorizer.check_login(&endpoint).await?,
            Scheme::Basic => {
                let basic = self.authorizer.basic().await?;
                if is_denial(&self.ping(basic.as_ref()).await?) {
                    let reason = "the credentials are missing or wrong";
                    return Err(Error::Login(reason.to_owned()));
                }
            }
        }
        Ok(Step::ok("token", "the credentials are accepted"))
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
            Some(_) => Step::ok("catalog", &detail),
            None if subject.needs_catalog => Step::new(
                "catalog",
                Verdict::Failed,
                &detail,
                "use an account that may list the catalog, or name repositories without wildcards",
            ),
            None => {
                let detail = format!("not needed; {detail}");
                Step::new("catalog", Verdict::Skipped, &detail, "")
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
                    .find(|it| !it.as_str().starts_with("sha256-"));
                Reference::Tag(tag.ok_or_else(|| Error::Status {
                    status: StatusCode::NOT_FOUND,
                    detail: ": the repository has no tags".to_owned(),
                })?)
            }
        };
        let digest = self.resolve(name, &reference).await?.digest;
        self.manifest(name, &Reference::Digest(digest)).await
    }

    async fn check_referrers(&self, name: &RepositoryName, digest: &Digest) -> Result<Step, Error> {
        let detail = match self.referrers_api(name, digest).await? {
            Some(found) => format!("{} from the referrers API", found.len()),
            None => {
                let found = self.referrers(name, digest).await?.len();
                format!("{found} from the fallback tag; the referrers API is not available")
            }
        };
        Ok(Step::ok("referrers", &detail))
    }
}
