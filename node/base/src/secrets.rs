//! Encrypts the credentials in resources, so that the metadata and its backups hold no usable secret.
//!
//! All secrets of a resource form one ciphertext. It is bound to the resource's kind, name and
//! destination, so it cannot be made to decrypt for another resource or URL.

mod keys;

use roadstead_cluster::resources::kind_name;
use roadstead_config::resources::settings::secrets;
use roadstead_config::resources::settings::secrets::{IN_URL, Paths, STORED, Secrets};
use roadstead_proto::rpc::resources::{Kind, Settings};
use serde_json::{Value, json};

pub use self::keys::{Keyring, Keys};

/// Identifies the resource that secrets belong to.
#[derive(Debug, Clone, Copy)]
pub struct Owner<'a> {
    pub kind: Kind,
    pub name: &'a str,
}

impl Owner<'_> {
    /// The associated data. It is part of the stored format.
    fn binding(self, keys: &Value) -> String {
        json!([kind_name(self.kind), self.name, secrets::destination(keys)]).to_string()
    }
}

fn keys_of(settings: &Settings) -> Result<Value, String> {
    serde_json::from_str(&settings.json).map_err(|_| "the keys are not valid JSON".to_owned())
}

/// Returns the secrets, and whether they are encrypted with the first key.
fn decrypt(keys: &Keys, owner: Owner<'_>, stored: &Settings) -> Result<(Secrets, bool), String> {
    let (text, is_current) = keys.decrypt(&owner.binding(&keys_of(stored)?), &stored.sealed)?;
    // The parser's message could quote a secret.
    let secrets = serde_json::from_slice(&text).map_err(|_| "the stored secrets are invalid")?;
    Ok((secrets, is_current))
}

/// Returns the keys of a stored resource as JSON, with their secrets.
pub fn open(keys: &Keys, owner: Owner<'_>, stored: &Settings) -> Result<String, String> {
    let mut opened = keys_of(stored)?;
    if !stored.sealed.is_empty() {
        secrets::restore(&mut opened, &decrypt(keys, owner, stored)?.0);
    }
    Ok(opened.to_string())
}

/// Returns a stored webhook with the path of its URL among the secrets.
pub fn with_secret_path(
    keys: &Keys,
    owner: Owner<'_>,
    stored: &Settings,
) -> Result<Settings, String> {
    let mut visible = keys_of(stored)?;
    let url = visible["url"].clone();
    secrets::take(&mut visible, Paths::All);
    let mut converted = stored.clone();
    if visible["url"] != url {
        converted.json = open(keys, owner, stored)?;
        seal(keys, owner, None, &mut converted, Paths::All)?;
    }
    Ok(converted)
}

/// Like [`seal`], for a webhook whose path becomes a secret too. `current` and the placeholders in
/// `wanted` may be from a time when it was not one.
pub fn seal_with_path(
    keys: &Keys,
    owner: Owner<'_>,
    current: Option<&Settings>,
    wanted: &mut Settings,
) -> Result<(), String> {
    let converted = current.and_then(|stored| with_secret_path(keys, owner, stored).ok());
    let opened = converted.as_ref().and_then(|it| open(keys, owner, it).ok());
    let opened: Value = serde_json::from_str(&opened.unwrap_or_default()).unwrap_or_default();
    let mut given = keys_of(wanted)?;
    let url = given["url"].as_str().unwrap_or_default();
    let before_query = url.strip_suffix(STORED).filter(|it| it.ends_with('?'));
    if let Some(start) = before_query {
        if !(opened["url"].as_str()).is_some_and(|stored| stored.starts_with(start)) {
            return seal(keys, owner, current, wanted, Paths::OfChats);
        }
        given["url"] = opened["url"].clone();
        wanted.json = given.to_string();
    }
    // Secrets that cannot be decrypted stay bound to the URL as it is stored.
    let paths = if converted.is_none() && wanted.json.contains(STORED) {
        Paths::OfChats
    } else {
        Paths::All
    };
    seal(keys, owner, converted.as_ref().or(current), wanted, paths)
}

