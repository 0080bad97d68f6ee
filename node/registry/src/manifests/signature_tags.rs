//! Keeps a push from removing the signatures of an immutable image.
//!
//! Cosign adds a signature by replacing the manifest of a `.sig` tag, which lists every signature as
//! a layer. `apply` does not parse manifests, so the comparison is made here.

use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::View;
use roadstead_cluster::{expect_outcome, policy, read};
use roadstead_proto::rpc::metadata::PutManifest;
use roadstead_remote::image::Signatures;

use crate::Registry;

impl Registry {
    pub(crate) async fn check_signatures_kept(
        &self,
        put: &PutManifest,
    ) -> Result<(), RegistryError> {
        let repository = &put.repository;
        for tag in put.tags.iter().filter(|tag| tag.ends_with(".sig")) {
            let protected = |view: &dyn View| {
                let refusal = policy::check_signature_tag(view, repository, tag)?;
                let Some((refusal, row)) = refusal.zip(read::tag(view, repository, tag)?) else {
                    return Ok(None);
                };
                Ok(Some((
                    refusal,
                    read::manifest_body(view, repository, &row.digest)?,
                )))
            };
            let protected = self.metadata.read(protected).await;
            if let Some((refusal, former)) = protected.map_err(RegistryError::metadata)?
                && !Signatures::of(&put.body).includes(&Signatures::of(&former))
            {
                return Ok(expect_outcome(refusal)?);
            }
        }
        Ok(())
    }
}
