//! Trusted certificate subjects, written as in a notation trust policy.

use x509_parser::prelude::X509Name;

/// Attribute names and their object identifiers.
const ATTRIBUTES: [(&str, &str); 11] = [
    ("CN", "2.5.4.3"),
    ("O", "2.5.4.10"),
    ("OU", "2.5.4.11"),
    ("C", "2.5.4.6"),
    ("ST", "2.5.4.8"),
    ("S", "2.5.4.8"),
    ("L", "2.5.4.7"),
    ("STREET", "2.5.4.9"),
    ("POSTALCODE", "2.5.4.17"),
    ("SERIALNUMBER", "2.5.4.5"),
    ("DC", "0.9.2342.19200300.100.1.25"),
];

/// The attributes that a subject must have. `*` requires none.
#[derive(Debug)]
pub struct Identity(Vec<(&'static str, String)>);

impl Identity {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text == "*" {
            return Ok(Self(Vec::new()));
        }
        let parts = split(text.strip_prefix("x509.subject:").unwrap_or(text));
        let attributes: Option<Vec<_>> =
            parts.and_then(|parts| parts.iter().map(|part| attribute(part)).collect());
        match attributes {
            // YAML reads `[CN=a,O=b]` as two identities, each of which would trust too much.
            Some(attributes)
                if attributes.len() == 1
                    && attributes[0].0 != ATTRIBUTES[0].1
                    && !text.starts_with("x509.subject:") =>
            {
                Err(format!(
                    "{text:?} looks like part of a subject; put the whole subject in quotes, or write \
                 \"x509.subject: {text}\" to require only this attribute"
                ))
            }
            Some(attributes) => Ok(Self(attributes)),
            None => Err(format!(
                "{text:?} is not a subject such as \"CN=release,O=Example\"; valid attributes: {}",
                ATTRIBUTES.map(|(name, _)| name).join(", ")
            )),
        }
    }

    pub fn matches(&self, subject: &X509Name<'_>) -> bool {
        self.0.iter().all(|(oid, value)| {
            subject.iter_attributes().any(|found| {
                found.attr_type().to_id_string() == *oid
                    && found.as_str().is_ok_and(|found| found == value)
            })
        })
    }
}

/// Splits at commas. A backslash escapes punctuation.
fn split(text: &str) -> Option<Vec<String>> {
    let mut parts = vec![String::new()];
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            ',' => parts.push(String::new()),
            '\\' => parts
                .last_mut()?
                .push(characters.next().filter(char::is_ascii_punctuation)?),
            _ => parts.last_mut()?.push(character),
        }
    }
    Some(parts)
}

fn attribute(part: &str) -> Option<(&'static str, String)> {
    let (name, value) = part.split_once('=')?;
    let (name, value) = (name.trim(), value.trim());
    let (_, oid) = ATTRIBUTES
        .into_iter()
        .find(|(known, _)| known.eq_ignore_ascii_case(name))?;
    (!value.is_empty()).then(|| (oid, value.to_owned()))
}
