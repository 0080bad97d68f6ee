//! Encrypts the paths of webhooks that were stored without a key, or at an earlier feature level.

use roadstead_base::secrets;
use roadstead_base::secrets::{Keyring, Keys, Owner};
use roadstead_cluster::boxed;
use roadstead_cluster::resources::Snapshot;
use roadstead_cluster::{CommandError, Error, Metadata};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Change, ChangeResources, Entry, Kind, Resource};

use crate::limits::{PLAIN_PATHS_BATCH, PLAIN_PATHS_INTERVAL};

/// Runs while this node is the leader.
#[boxed]
pub async fn watch(metadata: Metadata, keyring: Keyring) {
    while metadata.leading().await.is_ok() {
        if let Err(error) = Box::pin(encrypt(&metadata, &keyring.get())).await {
            tracing::debug!(%error, "cannot encrypt the paths of webhooks; retrying");
        }
        tokio::time::sleep(PLAIN_PATHS_INTERVAL).await;
    }
}

async fn encrypt(metadata: &Metadata, keys: &Keys) -> Result<(), CommandError> {
    let Some(key) = keys.fingerprints().into_iter().next() else {
        return Ok(());
    };
    let command = plan(&*metadata.resources()?, keys);
    if command.changes.is_empty() {
        return Ok(());
    }
    // A member without the key would stop delivering once it leads.
    let members = metadata.members().await.map_err(Error::from)?.members;
    let is_everywhere = members.iter().all(|member| {
        let report = member
            .status
            .as_ref()
            .ok()
            .and_then(|it| it.report.as_ref());
        report.is_some_and(|report| report.secrets_keys.contains(&key))
    });
    if !is_everywhere {
        return Ok(());
    }
    metadata.execute(Action::ChangeResources(command)).await
}

fn plan(snapshot: &Snapshot, keys: &Keys) -> ChangeResources {
    let changes = snapshot.all(Kind::Webhook);
    let changes = changes.filter_map(|entry| change(entry, keys));
    ChangeResources {
        revision: snapshot.revision(),
        changes: changes.take(PLAIN_PATHS_BATCH).collect(),
    }
}

/// Returns `None` if the path is already a secret, or the other secrets cannot be decrypted.
fn change(entry: &Entry, keys: &Keys) -> Option<Change> {
    let Some(Spec::Webhook(stored)) = entry.spec() else {
        return None;
    };
    let (kind, name) = (Kind::Webhook, entry.name());
    let converted = secrets::with_secret_path(keys, Owner { kind, name }, stored).ok()?;
    (converted != *stored).then(|| Change {
        kind: kind.into(),
        name: name.to_owned(),
        summary: "path: encrypted".to_owned(),
        resource: Some(Resource {
            name: name.to_owned(),
            spec: Some(Spec::Webhook(converted)),
        }),
        ..Change::default()
    })
}
