//! Adds an exception for a finding to the rules that deny it.

use std::collections::BTreeSet;

use actix_web::HttpResponse;
use askama::Template;
use roadstead_cluster::unix_ms;
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::{Reference, RepositoryName};

use super::feedback::{Changed, Feedback};
use super::{Layout, Visit, WebError};
use crate::config::policy_document::{self, show_expiry};
use crate::content::gate_rules::{Rule, excuse};
use crate::http::web::console::Console;
use crate::manage::resources::{Operation, allows};
use crate::supply_chain::gate::Ruling;

const DAY_MS: u64 = 86_400_000;

/// The duration that the form suggests.
const SUGGESTED_DAYS: u64 = 30;

#[derive(Template)]
#[template(path = "exception.html")]
struct ExceptionPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    name: &'a str,
    id: &'a str,
    back: &'a str,
    /// The rules that get the exception, and those that keep denying the finding.
    changed: Vec<String>,
    unchanged: Vec<String>,
    reason: &'a str,
    until: String,
}

/// What a page shows beside a finding that a rule counts.
pub(super) struct Status {
    pub(super) is_denied: bool,
    /// The last day of its exception.
    pub(super) until: Option<String>,
    pub(super) reason: String,
    pub(super) may_excuse: bool,
}

impl Status {
    pub(super) fn of(visit: &Visit<'_>, ruling: &Ruling) -> Self {
        let exception = ruling.excused_by();
        // A public repository does not publish the policy's comments.
        let commented = exception.filter(|_| visit.user().is_some());
        Self {
            is_denied: ruling.is_denied(),
            until: exception.and_then(|it| show_expiry(it.expires_at_unix_ms)),
            reason: commented.map(|it| it.reason.clone()).unwrap_or_default(),
            may_excuse: ruling.rules.iter().any(|(rule, _)| may_edit(visit, rule)),
        }
    }
}

fn may_edit(visit: &Visit<'_>, rule: &Rule) -> bool {
    let (Ok(principal), Ok(_)) = (visit.principal(), visit.editor()) else {
        return false;
    };
    match rule.project.as_deref() {
        Some(project) => allows(principal, Operation::ChangePolicy, Some(project)),
        None => principal.is_admin() && visit.web.resources.policy_file().is_none(),
    }
}

pub(super) async fn serve(
    visit: &Visit<'_>,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<HttpResponse, WebError> {
    if visit.offers_sign_in() {
        return Err(WebError::SignIn);
    }
    let (browser, principal) = (&visit.web.browser, visit.principal()?);
    let artifact = Box::pin(browser.artifact(principal, name, reference)).await?;
    let rulings = browser.rulings(principal, name, &artifact.summary.digest)?;
    let ruling = rulings.get(&visit.query.text("id").to_ascii_uppercase());
    let unknown = || WebError::Unknown("no rule denies this finding in this image".to_owned());
    let ruling = ruling.ok_or_else(unknown)?;
    let (mut changed, mut unchanged) = (Vec::new(), Vec::new());
    for (rule, exception) in &ruling.rules {
        if may_edit(visit, rule) {
            changed.push(rule.describe(name.as_str()));
        } else if exception.is_none() && !rule.is_audit {
            unchanged.push(rule.describe(name.as_str()));
        }
    }
    if changed.is_empty() {
        let message = "only someone who may change the rule's policy can add an exception to it";
        return Err(WebError::Forbidden(message.to_owned()));
    }
    let separator = match reference {
        Reference::Tag(_) => ':',
        Reference::Digest(_) => '@',
    };
    let back = format!("r/{name}{separator}{reference}?tab=vulnerabilities");
    let feedback = Feedback::of(visit, save(visit, name, ruling)).await?;
    if feedback.is_done() {
        return Ok(visit.redirect(&back));
    }
    let suggested = (unix_ms() / DAY_MS + SUGGESTED_DAYS + 1) * DAY_MS;
    feedback.render(&ExceptionPage {
        layout: visit.layout("Add an exception"),
        feedback: &feedback,
        name: name.as_str(),
        id: &ruling.finding.id,
        back: &back,
        changed,
        unchanged,
        reason: ruling.excused_by().map_or("", |it| it.reason.as_str()),
        until: show_expiry(suggested).unwrap_or_default(),
    })
}

/// Changes each policy that the visitor may change. The image's page then shows the result, so the
/// warnings about the rest of a policy are left to its editor.
async fn save(visit: &Visit<'_>, name: &RepositoryName, ruling: &Ruling) -> Changed {
    let invalid = |message: &str| WebError::BadRequest(message.to_owned());
    let (until, reason) = (visit.field("until"), visit.field("reason"));
    let entry = policy_document::exception(&ruling.finding.id, until, reason);
    let entry = entry.map_err(WebError::BadRequest)?;
    if entry.reason.is_empty() {
        return Err(invalid("give a reason"));
    }
    if entry.expires_at_unix_ms <= unix_ms() {
        return Err(invalid("the last day is in the past"));
    }
    let scope = match visit.field("scope") {
        "rule" => Vec::new(),
        _ => vec![name.to_string()],
    };
    let add = |policy: &mut Policy| excuse(policy, name.as_str(), &ruling.finding, &scope, &entry);
    let rules = ruling
        .rules
        .iter()
        .filter(|(rule, _)| may_edit(visit, rule));
    let projects = BTreeSet::from_iter(rules.map(|(rule, _)| rule.project.as_deref()));
    let principal = visit.principal()?;
    for project in projects {
        let Some(project) = project else {
            let console = Console::open(visit.shared, visit.web, principal)?;
            let (mut policy, _) = console.policy().await?;
            add(&mut policy)?;
            console.apply_policy(policy).await?;
            continue;
        };
        let stored = visit.web.resources.get(principal, Kind::Project, project);
        let stored = stored.await?;
        let Some(Spec::Project(mut document)) = stored.resource.and_then(|it| it.spec) else {
            return Err(WebError::NotFound);
        };
        add(document.policy.get_or_insert_default())?;
        let document = Spec::Project(document);
        visit.put(project, document, stored.version).await?;
    }
    Ok(Vec::new())
}
