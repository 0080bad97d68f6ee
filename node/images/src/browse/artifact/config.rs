//! The configs of images, Helm charts and models. They are arbitrary blobs, so no shape is assumed.

use roadstead_base::error::RegistryError;
use roadstead_proto::{Digest, RepositoryName};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Artifact, Layer};
use crate::browse::limits::DOCUMENT_BYTES_MAX;
use crate::browse::text::Notices;
use crate::browse::{Browser, Kind, present};

/// The displayed fields, each with its JSON pointer. Of two with one name, the first that is set counts.
const IMAGE_FIELDS: &[(&str, &str)] = &[
    ("Created", "/created"),
    ("Author", "/author"),
    ("Entrypoint", "/config/Entrypoint"),
    ("Command", "/config/Cmd"),
    ("User", "/config/User"),
    ("Working directory", "/config/WorkingDir"),
    ("Ports", "/config/ExposedPorts"),
    ("Volumes", "/config/Volumes"),
    ("Health check", "/config/Healthcheck/Test"),
    ("Stop signal", "/config/StopSignal"),
];
const CHART_FIELDS: &[(&str, &str)] = &[
    ("Name", "/name"),
    ("Version", "/version"),
    ("App version", "/appVersion"),
    ("Description", "/description"),
    ("Type", "/type"),
    ("Kubernetes version", "/kubeVersion"),
    ("Sources", "/sources"),
    ("Maintainers", "/maintainers"),
    ("Dependencies", "/dependencies"),
];
const MODELPACK_FIELDS: &[(&str, &str)] = &[
    ("Name", "/descriptor/name"),
    ("Version", "/descriptor/version"),
    ("Description", "/descriptor/description"),
    ("Family", "/descriptor/family"),
    ("Architecture", "/config/architecture"),
    ("Parameters", "/config/paramSize"),
    ("Format", "/config/format"),
    ("Precision", "/config/precision"),
    ("Quantization", "/config/quantization"),
    ("Licenses", "/descriptor/licenses"),
];
/// Docker Model Runner writes these fields in `config`, and its specification in `config.gguf`.
const DOCKER_MODEL_FIELDS: &[(&str, &str)] = &[
    ("Family", "/config/architecture"),
    ("Family", "/config/gguf/architecture"),
    ("Parameters", "/config/parameters"),
    ("Parameters", "/config/gguf/parameter_count"),
    ("Format", "/config/format"),
    ("Quantization", "/config/quantization"),
    ("Quantization", "/config/gguf/quantization"),
];

impl Browser {
    /// Returns `None` if the blob is too large or malformed.
    pub(crate) async fn read_config<T: DeserializeOwned + Send + 'static>(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<T>, RegistryError> {
        let (bytes, size) = self
            .registry
            .read_blob(name, digest, DOCUMENT_BYTES_MAX)
            .await?;
        if size > DOCUMENT_BYTES_MAX {
            return Ok(None);
        }
        self.queries
            .run(move || serde_json::from_slice(&bytes).ok())
            .await
    }
}

pub(crate) fn describe(artifact: &mut Artifact, config: &Value, notices: &mut Notices) {
    let fields = match artifact.summary.kind {
        Kind::Chart => CHART_FIELDS,
        Kind::Model if artifact.summary.is_docker_model() => DOCKER_MODEL_FIELDS,
        Kind::Model => MODELPACK_FIELDS,
        _ => IMAGE_FIELDS,
    };
    let fields = fields
        .iter()
        .filter_map(|(name, pointer)| Some((name, present(text(config.pointer(pointer)?))?)));
    let mut fields = Vec::from_iter(fields);
    fields.dedup_by_key(|(name, _)| *name);
    artifact.config = notices.pairs("fields", fields);

    let (variables, labels, history) = (
        &config["config"]["Env"],
        &config["config"]["Labels"],
        &config["history"],
    );
    let is_list = |value: &Value| value.is_null() || value.is_array();
    if !(is_list(variables) && is_list(history) && (labels.is_null() || labels.is_object())) {
        notices.add("Parts of the config are malformed and are not shown.");
    }
    let variables = items(variables).iter().filter_map(Value::as_str);
    artifact.environment = notices.pairs(
        "variables",
        variables.map(|it| it.split_once('=').unwrap_or((it, ""))),
    );
    let labels = labels.as_object().into_iter().flatten();
    artifact.labels = notices.pairs("labels", labels.map(|(name, value)| (name, text(value))));
    add_history(&mut artifact.layers, items(history), notices);
}

/// Pairs build steps with the layers that they created, and inserts the steps that created none.
fn add_history(layers: &mut Vec<Layer>, history: &[Value], notices: &mut Notices) {
    let has_layer = |step: &Value| step["empty_layer"] != true;
    if history.iter().filter(|step| has_layer(step)).count() != layers.len() {
        if !history.is_empty() {
            notices.add("The build history does not match the listed layers and is not shown.");
        }
        return;
    }
    for (index, step) in notices.list("build steps", history).into_iter().enumerate() {
        if !has_layer(step) {
            layers.insert(index, Layer::default());
        }
        let command = step["created_by"].as_str().or(step["comment"].as_str());
        layers[index].created_by = command.and_then(|it| present(notices.value(&instruction(it))));
    }
}

/// Restores the Dockerfile instruction from what builders record.
fn instruction(recorded: &str) -> String {
    let recorded = recorded.trim_end_matches("# buildkit").trim();
    match recorded
        .trim_start_matches("RUN ")
        .strip_prefix("/bin/sh -c ")
    {
        Some(command) => match command.strip_prefix("#(nop)") {
            Some(instruction) => instruction.trim().to_owned(),
            None => format!("RUN {command}"),
        },
        None => recorded.to_owned(),
    }
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn text(value: &Value) -> String {
    let lines: Vec<_> = match value {
        Value::Null => Vec::new(),
        Value::String(text) => return text.clone(),
        // Ports and volumes are sets.
        Value::Object(set) => set.keys().cloned().collect(),
        // Maintainers and dependencies.
        Value::Array(items) if items.iter().all(Value::is_object) => {
            let line = |item: &Value| format!("{} {}", text(&item["name"]), text(&item["version"]));
            items
                .iter()
                .map(|item| line(item).trim().to_owned())
                .collect()
        }
        other => return other.to_string(),
    };
    lines.join("\n")
}
