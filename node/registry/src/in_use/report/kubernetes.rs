//! Reads Kubernetes objects and lists of any kind.

use std::fmt;
use std::io::BufRead;

use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::Found;
use super::images::Images;
use crate::in_use::limits::WORKLOAD_BYTES_MAX;
use crate::in_use::reference::Reference;

/// The kinds whose images are final, so that an invalid one cannot run. The API server leaves out
/// the kind in its lists of these.
const BUILT_IN: [&str; 9] = [
    "",
    "Pod",
    "Deployment",
    "StatefulSet",
    "DaemonSet",
    "CronJob",
    "Job",
    "ReplicaSet",
    "ReplicationController",
];

/// Parses one or more JSON documents, each an object or a list.
pub(super) fn objects(input: impl BufRead) -> Result<Found, String> {
    let mut found = Found::default();
    for document in serde_json::Deserializer::from_reader(input).into_iter::<Object>() {
        let mut document = document
            .map_err(|error| format!("the report is not valid Kubernetes JSON: {error}"))?;
        if matches!(&*document.kind, "" | "Status" | "Table") {
            return Err(format!(
                "the report has a document of kind {:?}; expected pods or workloads",
                document.kind
            ));
        }
        if !document.metadata.r#continue.is_empty() {
            return Err(
                "the report has only the first page of a list; request it without `limit`"
                    .to_owned(),
            );
        }
        match (document.items.take(), document.kind.strip_suffix("List")) {
            (Some(items), kind) => {
                let kind = format!("/{:.64}/", kind.unwrap_or_default().to_lowercase());
                for used in items.images.into_values() {
                    let named =
                        Vec::from_iter(used.workloads.iter().map(|it| it.replacen("//", &kind, 1)));
                    found.add(used.image, &named, used.is_pending)?;
                }
                items
                    .unread
                    .iter()
                    .for_each(|it| found.add_unread(&it.replacen("//", &kind, 1)));
            }
            (None, Some(_)) => return Err("the report has a list without `items`".to_owned()),
            (None, None) => document.add_to(&mut found)?,
        }
    }
    Ok(found)
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Object {
    api_version: String,
    kind: String,
    metadata: Names,
    spec: Images,
    template: Images,
    status: Images,
    #[serde(deserialize_with = "items")]
    items: Option<Found>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Names {
    name: String,
    namespace: String,
    r#continue: String,
    owner_references: Option<Vec<Owner>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Owner {
    kind: String,
    name: String,
}

impl Object {
    /// Returns whether Kubernetes itself defines the kind, so that it hides no image.
    fn is_standard(&self) -> bool {
        match self.api_version.split_once('/') {
            Some((group, _)) => !group.contains('.') || group.ends_with(".k8s.io"),
            None => !self.api_version.is_empty() || BUILT_IN.contains(&&*self.kind),
        }
    }

    /// Returns the running digests under the names that the pod requested. A runtime that has an image
    /// under several names may report any of them.
    fn renamed_images(&self) -> Vec<(String, bool)> {
        let rename = |(container, id): (&String, &String)| {
            let (_, digest) = id.split_once('@')?;
            let requested = format!("{}@{digest}", self.spec.containers.get(container)?);
            let is_other = requested.parse::<Reference>().ok()? != id.parse::<Reference>().ok()?;
            is_other.then_some((requested, true))
        };
        self.status.containers.iter().filter_map(rename).collect()
    }

    fn add_to(mut self, found: &mut Found) -> Result<(), String> {
        let is_standard = self.is_standard();
        let renamed = self.renamed_images();
        self.status.found.extend(renamed);
        let Names {
            name,
            namespace,
            owner_references,
            ..
        } = self.metadata;
        let label = |kind: &str, name: &str| {
            format!("{namespace:.64}/{:.64}/{name:.256}", kind.to_lowercase())
        };
        let own = label(&self.kind, &name);
        // A pod's name changes with every restart, and its owner's does not.
        let workload = owner_references
            .iter()
            .flatten()
            .next()
            .map_or_else(|| own.clone(), |it| label(&it.kind, &it.name));
        let workload = Some(workload).filter(|it| it.len() <= WORKLOAD_BYTES_MAX);

        // In a status, a value without a name is the ID of a config rather than of a manifest.
        let resolved = self
            .status
            .found
            .into_iter()
            .filter(|it| it.0.contains('@'));
        let is_pod = matches!(&*self.kind, "" | "Pod");
        let resolved = resolved.map(|(image, is_id)| (image, !(is_id && is_pod)));
        let wanted = self.spec.found.into_iter().chain(self.template.found);
        let images = Vec::from_iter(wanted.map(|(image, _)| (image, true)).chain(resolved));
        if images.is_empty() && !is_standard && !self.spec.refers_to_workload {
            found.add_unread(&format!("{own} names no image"));
        }
        for (image, is_pending) in images {
            // Kubernetes accepts any text as an image, and one typo must not block a cluster's reports.
            if image.parse::<Reference>().is_ok() {
                found.add(image, workload.as_slice(), is_pending)?;
            } else if !is_standard {
                found.add_unread(&format!(
                    "{own} has the image `{image:.100}`, which is no reference"
                ));
            }
        }
        Ok(())
    }
}

/// Reduces each item to its images as it is parsed, so that memory does not grow with the list.
fn items<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Found>, D::Error> {
    struct Items;
    impl<'de> Visitor<'de> for Items {
        type Value = Found;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("a list of objects")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Found, A::Error> {
            let mut found = Found::default();
            while let Some(object) = items.next_element::<Object>()? {
                object.add_to(&mut found).map_err(A::Error::custom)?;
            }
            Ok(found)
        }
    }
    deserializer.deserialize_seq(Items).map(Some)
}
