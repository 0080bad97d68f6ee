//! The `signatures` section of the policy document.
//!
//! Key files are read where the document is parsed. The stored rule contains their content.

mod identity;
mod keyless;
mod limits;
mod trust;

use std::fs::File;
use std::io::Read;
use std::path::Path;

use roadstead_proto::rpc::policy::{KeylessIdentity, SignatureRule};
use rustls::pki_types::CertificateDer;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(crate) use self::identity::Identity;
pub use self::keyless::Keyless;
use self::limits::{PEM_BYTES_MAX, TRUSTED_MAX};
pub use self::trust::{PublicKey, public_keys};
use super::gate::Mode;
use super::validate;
use crate::reading::form::message_form;
use crate::reading::text::decode;
use crate::reading::{As, Problem};

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(remote = "SignatureRule")]
pub(crate) struct Keys {
    /// Repository patterns.
    #[schemars(extend("need" = "required"))]
    repositories: Vec<String>,
    #[serde(rename = "mode", with = "As::<Mode>")]
    #[schemars(extend("is_always_shown" = true))]
    audit: bool,
    /// Accounts that may pull without a signature.
    exempt: Vec<String>,
    /// Public keys, as files or PEM text.
    #[serde(rename = "cosign.keys")]
    cosign_keys: Vec<String>,
    /// A Sigstore trusted root, as a file or JSON text.
    #[serde(rename = "cosign.trustedroot")]
    #[schemars(extend("default" = ""))]
    cosign_trusted_root: String,
    #[serde(rename = "cosign.identities", with = "As::<Vec<Signer>>")]
    cosign_identities: Vec<KeylessIdentity>,
    /// Certificates, as files or PEM text.
    #[serde(rename = "notation.truststore")]
    notation_trust_store: Vec<String>,
    /// Certificate subjects, or `*` for any.
    #[serde(rename = "notation.identities")]
    notation_identities: Vec<String>,
}

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(remote = "KeylessIdentity")]
pub(crate) struct Signer {
    /// The signer's OpenID Connect issuer.
    issuer: String,
    /// A pattern for its email or URI.
    subject: String,
}

message_form! { Keys => SignatureRule, Signer => KeylessIdentity }

/// A stored rule with its keys parsed.
#[derive(Debug)]
pub struct Rule {
    pub keys: Vec<PublicKey>,
    pub keyless: Option<Keyless>,
    pub trust_store: Vec<CertificateDer<'static>>,
    pub identities: Vec<Identity>,
}

impl Rule {
    pub fn parse(stored: &SignatureRule) -> Result<Self, Problem> {
        validate::repositories(&stored.repositories)?;
        validate::each("exempt", &stored.exempt, validate::account)?;
        let (keys, store) = (&stored.cosign_keys, &stored.notation_trust_store);
        let keys = Problem::each("cosign.keys", keys, |it| trust::public_keys(it))?;
        let store = Problem::each("notation.truststore", store, |it| trust::certificates(it))?;
        let subjects = &stored.notation_identities;
        let rule = Self {
            keys: keys.into_iter().flatten().collect(),
            keyless: Keyless::of(stored)?,
            trust_store: store.concat(),
            identities: Problem::each("notation.identities", subjects, |it| Identity::parse(it))?,
        };
        let trusted = rule.keys.len() + rule.trust_store.len() + stored.cosign_identities.len();
        let reason: &str = if rule.trust_store.is_empty() != rule.identities.is_empty() {
            "notation needs both truststore and identities; [\"*\"] accepts any subject"
        } else if trusted == 0 {
            "a signature rule needs cosign.keys or notation.truststore, or cosign.identities for \
             keyless signatures"
        } else if trusted > TRUSTED_MAX {
            &format!("a signature rule can have at most {TRUSTED_MAX} keys and certificates")
        } else {
            return Ok(rule);
        };
        Err(reason.into())
    }
}

/// Replaces the names of files with their content. They are relative to `directory`, and are refused
/// without one.
pub(super) fn load_files(
    rule: &mut SignatureRule,
    directory: Option<&Path>,
) -> Result<(), Problem> {
    rule.cosign_keys = Problem::each("cosign.keys", &rule.cosign_keys, |it| {
        pem(it, directory, trust::public_keys)
    })?;
    rule.notation_trust_store =
        Problem::each("notation.truststore", &rule.notation_trust_store, |it| {
            pem(it, directory, trust::certificates)
        })?;
    let root = &rule.cosign_trusted_root;
    if !root.is_empty() {
        let is_inline = root.trim_start().starts_with('{');
        let loaded = load(root, is_inline, directory, keyless::compact_root);
        rule.cosign_trusted_root = Problem::at("cosign.trustedroot", loaded)?;
    }
    Ok(())
}

/// Returns inline PEM text or the content of the named file, if `parse` accepts it.
fn pem<T>(
    value: &str,
    directory: Option<&Path>,
    parse: fn(&str) -> Result<T, String>,
) -> Result<String, String> {
    let check = |text: &str| {
        let text: String = text
            .trim()
            .lines()
            .flat_map(|line| [line.trim(), "\n"])
            .collect();
        parse(&text).map(|_| text)
    };
    load(value, value.contains("-----BEGIN"), directory, check)
}

/// Passes inline text, or the content of the named file, to `check`.
fn load(
    value: &str,
    is_inline: bool,
    directory: Option<&Path>,
    check: impl Fn(&str) -> Result<String, String>,
) -> Result<String, String> {
    if is_inline {
        return check(value);
    }
    let path = directory
        .ok_or("expected PEM text; a request cannot name a file")?
        .join(value);
    let mut bytes = Vec::new();
    let loaded = match File::open(&path)
        .and_then(|file| file.take(PEM_BYTES_MAX + 1).read_to_end(&mut bytes))
    {
        Ok(size) if size as u64 > PEM_BYTES_MAX => {
            Err(format!("the file exceeds {PEM_BYTES_MAX} bytes"))
        }
        Ok(_) => check(&trust::der_to_pem(&bytes).unwrap_or_else(|| decode(&bytes))),
        Err(error) => Err(error.to_string()),
    };
    loaded.map_err(|error| format!("{}: {error}", path.display()))
}
