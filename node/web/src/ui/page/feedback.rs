//! The result of a form that is shown on the page that contains it.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use askama::Template;
use roadstead_http::request::Query;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{
    ApplyResourcesRequest, DeleteResourceRequest, Document, Kind, Resource,
};
use roadstead_proto::selector::is_expression;

use super::confirm::Question;
use super::format;
use crate::ui::{Visit, WebError, render, with_status};

/// The warnings of a change that succeeded.
pub(crate) type Changed = Result<Vec<String>, WebError>;

pub(crate) struct Feedback<'a> {
    visit: &'a Visit<'a>,
    pub(crate) warnings: Vec<String>,
    /// One for each problem.
    pub(crate) errors: Vec<String>,
    status: StatusCode,
    keeps_input: bool,
}

impl<'a> Feedback<'a> {
    pub(crate) fn none(visit: &'a Visit<'a>) -> Self {
        Self {
            visit,
            warnings: Vec::new(),
            errors: Vec::new(),
            status: StatusCode::OK,
            keeps_input: false,
        }
    }

    /// Makes the change once, if the request is a POST.
    pub(crate) async fn of(
        visit: &'a Visit<'a>,
        change: impl Future<Output = Changed>,
    ) -> Result<Self, WebError> {
        let none = Self::none(visit);
        if !visit.is_post() {
            return Ok(none);
        }
        visit.editor()?;
        match visit.once(change).await {
            Ok(warnings) => Ok(Self {
                warnings: warnings
                    .iter()
                    .flatten()
                    .map(|it| format::sentence(it))
                    .collect(),
                ..none
            }),
            Err(failure) => Ok(Self::failed(visit, &failure)),
        }
    }

    pub(crate) fn failed(visit: &'a Visit<'a>, failure: &WebError) -> Self {
        // Only whoever has submitted YAML can find a position in it.
        let is_yaml = visit.form.get("policy").is_some();
        let reword = |line: &str| match is_yaml {
            true => format::sentence(line),
            false => format::sentence(&format::without_positions(line)),
        };
        Self {
            errors: failure.to_string().lines().map(reword).collect(),
            status: failure.status(),
            keeps_input: true,
            ..Self::none(visit)
        }
    }

    /// For the failure of a button whose form has no fields.
    pub(crate) fn without_input(self) -> Self {
        Self {
            keeps_input: false,
            ..self
        }
    }

    /// Returns whether a change succeeded without warnings, so that the browser can be redirected.
    pub(crate) fn is_done(&self) -> bool {
        self.visit.is_post() && self.errors.is_empty() && self.warnings.is_empty()
    }

    /// Returns whether the request came from the button with this action.
    pub(crate) fn is_action(&self, action: &str) -> bool {
        self.visit.field("action") == action
    }

    pub(crate) fn is_saved(&self) -> bool {
        !self.warnings.is_empty()
            || self.visit.request.method().is_safe() && self.visit.query.text("saved") == "true"
    }

    /// Returns whether someone else changed what the form edits.
    pub(crate) fn is_stale(&self) -> bool {
        self.status == StatusCode::PRECONDITION_FAILED
    }

    /// Returns the version for a form that keeps the user's text. It advances only once the user
    /// has been shown the other change.
    pub(crate) fn next_version(&self, current: u64) -> u64 {
        let submitted = self.visit.version().ok();
        let is_kept = !self.is_stale() && !self.is_saved();
        submitted.filter(|_| is_kept).unwrap_or(current)
    }

    /// Makes a form of several fields show the other change, which the user's input would hide. The
    /// notice repeats the text that would take long to type again.
    pub(crate) fn forget_if_stale(&mut self) {
        for name in ["description", "members"] {
            if let Some(text) = self.visit.form.given(name).filter(|_| self.is_stale()) {
                self.errors
                    .push(format!("You had entered as the {name}: {text}"));
            }
        }
        self.keeps_input &= !self.is_stale();
    }

    /// Returns what the user entered in a form that failed, or else `initial`.
    pub(crate) fn entered<'s>(&'s self, name: &str, initial: &'s str) -> &'s str {
        let entered = self.visit.form.get(name);
        entered.filter(|_| self.keeps_input).unwrap_or(initial)
    }

