//! Lists the tags and manifests of a Harbor repository, without reading a manifest.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use chrono::{DateTime, Utc};
use futures::{StreamExt, stream};
use roadstead_proto::digest_tag::{Suffix, cosign_tags, subject_of};
use roadstead_proto::rpc::admin::set_origin_times_request::Times;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::api::{Error, Harbor, Item, Repository, printable};
use crate::comparison::Contents;
use crate::limits::LOOKUPS_MAX;

const DETAILS: [(&str, &str); 2] = [("with_tag", "true"), ("with_accessory", "true")];

#[derive(Deserialize)]
struct Artifact {
    id: i64,
    digest: Digest,
    push_time: Option<DateTime<Utc>>,
    pull_time: Option<DateTime<Utc>>,
    #[serde(default)]
    tags: Vec<ArtifactTag>,
    #[serde(default)]
    references: Vec<Child>,
    #[serde(default)]
    accessories: Vec<Accessory>,
}

impl Item for Artifact {
    fn id(&self) -> i64 {
        self.id
    }
}

#[derive(Deserialize)]
struct ArtifactTag {
    name: String,
    push_time: Option<DateTime<Utc>>,
    pull_time: Option<DateTime<Utc>>,
}

#[derive(Deserialize)]
struct Child {
    child_digest: Digest,
}

#[derive(Deserialize)]
struct Accessory {
    digest: Digest,
    #[serde(default, rename = "type")]
    kind: String,
}

/// Harbor reports the year 1 for what was never pulled, which becomes 0.
fn unix_ms(time: Option<DateTime<Utc>>) -> u64 {
    let time = time.map_or(0, |it| it.timestamp_millis());
    u64::try_from(time).unwrap_or(0)
}

