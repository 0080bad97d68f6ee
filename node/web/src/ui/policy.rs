//! The editor of a policy, for projects and for the registry. `policy_editor.html` shows it.
//!
//! The query selects a form: `rule=SECTION` adds a rule, which `preset` can fill in. `index` edits one,
//! and `remove=true` removes it. Without a form, the page lists the rules and has the whole policy as YAML.

mod presets;
mod rules;

use roadstead_base::format::{count, size};
use roadstead_config::policy_document::{to_json, to_yaml};
use roadstead_config::resources::policy_from_text;
use roadstead_projects::project::preview::Effects;
use roadstead_projects::{Operation, allows};
use roadstead_proto::Algorithm;
use roadstead_proto::rpc::policy::Policy;
use serde_json::Value;

use self::presets::{PRESETS, Preset};
use self::rules::{Section, Summary};
use super::page::chart::{Bar, Chart};
use super::page::feedback::{Changed, Feedback};
use super::page::fields;
use super::page::fields::{Control, Field};
use super::{Visit, WebError};
use crate::parameters::Options;

/// Where a policy is stored.
pub(super) trait Target {
    fn project(&self) -> Option<&str>;
    fn may_change(&self) -> bool;
    /// Returns the policy and its version.
    async fn load(&self) -> Result<(Policy, u64), WebError>;
    async fn save(&self, policy: Policy) -> Changed;
}

pub(super) struct Editor {
    /// The start of a link to this page, to which parameters are appended.
    pub(super) link: &'static str,
    /// Like `link`, with the parameters of the selected form.
    pub(super) form_link: String,
    pub(super) version: u64,
    pub(super) may_change: bool,
    pub(super) may_preview: bool,
    pub(super) sections: Vec<(Section, Vec<Summary>)>,
    /// The sections that have rules, but no form.
    pub(super) other_sections: Vec<String>,
    pub(super) stored: String,
    /// The YAML that the user has submitted, unless it was saved.
    pub(super) entered: Option<String>,
    pub(super) form: Option<Form>,
    pub(super) effects: Option<Effects>,
}

pub(super) struct Form {
    pub(super) section: Section,
    /// The rule as it is stored. `None` for a new rule.
    pub(super) current: Option<Summary>,
    /// The choices for a new rule, and the key of the selected one.
    pub(super) presets: &'static [Preset],
    pub(super) preset: &'static str,
    /// Empty if the rule is to be removed.
    pub(super) controls: Vec<Control>,
    /// Identifies the values of a preview. Other values are previewed before they are saved.
    pub(super) fingerprint: String,
}

/// The rule that a request is about.
#[derive(Clone, Copy)]
struct Selection {
    section: Section,
    index: Option<usize>,
    is_removal: bool,
    preset: Option<&'static Preset>,
}

impl Selection {
    fn of(visit: &Visit<'_>) -> Result<Option<Self>, WebError> {
        let Some(key) = visit.query.given("rule") else {
            return Ok(None);
        };
        let section = Section::ALL.into_iter().find(|it| it.key() == key);
        let index = visit.query.given("index").map(str::parse).transpose();
        let index = index.map_err(|_| WebError::NotFound)?;
        let mut selection = Self {
            section: section.ok_or(WebError::NotFound)?,
            index,
            is_removal: index.is_some() && visit.query.flag("remove")?,
            preset: None,
        };
        if let Some(key) = visit.query.given("preset") {
            let preset = selection.presets().iter().find(|it| it.key == key);
            selection.preset = Some(preset.ok_or(WebError::NotFound)?);
        }
        Ok(Some(selection))
    }

    /// Returns the parameters that [`Self::of`] reads, each followed by `&`.
    fn query(self) -> String {
        let index = self.index.map(|it| it.to_string()).unwrap_or_default();
        let (rule, preset) = (self.section.key(), self.preset.map_or("", |it| it.key));
        let remove = self.is_removal;
        format!("rule={rule}&index={index}&preset={preset}&remove={remove}&")
    }

