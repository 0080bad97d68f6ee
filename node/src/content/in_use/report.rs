//! Parses a report: a list of references, or Kubernetes objects as JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufRead, BufReader, Cursor, Read};

use roadstead_cluster::metadata::limits::IN_USE_IMAGES_MAX;
use roadstead_proto::rpc::admin::ImageUse;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::limits::{
    REFERENCE_BYTES_MAX, REPORT_BYTES_MAX, STRING_BYTES_MAX, TEXT_BYTES_MAX, WORKLOAD_BYTES_MAX,
    WORKLOADS_MAX,
};
use super::reference::Reference;
use crate::config::text;

/// The kinds that run containers. A list may have other kinds too, which are ignored.
const KINDS: [&str; 9] = [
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

pub(super) fn too_many() -> String {
    format!("the report has more than {IN_USE_IMAGES_MAX} images; split it over several sources")
}

/// Returns the distinct references of a report, or why it is malformed.
pub(crate) fn parse(input: impl Read) -> Result<Vec<ImageUse>, String> {
    let unreadable = |error: io::Error| format!("cannot read the report: {error}");
    let mut input = Bounded {
        input,
        bytes: 0,
        run: 0,
    };
    let mut start = Vec::new();
    input
        .by_ref()
        .take(4_096)
        .read_to_end(&mut start)
        .map_err(unreadable)?;
    let body = start.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&start);
    let found = if body.trim_ascii_start().starts_with(b"{") {
        objects(BufReader::new(Cursor::new(body.to_vec()).chain(input)))?
    } else {
        input
            .take(TEXT_BYTES_MAX)
            .read_to_end(&mut start)
            .map_err(unreadable)?;
        if start.len() as u64 > TEXT_BYTES_MAX {
            return Err(format!(
                "a list or a UTF-16 file has at most {} MiB",
                TEXT_BYTES_MAX >> 20
            ));
        }
        match text::decode(&start) {
            json if json.trim_start().starts_with('{') => objects(json.as_bytes())?,
            list => lines(&list)?,
        }
    };
    Ok(found
        .0
        .into_iter()
        .map(|(image, workloads)| ImageUse { image, workloads })
        .collect())
}

/// Limits the size of the input, and the distance between two quotes or line ends in it.
struct Bounded<R> {
    input: R,
    bytes: u64,
    run: usize,
}

impl<R: Read> Read for Bounded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        self.bytes += length as u64;
        let read = &buffer[..length];
        // A quote that follows a backslash may be inside a string.
        let is_break = |pair: &[u8]| pair[1] == b'\n' || pair[1] == b'"' && pair[0] != b'\\';
        self.run = read
            .windows(2)
            .rposition(is_break)
            .map_or(self.run + length, |at| length - at);
        if self.bytes > REPORT_BYTES_MAX {
            Err(io::Error::other(format!(
                "it is larger than {} GiB",
                REPORT_BYTES_MAX >> 30
            )))
        } else if self.run > STRING_BYTES_MAX {
            Err(io::Error::other(format!(
                "a line or string is longer than {} MiB",
                STRING_BYTES_MAX >> 20
            )))
        } else {
            Ok(length)
        }
    }
}

/// Workloads by image reference.
#[derive(Default)]
struct Found(BTreeMap<String, Vec<String>>);

impl Found {
    fn add(
        &mut self,
        image: String,
        workloads: impl IntoIterator<Item = String>,
    ) -> Result<(), String> {
        let known = self.0.entry(image).or_default();
        known.extend(workloads);
        known.sort_unstable();
        known.dedup();
        known.truncate(WORKLOADS_MAX);
        if self.0.len() > IN_USE_IMAGES_MAX {
            return Err(too_many());
        }
        Ok(())
    }
}

/// Parses references that white space separates, as `kubectl -o jsonpath` prints them too.
fn lines(list: &str) -> Result<Found, String> {
    let mut found = Found::default();
    for (number, line) in (1..).zip(list.lines()) {
        let words = Vec::from_iter(
            line.split('#')
                .next()
                .unwrap_or_default()
                .split_whitespace(),
        );
        for word in &words {
            word.parse::<Reference>()
                .map_err(|reason| format!("line {number}: {reason}"))?;
        }
        // Every lowercase word is a valid image name, so an error message could pass for a report.
        if words.len() > 1 && !words.iter().any(|word| word.contains([':', '/'])) {
            return Err(format!("line {number} is not a list of image references"));
        }
        words
            .into_iter()
            .try_for_each(|word| found.add(word.to_owned(), []))?;
    }
    Ok(found)
}

