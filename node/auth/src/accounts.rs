//! Browser sessions and personal tokens. Both are random secrets whose hashes are replicated in
//! their user's account, so every node can check and revoke them.

mod last_use;
pub(crate) mod replicated;
pub mod robots;
pub mod secret;
pub(crate) mod upkeep;
pub mod web_login;

use roadstead_cluster::boxed;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use roadstead_base::conditions::review;
use roadstead_base::error::{RegistryError, outcome};
use roadstead_base::secrets::Keyring;
use roadstead_cluster::metadata::accounts;
use roadstead_cluster::metadata::limits::{
    ACCOUNT_TOKENS_MAX, ACCOUNTS_MAX, ROBOT_ACTIONS_MAX, ROBOT_FIELD_BYTES_MAX,
};
use roadstead_cluster::{Error, Metadata, milliseconds, read, unix_ms};
use roadstead_config::Grant;
use roadstead_proto::rpc::metadata::ChangeAccount;
use roadstead_proto::rpc::metadata::change_account::{Change, CreateToken, SignIn};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::record_use::Owner;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::state::{self, Account, Credential, Standing};
use sha2::{Digest, Sha256};

use self::last_use::Recorder;
use self::replicated::Intent;
use self::robots::parse_grant;
use self::secret::{from_seed, random};
use crate::limits::{TOKEN_DESCRIPTION_CHARS_MAX, TOKEN_LIMITS_MAX};
use crate::oidc::standing::Pause;
use crate::oidc::{Proven, standing};
use crate::users::Users;
use crate::users::roster::{Outcome, Roster};
use crate::{AuthError, User};

const SECRET_BYTES: usize = 32;

#[derive(Debug, Clone, Copy)]
pub enum Kind {
    Session,
    PersonalToken,
}

impl Kind {
    /// Lets secret scanners recognize a secret.
    fn prefix(self) -> &'static str {
        match self {
            Self::Session => "rss_",
            Self::PersonalToken => "rsp_",
        }
    }

    /// A secret ends with the user name, which locates its record.
    fn secret(self, user: &str, digits: &str) -> String {
        format!("{}{digits}{}", self.prefix(), URL_SAFE_NO_PAD.encode(user))
    }

    /// A new secret and its record.
    fn generate(
        self,
        user: &str,
        description: &str,
        lifetime: Duration,
        digits: &str,
    ) -> Result<(String, Credential), RegistryError> {
        let secret = self.secret(user, digits);
        let now = unix_ms();
        let credential = Credential {
            id: random::<8>()?,
            description: description.to_owned(),
            secret_hash: Bytes::copy_from_slice(&Sha256::digest(&secret)),
            created_at_unix_ms: now,
            expires_at_unix_ms: now.saturating_add(milliseconds(lifetime)),
            ..Credential::default()
        };
        Ok((secret, credential))
    }

    /// The unverified user name in a secret, or `None` if it is not a secret of this kind.
    pub fn owner(self, secret: &[u8]) -> Option<String> {
        let encoded = secret
            .strip_prefix(self.prefix().as_bytes())?
            .get(2 * SECRET_BYTES..)?;
        String::from_utf8(URL_SAFE_NO_PAD.decode(encoded).ok()?).ok()
    }
}

/// What holds a session. The registry API accepts only those of the CLI as a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Agent {
    Browser,
    Cli,
}

impl Agent {
    /// The digits of a CLI's secret are in upper case. The stored hash covers that, and older
    /// releases accept either case.
    pub(crate) fn of(secret: &[u8]) -> Option<Self> {
        let digits = secret.strip_prefix(Kind::Session.prefix().as_bytes())?;
        let mut digits = digits.get(..2 * SECRET_BYTES)?.iter();
        Some(match digits.any(u8::is_ascii_uppercase) {
            true => Self::Cli,
            false => Self::Browser,
        })
    }
}

pub fn is_expired(credential: &Credential) -> bool {
    credential.expires_at_unix_ms <= unix_ms()
}

