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

use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::policy::SignatureRule;
use rustls::pki_types::CertificateDer;
use serde_json::json;

pub(crate) use self::identity::Identity;
pub(crate) use self::keyless::Keyless;
use self::limits::{PEM_BYTES_MAX, TRUSTED_MAX};
pub(crate) use self::trust::{PublicKey, public_keys};
use super::reader::{Section, expected};
use super::schema::{Key, Shape};
use super::text::decode;
use super::tree::Value;

/// The keys of one rule.
pub(super) const KEYS: &[Key] = &[
    Key::strings("repositories", "Repository patterns. Required."),
    Key::string("mode", "`enforce` denies pulls; `audit` only logs them.").default("enforce"),
    Key::strings("exempt", "Accounts that may pull without a signature."),
    Key::section(
        "cosign",
        &[
            Key::strings("keys", "Public keys, as files or PEM text."),
            Key::string(
                "trustedroot",
                "A Sigstore trusted root, as a file or JSON text.",
            ),
            Key::list("identities", &Shape::Section(keyless::KEYS)),
        ],
    ),
    Key::section(
        "notation",
        &[
            Key::strings("truststore", "Certificates, as files or PEM text."),
            Key::strings("identities", "Certificate subjects, or `*` for any."),
        ],
    ),
];

/// A stored rule with its keys parsed.
#[derive(Debug)]
pub(crate) struct Rule {
    pub(crate) keys: Vec<PublicKey>,
    pub(crate) keyless: Option<Keyless>,
    pub(crate) trust_store: Vec<CertificateDer<'static>>,
    pub(crate) identities: Vec<Identity>,
}

impl TryFrom<&SignatureRule> for Rule {
    type Error = String;

    fn try_from(stored: &SignatureRule) -> Result<Self, String> {
        each(&stored.repositories, pattern)?;
        each(&stored.exempt, account)?;
        let rule = Self {
            keys: each(&stored.cosign_keys, trust::public_keys)?
                .into_iter()
                .flatten()
                .collect(),
            keyless: Keyless::of(stored)?,
            trust_store: each(&stored.notation_trust_store, trust::certificates)?.concat(),
            identities: each(&stored.notation_identities, Identity::parse)?,
        };
        let trusted = rule.keys.len() + rule.trust_store.len() + stored.cosign_identities.len();
        if stored.repositories.is_empty() {
            Err("a signature rule needs repositories, for example [\"prod/**\"]".to_owned())
        } else if rule.trust_store.is_empty() != rule.identities.is_empty() {
            Err(
                "notation needs both truststore and identities; [\"*\"] accepts any subject"
                    .to_owned(),
            )
        } else if trusted == 0 {
            Err("a signature rule needs cosign.keys or notation.truststore, or cosign.identities for keyless signatures".to_owned())
        } else if trusted > TRUSTED_MAX {
            Err(format!(
                "a signature rule can have at most {TRUSTED_MAX} keys and certificates"
            ))
        } else {
            Ok(rule)
        }
    }
}

fn each<T>(texts: &[String], parse: fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
    texts.iter().map(|text| parse(text)).collect()
}

fn pattern(text: &str) -> Result<RepositoryGlob, String> {
    text.parse::<RepositoryGlob>()
        .map_err(|error| error.to_string())
}

pub(super) fn account(name: &str) -> Result<String, String> {
    if name.is_empty() || name.contains('*') {
        return Err("expected a user name or robot+NAME, without wildcards".to_owned());
    }
    Ok(name.to_owned())
}

/// Checks a rule before it is stored.
pub(crate) fn validate(rule: &SignatureRule) -> Result<(), String> {
    Rule::try_from(rule).map(drop)
}

