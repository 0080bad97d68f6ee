//! The support bundle: one JSON document that an operator can read before sharing it.
//!
//! It has only the fields that are listed here, and never the configuration or the environment.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use regex::Regex;
use roadstead_proto::rpc::events::Endpoint;
use roadstead_proto::rpc::replication::RuleStatus;
use serde_json::{Value, json};

use super::Facts;
use crate::connection::remote::CliError;
use crate::operations::cluster::status;
use crate::print_note;

/// Captures the scheme and the host of a URL. Its user, path and query can all be secret.
const URL: &str = r#"([a-zA-Z][a-zA-Z0-9+.-]*://)(?:[^/\s"]*@)?([^/?#\s"]*)[^\s"]*"#;

pub(super) fn write(path: &Path, facts: &Facts, report: &Value) -> Result<(), CliError> {
    let url = Regex::new(URL).map_err(|error| CliError::general(error.to_string()))?;
    let mut bundle = document(facts, report);
    redact(&mut bundle, &url);
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let file = options.open(path);
    file.and_then(|mut file| file.write_all(format!("{bundle:#}\n").as_bytes()))
        .map_err(|error| CliError::general(format!("cannot write {}: {error}", path.display())))?;
    let notice = format!("support bundle written to {}", path.display());
    print_note(&notice);
    Ok(())
}

fn document(facts: &Facts, report: &Value) -> Value {
    let health = facts.health().map(|(node, it)| {
        json!({
            "node": node,
            "unix_ms": it.unix_ms,
            "peer_certificate_expires": it.peer_certificate_expires,
            "http_certificate_expires": it.http_certificate_expires,
        })
    });
    let diagnostics = facts.diagnostics.as_ref().ok();
    json!({
        "cli_version": env!("CARGO_PKG_VERSION"),
        "created_unix_ms": facts.asked_unix_ms.end(),
        "doctor": report,
        "cluster": status::document(&facts.cluster),
        "health": Value::from_iter(health),
        "scrub": diagnostics.and_then(|it| it.scrub).map(|it| json!({
            "period_ms": it.period_ms,
            "progress": it.progress,
            "overdue_ms": it.overdue_ms,
            "completed_unix_ms": it.completed_unix_ms,
        })),
        "gc": facts.backlogs.collection.as_ref().ok().map(|it| json!({
            "phase": it.phase,
            "is_paused": it.is_paused,
            "is_read_only": it.is_read_only,
            "alarm": it.alarm,
            "grace_ms": it.grace_ms,
            "reading_delay_ms": it.reading_delay_ms,
            "backup_retention_ms": it.backup_retention_ms,
            "untagged_age_ms": it.untagged_age_ms,
        })),
        "webhooks": Value::from_iter(facts.backlogs.endpoints.iter().flatten().map(endpoint)),
        "replication": Value::from_iter(facts.backlogs.rules.iter().flatten().map(rule)),
        "metrics": diagnostics.map(|it| Vec::from_iter(it.metrics.lines().filter(|it| !it.starts_with('#')))),
    })
}

fn endpoint(endpoint: &Endpoint) -> Value {
    json!({
        "name": endpoint.name,
        "backlog": endpoint.backlog,
        "oldest_age_ms": endpoint.oldest_age_ms,
        "dropped": endpoint.dropped,
        "last_error": endpoint.last_error,
    })
}

fn rule(rule: &RuleStatus) -> Value {
    json!({
        "name": rule.name,
        "direction": rule.direction,
        "url": rule.url,
        "backlog": rule.backlog,
        "lag_ms": rule.lag_ms,
        "last_success_unix_ms": rule.last_success_unix_ms,
        "last_error": rule.last_error,
    })
}

fn redact(value: &mut Value, url: &Regex) {
    match value {
        Value::String(text) => *text = url.replace_all(text, "$1$2").into_owned(),
        Value::Array(items) => items.iter_mut().for_each(|it| redact(it, url)),
        Value::Object(fields) => fields.values_mut().for_each(|it| redact(it, url)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_keep_only_their_scheme_and_host() {
        let mut value = json!({ "errors": [
            "POST https://user:p@ss@hooks.test:8443/T0/secret?key=1 failed",
            "http://[::1]:80?token=x and s3://bucket/key",
        ]});
        redact(&mut value, &Regex::new(URL).unwrap());
        let expected = [
            "POST https://hooks.test:8443 failed",
            "http://[::1]:80 and s3://bucket",
        ];
        assert_eq!(value["errors"], json!(expected));
    }
}
