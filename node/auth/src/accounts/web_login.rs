//! `roadstead login --web`: a browser's session vouches for a new session of the CLI.
//!
//! The code that the user carries from one to the other is signed like a registry token, but for
//! another audience. Any node can therefore check it, and nothing is stored until it is redeemed.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, get_current_timestamp};
use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_proto::rpc::metadata::change_account::{Change, SignIn};
use roadstead_proto::rpc::state::{Account, Credential};
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::{AccountError, Accounts, Agent, Holder, Kind, secret, unless_paused};
use crate::limits::LOGIN_CODE_LIFETIME;
use crate::tokens::issuer::Issuer;
use crate::tokens::token;
use crate::{AuthError, Authenticator, Intent, SERVICE};

const AUDIENCE: &str = "cli-login";

/// Why a code is refused. The messages are shown to the user.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("the code is incomplete or is not from this registry")]
    Invalid,
    #[error("the code has expired")]
    Expired,
    #[error("the code belongs to another login")]
    WrongVerifier,
    #[error("the browser's session that confirmed the login has ended")]
    SessionEnded,
    #[error("the code has been used, or you have signed in again since you got it")]
    Used,
}

#[derive(Debug, thiserror::Error)]
pub enum CodeError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Account(#[from] AccountError),
    #[error(transparent)]
    Registry(#[from] RegistryError),
}

/// Returns the PKCE challenge of a verifier, by the method S256.
pub fn challenge_of(verifier: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(verifier))
}

pub fn is_challenge(text: &str) -> bool {
    let hash = URL_SAFE_NO_PAD.decode(text);
    hash.is_ok_and(|hash| hash.len() == Sha256::output_size())
}

/// The content of a code.
#[derive(Debug, Deserialize)]
struct Claims {
    sub: String,
    challenge: String,
    /// The ID of the browser's session.
    sid: String,
    /// The time of the user's last sign-in. Redeeming the code changes it, so the code works once.
    last: u64,
}

impl Claims {
    /// The ID of the CLI's session. Concurrent uses of a code choose the same one.
    fn new_session_id(&self) -> String {
        secret::version(format!("{}:{}:{}", self.challenge, self.sid, self.last).as_bytes())
    }

    fn browser_session<'a>(&self, account: &'a Account) -> Result<&'a Credential, Refusal> {
        let mut sessions = account.sessions.iter();
        let found = sessions.find(|session| session.id == self.sid);
        found.ok_or(Refusal::SessionEnded)
    }

    /// Returns the browser's session if the code is still unused.
    fn check_before<'a>(&self, account: &'a Account) -> Result<&'a Credential, Refusal> {
        let session = self.browser_session(account)?;
        let is_unused = account.signed_in_at_unix_ms == self.last;
        is_unused.then_some(session).ok_or(Refusal::Used)
    }

    /// Detects a revocation or a second use that was committed just before the new session.
    fn check_after(&self, account: &Account) -> Result<(), Refusal> {
        self.browser_session(account)?;
        let id = self.new_session_id();
        let uses = account.sessions.iter().filter(|it| it.id == id).count();
        (uses == 1).then_some(()).ok_or(Refusal::Used)
    }
}

/// An authentic code, presented with its verifier while the browser's session is valid.
pub struct Confirmation {
    claims: Claims,
    /// The user, with the ID of the session that the code starts.
    pub holder: Holder,
}

pub struct WebLogin<'a> {
    issuer: &'a Issuer,
    accounts: &'a Accounts,
}

impl<'a> WebLogin<'a> {
    /// `None` without `access`, which provides the signing key and the roles.
    pub fn of(authenticator: &'a Authenticator) -> Option<Self> {
        Some(Self {
            issuer: authenticator.issuer()?,
            accounts: authenticator.accounts()?,
        })
    }

