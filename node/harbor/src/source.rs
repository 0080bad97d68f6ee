//! One Harbor repository as the source of a copy. Only manifests and blobs take requests.

use std::collections::BTreeSet;

use async_trait::async_trait;
use roadstead_config::{Ca, Login, Remote};
use roadstead_proto::media_type::OCI_IMAGE_MANIFEST;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use roadstead_remote::sites::{State, TagTimes};
use roadstead_remote::{Client, Document, Head};
use roadstead_replication::copy::copier::{Chunks, Error, LazyBlob, Site};

use crate::api::{Account, Repository, USER_AGENT};
use crate::comparison::Comparison;

/// Harbor's gate refuses a manifest with this status.
const WITHHELD: u16 = 412;

/// Returns a client for Harbor's registry API, whose reads Harbor does not count as pulls.
pub(crate) fn client(account: &Account) -> Result<Client, String> {
    let remote = Remote {
        url: account.url.clone(),
        login: Login::Password {
            username: account.username.clone(),
            password: account.password.clone(),
        },
        ca: account.ca.clone().map(Ca::File),
        trusted_realms: Vec::new(),
    };
    // Before 2.14, a challenge names the external URL, which may lead to another server by now.
    Ok(Client::with_agent(&remote, USER_AGENT)?.with_token_path("/service/token"))
}

/// Lists a repository's tags. A 404 counts only with an error document, which a proxy omits.
pub(crate) async fn tags(client: &Client, name: &RepositoryName) -> Result<BTreeSet<Tag>, Error> {
    match client.tags(name).await {
        Err(roadstead_remote::Error::Status { status, detail })
            if status == 404 && !detail.is_empty() =>
        {
            Ok(BTreeSet::new())
        }
        result => Ok(result?),
    }
}

/// Returns a repository's description as it was written. Harbor stores it with HTML escapes.
pub(crate) fn description(repository: &Repository) -> String {
    let escapes = [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&#34;", "\""),
        ("&#39;", "'"),
        ("&amp;", "&"),
    ];
    let unescape = |text: String, (from, to): (&str, &str)| text.replace(from, to);
    escapes
        .into_iter()
        .fold(repository.description.clone(), unescape)
}

/// Returns the reason, if an error is a refusal by Harbor's gate.
pub(crate) fn withheld(error: &Error) -> Option<&str> {
    match error {
        Error::Remote(roadstead_remote::Error::Status { status, detail })
            if *status == WITHHELD =>
        {
            Some(detail)
        }
        _ => None,
    }
}

/// Names Harbor and the content in an error, because the copier talks to two registries.
fn failed(what: &str, error: Error) -> Error {
    match error {
        Error::Remote(roadstead_remote::Error::Status { status, detail }) if status == WITHHELD => {
            let reason = detail.splitn(3, ": ").last().unwrap_or_default();
            // The rest advises to ask an administrator.
            let reason = reason.split(" To continue").next().unwrap_or_default();
            let detail = format!("{what}: {reason}");
            roadstead_remote::Error::Status { status, detail }.into()
        }
        Error::Remote(error) if error.is_not_found() => lost(what),
        Error::Remote(roadstead_remote::Error::Status { status, detail }) => {
            let detail = format!("{detail} (for {what} in Harbor)");
            roadstead_remote::Error::Status { status, detail }.into()
        }
        error if error.is_outage() => error,
        error => Error::Other(format!("cannot read {what} from Harbor: {error}")),
    }
}

pub(crate) fn lost(what: &str) -> Error {
    Error::Other(format!("Harbor has lost {what}"))
}

fn read_only() -> Error {
    Error::Other("Harbor is only read".to_owned())
}

pub(crate) struct Source<'a> {
    pub(crate) client: &'a Client,
    pub(crate) listed: &'a Comparison<'a>,
}

#[async_trait]
impl Site for Source<'_> {
    /// Reports every manifest as an image, so that a tag which lists referrers is copied too.
    async fn resolve(
        &self,
        _name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<Head>, Error> {
        let Comparison { harbor, here } = self.listed;
        let head = |digest: &Digest, time| Head::new(digest.clone(), OCI_IMAGE_MANIFEST, time);
        Ok(match reference {
            Reference::Digest(digest) => harbor.manifests.get(digest).map(|_| head(digest, None)),
            Reference::Tag(tag) => harbor.tags.get(tag).map(|it| {
                let state = State {
                    push_time: Some(it.pushed_at_unix_ms).filter(|time| *time > 0),
                    ..State::default()
                };
                // A push that reaches this registry during the copy must win, even if Harbor's
                // clock is ahead.
                let time = match here.tag(tag) {
                    // Harbor's tag may have gone back to an earlier push.
                    Some(ours) if ours.is_copy && ours.digest != it.digest.as_str() => u64::MAX,
                    _ => it.pushed_at_unix_ms,
                };
                let time = time.min(here.listed_at_unix_ms);
                Head {
                    state: Some(Box::new(state)),
                    ..head(&it.digest, Some(time))
                }
            }),
        })
    }

    async fn manifest(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Document>, Error> {
        let reference = Reference::Digest(digest.clone());
        match self.client.manifest(name, &reference).await {
            Ok(document) => Ok(Some(document)),
            Err(error) => Err(failed(&format!("manifest {digest}"), error.into())),
        }
    }

    async fn referrers(
        &self,
        _name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Digest>, Error> {
        let manifests = &self.listed.harbor.manifests;
        let listed = manifests.get(subject).into_iter();
        let listed = listed.flat_map(|it| &it.accessories);
        Ok(listed
            .filter(|it| manifests.contains_key(*it))
            .cloned()
            .collect())
    }

    async fn has_blob(&self, name: &RepositoryName, digest: &Digest) -> Result<bool, Error> {
        let found = self.client.has_blob(name, digest).await;
        found.map_err(|error| failed(&format!("blob {digest}"), error))
    }

    async fn read_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        declared: u64,
    ) -> Result<(u64, Chunks), Error> {
        let found = self.client.read_blob(name, digest, declared).await;
        found.map_err(|error| failed(&format!("blob {digest}"), error))
    }

    async fn put_blob(
        &self,
        _name: &RepositoryName,
        _digest: &Digest,
        _from: Option<&RepositoryName>,
        _content: LazyBlob<'_>,
    ) -> Result<u64, Error> {
        Err(read_only())
    }

    async fn put_manifest(
        &self,
        _name: &RepositoryName,
        _reference: &Reference,
        _document: &Document,
        _times: Option<TagTimes>,
    ) -> Result<(), Error> {
        Err(read_only())
    }
}