/// Whether an account belongs to an OpenID Connect subject.
pub fn is_oidc(account: &Account) -> bool {
    !account.subject.is_empty() && !account.subject.starts_with(accounts::DIRECTORY_SUBJECT)
}

fn has_hash(credential: &Credential, hash: &[u8]) -> bool {
    verify_slices_are_equal(&credential.secret_hash, hash).is_ok()
}

fn check_limits(limits: &[state::Grant]) -> Result<(), String> {
    let is_large = |it: &state::Grant| {
        it.repository.len() > ROBOT_FIELD_BYTES_MAX || it.actions.len() > ROBOT_ACTIONS_MAX
    };
    if limits.len() > TOKEN_LIMITS_MAX || limits.iter().any(is_large) {
        return Err(format!(
            "a token can have {TOKEN_LIMITS_MAX} repository patterns of up to \
             {ROBOT_FIELD_BYTES_MAX} bytes"
        ));
    }
    let mut limits = limits.iter();
    limits.try_for_each(|it| parse_grant(&it.repository, &it.actions).map(drop))
}

/// A user who presented a valid session or personal token.
#[derive(Debug, Clone)]
pub struct Holder {
    pub user: Arc<User>,
    pub(crate) credential_id: String,
    /// `None` if the credential has all of the user's access.
    pub(crate) limits: Option<Arc<[Grant]>>,
}

/// Why an account was not changed. The messages are shown to the user.
#[derive(Debug, thiserror::Error)]
pub enum AccountError {
    #[error(
        "another account at the identity provider already uses this name; an administrator can free it with `roadstead user forget`"
    )]
    NameTaken,
    #[error(
        "the limit of {ACCOUNTS_MAX} users is reached; an administrator can remove some with `roadstead user forget`"
    )]
    TooManyUsers,
    #[error("you belong to too many groups; an administrator must filter them")]
    TooManyGroups,
    #[error("you already have {ACCOUNT_TOKENS_MAX} tokens; revoke one first")]
    TooManyTokens,
    #[error("the description must be one line of 1 to {TOKEN_DESCRIPTION_CHARS_MAX} characters")]
    Description,
    #[error("the lifetime is missing or longer than this registry allows")]
    Lifetime,
    #[error("{0}")]
    Limits(String),
    #[error("the token or session no longer exists")]
    Unknown,
    #[error(transparent)]
    Registry(#[from] RegistryError),
}

/// How a user proved their identity at sign-in.
pub enum Login {
    /// With the [stamp](Accounts::password_stamp) from before the password was checked.
    Password(Option<String>),
    Oidc(Proven),
}

#[derive(Clone)]
pub struct Accounts {
    pub users: Arc<Users>,
    pub(crate) metadata: Metadata,
    pub(crate) keyring: Keyring,
    pub(crate) roster: Arc<Roster>,
    local_after: Duration,
    uses: Recorder,
}

/// Takes a paused session for none, so that the browser is sent to the sign-in page.
pub fn unless_paused(
    found: Result<Option<Holder>, AuthError>,
) -> Result<Option<Holder>, RegistryError> {
    match found {
        Err(AuthError::Registry(error)) => Err(error),
        found => Ok(found.unwrap_or_default()),
    }
}

impl Accounts {
    pub(crate) fn new(
        users: Arc<Users>,
        metadata: Metadata,
        keyring: Keyring,
        roster: Roster,
        local_after: Duration,
    ) -> Self {
        Self {
            keyring,
            roster: Arc::new(roster),
            uses: Recorder::new(metadata.clone()),
            users,
            metadata,
            local_after,
        }
    }

    /// Identifies the current password of a local user. For the htpasswd file, it is `NODE:VERSION`.
    pub fn password_stamp(&self, name: &str) -> Option<String> {
        if let Some(stamp) = self.users.replicated_stamp(name) {
            return Some(stamp);
        }
        let version = self.users.file.as_ref()?.version(name)?;
        Some(format!("{}:{version}", self.metadata.identity().node))
    }

