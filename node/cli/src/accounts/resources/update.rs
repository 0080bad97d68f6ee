//! The verb `update`: changes the keys that its flags name, and keeps all others.

use clap::builder::Resettable;
use clap::{Arg, Id};
use roadstead_config::resources::to_json;
use roadstead_proto::rpc::resources::resource_result::Effect;
use roadstead_proto::rpc::resources::{Kind, Resource};
use serde_json::{Value, json};

use super::creation::{Named, document, switch};
use super::kinds::Noun;
use super::{Effects, edit, report};
use crate::accounts::robots;
use crate::connection::remote::{CliError, Node, Output};

/// Returns the flags of `create`, none of which is required or has a default, and `--disabled`.
pub(super) fn flags(noun: &Noun) -> Vec<Arg> {
    let optional = |flag: Arg| {
        let flag = flag.required(false).default_value(None::<&str>);
        let flag = flag.required_unless_present(Resettable::<Id>::Reset);
        flag.requires(Resettable::<Id>::Reset)
    };
    let mut flags = Vec::from_iter((noun.flags)().into_iter().map(optional));
    if matches!(noun.kind, Kind::User | Kind::Robot | Kind::Webhook) {
        flags.push(switch(
            "disabled",
            "Disable it. --disabled=false enables it again",
        ));
    }
    flags
}

/// Puts the named keys into a document. An empty value removes its key. Members are only added,
/// because a list of them is rarely known whole.
fn merge(document: &mut Value, named: &Value) {
    for (key, value) in named.as_object().into_iter().flatten() {
        let is_empty = value == "" || *value == json!([]);
        match (value, document.get_mut(key)) {
            (Value::Array(added), Some(Value::Array(members))) if key == "members" => {
                for member in added {
                    add_member(members, member);
                }
            }
            _ if is_empty => drop(document.as_object_mut().map(|keys| keys.remove(key))),
            _ => document[key] = value.clone(),
        }
    }
}

/// A project's member who has a role in the whole project gets the new role instead.
fn add_member(members: &mut Vec<Value>, added: &Value) {
    let is_same = |member: &&mut Value| match added.get("user") {
        Some(user) => member["user"] == *user && member.get("repositories").is_none(),
        None => **member == *added,
    };
    match (members.iter_mut().find(is_same), added.get("role")) {
        (Some(member), Some(role)) => member["role"] = role.clone(),
        (Some(_), None) => {}
        (None, _) => members.push(added.clone()),
    }
}

pub(super) async fn update(
    node: &Node,
    output: Output,
    kind: Kind,
    mut named: Named,
) -> Result<(), CliError> {
    named.read_secret(kind).await?;
    // The expiry of a robot belongs to its secret, and not to its document.
    let expires = named
        .fields
        .as_object_mut()
        .and_then(|it| it.remove("expires"));
    let changed = async |resource: Resource| {
        let mut fields = to_json(&resource);
        merge(&mut fields, &named.fields);
        document(&fields)
    };
    let mut results = edit::edit(node, kind, &named.name, changed).await?;
    let mut effects = Effects::default();
    if let Some(lifetime) = expires {
        let renewal = robots::renew(node, named.name, lifetime.as_u64()).await?;
        let end = renewal.expires_at_unix_ms;
        for result in &mut results.results {
            result.set_effect(Effect::Updated);
            let summary = format!("{} expires={}", result.summary, robots::expiry(end));
            summary.trim().clone_into(&mut result.summary);
        }
        effects.document["expires_at_unix_ms"] = end.into();
    }
    report(output, &results, effects, false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_replaces_its_key_and_an_empty_one_removes_it() {
        let mut rule = json!({ "url": "a", "tags": ["v*"], "except": ["x"], "versions": ">1" });
        merge(
            &mut rule,
            &json!({ "tags": ["r*"], "except": [], "versions": "" }),
        );
        assert_eq!(rule, json!({ "url": "a", "tags": ["r*"] }));
    }

    #[test]
    fn members_are_added_once_and_none_is_removed() {
        let mut group = json!({ "members": ["ann", "bob"] });
        merge(&mut group, &json!({ "members": ["bob", "cy"] }));
        assert_eq!(group["members"], json!(["ann", "bob", "cy"]));

        let limited = json!({ "user": "bob", "role": "guest", "repositories": ["shop/a"] });
        let owner = |name| json!({ "user": name, "role": "owner" });
        let mut project = json!({ "members": [{ "user": "ann", "role": "guest" }, limited] });
        merge(
            &mut project,
            &json!({ "members": [owner("ann"), owner("bob")] }),
        );
        assert_eq!(
            project["members"],
            json!([owner("ann"), limited, owner("bob")])
        );
    }
}
