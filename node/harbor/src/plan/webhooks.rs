//! The webhooks of projects.

use roadstead_proto::rpc::resources::Kind;
use serde_json::json;
use url::Url;

use super::{Document, INVALID, Planner, Topic, slug};
use crate::settings::{ProjectSettings, Target, Webhook};

/// A webhook in the forms that the node may accept, the better one first.
#[derive(Debug)]
pub struct Candidate {
    pub project: String,
    pub subject: String,
    pub enabled: Option<Document>,
    pub disabled: Document,
}

fn action(event: &str, format: &str) -> Option<&'static str> {
    Some(match event {
        "PUSH_ARTIFACT" => "push",
        "PULL_ARTIFACT" => "pull",
        "DELETE_ARTIFACT" => "delete",
        "QUOTA_EXCEED" if format != "harbor" => "quota.exceeded",
        "SCANNING_COMPLETED" if format != "harbor" => "scan.finished",
        _ => return None,
    })
}

impl Planner<'_> {
    pub(super) fn webhooks(&mut self, settings: &ProjectSettings) {
        let project = &settings.project.name;
        for webhook in &settings.webhooks {
            let subject = format!("webhook {:.64} of project {project}", webhook.name);
            if !webhook.enabled || *self.source.setting("notification_enable") == false {
                let advice = "These are switched off in Harbor, and are not imported.";
                self.note(Topic::Difference, advice, subject);
                continue;
            }
            for (index, target) in webhook.targets.iter().enumerate() {
                let name = match (slug(&webhook.name, webhook.id), index) {
                    (name, 0) => format!("{project}+{name}"),
                    (name, _) => format!("{project}+{name}.{}", index + 1),
                };
                let candidate = self.webhook(project, &name, webhook, target);
                self.plan.webhooks.extend(candidate);
            }
        }
    }

    fn webhook(
        &mut self,
        project: &str,
        name: &str,
        webhook: &Webhook,
        target: &Target,
    ) -> Option<Candidate> {
        let subject = format!("webhook {name}");
        // The report must not quote the address, which may contain a secret.
        let url = Url::parse(&target.address).ok();
        let Some(url) = url.filter(|it| matches!(it.scheme(), "http" | "https")) else {
            self.note(
                Topic::LeftOut,
                INVALID,
                format!("{subject}: the address is not an HTTP URL"),
            );
            return None;
        };
        if !target.auth_header.is_empty() {
            self.check_credentials(Kind::Webhook, name, &url, &subject);
        }
        self.is_new(Kind::Webhook, name, &url, &subject)
            .then_some(())?;
        let format = match (target.kind.as_str(), target.payload_format.as_str()) {
            ("slack", _) => "slack",
            ("http", "" | "Default") => "harbor",
            ("http", "CloudEvents") => "cloudevents",
            (kind, format) => {
                self.note(
                    Topic::LeftOut,
                    INVALID,
                    format!("{subject}: type {kind} {format}"),
                );
                return None;
            }
        };
        let events = webhook.event_types.iter().map(String::as_str);
        let actions = Vec::from_iter(events.clone().filter_map(|it| action(it, format)));
        let lost = Vec::from_iter(events.filter(|it| action(it, format).is_none()));
        if !lost.is_empty() || actions.is_empty() {
            let advice = "These events are not sent. A webhook that has no others is left out.";
            self.note(
                Topic::LeftOut,
                advice,
                format!("{subject}: {}", lost.join(", ")),
            );
        }
        if actions.is_empty() {
            return None;
        }
        let mut fields = json!({ "url": url.as_str(), "format": format, "actions": actions });
        let enabled = self.document(Kind::Webhook, name, fields.clone(), &subject)?;
        fields["disabled"] = true.into();
        let disabled = self.document(Kind::Webhook, name, fields, &subject)?;
        let (needs_header, differs) = (!target.auth_header.is_empty(), format == "cloudevents");
        if needs_header {
            let advice = "These webhooks are disabled, because the plan omits their secret. In rules/webhooks.yaml, add `headers: { Authorization: [VALUE] }` with Harbor's auth header, and set `disabled: false`.";
            self.note(Topic::Action, advice, &subject);
        }
        if differs {
            let advice = "These webhooks are disabled, because our CloudEvents have other types and data than Harbor's. Adapt the receiver, and set `disabled: false`.";
            self.note(Topic::Action, advice, &subject);
        }
        if target.skip_cert_verify && url.scheme() == "https" {
            let advice = "Certificates are always verified here. If a private CA issued them, put its PEM text in `ca`.";
            self.note(Topic::Difference, advice, &subject);
        }
        Some(Candidate {
            project: project.to_owned(),
            subject,
            enabled: (!needs_header && !differs).then_some(enabled),
            disabled,
        })
    }
}