    /// Whether an htpasswd user's password has changed since the stamp was made.
    ///
    /// Nodes can have different hashes of one password. Another member's stamp is therefore
    /// outdated only if this node had the same entry; otherwise that member decides.
    pub(crate) fn is_outdated(&self, name: &str, stamp: &str) -> bool {
        let replicated = self.users.replicated_stamp(name);
        if replicated.is_some() || stamp.starts_with(crate::users::local_users::STAMP_PREFIX) {
            return replicated.as_deref() != Some(stamp);
        }
        let (Some((node, version)), Some(file)) = (stamp.split_once(':'), &self.users.file) else {
            return false;
        };
        if file.version(name).as_deref() == Some(version) {
            return false;
        }
        let Ok(node) = node.parse() else {
            return false;
        };
        let is_removed = || {
            let member = self.metadata.read_rows(|view| read::member(view, node));
            member.is_ok_and(|member| member.is_some_and(|it| it.removed))
        };
        node == self.metadata.identity().node
            || file.previous_version(name).as_deref() == Some(version)
            || is_removed()
    }

    /// Returns why the credentials of an account are paused.
    pub fn pause(&self, account: &Account) -> Result<Option<Pause>, Error> {
        (self.metadata).read_local(|view| standing::pause(view, account))
    }

    /// `None` if the secret is wrong, expired or revoked, or if its user no longer exists. A paused
    /// credential is an error that says why.
    #[boxed]
    pub async fn by_secret(
        &self,
        kind: Kind,
        secret: &[u8],
        intent: Intent,
    ) -> Result<Option<Holder>, AuthError> {
        let Some(name) = kind.owner(secret) else {
            return Ok(None);
        };
        let hash = Sha256::digest(secret);
        self.find(kind, &name, intent, |it| has_hash(it, &hash))
            .await
    }

    pub(crate) async fn by_id(
        &self,
        kind: Kind,
        name: &str,
        id: &str,
        intent: Intent,
    ) -> Result<Option<Holder>, AuthError> {
        self.find(kind, name, intent, |it| it.id == id).await
    }

    async fn find(
        &self,
        kind: Kind,
        name: &str,
        intent: Intent,
        matches: impl Fn(&Credential) -> bool,
    ) -> Result<Option<Holder>, AuthError> {
        let found = replicated::find(&self.metadata, self.local_after, intent, |view| {
            let account = accounts::get(view, name)?.unwrap_or_default();
            let credentials = match kind {
                Kind::Session => &account.sessions,
                Kind::PersonalToken => &account.tokens,
            };
            let credential = credentials.iter().find(|it| matches(it) && !is_expired(it));
            let Some(credential) = credential.cloned() else {
                return Ok(None);
            };
            let pause = standing::pause(view, &account)?;
            Ok(Some((credential, account, pause)))
        });
        let found = Box::pin(found).await.map_err(RegistryError::metadata)?;
        let Some((credential, account, pause)) = found else {
            return Ok(None);
        };
        if review::withheld(&self.metadata)?
            .is_some_and(|it| it.has_credential(name, &credential.id))
        {
            return Ok(None);
        }
        let mut user = self.users.by_account(name, account).await?;
        if let Some(pause) = pause.filter(|_| user.is_some()) {
            return Err(pause.into());
        }
        if let Kind::Session = kind {
            let stamp = &credential.description;
            user = user.filter(|it| {
                !self.is_outdated(name, stamp) && !it.has_changed_password_since(stamp)
            });
        } else if let Some(Outcome::Left(time)) = self.roster.outcome(&self.users, name)
            && credential.created_at_unix_ms < time
        {
            return Ok(None);
        } else if user.is_some() {
            let owner = || Owner::User(name.to_owned());
            self.uses
                .record(credential.last_used_unix_ms, &credential.id, owner);
        }
        // A limit that only a newer version understands allows nothing.
        let limits = credential.limits.iter();
        let limits = limits.filter_map(|it| parse_grant(&it.repository, &it.actions).ok());
        Ok(user.map(|user| Holder {
            user,
            limits: (!credential.limits.is_empty()).then(|| limits.collect()),
            credential_id: credential.id,
        }))
    }

