//! The built-in token service. Each node signs with its own key and replicates the public half.

use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, get_current_timestamp};
use roadstead_base::error::{RegistryError, with_causes};
use roadstead_base::runtime::quorum::with_quorum;
use roadstead_cluster::{Metadata, read};
use roadstead_proto::rpc::metadata::PublishSigningKey;
use roadstead_proto::rpc::metadata::command::Action;
use serde_json::{Value, json};

use super::token::{Claims, UNTRUSTED, Verifier};
use crate::access::principal::{Identity, Proof};
use crate::accounts::replicated;
use crate::accounts::replicated::Intent;
use crate::{AuthError, Principal, Scope};

/// The issuer and audience of built-in tokens.
pub const SERVICE: &str = "roadstead";

/// The private key in the data directory, as PKCS#8 DER.
pub(crate) const KEY_FILE: &str = "token.key";

pub struct Issuer {
    lifetime: Duration,
    key_id: String,
    private_key: EncodingKey,
    public_key: Bytes,
    verifier: Verifier,
    metadata: Metadata,
    local_after: Duration,
}

impl Issuer {
    /// Loads or creates this node's key, and waits until other nodes can verify its tokens.
    pub(crate) async fn start(
        datadir: &Path,
        lifetime: Duration,
        metadata: Metadata,
        local_after: Duration,
    ) -> Result<Self, String> {
        let path = datadir.join(KEY_FILE);
        let der = load_or_create_key(datadir)
            .map_err(|error| format!("cannot open {}: {error}", path.display()))?;
        let pair = Ed25519KeyPair::from_pkcs8(&der).map_err(|_| {
            format!(
                "{} is corrupt; delete it to generate a new key",
                path.display()
            )
        })?;
        let public_key = Bytes::copy_from_slice(pair.public_key().as_ref());
        let issuer = Self {
            lifetime,
            key_id: format!(
                "{}-{}",
                metadata.identity().node,
                HEXLOWER.encode(&public_key[..8])
            ),
            private_key: EncodingKey::from_ed_der(&der),
            public_key,
            verifier: Verifier::new(SERVICE, SERVICE),
            metadata,
            local_after,
        };
        // A standalone node has no peers to tell.
        if !issuer.metadata.address().is_empty() {
            issuer.publish().await.map_err(|error| {
                format!("access: cannot publish the token signing key: {error}")
            })?;
        }
        Ok(issuer)
    }

    async fn publish(&self) -> Result<(), String> {
        let action = Action::PublishSigningKey(PublishSigningKey {
            node: self.metadata.identity().node,
            key_id: self.key_id.clone(),
            algorithm: "EdDSA".to_owned(),
            public_key: self.public_key.clone(),
        });
        let published = with_quorum(|| self.metadata.execute(action.clone())).await;
        published.map_err(|error| with_causes(&error))
    }

    /// Signs a token, and returns it with its lifetime in seconds. Its scopes are an upper bound:
    /// the rules are evaluated on every request.
    pub fn issue(
        &self,
        principal: &Principal,
        scopes: &[Scope],
    ) -> Result<(String, u64), RegistryError> {
        let now = get_current_timestamp();
        let mut lifetime = self.lifetime.as_secs();
        // Other credentials are checked again whenever the token is used.
        if let Proof::Workload {
            id_token: Some(id_token),
            ..
        } = &principal.proof
        {
            lifetime = lifetime.min(id_token.seconds_left(now));
        }
        let mut claims = json!({
            "iss": SERVICE,
            "aud": SERVICE,
            "sub": principal.name().unwrap_or_default(),
            "iat": now,
            "exp": now + lifetime,
            "access": scopes,
        });
        match (&principal.proof, &principal.identity) {
            (Proof::PersonalToken(id) | Proof::RobotSecret(id), _) => {
                claims["roadstead_credential"] = json!(id);
            }
            (Proof::Session(_), _) => {
                claims["roadstead_credential"] = json!(principal.credential());
            }
            (Proof::Password { stamp }, _) => claims["roadstead_stamp"] = json!(stamp),
            (Proof::Workload { stamp, id_token }, Identity::User(user)) => {
                claims["roadstead_id_token"] = json!(id_token);
                claims["roadstead_stamp"] = json!(stamp);
                claims["roadstead_groups"] = json!(user.groups);
            }
            _ => {}
        }
        Ok((self.sign(&claims)?, lifetime))
    }

    pub(crate) fn sign(&self, claims: &Value) -> Result<String, RegistryError> {
        let mut header = Header::new(Algorithm::EdDSA);
        header.kid = Some(self.key_id.clone());
        jsonwebtoken::encode(&header, claims, &self.private_key)
            .map_err(|error| RegistryError::Internal(error.into()))
    }

    pub(crate) async fn verify(&self, token: &str) -> Result<Arc<Claims>, AuthError> {
        if let Some(claims) = self.verifier.cached(token) {
            // Removing a member withdraws its key.
            self.public_key(&claims.key_id).await?;
            return Ok(claims);
        }
        let key = self.key_of(token).await?;
        self.verifier.verify(token, &key, Algorithm::EdDSA)
    }

    /// Returns the public key of the member that a token names as its signer.
    pub(crate) async fn key_of(&self, token: &str) -> Result<DecodingKey, AuthError> {
        let key_id = jsonwebtoken::decode_header(token)?.kid.ok_or(UNTRUSTED)?;
        Ok(DecodingKey::from_ed_der(&self.public_key(&key_id).await?))
    }

    async fn public_key(&self, id: &str) -> Result<Bytes, AuthError> {
        if id == self.key_id {
            return Ok(self.public_key.clone());
        }
        if let Some(key) = self
            .metadata
            .read_local(|view| read::signing_key(view, id))?
        {
            return Ok(key.public_key);
        }
        // This node may not have applied the key of a new member yet.
        let key = replicated::find(&self.metadata, self.local_after, Intent::Read, |view| {
            read::signing_key(view, id)
        });
        Ok(Box::pin(key).await?.ok_or(UNTRUSTED)?.public_key)
    }
}

fn load_or_create_key(datadir: &Path) -> io::Result<Vec<u8>> {
    let path = datadir.join(KEY_FILE);
    match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        found => return found,
    }
    let key = Ed25519KeyPair::generate()
        .and_then(|pair| pair.to_pkcs8())
        .map_err(io::Error::other)?;
    // Created with mode 0600.
    let mut file = tempfile::NamedTempFile::new_in(datadir)?;
    file.write_all(key.as_ref())?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(key.as_ref().to_vec())
}
