//! `auth.oidc`: the authorization code flow with PKCE, and later checks with its refresh token.
//!
//! The state, nonce and code verifier are all derived from one random seed that the browser keeps
//! in a cookie. Any node can therefore finish the flow, and starting one stores nothing.

use roadstead_cluster::boxed;
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use roadstead_base::conditions::Dependency;
use roadstead_base::error::{RegistryError, Source};
use roadstead_cluster::conditions::Board;
use roadstead_cluster::reload::Reloading;
use roadstead_config::sign_in;
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use url::Url;
use url::form_urlencoded::byte_serialize;

use super::discovery::{Discovery, Document, Rejected, endpoint, fetch, unavailable};
use super::{claims, offline};
use crate::accounts::secret;
use crate::accounts::secret::{derive, random};
use crate::limits::OIDC_EXCHANGES_MAX;
use crate::{AuthError, User};

pub struct Oidc {
    pub display_name: String,
    scope: String,
    uses_user_info: bool,
    client_secret: Option<Reloading<String>>,
    discovery: Discovery,
    exchanges: Semaphore,
    sign_ins: Dependency,
}

/// What a sign-in has established.
pub struct Proven {
    /// The provider's permanent identifier of the user, `ISSUER#SUB`.
    pub(crate) subject: String,
    pub(crate) refresh_token: Option<String>,
}

/// The result of a check.
pub(crate) enum Verdict {
    /// With the current groups, if the provider sent an ID token.
    Accepted(Option<Vec<String>>),
    /// With the reason.
    Refused(String),
    /// The provider said nothing about the user.
    Unknown(Source),
}

impl Oidc {
    pub(crate) fn load(board: &Board, config: &sign_in::Oidc) -> Result<Self, String> {
        let named = |error: String| format!("auth.oidc: {error}");
        let client_secret = config
            .client_secret
            .as_ref()
            .map(|source| secret::load(board, "auth.oidc.clientsecret", source));
        Ok(Self {
            display_name: config.display_name.clone(),
            scope: config.scope.clone(),
            uses_user_info: config.uses_user_info,
            client_secret: client_secret.transpose().map_err(named)?,
            discovery: Discovery::new(board, &config.provider).map_err(named)?,
            sign_ins: Dependency::new(
                board,
                "sign-ins with OpenID Connect fail",
                "check the provider, and the client's ID and secret in `auth.oidc`",
            ),
            exchanges: Semaphore::new(OIDC_EXCHANGES_MAX),
        })
    }

    /// Returns the seed of a new sign-in, which records whether it asks for offline access.
    #[boxed]
    pub async fn new_seed(&self, wants_offline: bool) -> Result<String, RegistryError> {
        let discovered = self.discovery.current().await?;
        let published = discovered.document.scopes_supported.as_deref();
        let issuer = &self.discovery.provider.issuer;
        let prefix = match wants_offline && offline::is_offered(issuer, published, &self.scope) {
            true => offline::SEED_PREFIX,
            false => "",
        };
        Ok(format!("{prefix}{}", random::<32>()?))
    }