    pub(crate) async fn account(&self, name: &str) -> Result<Account, RegistryError> {
        let account = self.metadata.read(|view| accounts::get(view, name));
        let account = Box::pin(account).await.map_err(RegistryError::metadata)?;
        Ok(account.unwrap_or_default())
    }

    /// Returns the subject of a user who has a password. It is empty unless LDAP identifies the entry.
    async fn directory_subject(&self, user: &User) -> Result<String, RegistryError> {
        if user.directory_stamp().is_none() {
            return Ok(String::new());
        }
        match &user.subject {
            Some(subject) => Ok(subject.clone()),
            // A server that withholds the identifier must not lock the user out.
            None => Ok(self.account(&user.name).await?.subject),
        }
    }

    /// Returns the secret and the record of a session that has yet to be stored.
    pub(crate) fn new_session(
        &self,
        user: &str,
        stamp: &str,
        agent: Agent,
    ) -> Result<(String, Credential), RegistryError> {
        let mut digits = random::<SECRET_BYTES>()?;
        if agent == Agent::Cli {
            digits.make_ascii_uppercase();
        }
        Kind::Session.generate(user, stamp, self.users.session_lifetime, &digits)
    }

    /// Starts a session and returns its secret.
    #[boxed]
    pub async fn sign_in(
        &self,
        user: &User,
        login: Login,
        agent: Agent,
    ) -> Result<String, AccountError> {
        let has_admission = matches!(login, Login::Oidc(_));
        let sealed_token = match &login {
            Login::Oidc(proven) => {
                let token = proven.refresh_token.as_ref();
                let sealed = token.map(|token| self.seal(&proven.subject, token));
                Some(sealed.unwrap_or_default())
            }
            Login::Password(_) => None,
        };
        let (subject, stamp) = match login {
            Login::Password(stamp) => (
                self.directory_subject(user).await?,
                stamp.or_else(|| user.directory_stamp()).unwrap_or_default(),
            ),
            Login::Oidc(proven) => (proven.subject, String::new()),
        };
        let (secret, session) = self.new_session(&user.name, &stamp, agent)?;
        let standing = sealed_token.map(|sealed_token| Standing {
            confirmed_at_unix_ms: session.created_at_unix_ms,
            asked_at_unix_ms: session.created_at_unix_ms,
            sealed_token,
            is_refused: false,
        });
        let sign_in = SignIn {
            subject,
            groups: user.groups.clone(),
            session: Some(session),
            admission: self.users.admission.clone().filter(|_| has_admission),
            standing,
        };
        self.change(&user.name, Change::SignIn(sign_in)).await?;
        Ok(secret)
    }

    /// Ends the session with this secret, if there is one. It does not look up the user, so it works
    /// while the directory is down.
    #[boxed]
    pub async fn sign_out(&self, secret: &[u8]) -> Result<(), AccountError> {
        let Some(name) = Kind::Session.owner(secret) else {
            return Ok(());
        };
        let hash = Sha256::digest(secret);
        let sessions = self.account(&name).await?.sessions;
        match sessions.into_iter().find(|it| has_hash(it, &hash)) {
            Some(session) => self.change(&name, Change::SignOut(session.id)).await,
            None => Ok(()),
        }
    }

    /// The user's personal tokens, newest first.
    #[boxed]
    pub async fn tokens(&self, session: &Holder) -> Result<Vec<Credential>, RegistryError> {
        Ok(self.account(&session.user.name).await?.tokens)
    }