/// Reads one rule. File names are relative to `directory`, and are refused without one.
pub(super) fn read(rule: &mut Section<'_>, directory: Option<&Path>) -> SignatureRule {
    let (mut cosign, mut notation) = (rule.section("cosign"), rule.section("notation"));
    let audit = rule.parsed("mode", expected("enforce or audit", "audit"), |mode| {
        matches!(mode, "enforce" | "audit").then_some(mode == "audit")
    });
    let lists = [
        list(rule, "repositories", "[\"prod/**\"]", |text| {
            pattern(text).map(|_| text.to_owned())
        }),
        list(rule, "exempt", "[robot+scanner]", account),
        list(&mut cosign, "keys", "[cosign.pub]", |text| {
            pem(text, directory, trust::public_keys)
        }),
        list(&mut notation, "truststore", "[ca.pem]", |text| {
            pem(text, directory, trust::certificates)
        }),
        list(
            &mut notation,
            "identities",
            "[\"CN=release,O=Example\"]",
            |text| Identity::parse(text).map(|_| text.to_owned()),
        ),
    ];
    let wanted = expected("a file name or JSON text", "trusted_root.json");
    let root = cosign.string("trustedroot", wanted).map(|value| {
        let loaded = load(
            &value,
            value.trim_start().starts_with('{'),
            directory,
            keyless::compact_root,
        );
        loaded.inspect_err(|error| {
            let message = format!("{}: {error}", cosign.name("trustedroot"));
            cosign.report().error(cosign.origin(), message);
        })
    });
    let identities = keyless::read_identities(&mut cosign);
    let (Ok(root), Some(cosign_identities)) = (root.transpose(), identities) else {
        return SignatureRule::default();
    };
    let [
        Some(repositories),
        Some(exempt),
        Some(cosign_keys),
        Some(notation_trust_store),
        Some(notation_identities),
    ] = lists
    else {
        return SignatureRule::default();
    };
    let stored = SignatureRule {
        repositories,
        audit: audit.unwrap_or_default(),
        exempt,
        cosign_keys,
        notation_trust_store,
        notation_identities,
        cosign_trusted_root: root.unwrap_or_default(),
        cosign_identities,
    };
    if let Err(message) = validate(&stored) {
        rule.report().error(rule.origin(), message);
    }
    stored
}

/// Loads each item of a list. Returns `None` after reporting the line of an invalid one.
fn list(
    section: &mut Section<'_>,
    key: &'static str,
    example: &'static str,
    load: impl Fn(&str) -> Result<String, String>,
) -> Option<Vec<String>> {
    let texts = section.strings(key, expected("a list of strings", example));
    let nodes = match section.node(key).map(|node| &node.value) {
        None => return Some(Vec::new()),
        Some(Value::List(nodes)) if nodes.len() == texts.len() => nodes,
        Some(_) => return None,
    };
    let loaded = nodes.iter().zip(&texts).map(|(node, text)| {
        let report = |error| {
            section
                .report()
                .error(&node.origin, format!("{}: {error}", section.name(key)))
        };
        load(text).map_err(report).ok()
    });
    loaded.collect()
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

/// Renders the rule in the form that [`read`] accepts.
pub(super) fn show(rule: &SignatureRule) -> serde_json::Value {
    let mode = if rule.audit { "audit" } else { "enforce" };
    let mut shown = json!({ "repositories": rule.repositories, "mode": mode });
    if !rule.exempt.is_empty() {
        shown["exempt"] = json!(rule.exempt);
    }
    if !rule.cosign_keys.is_empty() {
        shown["cosign"] = json!({ "keys": rule.cosign_keys });
    }
    if !rule.cosign_identities.is_empty() {
        let identities = rule.cosign_identities.iter();
        shown["cosign"]["identities"] = identities
            .map(|it| json!({ "issuer": it.issuer, "subject": it.subject }))
            .collect();
        shown["cosign"]["trustedroot"] = json!(rule.cosign_trusted_root);
    }
    if !rule.notation_trust_store.is_empty() {
        shown["notation"] = json!({
            "truststore": rule.notation_trust_store,
            "identities": rule.notation_identities,
        });
    }
    shown
}