    /// Returns whether a form that failed had this secret, which a page never repeats.
    pub(crate) fn has_lost(&self, name: &str) -> bool {
        self.input().is_some_and(|form| form.given(name).is_some())
    }

    /// Returns what the user entered in a form that failed.
    pub(crate) fn input(&self) -> Option<&Query> {
        self.keeps_input.then_some(&self.visit.form)
    }

    pub(crate) fn render(&self, page: &impl Template) -> Result<HttpResponse, WebError> {
        Ok(with_status(self.status, render(page)?))
    }
}

impl Visit<'_> {
    /// Returns the version that the form was rendered from.
    pub(crate) fn version(&self) -> Result<u64, WebError> {
        let version = self.field("version").parse();
        version.map_err(|_| WebError::BadRequest("the form has no version".to_owned()))
    }

    /// Fails unless a field has the current version of what the form edits.
    pub(crate) fn require_version(&self, field: &str, current: u64) -> Result<(), WebError> {
        if self.field(field).parse() == Ok(current) {
            return Ok(());
        }
        let message = "someone made a change after you opened this page; nothing was saved";
        Err(WebError::Stale(message.to_owned()))
    }

    /// Returns the entries of a field that are separated by commas or white space.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        let is_separator = |it: char| it == ',' || it.is_whitespace();
        let mut rest = self.field(name).trim_start_matches(is_separator);
        let mut entries = Vec::new();
        while !rest.is_empty() {
            // A comma in a regular expression, as in `{7,40}`, separates nothing.
            let expression_end = rest.find("$/").filter(|_| is_expression(rest));
            let end = expression_end.map(|it| it + 2).or(rest.find(is_separator));
            let (entry, after) = rest.split_at(end.unwrap_or(rest.len()));
            entries.push(entry.to_owned());
            rest = after.trim_start_matches(is_separator);
        }
        entries
    }

    /// Replaces one version of a resource. Version 0 creates it.
    pub(crate) async fn put(&self, name: &str, spec: Spec, version: u64) -> Changed {
        let resource = Resource {
            name: name.to_owned(),
            spec: Some(spec),
        };
        self.put_all([(resource, version)]).await
    }

    /// Like [`Self::put`], for several resources. Either all of them change, or none does.
    pub(crate) async fn put_all(
        &self,
        resources: impl IntoIterator<Item = (Resource, u64)>,
    ) -> Changed {
        let documents = resources.into_iter().map(|(resource, version)| Document {
            resource: Some(resource),
            version: Some(version),
            ..Document::default()
        });
        let request = ApplyResourcesRequest {
            documents: documents.collect(),
            ..ApplyResourcesRequest::default()
        };
        let applied = self.web.resources.apply(self.principal()?, request).await?;
        Ok(applied.warnings)
    }

    /// Redirects to a page that reports the deletion of a resource.
    pub(crate) fn redirect_after_removal(&self, kind: Kind, path: &str) -> HttpResponse {
        self.report_on(path, &format!("removed={}", format::noun(kind)))
    }

    /// Deletes the resource that a question names, after showing what else that changes.
    pub(crate) async fn delete(
        &self,
        kind: Kind,
        mut question: Question<'_>,
    ) -> Result<HttpResponse, WebError> {
        let is_confirmed = question.is_confirmed(self);
        let request = DeleteResourceRequest {
            kind: kind.into(),
            name: question.subject.to_owned(),
            version: None,
            dry_run: !is_confirmed,
        };
        let deletion = async {
            Ok(self
                .web
                .resources
                .delete(self.principal()?, request)
                .await?)
        };
        if is_confirmed {
            self.once(deletion).await?;
            return Ok(self.redirect_after_removal(kind, question.back));
        }
        let plan = Box::pin(deletion).await?;
        question.warnings = plan
            .warnings
            .iter()
            .map(|it| format::sentence(it))
            .collect();
        let others = plan.results.iter();
        let others = others.filter(|it| it.kind() != kind || it.name != question.subject);
        question.details.extend(others.map(format::change));
        question.ask(self)
    }
}
