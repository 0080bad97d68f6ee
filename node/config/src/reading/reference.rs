//! Renders the keys of the configuration as Markdown.

use super::schema::{Key, Shape, Support};

const HEADER: &str = "| Key and variable | Type | Default | Description |\n|---|---|---|---|\n";

/// Renders every configuration key, in one Markdown table per top-level section.
pub fn reference() -> String {
    let mut general = String::new();
    let mut sections = Vec::new();
    for (name, key) in crate::keys().keys() {
        let rows = rows(name, key);
        if is_expanded(key) {
            sections.push(format!("\n## {name}\n\n{HEADER}{rows}"));
        } else {
            general.push_str(&rows);
        }
    }
    format!("## Top level\n\n{HEADER}{general}{}", sections.concat())
}

fn is_expanded(key: &Key) -> bool {
    !key.is_brief && !key.keys().is_empty()
}

fn rows(path: &str, key: &Key) -> String {
    if is_expanded(key) {
        let index = if matches!(key.shape, Shape::List(_)) {
            "[N]"
        } else {
            ""
        };
        let mut keys = Vec::from_iter(key.keys());
        keys.sort_by_key(|(_, it)| {
            (
                it.support != Support::Read,
                is_expanded(it),
                !it.is_required(),
            )
        });
        let child = |(name, key)| rows(&format!("{path}{index}.{name}"), key);
        return keys.into_iter().map(child).collect();
    }
    let description = key.describe().replace('|', "\\|");
    match key.support {
        Support::Ignored => format!("| `{path}` | | | Ignored: {description}. |\n"),
        Support::Unsupported => format!("| `{path}` | | | Not supported. |\n"),
        Support::Read => {
            let (variable, kind) = (variable(path), type_name(&key.shape));
            let default = key.describe_default();
            format!("| `{path}`{variable} | {kind} | {default} | {description} |\n")
        }
    }
}

fn variable(path: &str) -> String {
    if path == "version" {
        return String::new();
    }
    let name = path.replace("[N]", "_N").replace('.', "_").to_uppercase();
    format!("<br>`REGISTRY_{name}`")
}

fn type_name(shape: &Shape) -> String {
    match shape {
        Shape::Value(kind) => format!("{kind:?}").to_lowercase(),
        Shape::List(_) => "list".to_owned(),
        Shape::Names(item) if matches!(item.shape, Shape::List(_)) => "map of lists".to_owned(),
        Shape::Any | Shape::Section(_) | Shape::Names(_) => "map".to_owned(),
    }
}
