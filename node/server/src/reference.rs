//! Generates the reference of the configuration, the metrics and the conditions.

mod metrics;

use roadstead_base::conditions::catalog::{KINDS, Kind, Severity};
use roadstead_base::testing::check_reference;

const CONDITIONS: &str = "\
These are the names in `roadstead doctor --output json` and in the metric `roadstead_condition`.
`roadstead doctor` prints the cause and the remedy for the case at hand, under the check named here.
A [sick node](../guides/health.md#sick-nodes) leaves its clients to the healthy ones.
";

const CONFIGURATION: &str = "\
`roadstead serve config.yml` reads CNCF Distribution's configuration format.
`REGISTRY_CONFIGURATION_PATH` names the file if the argument is omitted.
`roadstead config check` names the line of an invalid, unknown or unsupported key.

An editor with a YAML language server can complete and check keys. Save the output of `roadstead config schema` beside the file, and
begin the file with `# yaml-language-server: $schema=config.schema.json`. The command also prints the schemas of `policy`, `resources` and `setup`.
The .deb has all four in `/usr/share/roadstead/schemas`, and the tarball below `/usr/local`.

- Environment variables override the file. Their values are YAML, except that a string without quotes is literal. `N` is a list index from 0.
  Append a name to set one entry of a map. Unknown variables cause a warning.
- A value that is probably a mistake causes a warning: a key without a value, a variable such as `${NAME}`, curly quotes,
  a pattern such as `stable.*`, or an age such as `6m`, which is six minutes. `apply` and `policy apply` warn of the same.
- Durations have units from `ns` to `d`, such as `90s`, `1h30m` or `2d`. Sizes are bytes, or have a unit such as `MiB`.
- A file must set `version` and exactly one storage driver.
- A *cluster-wide* setting applies to the whole cluster when a node starts with it.
  Removing the key does not reset it.
";

#[test]
fn configuration_page_matches_make_docs() {
    let body = roadstead_config::reference();
    check_reference("configuration.md", "Configuration", CONFIGURATION, &body);
}

#[test]
fn metrics_page_matches_make_docs() {
    check_reference(
        "metrics.md",
        "Metrics",
        metrics::INTRODUCTION,
        &metrics::render(),
    );
}

#[test]
fn conditions_page_matches_make_docs() {
    let mut body =
        "| Name | Check | Severity | Meaning | Remedy |\n|---|---|---|---|---|\n".to_owned();
    for kind in KINDS {
        let severity = match kind.severity {
            Severity::Warning => "warning",
            Severity::Error => "error",
            Severity::Sickness => "error, sick",
        };
        let Kind {
            name,
            check,
            meaning,
            remedy,
            ..
        } = kind;
        body += &format!("| `{name}` | {check} | {severity} | {meaning} | {remedy} |\n");
    }
    check_reference("conditions.md", "Conditions", CONDITIONS, &body);
}
