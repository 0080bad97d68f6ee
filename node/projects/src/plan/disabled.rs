//! Keeps an unchanged file from enabling a user, robot or webhook that a person has disabled.

use roadstead_cluster::metadata::recovery::carry::is_placeholder;
use roadstead_cluster::resources::kind_of;
use roadstead_config::resources::fields;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Resource};
use serde_json::{Map, Value};

use super::context::label;
use crate::Context;

pub(crate) const KEY: &str = "disabled";

pub(crate) fn is_disabled(resource: &Resource) -> bool {
    fields(resource)[KEY] == true
}

/// Disables a user, robot or webhook.
pub(crate) fn set(resource: &mut Resource) {
    match &mut resource.spec {
        Some(Spec::User(user)) => user.is_disabled = true,
        Some(Spec::Robot(robot)) => robot.is_disabled = true,
        Some(Spec::Webhook(webhook)) => {
            let mut keys: Map<_, _> = serde_json::from_str(&webhook.json).unwrap_or_default();
            keys.insert(KEY.to_owned(), true.into());
            webhook.json = Value::Object(keys).to_string();
        }
        _ => {}
    }
}

/// Returns whether a document decides about a user whom only a restore has disabled. That is stored
/// even if nothing differs, because a return to the newer state would otherwise enable the user.
pub(crate) fn is_confirmed(context: &Context<'_>, kind: Kind, name: &str) -> bool {
    kind == Kind::User
        && context.states(kind, name, KEY)
        && context
            .snapshot
            .get(kind, name)
            .is_some_and(|entry| is_placeholder(entry))
}

/// Disables `wanted` if the stored resource is disabled and its document does not say otherwise.
pub(crate) fn keep(context: &Context<'_>, current: Option<&Resource>, wanted: &mut Resource) {
    let (kind, name) = (kind_of(wanted), &wanted.name);
    if !context.omits(kind, name, KEY) || !current.is_some_and(is_disabled) {
        return;
    }
    let reason = format!(
        "{} stays disabled; to enable it, apply it once with `disabled: false`",
        label(kind, name)
    );
    context.skip(kind, name, reason);
    set(wanted);
}