/// Moves the secrets of `wanted` into its ciphertext. Those given as [`STORED`] come from `current`.
/// If no secret changes, neither does the ciphertext.
pub fn seal(
    keys: &Keys,
    owner: Owner<'_>,
    current: Option<&Settings>,
    wanted: &mut Settings,
    paths: Paths,
) -> Result<(), String> {
    let mut visible = keys_of(wanted)?;
    let mut given = secrets::take(&mut visible, paths);
    (wanted.json, wanted.sealed) = (visible.to_string(), Default::default());
    if given.is_empty() {
        return Ok(());
    }
    let binding = owner.binding(&visible);
    let nothing = Settings::default();
    let current = current.unwrap_or(&nothing);
    let mut before = keys_of(current).unwrap_or_default();
    let held = secrets::take(&mut before, Paths::OfChats);
    let stored = decrypt(keys, owner, current);
    // A new path or query is a new destination too.
    let keeps_url = IN_URL.iter().all(|name| {
        let former = stored.as_ref().ok().and_then(|it| it.0.get(*name));
        let part = given.get(*name);
        part.is_none_or(|it| it == STORED || Some(it) == former)
    });
    let keeps_destination = keeps_url && owner.binding(&before) == binding;
    // This needs no key, so a resource can be edited while the key is missing.
    if keeps_destination && given == held && !matches!(stored, Ok((_, false))) {
        wanted.sealed = current.sealed.clone();
        return Ok(());
    }
    for (name, secret) in given.iter_mut().filter(|(_, it)| *it == STORED) {
        if !held.contains_key(name) {
            return Err(format!(
                "{name} is {STORED}, but none is stored; give its value"
            ));
        } else if !keeps_destination {
            return Err(format!(
                "{name} is {STORED}, but the URL, user name, CA or trusted realms have changed; \
                 give its value again"
            ));
        }
        let (stored, _) = stored.as_ref().map_err(String::clone)?;
        *secret = stored.get(name).cloned().unwrap_or_default();
    }
    wanted.sealed = match stored {
        Ok((stored, true)) if keeps_destination && stored == given => current.sealed.clone(),
        _ => keys.encrypt(&binding, json!(given).to_string())?.into(),
    };
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: Owner<'_> = Owner {
        kind: Kind::Upstream,
        name: "hub",
    };

    /// The sample was encrypted with another implementation of AES-GCM.
    #[test]
    fn the_stored_format_stays_readable() {
        let sealed = "AQABAgMEBQYHCAkKC9LXk7Gkn/EhuK5cnNL9/ZzFUCBbkOjJKkXO57yviI8Y4n0myii+";
        let stored = Settings {
            json: r#"{"password":"(stored)","remoteurl":"https://a.example","username":"u"}"#
                .into(),
            sealed: data_encoding::BASE64
                .decode(sealed.as_bytes())
                .unwrap()
                .into(),
            ..Settings::default()
        };
        let keys = Keys::parse(&[b'k'; 32]).unwrap();
        assert!(open(&keys, OWNER, &stored).unwrap().contains("hunter2"));
    }

    #[test]
    fn a_ciphertext_opens_only_for_its_resource_and_destination() {
        let keys = Keys::parse(&[b'k'; 32]).unwrap();
        let json = r#"{"password":"hunter2","remoteurl":"https://a.example","username":"u"}"#;
        let mut stored = Settings {
            json: json.to_owned(),
            ..Settings::default()
        };
        seal(&keys, OWNER, None, &mut stored, Paths::OfChats).unwrap();
        assert!(!stored.json.contains("hunter2"));
        assert!(open(&keys, OWNER, &stored).unwrap().contains("hunter2"));

        let (name, kind) = ("other", Kind::ReplicationRule);
        assert!(open(&keys, Owner { name, ..OWNER }, &stored).is_err());
        assert!(open(&keys, Owner { kind, ..OWNER }, &stored).is_err());
        stored.json = stored.json.replace("a.example", "b.example");
        assert!(open(&keys, OWNER, &stored).is_err());
    }
}
