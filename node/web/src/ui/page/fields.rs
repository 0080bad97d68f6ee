//! Forms that edit some keys of a document, and leave its other keys as they are.

use roadstead_config::ConfigError;
use roadstead_http::request::Query;
use serde_json::{Value, json};

use crate::ui::{Visit, WebError};

pub(crate) struct Field {
    /// The key in the document, such as `keep.last`, and the name in the form.
    pub(crate) key: &'static str,
    pub(crate) label: &'static str,
    pub(crate) input: Input,
    pub(crate) hint: &'static str,
    pub(crate) is_required: bool,
}

pub(crate) enum Input {
    Text,
    /// Text of several lines.
    Lines,
    Url,
    Number,
    /// A duration of a policy, which is shown in days if it is a whole number of them.
    Period,
    /// Entries that are separated by commas or white space.
    List,
    /// It is never shown. If it is left empty, the stored value stays.
    Secret,
    Flag,
    /// Each value with its label. An empty value omits the key.
    Choice(&'static [(&'static str, &'static str)]),
}

/// A field with the text that it shows.
pub(crate) struct Control {
    pub(crate) field: &'static Field,
    pub(crate) value: String,
    /// Whether a form that failed had a value for it.
    pub(crate) was_entered: bool,
}

impl Control {
    /// Returns the placeholder of a secret.
    pub(crate) fn placeholder(&self) -> &'static str {
        if self.value.is_empty() {
            ""
        } else {
            "Unchanged"
        }
    }

    /// Returns whether a file has set a value that is none of the choices.
    pub(crate) fn is_unlisted(&self) -> bool {
        let Input::Choice(choices) = self.field.input else {
            return false;
        };
        let mut values = choices.iter().map(|(value, _)| value);
        !self.value.is_empty() && !values.any(|value| value.eq_ignore_ascii_case(&self.value))
    }
}

impl Field {
    pub(crate) const fn new(key: &'static str, label: &'static str, input: Input) -> Self {
        Self {
            key,
            label,
            input,
            hint: "",
            is_required: false,
        }
    }

    pub(crate) const fn hint(self, hint: &'static str) -> Self {
        Self { hint, ..self }
    }

    pub(crate) const fn required(self) -> Self {
        Self {
            is_required: true,
            ..self
        }
    }

    fn get<'a>(&self, document: &'a Value) -> &'a Value {
        self.key.split('.').fold(document, |value, key| &value[key])
    }

    /// A null value removes the key.
    fn set(&self, document: &mut Value, value: Value) {
        let (parent, key) = match self.key.split_once('.') {
            Some((section, _)) if value.is_null() && document[section].is_null() => return,
            Some((section, key)) => (&mut document[section], key),
            None => (document, self.key),
        };
        if !value.is_null() {
            parent[key] = value;
        } else if let Some(keys) = parent.as_object_mut() {
            keys.remove(key);
        }
    }

    fn text(&self, document: &Value) -> String {
        match self.get(document) {
            Value::Null => String::new(),
            Value::String(text) if matches!(self.input, Input::Period) => in_days(text),
            Value::String(text) => text.clone(),
            Value::Array(items) => {
                Vec::from_iter(items.iter().filter_map(Value::as_str)).join(", ")
            }
            other => other.to_string(),
        }
    }
}

fn in_days(period: &str) -> String {
    match period.strip_suffix('h').map(str::parse::<u16>) {
        Some(Ok(hours)) if hours.is_multiple_of(24) => format!("{}d", hours / 24),
        _ => period.to_owned(),
    }
}

/// Returns the controls for a document, or for what the user has entered.
pub(crate) fn controls(
    fields: &'static [Field],
    document: &Value,
    entered: Option<&Query>,
) -> Vec<Control> {
    let control = |field: &'static Field| Control {
        field,
        was_entered: entered.is_some_and(|form| form.given(field.key).is_some()),
        value: match (entered, &field.input) {
            (None, _) | (_, Input::Secret) => field.text(document),
            (Some(form), _) => form.text(field.key).to_owned(),
        },
    };
    fields.iter().map(control).collect()
}

/// Writes the submitted values into a document.
pub(crate) fn read(
    visit: &Visit<'_>,
    fields: &[Field],
    document: &mut Value,
) -> Result<(), WebError> {
    for field in fields {
        let (text, label) = (visit.field(field.key), field.label);
        let value = match field.input {
            Input::Secret => match visit.form.given(field.key) {
                Some(secret) => json!(secret),
                None => continue,
            },
            _ if text.is_empty() && field.is_required => {
                return Err(WebError::BadRequest(format!("fill in “{label}”")));
            }
            // What the form shows may be less exact than what is stored.
            _ if text == field.text(document) => continue,
            _ if text.is_empty() => Value::Null,
            Input::Text | Input::Period | Input::Url | Input::Choice(_) => json!(text),
            // Browsers change line ends, which is no edit.
            Input::Lines if field.text(document).trim().lines().eq(text.trim().lines()) => continue,
            Input::Lines => json!(text.replace("\r\n", "\n")),
            Input::List => json!(visit.list(field.key)),
            Input::Flag => json!(true),
            Input::Number => json!(text.parse::<u32>().map_err(|_| {
                WebError::BadRequest(format!("“{label}” must be a whole number"))
            })?),
        };
        field.set(document, value);
    }
    Ok(())
}

/// Returns the keys of a document that the fields do not show, as compact text.
pub(crate) fn unshown(fields: &[Field], document: &Value) -> Option<String> {
    let mut rest = document.clone();
    for field in fields {
        field.set(&mut rest, Value::Null);
    }
    let keys = rest.as_object_mut()?;
    keys.retain(|key, value| !matches!(key.as_str(), "kind" | "name") && *value != json!({}));
    let pairs = Vec::from_iter(keys.iter().map(|(key, value)| format!("{key}: {value}")));
    (!pairs.is_empty()).then(|| pairs.join(", "))
}

/// Words the problems of a document with the labels of the fields, instead of lines and keys.
pub(crate) fn refusal(fields: &[Field], error: &ConfigError) -> WebError {
    let reword = |problem: &String| {
        let (_origin, message) = problem.split_once(": ").unwrap_or(("", problem));
        let message = message.split_once("[0].").map_or(message, |(_, rest)| rest);
        let named = fields.iter().find_map(|field| {
            let rest = message.strip_prefix(field.key)?;
            let is_whole_key = rest.starts_with([':', ' ', '[']);
            is_whole_key.then(|| format!("“{}”{rest}", field.label))
        });
        named.unwrap_or_else(|| message.to_owned())
    };
    WebError::BadRequest(Vec::from_iter(error.problems().iter().map(reword)).join("\n"))
}
