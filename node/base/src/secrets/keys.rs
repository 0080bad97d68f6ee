//! The keys in `secrets.keyfile`, and AES-256-GCM with them.
//!
//! A ciphertext is a format byte, a random nonce, the padded text and the tag.

use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, fs};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::{hmac, rand};
use data_encoding::HEXLOWER;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::reload::Reloading;
use roadstead_config::{NodeConfig, text};

const FORMAT: u8 = 1;

/// Separates this use of a key from any other. It is part of the stored format.
const PURPOSE: &[u8] = b"roadstead resource secrets";

const KEYS_MAX: usize = 8;
const KEY_CHARACTERS_MIN: usize = 32;

/// Texts are padded with spaces to a multiple of this, which hides the length of a password.
const PADDING_BYTES: usize = 128;

const GENERATE: &str = "create a key with `openssl rand -base64 32`";

/// The keys of one version of the file. The first encrypts.
#[derive(Default)]
pub struct Keys(Vec<Key>);

struct Key {
    cipher: LessSafeKey,
    /// Lets members compare their keys. Clients never see it.
    fingerprint: String,
}

impl fmt::Debug for Keys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Keys").finish_non_exhaustive()
    }
}

impl Keys {
    pub(crate) fn parse(contents: &[u8]) -> Result<Self, String> {
        let mut keys = Vec::new();
        for (number, line) in (1..).zip(text::decode(contents).lines().map(str::trim)) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            if line.len() < KEY_CHARACTERS_MIN || !line.bytes().all(|it| it.is_ascii_graphic()) {
                return Err(format!(
                    "line {number} is not a key of at least {KEY_CHARACTERS_MIN} ASCII characters; \
                     {GENERATE}"
                ));
            }
            let secret = hmac::Key::new(hmac::HMAC_SHA256, line.as_bytes());
            let key = UnboundKey::new(&AES_256_GCM, hmac::sign(&secret, PURPOSE).as_ref());
            keys.push(Key {
                cipher: LessSafeKey::new(key.map_err(|_| "cannot derive a key")?),
                fingerprint: HEXLOWER.encode(&hmac::sign(&secret, b"fingerprint").as_ref()[..8]),
            });
        }
        match keys.len() {
            0 => Err(format!("the file has no key; {GENERATE}")),
            1..=KEYS_MAX => Ok(Self(keys)),
            _ => Err(format!("the file has more than {KEYS_MAX} keys")),
        }
    }

    pub fn fingerprints(&self) -> Vec<String> {
        self.0.iter().map(|key| key.fingerprint.clone()).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn encrypt(&self, binding: &str, text: String) -> Result<Vec<u8>, String> {
        let key = self.0.first().ok_or(
            "secrets cannot be stored until an administrator sets `secrets.keyfile` on every node",
        )?;
        let (mut nonce, mut data) = ([0; NONCE_LEN], text.into_bytes());
        data.resize(data.len().next_multiple_of(PADDING_BYTES), b' ');
        rand::fill(&mut nonce)
            .and_then(|()| {
                let nonce = Nonce::assume_unique_for_key(nonce);
                key.cipher
                    .seal_in_place_append_tag(nonce, Aad::from(binding), &mut data)
            })
            .map_err(|_| "cannot encrypt the secrets")?;
        Ok([&[FORMAT][..], &nonce, &data].concat())
    }

    /// Returns the padded text, and whether the first key decrypted it.
    pub fn decrypt(&self, binding: &str, sealed: &[u8]) -> Result<(Vec<u8>, bool), String> {
        let open = |(index, key): (usize, &Key)| {
            let (nonce, data) = sealed.strip_prefix(&[FORMAT])?.split_first_chunk()?;
            let (nonce, mut data) = (Nonce::assume_unique_for_key(*nonce), data.to_vec());
            let text = key
                .cipher
                .open_in_place(nonce, Aad::from(binding), &mut data);
            Some((text.ok()?.to_vec(), index == 0))
        };
        self.0.iter().enumerate().find_map(open).ok_or_else(|| {
            "cannot decrypt the stored secrets; add their key to `secrets.keyfile`, or apply the \
             resource with its secrets again"
                .to_owned()
        })
    }
}

/// The keys in `secrets.keyfile`, which follow the file. There are none if it is not set.
#[derive(Debug, Clone)]
pub struct Keyring {
    keys: Reloading<Keys>,
    file: Option<PathBuf>,
}

impl Keyring {
    pub fn load(board: &Board, config: &NodeConfig) -> Result<Self, String> {
        let paths = Vec::from_iter(config.secrets.key_file.clone());
        let name = paths.first().map(|it| it.display().to_string());
        let parse = move |contents: &[Vec<u8>]| match name.as_ref().zip(contents.first()) {
            Some((name, contents)) => Keys::parse(contents).map_err(|it| format!("{name}: {it}")),
            None => Ok(Keys::default()),
        };
        let keys = Reloading::watch(board, "secrets.keyfile", paths, parse);
        let file = config.secrets.key_file.clone();
        keys.map(|keys| Self { keys, file })
            .map_err(|error| format!("secrets.keyfile: {error}"))
    }

    pub fn get(&self) -> Arc<Keys> {
        self.keys.get()
    }

    /// Like [`Self::get`], but does not wait for the next poll of the file. It blocks.
    pub fn read_now(&self) -> Arc<Keys> {
        let contents = self.file.as_ref().and_then(|file| fs::read(file).ok());
        let keys = contents.and_then(|contents| Keys::parse(&contents).ok());
        // A key that this node has not loaded yet could not decrypt what it encrypts.
        let loaded = self.get();
        match keys {
            Some(keys) if loaded.fingerprints().contains(&keys.0[0].fingerprint) => Arc::new(keys),
            _ => loaded,
        }
    }
}
