//! PBKDF2 hashes from another registry, written as `pbkdf2:ALGORITHM:ROUNDS$SALT$HEX`.

use std::num::NonZeroU32;

use aws_lc_rs::pbkdf2::{self, Algorithm, PBKDF2_HMAC_SHA1, PBKDF2_HMAC_SHA256};
use data_encoding::HEXLOWER;
use roadstead_cluster::metadata::accounts::imported::HASH_PREFIX;

use crate::limits::{PBKDF2_KEY_BYTES, PBKDF2_ROUNDS, PBKDF2_SALT_BYTES};

pub struct Pbkdf2<'a> {
    algorithm: Algorithm,
    rounds: NonZeroU32,
    salt: &'a str,
    key: Vec<u8>,
}

impl<'a> Pbkdf2<'a> {
    /// Accepts only one spelling of each hash, because withdrawn hashes are recognized by their text.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (algorithm, rest) = text.strip_prefix(HASH_PREFIX)?.split_once(':')?;
        let (digits, rest) = rest.split_once('$')?;
        let (salt, key) = rest.rsplit_once('$')?;
        let hash = Self {
            algorithm: match algorithm {
                "sha1" => PBKDF2_HMAC_SHA1,
                "sha256" => PBKDF2_HMAC_SHA256,
                _ => return None,
            },
            rounds: digits.parse().ok()?,
            salt,
            key: HEXLOWER.decode(key.as_bytes()).ok()?,
        };
        let is_valid = hash.rounds.to_string() == digits
            && PBKDF2_ROUNDS.contains(&hash.rounds.get())
            && PBKDF2_KEY_BYTES.contains(&hash.key.len())
            && PBKDF2_SALT_BYTES.contains(&salt.len())
            && salt.bytes().all(|byte| byte.is_ascii_graphic());
        is_valid.then_some(hash)
    }

    /// Describes the format for an error message.
    pub(crate) fn expected() -> String {
        let (min, max) = PBKDF2_ROUNDS.into_inner();
        format!(
            "`{HASH_PREFIX}sha256:ROUNDS$SALT$HEX`, or the same with `sha1`, with {min} to {max} \
             rounds and lowercase hexadecimal digits"
        )
    }

    /// The bcrypt cost that takes about as long.
    pub fn cost(&self) -> u32 {
        self.rounds.ilog2().saturating_sub(8)
    }

    /// Blocks for all rounds, and compares in constant time.
    pub fn verify(&self, secret: &[u8]) -> bool {
        let salt = self.salt.as_bytes();
        pbkdf2::verify(self.algorithm, self.rounds, salt, secret, &self.key).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From RFC 6070.
    const HASH: &str = "pbkdf2:sha1:4096$salt$4b007901b765489abead49d926f721d065a429c1";

    #[test]
    fn only_the_right_secret_matches() {
        let hash = Pbkdf2::parse(HASH).unwrap();
        assert!(hash.verify(b"password"));
        assert!(!hash.verify(b"Password") && !hash.verify(b""));
    }

    #[test]
    fn other_spellings_and_unbounded_work_are_refused() {
        for (part, other) in [
            ("4096", "04096"),
            ("4096", "+4096"),
            ("4096", "0"),
            ("4096", "2000001"),
            ("4b00", "4B00"),
            ("4b007901b7", ""),
            ("salt", ""),
            ("salt", "sa lt"),
            ("sha1", "md5"),
        ] {
            assert!(
                Pbkdf2::parse(&HASH.replace(part, other)).is_none(),
                "{other}"
            );
        }
    }
}
