//! What an earlier plan of this Harbor created, and this one does not have.

use roadstead_cluster::resources::kind_name;
use roadstead_config::resources::fields;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Resource};
use serde_json::{Value, json};

use super::{Document, Planner, Topic};
use crate::claims::is_from;

impl Planner<'_> {
    /// Disables such accounts and makes such projects private. Nothing is deleted.
    pub(super) fn leftovers(&mut self) {
        let here = self.inputs.here;
        for kind in [Kind::Project, Kind::User, Kind::Robot] {
            for stored in here.all(kind) {
                let name = stored.name.as_str();
                let is_planned = self.plan.has(kind, name)
                    || kind == Kind::Project && self.projects.contains_key(name);
                if is_planned || !is_from(stored, &self.site) {
                    continue;
                }
                let document = closed(stored).and_then(|it| Document::new(kind, name, it).ok());
                let advice = if let Some(document) = document {
                    self.plan.add(&document);
                    "An earlier import created these, but Harbor has deleted them, or they are now left out. access/ disables the accounts and makes the projects private. After --images --prune, remove them with commands such as `roadstead project delete NAME`, and also the upstream of a proxy cache."
                } else {
                    "An earlier import created these, but Harbor has deleted them, or they are now left out. They STAY AS THEY ARE, so check who has access."
                };
                let subject = format!("{} {name}", kind_name(kind).to_lowercase());
                self.note(Topic::Action, advice, subject);
            }
        }
    }
}

/// Returns the fields that take a resource out of use, unless a team decides about it.
fn closed(stored: &Resource) -> Option<Value> {
    let mut current = fields(stored);
    let Some(Spec::Project(project)) = &stored.spec else {
        current["disabled"] = true.into();
        return Some(current);
    };
    (!project.is_delegated).then(|| {
        json!({
            "only": "access",
            "description": current["description"],
            "visibility": "private",
            "members": current["members"],
        })
    })
}
