//! Random secrets, and the configured secrets with which the node authenticates itself.

use data_encoding::HEXLOWER;
use roadstead_base::error::RegistryError;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::reload::Reloading;
use roadstead_config::sign_in::SecretSource;
use roadstead_config::text::decode;
use sha2::{Digest, Sha256};

/// `BYTES` random bytes in hexadecimal.
pub fn random<const BYTES: usize>() -> Result<String, RegistryError> {
    let mut bytes = [0; BYTES];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|error| RegistryError::Internal(error.into()))?;
    Ok(HEXLOWER.encode(&bytes))
}

/// A value that is bound to a random secret and reveals neither it nor other derived values.
pub fn derive(secret: &str, purpose: &str) -> String {
    use aws_lc_rs::hmac::{HMAC_SHA256, Key, sign};
    let key = Key::new(HMAC_SHA256, secret.as_bytes());
    HEXLOWER.encode(sign(&key, purpose.as_bytes()).as_ref())
}

tokio::task_local! {
    /// Set while a form is handled. The secrets that it issues are derived from this and their IDs,
    /// so that a repeated form can show them again.
    pub static SEED: Option<String>;
}

/// A value that is derived from [`SEED`], if that is set.
pub(crate) fn from_seed(purpose: &str) -> Option<String> {
    let derived = SEED.try_with(|seed| seed.as_ref().map(|seed| derive(seed, purpose)));
    derived.ok().flatten()
}

/// A short hash that tells versions of a value apart.
pub(crate) fn version(value: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(value)[..8])
}

/// Loads a configured secret without its final line break.
pub(crate) fn load(
    board: &Board,
    setting: &'static str,
    source: &SecretSource,
) -> Result<Reloading<String>, String> {
    let (paths, inline) = match source {
        SecretSource::Text(text) => (Vec::new(), text.clone()),
        SecretSource::File(path) => (vec![path.clone()], String::new()),
    };
    Reloading::watch(board, setting, paths, move |files| {
        let text = files
            .first()
            .map_or_else(|| inline.clone(), |file| decode(file));
        match text.trim_matches('\n') {
            "" => Err(format!("{setting} is empty")),
            secret => Ok(secret.to_owned()),
        }
    })
}