    /// Returns a code for the user of a browser's session, or `None` if `secret` is not one.
    ///
    /// The CLI's sessions do not count, or they could renew each other without a sign-in.
    #[boxed]
    pub async fn confirm(
        &self,
        secret: &[u8],
        challenge: &str,
    ) -> Result<Option<String>, RegistryError> {
        let found = self
            .accounts
            .by_secret(Kind::Session, secret, Intent::Write);
        let is_browser = Agent::of(secret) == Some(Agent::Browser);
        let Some(browser) = unless_paused(found.await)?.filter(|_| is_browser) else {
            return Ok(None);
        };
        let account = self.accounts.account(&browser.user.name).await?;
        let claims = json!({
            "iss": SERVICE,
            "aud": AUDIENCE,
            "exp": get_current_timestamp() + LOGIN_CODE_LIFETIME.as_secs(),
            "sub": browser.user.name,
            "challenge": challenge,
            "sid": browser.credential_id,
            "last": account.signed_in_at_unix_ms,
        });
        self.issuer.sign(&claims).map(Some)
    }

    #[boxed]
    pub async fn check(&self, code: &str, verifier: &str) -> Result<Confirmation, CodeError> {
        let claims = self.decode(code).await?;
        if claims.challenge != challenge_of(verifier) {
            return Err(Refusal::WrongVerifier.into());
        }
        let accounts = self.accounts;
        let browser = accounts.by_id(Kind::Session, &claims.sub, &claims.sid, Intent::Write);
        let browser = unless_paused(browser.await)?.ok_or(Refusal::SessionEnded)?;
        let holder = Holder {
            credential_id: claims.new_session_id(),
            ..browser
        };
        Ok(Confirmation { claims, holder })
    }

    async fn decode(&self, code: &str) -> Result<Claims, CodeError> {
        let key = match self.issuer.key_of(code).await {
            Ok(key) => key,
            Err(AuthError::Registry(error)) => return Err(error.into()),
            Err(_) => return Err(Refusal::Invalid.into()),
        };
        let mut validation = token::validation(SERVICE, AUDIENCE);
        validation.algorithms = vec![Algorithm::EdDSA];
        validation.leeway = 0;
        match jsonwebtoken::decode::<Claims>(code, &key, &validation) {
            Ok(decoded) => Ok(decoded.claims),
            Err(error) if matches!(error.kind(), ErrorKind::ExpiredSignature) => {
                Err(Refusal::Expired.into())
            }
            Err(_) => Err(Refusal::Invalid.into()),
        }
    }

    /// Starts the CLI's session and returns its secret.
    #[boxed]
    pub async fn redeem(&self, confirmation: &Confirmation) -> Result<String, CodeError> {
        let Confirmation { claims, holder } = confirmation;
        let (accounts, user) = (self.accounts, &holder.user.name);
        let account = accounts.account(user).await?;
        // The password or the settings that admitted the browser also govern the new session.
        let stamp = &claims.check_before(&account)?.description;
        let (secret, mut session) = accounts.new_session(user, stamp, Agent::Cli)?;
        session.id.clone_from(&holder.credential_id);
        let sign_in = SignIn {
            subject: account.subject,
            groups: holder.user.groups.clone(),
            session: Some(session),
            admission: account.admission,
            // The provider took no part in this sign-in.
            standing: None,
        };
        accounts.change(user, Change::SignIn(sign_in)).await?;
        if let Err(refusal) = claims.check_after(&accounts.account(user).await?) {
            let end = Change::SignOut(holder.credential_id.clone());
            accounts.change(user, end).await?;
            return Err(refusal.into());
        }
        Ok(secret)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_challenge_is_that_of_rfc_7636() {
        let challenge = challenge_of("dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk");
        assert_eq!(challenge, "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM");
        assert!(is_challenge(&challenge));
        assert!(!is_challenge(&challenge[..40]) && !is_challenge(&format!("{challenge}=")));
    }

    #[test]
    fn a_session_is_withdrawn_after_a_concurrent_revocation_or_second_use() {
        let claims = Claims {
            sub: "ada".to_owned(),
            challenge: challenge_of("verifier"),
            sid: "browser".to_owned(),
            last: 1,
        };
        let check = |ids: &[&str]| {
            let session = |id: &&str| Credential {
                id: (*id).to_owned(),
                ..Credential::default()
            };
            claims.check_after(&Account {
                sessions: ids.iter().map(session).collect(),
                ..Account::default()
            })
        };
        let cli = claims.new_session_id();
        assert_eq!(check(&[&cli, "other", "browser"]), Ok(()));
        assert_eq!(check(&[&cli]), Err(Refusal::SessionEnded));
        assert_eq!(check(&[&cli, &cli, "browser"]), Err(Refusal::Used));
    }
}
