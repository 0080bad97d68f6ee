//! Adds an exception for a finding to the rules that deny it, or changes or removes it.

use std::collections::BTreeSet;

use actix_web::HttpResponse;
use askama::Template;
use roadstead_cluster::unix_ms;
use roadstead_config::policy_document;
use roadstead_config::policy_document::show_expiry;
use roadstead_gate::Ruling;
use roadstead_projects::{Operation, allows};
use roadstead_proto::rpc::policy::{Allowance, Policy};
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::{Reference, RepositoryName};
use roadstead_registry::policy::gate_rules::{Exception, Rule, excuse, withdraw};

use crate::console::Console;
use crate::ui::page::feedback::{Changed, Feedback};
use crate::ui::{Layout, Visit, WebError};

const DAY_MS: u64 = 86_400_000;

/// The duration that the form suggests.
const SUGGESTED_DAYS: u64 = 30;

#[derive(Template)]
#[template(path = "vulnerabilities/exception.html")]
struct ExceptionPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    id: &'a str,
    /// The rules that get the exception, and those that keep denying the finding.
    changed: Vec<String>,
    unchanged: Vec<String>,
    reason: &'a str,
    until: String,
    /// The value and the label of each scope. The first is selected.
    scopes: Vec<(&'static str, String)>,
    is_new: bool,
    version: u64,
}

/// What a page shows beside a finding that a rule counts.
pub(crate) struct Status {
    pub(crate) is_denied: bool,
    /// The last day of its exception.
    pub(crate) until: Option<String>,
    pub(crate) reason: String,
    pub(crate) may_excuse: bool,
}

impl Status {
    pub(crate) fn of(visit: &Visit<'_>, ruling: &Ruling) -> Self {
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

pub(crate) async fn serve(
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
    let current = current(visit, ruling);
    let feedback = Feedback::of(visit, save(visit, name, ruling, current)).await?;
    if feedback.is_done() {
        let is_removal = feedback.is_action("remove");
        return Ok(visit.finish(&back, if is_removal { "unexcused" } else { "excused" }));
    }
    let title = current.map_or("Add an exception", |_| "Change the exception");
    let suggested = (unix_ms() / DAY_MS + SUGGESTED_DAYS + 1) * DAY_MS;
    feedback.render(&ExceptionPage {
        layout: visit.form_layout(title, &back),
        feedback: &feedback,
        id: &ruling.finding.id,
        changed,
        unchanged,
        reason: current.map_or("", |it| it.reason.as_str()),
        until: last_day(current.map_or(suggested, |it| it.expires_at_unix_ms)),
        scopes: scopes(name, current),
        is_new: current.is_none(),
        version: version(current),
    })
}

/// Returns the exception that the form edits: the first to end of those that the visitor may change.
fn current<'a>(visit: &Visit<'_>, ruling: &'a Ruling) -> Option<&'a Exception> {
    let rules = ruling
        .rules
        .iter()
        .filter(|(rule, _)| may_edit(visit, rule));
    let entries = rules.filter_map(|(_, exception)| exception.as_ref());
    let entries = entries.filter(|exception| !exception.is_grace);
    entries.min_by_key(|exception| exception.expires_at_unix_ms)
}

/// Changes when someone else adds, extends or removes the exception.
fn version(current: Option<&Exception>) -> u64 {
    current.map_or(0, |exception| exception.expires_at_unix_ms)
}

/// Omits the time of day that a file may have given.
fn last_day(expires_at_unix_ms: u64) -> String {
    format!(
        "{:.10}",
        show_expiry(expires_at_unix_ms).unwrap_or_default()
    )
}

fn scopes(name: &RepositoryName, current: Option<&Exception>) -> Vec<(&'static str, String)> {
    let own = ("", name.to_string());
    let all = ("rule", "Every repository of these rules".to_owned());
    match current.map(|exception| exception.repositories.as_slice()) {
        Some([]) => vec![all, own],
        Some(patterns) if patterns != [name.as_str()] => {
            vec![("current", patterns.join(", ")), own, all]
        }
        _ => vec![own, all],
    }
}

/// Returns the entry that the form describes.
fn read_entry(
    visit: &Visit<'_>,
    ruling: &Ruling,
    current: Option<&Exception>,
) -> Result<Allowance, WebError> {
    let invalid = |message: &str| WebError::BadRequest(message.to_owned());
    let (until, reason) = (visit.field("until"), visit.field("reason"));
    let id = current.map_or(&ruling.finding.id, |exception| &exception.id);
    let mut entry = policy_document::exception(id, until, reason).map_err(WebError::BadRequest)?;
    if let Some(current) = current.filter(|it| last_day(it.expires_at_unix_ms) == until) {
        entry.expires_at_unix_ms = current.expires_at_unix_ms;
    }
    if entry.reason.is_empty() {
        return Err(invalid("give a reason"));
    }
    if entry.expires_at_unix_ms <= unix_ms() {
        return Err(invalid("the last day is in the past"));
    }
    Ok(entry)
}

/// Changes each policy that the visitor may change. The image's page then shows the result, so the
/// warnings about the rest of a policy are left to its editor.
async fn save(
    visit: &Visit<'_>,
    name: &RepositoryName,
    ruling: &Ruling,
    current: Option<&Exception>,
) -> Changed {
    if visit.form.get("version").is_some() {
        visit.require_version("version", version(current))?;
    }
    let entry = match visit.field("action") {
        "remove" => None,
        _ => Some(read_entry(visit, ruling, current)?),
    };
    let scope = match (visit.field("scope"), current) {
        ("rule", _) => Vec::new(),
        ("current", Some(current)) => current.repositories.clone(),
        _ => vec![name.to_string()],
    };
    let edit = |policy: &mut Policy| {
        if let Some(current) = current {
            withdraw(policy, name.as_str(), current);
        }
        let mut entry = entry.iter();
        entry.try_for_each(|entry| excuse(policy, name.as_str(), &ruling.finding, &scope, entry))
    };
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
            edit(&mut policy)?;
            console.apply_policy(policy).await?;
            continue;
        };
        let stored = visit.web.resources.get(principal, Kind::Project, project);
        let stored = stored.await?;
        let Some(Spec::Project(mut document)) = stored.resource.and_then(|it| it.spec) else {
            return Err(WebError::NotFound);
        };
        edit(document.policy.get_or_insert_default())?;
        let document = Spec::Project(document);
        visit.put(project, document, stored.version).await?;
    }
    Ok(Vec::new())
}