    /// Where to send the browser.
    #[boxed]
    pub async fn start(&self, seed: &str, redirect_uri: &str) -> Result<Url, RegistryError> {
        let discovered = self.discovery.current().await?;
        let mut url =
            endpoint(discovered.document.authorization_endpoint.as_ref()).map_err(unavailable)?;
        let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(derive(seed, "verifier")));
        let scope = match offline::asks_for_offline_access(seed) {
            true => offline::parameters(&self.discovery.provider.issuer, &self.scope),
            false => vec![("scope", self.scope.clone())],
        };
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.discovery.provider.audience)
            .append_pair("redirect_uri", redirect_uri)
            .extend_pairs(scope)
            .append_pair("state", &derive(seed, "state"))
            .append_pair("nonce", &derive(seed, "nonce"))
            .append_pair("code_challenge", &challenge)
            .append_pair("code_challenge_method", "S256");
        Ok(url)
    }

    /// Whether a callback belongs to the flow that started with `seed`.
    pub fn is_state_of(seed: &str, state: &str) -> bool {
        verify_slices_are_equal(derive(seed, "state").as_bytes(), state.as_bytes()).is_ok()
    }

    /// Redeems a code. Returns `None` if the sign-in must be repeated without offline access.
    #[boxed]
    pub async fn finish(
        &self,
        seed: &str,
        redirect_uri: &str,
        code: &str,
    ) -> Result<Option<(Arc<User>, Proven)>, AuthError> {
        let _slot = self
            .exchanges
            .try_acquire()
            .map_err(|_| RegistryError::TooMany("sign-ins"))?;
        let discovered = self.discovery.current().await?;
        let (provider, document) = (&self.discovery.provider, &discovered.document);
        let is_offline = offline::asks_for_offline_access(seed);
        let verifier = derive(seed, "verifier");
        let grant = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect_uri),
            ("code_verifier", verifier.as_str()),
        ];
        let tokens = self.redeem(document, &grant).await;
        if let Err(error) = &tokens {
            match error.downcast_ref::<Rejected>() {
                Some(rejected) if rejected.is_about_client() => self.sign_ins.refused(0, error),
                // Keycloak refuses the code of a user who lacks the role `offline_access`.
                Some(rejected)
                    if is_offline
                        && rejected.status.is_client_error()
                        && offline::may_be_about_offline_access(&rejected.code) =>
                {
                    return Ok(None);
                }
                // The visitor supplies the code.
                Some(rejected) if rejected.status == 400 || rejected.code == "invalid_grant" => {}
                _ => self.sign_ins.failed(0, error),
            }
        }
        let tokens = tokens.map_err(|error| match error.downcast_ref::<Rejected>() {
            Some(rejected) if rejected.code == "invalid_grant" => {
                AuthError::InvalidToken("the provider refused the authorization code")
            }
            _ => unavailable(error).into(),
        })?;
        let id_token = tokens["id_token"].as_str().unwrap_or_default();
        let verified = self.discovery.verify(id_token, 0).await;
        // The token comes from the provider, not from the visitor.
        let mut claims = verified.inspect_err(|error| self.sign_ins.failed(0, error))?;
        if claims["nonce"] != derive(seed, "nonce") {
            return Err(AuthError::InvalidToken("wrong nonce"));
        }
        let subject = self.subject(&claims)?;
        // Continuing without the response would replace the user's groups with none.
        let completed = self.complete(document, &tokens, &mut claims).await;
        completed.map_err(|error| {
            self.sign_ins.failed(0, format!("UserInfo: {error}"));
            let advice = "if the ID token has all claims, set auth.oidc.userinfo to false";
            unavailable(format!("the UserInfo request failed: {error}; {advice}").into())
        })?;
        self.sign_ins.succeeded(0);
        let is_lasting = is_offline && !offline::is_short_lived(&tokens);
        let proven = Proven {
            subject,
            refresh_token: offline::refresh_token(&tokens).filter(|_| is_lasting),
        };
        Ok(Some((claims::user(provider, &claims)?, proven)))
    }

    /// Asks whether the provider still accepts a user. If it issues a new refresh token, that replaces
    /// `refresh_token`, whatever the verdict.
    pub(crate) async fn check(&self, subject: &str, refresh_token: &mut String) -> Verdict {
        let verdict = self.refresh(subject, refresh_token).await;
        verdict.unwrap_or_else(Verdict::Unknown)
    }

    async fn refresh(&self, subject: &str, refresh_token: &mut String) -> Result<Verdict, Source> {
        let discovered = self.discovery.current().await?;
        let grant = [
            ("grant_type", "refresh_token"),
            ("refresh_token", refresh_token.as_str()),
        ];
        let tokens = match self.redeem(&discovered.document, &grant).await {
            Err(error) if error.downcast_ref().is_some_and(Rejected::is_about_user) => {
                return Ok(Verdict::Refused(error.to_string()));
            }
            tokens => tokens?,
        };
        if let Some(rotated) = offline::refresh_token(&tokens) {
            *refresh_token = rotated;
        }
        let Some(id_token) = tokens["id_token"].as_str() else {
            return match tokens["access_token"].is_string() {
                true => Ok(Verdict::Accepted(None)),
                false => Err("the response has no token".into()),
            };
        };
        let mut claims = self.discovery.verify(id_token, 0).await?;
        if self.subject(&claims)? != subject {
            return Err("the ID token describes another subject".into());
        }
        self.complete(&discovered.document, &tokens, &mut claims)
            .await?;
        Ok(match claims::user(&self.discovery.provider, &claims) {
            Ok(user) => Verdict::Accepted(Some(user.groups.clone())),
            Err(error) => Verdict::Refused(error.to_string()),
        })
    }

    pub(crate) fn client_id(&self) -> &str {
        &self.discovery.provider.audience
    }

    /// Returns the permanent identifier in an ID token that was issued to this client.
    fn subject(&self, claims: &Value) -> Result<String, AuthError> {
        let provider = &self.discovery.provider;
        if claims
            .get("azp")
            .is_some_and(|party| *party != provider.audience)
        {
            return Err(AuthError::InvalidToken("issued to another client"));
        }
        match claims["sub"].as_str() {
            None | Some("") => Err(AuthError::InvalidToken("no subject")),
            Some(subject) => Ok(format!("{}#{subject}", provider.issuer)),
        }
    }

    /// Whether an identifier from [`finish`](Self::finish) belongs to the configured issuer.
    pub(crate) fn has_issued(&self, subject: &str) -> bool {
        subject
            .split_once('#')
            .is_some_and(|(issuer, _)| issuer == self.discovery.provider.issuer)
    }

    async fn redeem(&self, document: &Document, grant: &[(&str, &str)]) -> Result<Value, Source> {
        let client_id = self.client_id();
        let secret = self.client_secret.as_ref().map(Reloading::get);
        let mut form = grant.to_vec();
        let methods = document.token_endpoint_auth_methods_supported.as_ref();
        let takes_basic =
            methods.is_none_or(|all| all.iter().any(|it| it == "client_secret_basic"));
        let mut request = self
            .discovery
            .client()
            .post(endpoint(document.token_endpoint.as_ref())?);
        // RFC 6749 requires form encoding inside the Basic header.
        let encoded = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
        match secret.as_deref() {
            Some(secret) if takes_basic => {
                request = request.basic_auth(encoded(client_id), Some(encoded(secret)))
            }
            Some(secret) => {
                form.extend([("client_id", client_id), ("client_secret", secret.as_str())])
            }
            None => form.push(("client_id", client_id)),
        }
        fetch(request.form(&form)).await
    }

    /// Adds the claims of UserInfo if the ID token lacks some, as it may those of requested scopes.
    async fn complete(
        &self,
        document: &Document,
        tokens: &Value,
        claims: &mut Value,
    ) -> Result<(), Source> {
        let user = claims::user(&self.discovery.provider, claims);
        let is_complete = user.is_ok_and(|user| !user.groups.is_empty());
        if is_complete || !self.uses_user_info || document.userinfo_endpoint.is_none() {
            return Ok(());
        }
        let request = self
            .discovery
            .client()
            .get(endpoint(document.userinfo_endpoint.as_ref())?);
        let access_token = tokens["access_token"].as_str().unwrap_or_default();
        match (fetch(request.bearer_auth(access_token)).await?, claims) {
            (Value::Object(info), Value::Object(claims))
                if info.get("sub") == claims.get("sub") =>
            {
                // A verification applies only to the address that it came with.
                if info.contains_key("email") && info.get("email") != claims.get("email") {
                    claims.retain(|name, _| !claims::EMAIL_VERIFIED.contains(&name.as_str()));
                }
                claims.extend(info);
                Ok(())
            }
            _ => Err("the response describes another subject".into()),
        }
    }
}