/// Turns Harbor's own report that an object does not exist into `None`. A proxy's 404 has no
/// message, and that of Harbor's router is about the path.
fn unless_deleted<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Status { status, detail, .. })
            if status == 404 && !detail.is_empty() && !detail.starts_with(": path ") =>
        {
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// Asks Harbor for one tag or manifest, and returns whether it reports that it has none.
pub(crate) async fn confirms_absence(
    harbor: &Harbor,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<bool, Error> {
    let repository = Repository {
        id: 0,
        name: name.to_string(),
        description: String::new(),
    };
    let path = format!("{}/artifacts/{reference}", repository.path());
    Ok(unless_deleted(harbor.get::<IgnoredAny>(&path, &[]).await)?.is_none())
}

pub(crate) struct Tagged {
    pub(crate) digest: Digest,
    pub(crate) pushed_at_unix_ms: u64,
}

#[derive(Default)]
pub(crate) struct Entry {
    pub(crate) pushed_at_unix_ms: u64,
    /// The last pull by digest or by any tag.
    pub(crate) pulled_at_unix_ms: u64,
    pub(crate) children: Vec<Digest>,
    pub(crate) accessories: Vec<Digest>,
    /// The accessories that are signatures.
    signatures: Vec<Digest>,
}

#[derive(Default)]
pub(crate) struct Inventory {
    pub(crate) tags: BTreeMap<Tag, Tagged>,
    pub(crate) manifests: BTreeMap<Digest, Entry>,
    /// The tags that are not valid here.
    pub(crate) invalid_tags: BTreeSet<String>,
    /// The tags of excluded attachments, which Harbor has although `tags` omits them.
    pub(crate) excluded_tags: BTreeSet<Tag>,
}

impl Inventory {
    /// Reads the artifact list, and looks up each accessory, which the list hides. Signatures that
    /// are already `here` need no lookup, so that an unchanged repository takes few requests.
    ///
    /// `tags` is the tag list of the registry API. Only that has the tags of accessories.
    pub(crate) async fn read(
        harbor: &Harbor,
        repository: &Repository,
        tags: &BTreeSet<Tag>,
        here: &Contents,
    ) -> Result<Self, Error> {
        let (mut inventory, path) = (Self::default(), format!("{}/artifacts", repository.path()));
        // Without `base`, the list omits the platforms of an index, and with them their accessories.
        let mut walk = harbor.walk(&path, &[DETAILS[0], DETAILS[1], ("q", "base=*")]);
        while let Some(page) = walk.next_page().await? {
            page.into_iter().for_each(|it| inventory.add(it));
        }
        let mut asked = HashSet::new();
        loop {
            let mut hidden = inventory.hidden_manifests(here);
            hidden.retain(|it| asked.insert(it.clone()));
            if hidden.is_empty() {
                hidden = inventory.hidden_tags(tags, here);
                hidden.retain(|it| asked.insert(it.clone()));
            }
            if hidden.is_empty() {
                return Ok(inventory);
            }
            let path = &path;
            let look_up = |reference| async move {
                unless_deleted(harbor.get(&format!("{path}/{reference}"), &DETAILS).await)
            };
            let mut found = stream::iter(hidden).map(look_up).buffered(LOOKUPS_MAX);
            while let Some(artifact) = found.next().await {
                // It may have been deleted meanwhile.
                if let Some(artifact) = artifact? {
                    inventory.add(artifact);
                }
            }
        }
    }

    fn add(&mut self, artifact: Artifact) {
        let mut entry = Entry {
            pushed_at_unix_ms: unix_ms(artifact.push_time),
            pulled_at_unix_ms: unix_ms(artifact.pull_time),
            children: Vec::from_iter(artifact.references.into_iter().map(|it| it.child_digest)),
            ..Entry::default()
        };
        for accessory in artifact.accessories {
            if accessory.kind.starts_with("signature.") {
                entry.signatures.push(accessory.digest.clone());
            }
            entry.accessories.push(accessory.digest);
        }
        for tag in artifact.tags {
            entry.pulled_at_unix_ms = entry.pulled_at_unix_ms.max(unix_ms(tag.pull_time));
            let Ok(name) = tag.name.parse() else {
                self.invalid_tags.insert(printable(&tag.name));
                continue;
            };
            // If the tag moves during the walk, the later response is right.
            let tagged = Tagged {
                digest: artifact.digest.clone(),
                pushed_at_unix_ms: unix_ms(tag.push_time),
            };
            self.tags.insert(name, tagged);
        }
        self.manifests.insert(artifact.digest, entry);
    }

    /// Returns the manifests that are referenced but need a lookup, and adds those that need none.
    fn hidden_manifests(&mut self, here: &Contents) -> Vec<String> {
        let (mut hidden, mut known) = (Vec::new(), Vec::new());
        for entry in self.manifests.values() {
            for digest in entry.children.iter().chain(&entry.accessories) {
                if self.manifests.contains_key(digest) {
                    continue;
                } else if entry.signatures.contains(digest) && here.has_imported(digest) {
                    known.push((digest.clone(), Entry::default()));
                } else {
                    hidden.push(digest.to_string());
                }
            }
        }
        self.manifests.extend(known);
        hidden
    }

    /// Like [`Self::hidden_manifests`], for the tags that no artifact has shown.
    fn hidden_tags(&mut self, tags: &BTreeSet<Tag>, here: &Contents) -> Vec<String> {
        let mut hidden = Vec::new();
        for tag in tags {
            if self.tags.contains_key(tag) {
                continue;
            }
            // The tag cannot have moved if it has the image's only signature here.
            let subject = subject_of(tag.as_str(), &[Suffix::Signatures]);
            let signed = subject.and_then(|it| self.manifests.get(&it));
            match (signed.map(|it| &it.signatures[..]), here.tag(tag)) {
                (Some([only]), Some(ours)) if ours.digest == only.as_str() => {
                    let tagged = Tagged {
                        digest: only.clone(),
                        pushed_at_unix_ms: ours.pushed_at_unix_ms,
                    };
                    self.tags.insert(tag.clone(), tagged);
                }
                _ => hidden.push(tag.to_string()),
            }
        }
        hidden
    }

    /// Returns the platforms and accessories of a manifest.
    pub(crate) fn parts(&self, digest: &Digest) -> impl Iterator<Item = &Digest> + use<'_> {
        let entry = self.manifests.get(digest).into_iter();
        let parts = entry.flat_map(|it| it.children.iter().chain(&it.accessories));
        parts.filter(|it| self.manifests.contains_key(*it))
    }

    /// Returns the accessories of a manifest, and the manifests under its cosign tags.
    pub(crate) fn attachments(&self, digest: &Digest) -> Vec<&Digest> {
        let entry = self.manifests.get(digest).into_iter();
        let mut found = Vec::from_iter(entry.flat_map(|entry| &entry.accessories));
        for tag in cosign_tags(digest.as_str()) {
            found.extend(self.tags.get(&tag).map(|tagged| &tagged.digest));
        }
        found
    }

    /// Returns the push and pull times of an image, its platforms and its attachments.
    pub(crate) fn image_times(&self, root: &Digest) -> Vec<Times> {
        let mut pending = vec![root];
        let mut seen = HashSet::new();
        let mut times = Vec::new();
        while let Some(digest) = pending.pop() {
            if let Some(entry) = self.manifests.get(digest)
                && seen.insert(digest)
            {
                pending.extend(&entry.children);
                pending.extend(self.attachments(digest));
                times.push(Times {
                    digest: digest.to_string(),
                    pushed_at_unix_ms: entry.pushed_at_unix_ms,
                    pulled_at_unix_ms: entry.pulled_at_unix_ms,
                });
            }
        }
        times
    }

    /// Returns the manifests that have no tag and belong to no other manifest.
    pub(crate) fn untagged(&self) -> impl Iterator<Item = &Digest> {
        let parts = self.manifests.keys().flat_map(|it| self.parts(it));
        let held: HashSet<_> = parts
            .chain(self.tags.values().map(|it| &it.digest))
            .collect();
        self.manifests.keys().filter(move |it| !held.contains(it))
    }
}
