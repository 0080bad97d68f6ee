//! Removes the signatures that a later state has revoked. The caller knows their formats.

use roadstead_proto::Reference;
use roadstead_proto::rpc::state::trash_record::Cause;

use super::Amendment;
use crate::metadata::view::Fault;
use crate::metadata::{deletion, manifest, read, trash};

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
}
