//! Assembles the use cases for replicated resources.

use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_cluster::Metadata;
use roadstead_http::Guard;
use roadstead_policy::Policies;
use roadstead_projects::settings::plain_paths;
use roadstead_projects::{Resources, SettingsHandler};

use crate::Environment;

pub(crate) fn start(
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
        .spawn_boxed(roadstead_projects::accounts::expiry::watch(
            metadata.clone(),
        ));
    let encrypting = plain_paths::watch(metadata.clone(), environment.keyring.clone());
    environment.runtime.spawn_boxed(encrypting);
    let oidc = environment.config.sign_in.oidc.as_ref();
    let resources = resources.with_username_claim(oidc.map(|it| &*it.provider.username_claim));
    let databases = environment.config.scanning.databases.iter();
    resources.reserving(databases.map(|(repository, _)| repository.to_string()))
}