    fn presets(self) -> &'static [Preset] {
        match (self.section, self.index) {
            (Section::Retention, None) => &PRESETS,
            _ => &[],
        }
    }

    fn fields(self) -> &'static [Field] {
        self.preset.map_or(self.section.fields(), |it| it.fields)
    }

    fn fingerprint(self, visit: &Visit<'_>) -> String {
        let values = self.fields().iter().map(|it| visit.field(it.key));
        let values = Vec::from_iter(values).join("\n");
        Algorithm::Sha256.digest(values.as_bytes()).to_string()
    }

    fn rule(self, policy: &Policy, project: Option<&str>) -> Result<Value, WebError> {
        let Some(index) = self.index else {
            let pattern = project.map_or("**".to_owned(), |name| format!("{name}/**"));
            let mut rule = self
                .preset
                .map_or_else(|| self.section.suggestion(), |it| (it.rule)());
            rule["repositories"] = Value::from([pattern]);
            return Ok(rule);
        };
        let rule = self.section.stored(policy, index);
        rule.ok_or_else(|| WebError::Unknown("that rule no longer exists".to_owned()))
    }
}

/// One request to the editor.
struct Session<'a, T> {
    visit: &'a Visit<'a>,
    target: &'a T,
    selection: Option<Selection>,
}

/// Carries out the request. If the feedback is done, the caller redirects.
pub(super) async fn edit<'a>(
    visit: &'a Visit<'a>,
    target: &'a impl Target,
) -> Result<(Feedback<'a>, Option<Editor>), WebError> {
    let selection = Selection::of(visit)?.filter(|_| target.may_change());
    let session = Session {
        visit,
        target,
        selection,
    };
    let is_removal = selection.is_some_and(|it| it.is_removal);
    let (mut feedback, mut effects) = (Feedback::none(visit), None);
    let is_unseen = selection.zip(visit.form.get("previewed"));
    let is_unseen = is_unseen.is_some_and(|(it, seen)| it.fingerprint(visit) != seen);
    let wants_preview = visit.field("action") == "preview";
    if wants_preview || is_unseen || is_removal && !visit.is_post() {
        match Box::pin(session.preview()).await {
            Ok(mut found) => {
                if is_unseen && !wants_preview {
                    let notice = "nothing was saved, because the rule has changed since its \
                                  preview; check this one, and save again";
                    found.warnings.insert(0, notice.to_owned());
                }
                effects = Some(found);
            }
            Err(failure) => feedback = Feedback::failed(visit, &failure),
        }
    } else {
        feedback = Feedback::of(visit, session.save()).await?;
        if feedback.is_done() {
            return Ok((feedback, None));
        }
    }
    // After another change, the index may be that of a different rule.
    if selection.is_some_and(|it| it.index.is_some()) {
        feedback.forget_if_stale();
    }
    let editor = session.editor(&feedback, effects).await?;
    Ok((feedback, Some(editor)))
}

