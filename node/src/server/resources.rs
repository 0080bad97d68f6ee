//! Assembles the use cases for replicated resources.

use roadstead_cluster::Metadata;

use super::Environment;
use crate::base::task::SpawnBoxed;
use crate::http::Guard;
use crate::maintenance::repository_policy::Policies;
use crate::manage::resources::{Resources, SettingsHandler, plain_paths};

pub(super) fn start(
    environment: &Environment<'_>,
    metadata: &Metadata,
    guard: &Guard,
    policies: &Policies,
) -> Resources {
    let mut resources = Resources::new(
        metadata.clone(),
        guard.authenticator.clone(),
        policies.clone(),
    );
    for kind in SettingsHandler::KINDS {
        let handler = SettingsHandler::new(kind, &environment.config, &environment.keyring);
        resources = resources.with(kind, handler);
    }
    environment
        .runtime
        .spawn_boxed(crate::manage::resources::expiry::watch(metadata.clone()));
    let encrypting = plain_paths::watch(metadata.clone(), environment.keyring.clone());
    environment.runtime.spawn_boxed(encrypting);
    let oidc = environment.config.sign_in.oidc.as_ref();
    let resources = resources.with_username_claim(oidc.map(|it| &*it.provider.username_claim));
    let databases = environment.config.scanning.databases.iter();
    resources.reserving(databases.map(|(repository, _)| repository.to_string()))
}