/// Parses one or more JSON documents, each an object or a list.
fn objects(input: impl BufRead) -> Result<Found, String> {
    let mut found = Found::default();
    for document in serde_json::Deserializer::from_reader(input).into_iter::<Object>() {
        let mut document = document
            .map_err(|error| format!("the report is not valid Kubernetes JSON: {error}"))?;
        let kind = document
            .kind
            .strip_suffix("List")
            .unwrap_or(&document.kind)
            .to_owned();
        if document.kind.is_empty() || !KINDS.contains(&kind.as_str()) {
            return Err(format!(
                "the report has a document of kind {:?}; expected pods or workloads",
                format!("{:.64}", document.kind)
            ));
        }
        if !document.metadata.r#continue.is_empty() {
            return Err(
                "the report has only the first page of a list; request it without `limit`"
                    .to_owned(),
            );
        }
        match document.items.take() {
            // The API server leaves out the kind of each item.
            Some(items) => items.0.into_iter().try_for_each(|(image, workloads)| {
                let named = workloads
                    .iter()
                    .map(|it| it.replacen("//", &format!("/{}/", kind.to_lowercase()), 1));
                found.add(image, named)
            })?,
            None if document.kind.ends_with("List") => {
                return Err("the report has a list without `items`".to_owned());
            }
            None => document.add_to(&mut found)?,
        }
    }
    Ok(found)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Object {
    kind: String,
    metadata: Names,
    spec: Option<Spec>,
    status: Option<Status>,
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

/// The `spec` of a pod, or of an object with a template that leads to one.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    containers: Option<Vec<Container>>,
    init_containers: Option<Vec<Container>>,
    ephemeral_containers: Option<Vec<Container>>,
    volumes: Option<Vec<Volume>>,
    #[serde(alias = "jobTemplate")]
    template: Option<Box<Template>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Template {
    spec: Option<Spec>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    container_statuses: Option<Vec<Container>>,
    init_container_statuses: Option<Vec<Container>>,
    ephemeral_container_statuses: Option<Vec<Container>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Container {
    #[serde(alias = "reference")]
    image: String,
    #[serde(rename = "imageID")]
    image_id: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Volume {
    image: Option<Container>,
}

impl Object {
    fn add_to(self, found: &mut Found) -> Result<(), String> {
        if !KINDS.contains(&self.kind.as_str()) {
            return Ok(());
        }
        // A pod's name changes with every restart, and its owner's does not.
        let Names {
            name,
            namespace,
            owner_references,
            ..
        } = self.metadata;
        let own = Owner {
            kind: self.kind,
            name,
        };
        let Owner { kind, name } = owner_references.into_iter().flatten().next().unwrap_or(own);
        let workload = format!("{namespace}/{}/{name}", kind.to_lowercase());
        let workload = Some(workload).filter(|it| it.len() <= WORKLOAD_BYTES_MAX);

        let (mut images, mut spec) = (Vec::new(), self.spec);
        while let Some(level) = spec {
            let containers = [
                level.containers,
                level.init_containers,
                level.ephemeral_containers,
            ];
            let volumes = level
                .volumes
                .into_iter()
                .flatten()
                .filter_map(|it| it.image);
            images.extend(
                containers
                    .into_iter()
                    .flatten()
                    .flatten()
                    .chain(volumes)
                    .map(|it| it.image),
            );
            spec = level.template.and_then(|it| it.spec);
        }
        let status = self.status.unwrap_or_default();
        let statuses = [
            status.container_statuses,
            status.init_container_statuses,
            status.ephemeral_container_statuses,
        ];
        // Without a name, the ID is that of the config rather than of a manifest.
        images.extend(
            statuses
                .into_iter()
                .flatten()
                .flatten()
                .map(|it| it.image_id)
                .filter(|it| it.contains('@')),
        );
        // Kubernetes accepts any text as an image, and one typo must not block a cluster's reports.
        images.retain(|it| it.len() <= REFERENCE_BYTES_MAX && it.parse::<Reference>().is_ok());
        images
            .into_iter()
            .try_for_each(|image| found.add(image, workload.clone()))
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
