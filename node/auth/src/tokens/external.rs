//! `auth.token`: tokens issued by an external server.

use std::sync::Arc;

use roadstead_cluster::conditions::Board;
use roadstead_cluster::reload::{Partial, Reloading};
use roadstead_config::TokenServer;
use roadstead_config::text::decode;

use super::token::{Claims, Verifier};
use super::trust::TrustedKeys;
use crate::AuthError;

pub struct External {
    pub(crate) config: TokenServer,
    // Replaced together, so that removing a key also drops the tokens that it verified.
    current: Reloading<(TrustedKeys, Verifier)>,
}

impl External {
    pub(crate) fn load(board: &Board, config: &TokenServer) -> Result<Self, String> {
        let paths: Vec<_> = config
            .root_bundle
            .iter()
            .chain(&config.jwks)
            .cloned()
            .collect();
        let server = config.clone();
        let reported = board.clone();
        let current =
            Reloading::watch_grants(board, "auth.token", paths.clone(), move |contents| {
                let mut keys = TrustedKeys::default();
                let mut problem = None;
                for (path, bytes) in paths.iter().zip(contents) {
                    let added = if server.root_bundle.as_ref() == Some(path) {
                        keys.add_bundle(&decode(bytes))
                    } else {
                        keys.add_jwks(&decode(bytes))
                    };
                    if let Err(error) = added {
                        problem.get_or_insert(format!("{}: {error}", path.display()));
                    }
                }
                keys.report_expiry(&reported);
                let value = (keys, Verifier::new(&server.issuer, &server.service));
                Ok(Partial { value, problem })
            });
        Ok(Self {
            config: config.clone(),
            current: current.map_err(|error| format!("auth.token: {error}"))?,
        })
    }

    pub(crate) fn verify(&self, token: &str) -> Result<Arc<Claims>, AuthError> {
        let (keys, verifier) = &*self.current.get();
        if let Some(claims) = verifier.cached(token) {
            return Ok(claims);
        }
        let header = jsonwebtoken::decode_header(token)?;
        let allowed = &self.config.algorithms;
        if !allowed.is_empty() && !allowed.contains(&header.alg) {
            return Err(AuthError::InvalidToken(
                "the signing algorithm is not allowed",
            ));
        }
        verifier.verify(token, &keys.find(&header)?, header.alg)
    }
}