impl<T: Target> Session<'_, T> {
    /// Returns the policy that the request asks for, and the warnings about its text.
    async fn wanted(&self) -> Result<(Policy, Vec<String>), WebError> {
        let (visit, project) = (self.visit, self.target.project());
        let (mut policy, version) = self.target.load().await?;
        let is_pinned = self.selection.is_some() || visit.field("action") != "preview";
        if visit.is_post() && is_pinned {
            visit.require_version("version", version)?;
        }
        match (self.selection, visit.form.get("policy")) {
            (Some(selection), _) => {
                let rule = selection.rule(&policy, project)?;
                let new = match selection.is_removal {
                    true => Policy::default(),
                    false => selection.section.read(visit, selection.fields(), rule)?,
                };
                selection.section.replace(&mut policy, selection.index, new);
            }
            (None, Some(text)) if project.is_none() && text.trim().is_empty() => {
                let message = "the policy is empty; write `{}` to remove all rules";
                return Err(WebError::BadRequest(message.to_owned()));
            }
            (None, Some(text)) => return Ok(policy_from_text(text)?),
            (None, None) if is_pinned => {
                return Err(WebError::BadRequest("the form has no policy".to_owned()));
            }
            (None, None) => {}
        }
        Ok((policy, Vec::new()))
    }

    async fn save(&self) -> Changed {
        if !self.target.may_change() {
            let message = "you may read this policy, but not change it here";
            return Err(WebError::Forbidden(message.to_owned()));
        }
        let (policy, warnings) = self.wanted().await?;
        Ok([warnings, self.target.save(policy).await?].concat())
    }

    async fn preview(&self) -> Result<Effects, WebError> {
        let (policy, warnings) = self.wanted().await?;
        let (resources, principal) = (&self.visit.web.resources, self.visit.principal()?);
        let (project, cursor) = (self.target.project(), self.visit.query.text("cursor"));
        let effects = resources.preview_policy(principal, project, &policy, cursor);
        let mut effects = Box::pin(effects).await?;
        effects.warnings.extend(warnings);
        Ok(effects)
    }

    async fn editor(
        &self,
        feedback: &Feedback<'_>,
        effects: Option<Effects>,
    ) -> Result<Editor, WebError> {
        let (visit, project) = (self.visit, self.target.project());
        let (policy, version) = self.target.load().await?;
        let previewed = (effects.is_some() && visit.is_post()).then_some(&visit.form);
        let entered = previewed.or(feedback.input());
        let mut form = None;
        if let Some(selection) = self.selection.filter(|_| !feedback.is_saved()) {
            let (section, rule) = (selection.section, selection.rule(&policy, project)?);
            let mut summaries = section.summaries(&policy).into_iter();
            form = Some(Form {
                section,
                presets: selection.presets(),
                preset: selection.preset.map_or("", |it| it.key),
                fingerprint: selection.fingerprint(visit),
                current: selection.index.and_then(|index| summaries.nth(index)),
                controls: match selection.is_removal {
                    true => Vec::new(),
                    false => fields::controls(selection.fields(), &rule, entered),
                },
            });
        }
        let document = to_json(&policy);
        let keys = document.as_object().into_iter().flat_map(|it| it.keys());
        let has_form = |key: &str| Section::ALL.iter().any(|section| section.key() == key);
        let link = project.map_or("?", |_| "?tab=policy&");
        let query = self.selection.filter(|_| form.is_some());
        Ok(Editor {
            link,
            form_link: link.to_owned() + &query.map(Selection::query).unwrap_or_default(),
            version: feedback.next_version(version),
            may_change: self.target.may_change(),
            may_preview: allows(visit.principal()?, Operation::PreviewRetention, project),
            sections: Vec::from(Section::ALL.map(|it| (it, it.summaries(&policy)))),
            other_sections: keys.filter(|key| !has_form(key)).cloned().collect(),
            stored: to_yaml(&policy),
            entered: entered.and_then(|form| form.get("policy").map(str::to_owned)),
            form,
            effects,
        })
    }
}

impl Editor {
    /// Returns whether the preview is about a section. That of the YAML is about all.
    pub(super) fn previews(&self, key: &str) -> bool {
        self.form.as_ref().is_none_or(|it| it.section.key() == key)
    }
}

impl Chart {
    pub(super) fn of_retention(effects: &Effects) -> Self {
        let (kept, removed) = (effects.kept_tags, effects.removed.total);
        let kept_figure = format!("{}, {}", count(kept, "tag"), size(effects.kept_bytes));
        let removed_figure = format!("{removed}, freeing {}", size(effects.removed_bytes));
        Self(vec![
            Bar::new("Kept", kept, kept_figure, "good"),
            Bar::new("Removed", removed, removed_figure, "bad"),
        ])
    }
}
