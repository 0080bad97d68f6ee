//! Clients that learn from a `HEAD`, a mount or a commit that a blob exists, and then rely on being
//! able to reference it in a manifest within one grace period.

use super::command::Command;
use super::facts::Hold;
use super::mistake::Mistake;
use super::world::{Action, Protocol, Violation, World};

/// The index of the repository that `HEAD` targets, which is also the source of mounts.
const FIRST: u8 = 0;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) enum Client {
    #[default]
    Waiting,
    /// The node found less than one grace period left on the hold, and is about to renew it.
    Renewing,
    /// The client was told `ago` ticks ago that the blob exists.
    Promised { ago: u8 },
}

impl Client {
    pub(super) fn promised() -> Self {
        Self::Promised { ago: 0 }
    }

    /// Advances the client's age by one tick. Ages beyond the grace period are equivalent, so it is
    /// capped there.
    pub(super) fn tick(&mut self, grace: u8) {
        if let Self::Promised { ago } = self {
            *ago = grace.min(*ago + 1);
        }
    }
}

impl Protocol {
    pub(super) fn client_actions(&self, world: &World, actions: &mut Vec<Action>) {
        let facts = &world.metadata.facts;
        let is_linked = facts.links[usize::from(FIRST)].is_some();
        if self.scenario.head.is_some() {
            match world.head {
                Client::Waiting if is_linked => actions.push(Action::Head),
                // After a 404, the client retries, possibly forever.
                Client::Waiting => {}
                Client::Renewing => actions.push(Action::RenewHold),
                Client::Promised { .. } => actions.push(Action::PutManifestAfterHead),
            }
        }
        if self.scenario.mount.is_some() {
            match world.mounter {
                Client::Waiting if is_linked => actions.push(Action::MountBlob),
                Client::Waiting | Client::Renewing => {}
                Client::Promised { .. } => actions.push(Action::PutManifestAfterMount),
            }
        }
        if self.scenario.deletes {
            actions.extend(facts.manifests.iter().map(Action::DeleteManifest));
        }
    }

    pub(super) fn client_step(&self, world: &mut World, action: Action) {
        match action {
            Action::Head => world.head = self.head(world),
            Action::RenewHold => {
                let is_done = self.propose(world, Command::RenewHold { repository: FIRST });
                world.head = if is_done {
                    Client::promised()
                } else {
                    Client::Waiting
                };
            }
            Action::PutManifestAfterHead => {
                let client = std::mem::take(&mut world.head);
                let manifest = self.scenario.head.expect("a manifest");
                self.put_manifest(world, client, manifest);
            }
            Action::MountBlob => {
                if self.propose(world, Command::MountBlob) {
                    world.mounter = Client::promised();
                }
            }
            Action::PutManifestAfterMount => {
                let client = std::mem::take(&mut world.mounter);
                let manifest = self.scenario.mount.expect("a manifest");
                self.put_manifest(world, client, manifest);
            }
            Action::DeleteManifest(manifest) => {
                self.propose(world, Command::DeleteManifest { manifest });
                world.acknowledged.remove(manifest);
            }
            other => unreachable!("{other:?} is no step of a client"),
        }
    }

    /// Models the node's handling of `HEAD`: it reads the link, and renews the hold if less than
    /// one grace period remains.
    fn head(&self, world: &World) -> Client {
        let renews = self.scenario.mistake != Some(Mistake::HeadRenewsNothing);
        match world.metadata.facts.links[usize::from(FIRST)] {
            None => Client::Waiting,
            Some(Hold::Remaining(ticks)) if renews && ticks < self.scenario.grace.into() => {
                Client::Renewing
            }
            Some(Hold::Remaining(_) | Hold::Referenced) => Client::promised(),
        }
    }

    /// Pushes a manifest that references the blob. The client then starts over.
    pub(super) fn put_manifest(&self, world: &mut World, client: Client, manifest: u8) {
        if self.propose(world, Command::PutManifest { manifest }) {
            world.acknowledged.insert(manifest);
        } else if matches!(client, Client::Promised { ago } if ago < self.scenario.grace) {
            world.violation(Violation::PromiseBroken);
        }
    }
}