    /// Creates a personal token and returns its secret. Without `limits` it has all of the user's
    /// access.
    #[boxed]
    pub async fn create_token(
        &self,
        session: &Holder,
        description: &str,
        lifetime: Duration,
        limits: Vec<state::Grant>,
    ) -> Result<String, AccountError> {
        check_limits(&limits).map_err(AccountError::Limits)?;
        if !(1..=TOKEN_DESCRIPTION_CHARS_MAX).contains(&description.chars().count())
            || description.contains(char::is_control)
        {
            return Err(AccountError::Description);
        }
        if lifetime.is_zero() || lifetime > self.users.personal_token_lifetime {
            return Err(AccountError::Lifetime);
        }
        let id = random::<8>()?;
        let digits = from_seed(&id).map_or_else(random::<SECRET_BYTES>, Ok)?;
        let (secret, token) =
            Kind::PersonalToken.generate(&session.user.name, description, lifetime, &digits)?;
        let create = CreateToken {
            session_id: session.credential_id.clone(),
            token: Some(Credential {
                id,
                limits,
                ..token
            }),
        };
        self.change(&session.user.name, Change::CreateToken(create))
            .await?;
        Ok(secret)
    }

    /// Returns the secret of the token that the current form has created. If overlapping requests
    /// have created several, only the first stays.
    #[boxed]
    pub async fn recall_token(&self, session: &Holder) -> Result<Option<String>, AccountError> {
        let recall = |token: Credential| {
            let secret = Kind::PersonalToken.secret(&session.user.name, &from_seed(&token.id)?);
            has_hash(&token, &Sha256::digest(&secret)).then_some((token.id, secret))
        };
        let mut own = Vec::from_iter(self.tokens(session).await?.into_iter().filter_map(recall));
        let first = own.pop();
        for (id, _) in own {
            match self.revoke_token(session, &id).await {
                Ok(()) | Err(AccountError::Unknown) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(first.map(|(_, secret)| secret))
    }

    /// Gives a token a new lifetime from now, and returns its end.
    #[boxed]
    pub async fn renew_token(
        &self,
        user: &str,
        id: &str,
        lifetime: Option<Duration>,
    ) -> Result<u64, AccountError> {
        let longest = self.users.personal_token_lifetime;
        let lifetime = lifetime.unwrap_or_else(|| self.usual_token_lifetime());
        if lifetime.is_zero() || lifetime > longest {
            return Err(AccountError::Lifetime);
        }
        let expires_at_unix_ms = unix_ms().saturating_add(milliseconds(lifetime));
        let token = Credential {
            id: id.to_owned(),
            expires_at_unix_ms,
            ..Credential::default()
        };
        self.change(user, Change::RenewToken(token)).await?;
        Ok(expires_at_unix_ms)
    }

    /// Returns the lifetime of a token whose user names none.
    pub fn usual_token_lifetime(&self) -> Duration {
        crate::limits::ROBOT_LIFETIME.min(self.users.personal_token_lifetime)
    }

    #[boxed]
    pub async fn revoke_token(&self, session: &Holder, id: &str) -> Result<(), AccountError> {
        self.change(&session.user.name, Change::RevokeToken(id.to_owned()))
            .await
    }

    pub(crate) async fn change(&self, user: &str, change: Change) -> Result<(), AccountError> {
        let is_sign_in = matches!(change, Change::SignIn(_));
        let action = Action::ChangeAccount(ChangeAccount {
            user: user.to_owned(),
            change: Some(change),
        });
        let response = Box::pin(self.metadata.propose(action)).await;
        let response = response.map_err(RegistryError::metadata)?;
        outcome(response)
            .map(drop)
            .map_err(|refusal| match refusal.reason() {
                Reason::IdentityMismatch => AccountError::NameTaken,
                Reason::Invalid if is_sign_in => AccountError::TooManyGroups,
                Reason::LimitExceeded if is_sign_in => AccountError::TooManyUsers,
                Reason::LimitExceeded => AccountError::TooManyTokens,
                Reason::CredentialUnknown | Reason::Invalid => AccountError::Unknown,
                _ => RegistryError::from(refusal).into(),
            })
    }
}
