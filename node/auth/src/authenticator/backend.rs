//! Loads the files that `auth` and `access` refer to, before the node opens a port.

use std::sync::Arc;

use roadstead_cluster::conditions::Board;
use roadstead_cluster::reload::Reloading;
use roadstead_config::flat_keys::{ACCESS_KEYS, FlatKeys};
use roadstead_config::{Access, Auth, LoadedConfig, Rules, Source};

use crate::tokens::external::External;
use crate::users::Users;

/// How clients authenticate.
pub enum Backend {
    Silly {
        realm: String,
        service: String,
    },
    External(External),
    /// `auth.htpasswd` alone: every user has access to every repository.
    Basic {
        realm: String,
        users: Arc<Users>,
    },
    /// `access`, with the built-in token service.
    Rules {
        rules: CurrentRules,
        users: Arc<Users>,
    },
}

impl Backend {
    /// Returns `None` only if neither `auth` nor `access` is configured.
    pub fn load(board: &Board, loaded: &LoadedConfig) -> Result<Option<Self>, String> {
        let rules = loaded
            .config
            .access
            .as_ref()
            .map(|access| CurrentRules::load(board, access, &loaded.source));
        Ok(Some(
            match (loaded.config.auth.clone(), rules.transpose()?) {
                (Auth::None, None) => return Ok(None),
                (Auth::Silly { realm, service }, None) => Self::Silly { realm, service },
                (Auth::Token(server), None) => Self::External(External::load(board, &server)?),
                (Auth::Htpasswd { realm, .. }, None) => Self::Basic {
                    realm,
                    users: Users::load(board, &loaded.config)?,
                },
                (Auth::Htpasswd { .. } | Auth::None, Some(rules)) => Self::Rules {
                    rules,
                    users: Users::load(board, &loaded.config)?,
                },
                (Auth::Silly { .. } | Auth::Token(_), Some(_)) => {
                    return Err(
                        "access cannot be combined with auth.token or auth.silly".to_owned()
                    );
                }
            },
        ))
    }

    pub(crate) fn users(&self) -> Option<&Arc<Users>> {
        match self {
            Self::Basic { users, .. } | Self::Rules { users, .. } => Some(users),
            Self::Silly { .. } | Self::External(_) => None,
        }
    }
}

/// The rules in effect.
pub enum CurrentRules {
    /// From the environment or a pipe.
    Fixed(Arc<Rules>),
    Watched(Reloading<Rules>),
}

impl CurrentRules {
    fn load(board: &Board, access: &Access, source: &Source) -> Result<Self, String> {
        let Some(path) = source.file.clone().filter(|path| path.is_file()) else {
            return Ok(Self::Fixed(Arc::new(access.rules.clone())));
        };
        let variables = access.variables.clone();
        let reported = board.clone();
        let watched =
            Reloading::watch_grants(board, "access", vec![path.clone()], move |contents| {
                let rules = Rules::reload(&path, &contents[0], &variables)?;
                let settings = FlatKeys::of_file(&contents[0], &variables);
                for key in ACCESS_KEYS {
                    reported.set_setting(key, settings.reported(key));
                }
                Ok(rules)
            });
        watched.map(Self::Watched)
    }

    pub(crate) fn get(&self) -> Arc<Rules> {
        match self {
            Self::Fixed(rules) => Arc::clone(rules),
            Self::Watched(rules) => rules.get(),
        }
    }
}
