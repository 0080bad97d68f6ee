//! The `Authorization` header.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::limits::{CREDENTIAL_BYTES_MAX, USER_BYTES_MAX};

/// What a client presented. It holds secrets, so it does not implement `Debug`.
#[derive(PartialEq, Eq)]
pub enum Credentials<'a> {
    None,
    Basic {
        user: String,
        password: Vec<u8>,
    },
    Bearer(&'a str),
    /// Never treated as anonymous.
    Malformed,
}

impl<'a> Credentials<'a> {
    pub fn parse(header: &'a [u8]) -> Self {
        match header.len() {
            0 => Self::None,
            1..=CREDENTIAL_BYTES_MAX => Self::well_formed(header).unwrap_or(Self::Malformed),
            _ => Self::Malformed,
        }
    }

    fn well_formed(header: &'a [u8]) -> Option<Self> {
        let (scheme, value) = str::from_utf8(header).ok()?.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(Self::Bearer(value.trim_ascii()));
        }
        if !scheme.eq_ignore_ascii_case("basic") {
            return None;
        }
        let pair = STANDARD.decode(value.trim_ascii()).ok()?;
        let mut parts = pair.splitn(2, |byte| *byte == b':');
        Some(Self::basic(
            str::from_utf8(parts.next()?).ok()?,
            parts.next()?,
        ))
    }

    pub fn basic(user: &str, password: &[u8]) -> Self {
        match (user, password) {
            // Some clients send an empty pair when they are not logged in.
            ("", []) => Self::None,
            (_, [_, ..]) if is_user_name(user) => Self::Basic {
                user: user.to_owned(),
                password: password.to_vec(),
            },
            _ => Self::Malformed,
        }
    }

    /// The claimed user name, which may be unverified.
    pub fn user(&self) -> Option<&str> {
        match self {
            Self::Basic { user, .. } => Some(user),
            _ => None,
        }
    }
}

pub(crate) fn is_user_name(text: &str) -> bool {
    (1..=USER_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
}
