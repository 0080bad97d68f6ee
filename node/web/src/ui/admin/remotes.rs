//! What the pages of caches and of replication rules share: a list, a form and a test.

use roadstead_cluster::resources::kind_name;
use roadstead_config::resources::settings::secrets;
use roadstead_config::resources::{from_json, to_json};
use roadstead_images::browse::Parameters;
use roadstead_images::browse::limits::PAGE_MAX;
use roadstead_proto::rpc::replication::TestStep;
use roadstead_proto::rpc::replication::test_step::Verdict;
use roadstead_proto::rpc::resources::{Entry, Kind, Resource};
use serde_json::Value;

use crate::console::Console;
use crate::ui::page::fields;
use crate::ui::page::fields::{Field, Input};
use crate::ui::{Visit, WebError};

pub(super) const USERNAME: Field = Field::new("username", "User name", Input::Text);
pub(super) const PASSWORD: Field = Field::new("password", "Password or token", Input::Secret);
pub(super) const CA: Field = Field::new("ca", "CA certificate", Input::Lines)
    .hint("PEM text. Needed only if the other registry has a private CA.");

/// Rewords the parts of a test's advice that are meant for the command line.
const ADVICE: [(&str, &str); 3] = [
    ("`ca`", "“CA certificate”"),
    ("with --image", "and test again"),
    (
        "`username` and `password`, or the output of `exec.command`",
        "the user name and the password",
    ),
];

/// An upstream or a replication rule, without its secrets.
pub(super) struct Remote {
    pub(super) name: String,
    pub(super) version: u64,
    /// The configuration key that defines it, which makes it read-only.
    pub(super) source: String,
    pub(super) document: Value,
}

impl From<Entry> for Remote {
    fn from(entry: Entry) -> Self {
        let resource = entry.resource.unwrap_or_default();
        Self {
            document: to_json(&resource),
            name: resource.name,
            version: entry.version,
            source: entry.source,
        }
    }
}

impl Remote {
    pub(super) fn text(&self, key: &str) -> &str {
        self.document[key].as_str().unwrap_or_default()
    }
}

/// The registry's limits keep all remotes of a kind within one page.
pub(super) async fn list(visit: &Visit<'_>, kind: Kind) -> Result<Vec<Remote>, WebError> {
    let paging = Parameters {
        limit: Some(PAGE_MAX),
        ..Parameters::default()
    };
    let page = visit
        .web
        .list(visit.principal()?, kind, "", &paging)
        .await?;
    Ok(page.items.into_iter().map(Remote::from).collect())
}

pub(super) async fn get(visit: &Visit<'_>, kind: Kind, name: &str) -> Result<Remote, WebError> {
    let entry = visit.web.resources.get(visit.principal()?, kind, name);
    Ok(entry.await?.into())
}

/// Applies the submitted form to the remote `edited`, or to a new one that has `defaults`. Returns
/// the result, and the version that it replaces. Like any resource, it can name no file or
/// command, and a stored secret is refused for another destination.
pub(super) async fn edit(
    visit: &Visit<'_>,
    kind: Kind,
    edited: Option<&str>,
    [name_field, fields]: [&[Field]; 2],
    defaults: Value,
) -> Result<(Resource, u64), WebError> {
    let (mut document, mut version) = (defaults, 0);
    document["kind"] = kind_name(kind).into();
    match edited {
        Some(name) => {
            let stored = get(visit, kind, name).await?;
            visit.require_version("version", stored.version)?;
            (document, version) = (stored.document, stored.version);
        }
        None => fields::read(visit, name_field, &mut document)?,
    }
    let stored = secrets::destination(&document);
    fields::read(visit, fields, &mut document)?;
    let is_kept = visit.form.given("password").is_none() && !document["password"].is_null();
    if is_kept && !document["username"].is_null() && secrets::destination(&document) != stored {
        return Err(WebError::Conflict(
            "enter the password again, because the URL, the user or the CA has changed".to_owned(),
        ));
    }
    if document["username"].is_null()
        && visit.form.given("password").is_none()
        && let Some(keys) = document.as_object_mut()
    {
        keys.remove("password");
    }
    let read = from_json(&document).map_err(|error| fields::refusal(fields, &error))?;
    Ok((read.resource.unwrap_or_default(), version))
}

/// The result of a connection test, or why it could not run.
pub(super) struct Test(pub(super) Result<Vec<TestStep>, String>);

impl Test {
    pub(super) async fn run(console: &Console<'_>, name: &str, image: &str) -> Self {
        let mut steps = console.test_remote(name, image).await;
        for step in steps.iter_mut().flatten() {
            step.advice = ADVICE.iter().fold(step.advice.clone(), |text, (from, to)| {
                text.replace(from, to)
            });
        }
        Self(steps.map_err(|error| error.to_string()))
    }

    pub(super) fn has_failed(&self) -> bool {
        let is_failure = |step: &TestStep| step.verdict() == Verdict::Failed;
        !self.0.as_ref().is_ok_and(|it| !it.iter().any(is_failure))
    }

    /// Returns the class and the text of the conclusion.
    pub(super) fn verdict(&self) -> (&'static str, &'static str) {
        let mut steps = self.0.iter().flatten();
        if self.has_failed() {
            ("bad", "The test failed")
        } else if steps.any(|step| step.name == "manifest" && step.verdict() == Verdict::Ok) {
            ("good", "The test found no error")
        } else {
            ("warn", "Connected, but no image was tested")
        }
    }

    /// Returns the class and the label of a step's result.
    pub(super) fn badge(step: &TestStep) -> (&'static str, &'static str) {
        match step.verdict() {
            Verdict::Ok => ("good", "OK"),
            Verdict::Warning => ("warn", "Warning"),
            Verdict::Skipped => ("plain", "Skipped"),
            Verdict::Failed => ("bad", "Failed"),
        }
    }

    /// Returns what a step examines.
    pub(super) fn subject(step: &TestStep) -> &str {
        match step.name.as_str() {
            "tls" => "Connection",
            "challenge" => "Login method",
            "token" => "Credentials",
            "catalog" => "Catalog",
            "manifest" => "Image",
            "referrers" => "Signatures",
            "blob" => "Layer",
            "tags" => "Tags",
            other => other,
        }
    }
}
