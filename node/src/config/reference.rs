//! Renders the key declarations as Markdown.

use super::KEYS;
use super::schema::{Key, Shape, Support};

const HEADER: &str = "| Key and variable | Type | Default | Description |\n|---|---|---|---|\n";

/// Renders every configuration key, in one Markdown table per top-level section.
pub(crate) fn reference() -> String {
    let mut general = String::new();
    let mut sections = Vec::new();
    for key in KEYS {
        let rows = rows(key.name, key);
        if is_expanded(key) {
            sections.push(format!("\n## {}\n\n{HEADER}{rows}", key.name));
        } else {
            general.push_str(&rows);
        }
    }
    format!("## Top level\n\n{HEADER}{general}{}", sections.concat())
}

/// Returns whether each child of a key gets its own row. A section with its own description, such
/// as an alias, gets a single row.
fn is_expanded(key: &Key) -> bool {
    key.description.is_empty() && !key.shape.keys().is_empty()
}

fn rows(path: &str, key: &Key) -> String {
    if is_expanded(key) {
        let index = if matches!(key.shape, Shape::List(_)) {
            "[N]"
        } else {
            ""
        };
        let child = |child: &Key| rows(&format!("{path}{index}.{}", child.name), child);
        return key.shape.keys().iter().map(child).collect();
    }
    let description = key.description.replace('|', "\\|");
    match key.support {
        Support::Ignored => format!("| `{path}` | | | Ignored: {description}. |\n"),
        Support::Unsupported => format!("| `{path}` | | | Not supported. |\n"),
        Support::Read => {
            let (variable, kind) = (variable(path), type_name(&key.shape));
            let default = key
                .literal_default()
                .map_or_else(|| key.default.to_owned(), |value| format!("`{value}`"));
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

fn type_name(shape: &Shape) -> &'static str {
    match shape {
        Shape::Value(name) => name,
        Shape::List(_) => "list",
        Shape::Names(Shape::List(_)) | Shape::NamesAsGiven(Shape::List(_)) => "map of lists",
        Shape::Any | Shape::Section(_) | Shape::Names(_) | Shape::NamesAsGiven(_) => "map",
    }
}
