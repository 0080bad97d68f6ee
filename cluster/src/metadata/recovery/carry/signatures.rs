//! Removes the signatures that a later state has revoked. The caller knows their formats.

use roadstead_proto::Reference;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Manifest, Tag};

use super::Amendment;
use crate::metadata::content::{deletion, manifest};
use crate::metadata::events;
use crate::metadata::recovery::deleted::Subject;
use crate::metadata::recovery::{deleted, trash};
use crate::metadata::state::view::{Fault, ViewExt};
use crate::metadata::state::{keys, read};

impl Amendment<'_> {
    /// Deletes tags and manifests, by repository. Returns the run under which the trash has them,
    /// if there is a trash.
    ///
    /// This adds events, after which the state no longer precedes the later ones.
    pub fn remove_signatures(
        &mut self,
        signatures: &[(&str, &Reference)],
    ) -> Result<Option<u64>, Fault> {
        // The last command can have begun a run, whose ID is the present time.
        let run = self.moment.now_ms + 1;
        let (state, moment) = (&mut self.state, self.moment);
        trash::begin(state, moment, Cause::Request, run, false)?;
        for (repository, reference) in signatures {
            match reference {
                Reference::Tag(tag) => {
                    if let Some(row) = read::tag(state, repository, tag.as_str())? {
                        manifest::remove_tag(state, moment, repository, tag.as_str(), &row.digest)?;
                    }
                }
                Reference::Digest(digest) => {
                    if let Some(row) = read::manifest(state, repository, digest.as_str())? {
                        deletion::begin(state, moment, repository, digest.as_str(), row)?;
                    }
                }
            }
        }
        self.append_events()?;
        Ok(self.state.removal.take().map(|record| record.run))
    }

    /// Destroys one value of a tag in the trash, or a manifest there, so that it does not come back
    /// with its image.
    pub fn destroy_signature(
        &mut self,
        repository: &str,
        reference: &Reference,
        digest: &str,
    ) -> Result<(), Fault> {
        let state = &mut self.state;
        if let Reference::Tag(tag) = reference {
            return trash::rows::drop_tag(state, repository, tag.as_str(), digest).map(drop);
        }
        for key in state.keys(&keys::trash::holders(repository, digest), &[], usize::MAX)? {
            trash::rows::drop_tag(state, repository, &keys::last_part(&key), digest)?;
        }
        trash::rows::drop_manifest(state, self.moment, repository, digest).map(drop)
    }

    /// Records the deletion of a signature that the state lacks. Replication forwards it.
    pub fn repeat_deletion(
        &mut self,
        repository: &str,
        reference: &Reference,
        digest: &str,
    ) -> Result<(), Fault> {
        let tag = Tag {
            digest: digest.to_owned(),
            ..Tag::default()
        };
        let (event, subject) = match reference {
            Reference::Tag(name) => (
                manifest::tag_deleted(repository, name.as_str(), digest),
                Subject::Tag(name.as_str(), &tag),
            ),
            Reference::Digest(_) => (
                events::event(Kind::ManifestDelete, repository, digest),
                Subject::Manifest(digest, &Manifest::default()),
            ),
        };
        self.state.emit(event);
        self.state.cause = Some(Cause::Request);
        deleted::record(&mut self.state, self.moment, repository, subject)?;
        self.append_events()
    }
}
