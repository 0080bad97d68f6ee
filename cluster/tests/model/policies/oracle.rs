//! Policies as the documentation states them, without indexes or counters. A command is executed on
//! a copy, and refused if the result breaks an immutable tag or a quota.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{Content, PutManifest};
use roadstead_proto::rpc::policy::Policy;

use crate::model::facts::Facts;
use crate::model::universe::pick;

pub(super) const GRACE_MS: u64 = 30;

pub(super) const BLOBS: [(char, u64); 4] = [('a', 1), ('b', 2), ('c', 4), ('d', 8)];

/// Name, contents and subject: two images, nested indexes, and a chain of referrers.
pub(super) const MANIFESTS: [(char, &str, &str); 6] = [
    ('0', "ab", ""),
    ('1', "bc", ""),
    ('2', "01", ""),
    ('3', "2", ""),
    ('4', "d", "0"),
    ('5', "a", "4"),
];

pub(super) fn digest(name: char) -> String {
    format!("sha256:{name:0>64}")
}

fn name(digest: &str) -> char {
    digest.chars().last().expect("a digest")
}

/// Returns cosign's signature tag for manifest 0.
pub(super) fn signature_tag() -> String {
    digest('0').replace(':', "-") + ".sig"
}

/// Builds a manifest push whose contents need not exist, as in a pull-through cache.
pub(super) fn put(repository: String, number: u8, tags: Vec<String>) -> PutManifest {
    let (name, contents, subject) = pick(&MANIFESTS, number);
    let content = |it: char| Content {
        digest: digest(it),
        is_manifest: it.is_ascii_digit(),
        is_required: false,
    };
    PutManifest {
        repository,
        digest: digest(name),
        subject: subject.chars().map(digest).collect(),
        contents: contents.chars().map(content).collect(),
        tags,
        ..PutManifest::default()
    }
}

#[derive(Clone, Default)]
struct Repository {
    /// The manifest and push time.
    tags: BTreeMap<String, (char, u64)>,
    manifests: BTreeMap<char, Times>,
    /// Whether each linked blob counts.
    blobs: BTreeMap<char, bool>,
}

#[derive(Clone, Default)]
struct Times {
    pulled: u64,
    repushed: Option<u64>,
}

impl Repository {
    fn is_referenced(&self, content: char) -> bool {
        MANIFESTS
            .iter()
            .any(|it| self.manifests.contains_key(&it.0) && it.1.contains(content))
    }

    fn is_held(&self, manifest: char) -> bool {
        let mut subject = MANIFESTS
            .iter()
            .filter(|it| it.0 == manifest)
            .flat_map(|it| it.2.chars());
        self.is_referenced(manifest)
            || self.tags.values().any(|it| it.0 == manifest)
            || subject.any(|it| self.manifests.contains_key(&it))
    }

    /// Returns a manifest and its children at any depth.
    fn image(&self, root: char) -> BTreeSet<char> {
        let mut image = BTreeSet::from([root]);
        for (name, contents, _) in MANIFESTS.iter().rev() {
            if image.contains(name) {
                image.extend(
                    contents
                        .chars()
                        .filter(|it| self.manifests.contains_key(it)),
                );
            }
        }
        image
    }

    /// A blob starts or stops counting when it gains its first reference or loses its last.
    fn recount(&mut self, before: &Self) {
        for (blob, _) in BLOBS {
            let is_referenced = self.is_referenced(blob);
            if is_referenced != before.is_referenced(blob) {
                self.blobs.entry(blob).and_modify(|it| *it = is_referenced);
            }
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Oracle {
    pub(super) now_ms: u64,
    pub(super) is_raised: bool,
    pub(super) policy: Policy,
    policy_changed_ms: u64,
    pulls_since_ms: u64,
    repositories: BTreeMap<String, Repository>,
}

impl Oracle {
    pub(super) fn size(&self, includes: impl Fn(&str) -> bool) -> u64 {
        let counts = |blob: char| {
            self.repositories
                .iter()
                .any(|(name, it)| includes(name) && it.blobs.get(&blob) == Some(&true))
        };
        BLOBS.iter().filter(|it| counts(it.0)).map(|it| it.1).sum()
    }

    pub(super) fn usage(&self, prefix: &str) -> u64 {
        self.size(|name| {
            prefix.is_empty() || name == prefix || name.starts_with(&format!("{prefix}/"))
        })
    }

    fn get(&self, repository: &str) -> Repository {
        self.repositories
            .get(repository)
            .cloned()
            .unwrap_or_default()
    }

    fn edit(&mut self, repository: &str) -> &mut Repository {
        self.repositories.entry(repository.to_owned()).or_default()
    }

    fn is_immutable(&self, repository: &str, tag: &str) -> bool {
        !self.policy.immutability.is_empty() && (repository, tag) == ("a/x", "v1")
    }

    pub(super) fn execute(&mut self, action: &Action) -> Result<(), Reason> {
        let mut next = self.clone();
        next.change(action)?;
        self.commit(next)
    }

    fn commit(&mut self, mut next: Self) -> Result<(), Reason> {
        for (name, repository) in &mut next.repositories {
            repository.recount(&self.get(name));
        }
        for (name, before) in &self.repositories {
            let after = next.get(name);
            for (tag, &(manifest, _)) in &before.tags {
                let is_intact = after.tags.get(tag).is_some_and(|it| it.0 == manifest)
                    && after.image(manifest).is_superset(&before.image(manifest));
                if self.is_immutable(name, tag) && !is_intact {
                    return Err(Reason::Immutable);
                }
            }
        }
        for quota in &self.policy.quotas {
            if next.usage(&quota.prefix) > quota.size.max(self.usage(&quota.prefix)) {
                return Err(Reason::QuotaExceeded);
            }
        }
        *self = next;
        Ok(())
    }

    fn change(&mut self, action: &Action) -> Result<(), Reason> {
        let now = self.now_ms;
        match action {
            Action::CommitUpload(it) => {
                self.edit(&it.repository)
                    .blobs
                    .insert(name(&it.digest), true);
            }
            Action::MountBlob(it) => {
                self.get(&it.from)
                    .blobs
                    .get(&name(&it.digest))
                    .ok_or(Reason::BlobUnknown)?;
                self.edit(&it.repository)
                    .blobs
                    .insert(name(&it.digest), true);
            }
            Action::DeleteBlob(it) => {
                let repository = self.edit(&it.repository);
                repository
                    .blobs
                    .remove(&name(&it.digest))
                    .ok_or(Reason::BlobUnknown)?;
                if repository.is_referenced(name(&it.digest)) {
                    return Err(Reason::StillReferenced);
                }
            }
            Action::PutManifest(it) => self.push(&it.repository, name(&it.digest), it.tags.first()),
            Action::SetTag(it) => {
                self.get(&it.repository)
                    .manifests
                    .get(&name(&it.digest))
                    .ok_or(Reason::ManifestUnknown)?;
                self.push(&it.repository, name(&it.digest), Some(&it.tag));
            }
            Action::DeleteTag(it) => {
                self.edit(&it.repository)
                    .tags
                    .remove(&it.tag)
                    .ok_or(Reason::TagUnknown)?;
            }
            Action::DeleteManifest(it) => {
                let (repository, manifest) = (self.edit(&it.repository), name(&it.digest));
                repository
                    .manifests
                    .remove(&manifest)
                    .ok_or(Reason::ManifestUnknown)?;
                repository.tags.retain(|_, it| it.0 != manifest);
            }
            Action::DeleteRepository(it) => {
                self.repositories
                    .remove(&it.repository)
                    .ok_or(Reason::RepositoryUnknown)?;
            }
            Action::RecordPulls(it) => {
                if it.is_incomplete {
                    self.pulls_since_ms = now;
                }
                let pulled = &it.manifests[0];
                if let Some(repository) = self.repositories.get_mut(&pulled.repository) {
                    repository
                        .manifests
                        .entry(name(&pulled.digest))
                        .and_modify(|it| it.pulled = now);
                }
            }
            Action::SetPolicy(policy) if *policy == self.policy => {}
            Action::SetPolicy(policy) => {
                let needs_pulls =
                    |it: &Policy| it.retention.iter().any(|it| it.keep_pulled_within_ms > 0);
                if needs_pulls(policy) && !needs_pulls(&self.policy) {
                    self.pulls_since_ms = now;
                }
                (self.policy, self.policy_changed_ms) = (policy.clone(), now)
            }
            Action::RaiseFeatureLevel(_) => {
                self.is_raised = true;
                for repository in self.repositories.values_mut() {
                    self.pulls_since_ms = now;
                    repository.blobs.values_mut().for_each(|it| *it = false);
                    repository.recount(&Repository::default());
                }
            }
            other => unreachable!("the test does not generate {other:?}"),
        }
        Ok(())
    }

    fn push(&mut self, repository: &str, manifest: char, tag: Option<&String>) {
        let now = self.now_ms;
        let repushed = (self.is_raised && tag.is_none()).then_some(now);
        let repository = self.edit(repository);
        repository
            .manifests
            .entry(manifest)
            .and_modify(|it| it.repushed = repushed.or(it.repushed))
            .or_default();
        repository
            .tags
            .extend(tag.map(|tag| (tag.clone(), (manifest, now))));
    }

    fn keeps(&self, name: &str, tag: &String) -> bool {
        let (repository, signature) = (self.get(name), signature_tag());
        let Some(rule) = self.policy.retention.first().filter(|_| *tag != signature) else {
            return true;
        };
        let (manifest, pushed) = repository.tags[tag];
        let newer = repository
            .tags
            .iter()
            .filter(|(tag, it)| **tag != signature && it.1 > pushed);
        let within = |window: u64, time: u64| self.now_ms - time < window;
        let is_used = |times: &Times| {
            within(
                rule.keep_pulled_within_ms * 11 / 10,
                times.pulled.max(self.pulls_since_ms),
            ) || times
                .repushed
                .is_some_and(|it| within(rule.keep_pushed_within_ms.max(GRACE_MS), it))
        };
        self.is_immutable(name, tag)
            || rule.keep_tags.contains(tag)
            || newer.count() < rule.keep_last as usize
            || within(rule.keep_pushed_within_ms, pushed)
            || repository
                .image(manifest)
                .iter()
                .any(|it| is_used(&repository.manifests[it]))
    }

    pub(super) fn run_retention(&mut self, name: &str) {
        let (before, mut after) = (self.get(name), self.get(name));
        after.tags.retain(|tag, _| self.keeps(name, tag));
        while let Some(&orphan) = after
            .manifests
            .keys()
            .find(|&&it| before.is_held(it) && !after.is_held(it))
        {
            after.manifests.remove(&orphan);
            if orphan == '0' {
                after.tags.remove(&signature_tag());
            }
        }
        self.replace(name, after);
    }

    /// Mirrors the removals of a stale plan, and checks that each was safe.
    pub(super) fn accept_removals(&mut self, name: &str, facts: &Facts, planned_ms: u64) {
        let (before, mut after) = (self.get(name), self.get(name));
        after
            .tags
            .retain(|tag, _| facts.tags.contains_key(&(name.to_owned(), tag.clone())));
        after.manifests.retain(|it, _| {
            facts
                .manifests
                .contains_key(&(name.to_owned(), digest(*it)))
        });
        let is_unused = |it: &Times| {
            it.pulled.max(self.policy_changed_ms) <= planned_ms && it.repushed <= Some(planned_ms)
        };
        for (tag, (manifest, pushed)) in &before.tags {
            if !after.tags.contains_key(tag) {
                assert!(
                    *pushed <= planned_ms && is_unused(&before.manifests[manifest]),
                    "{tag}"
                );
                assert!(*tag != signature_tag() || !after.manifests.contains_key(&'0'));
            }
        }
        for (&manifest, times) in &before.manifests {
            if !after.manifests.contains_key(&manifest) {
                assert!(
                    before.is_held(manifest) && !after.is_held(manifest) && is_unused(times),
                    "{manifest}"
                );
            }
        }
        self.replace(name, after);
    }

    fn replace(&mut self, name: &str, repository: Repository) {
        let mut next = self.clone();
        next.repositories
            .entry(name.to_owned())
            .and_modify(|it| *it = repository);
        self.commit(next).expect("retention keeps immutable tags");
    }

    pub(super) fn assert_content(&self, facts: &Facts) {
        let (mut tags, mut manifests) = (BTreeMap::new(), Vec::new());
        for (name, repository) in &self.repositories {
            for (tag, it) in &repository.tags {
                tags.insert((name.clone(), tag.clone()), digest(it.0));
            }
            manifests.extend(
                repository
                    .manifests
                    .keys()
                    .map(|it| (name.clone(), digest(*it))),
            );
        }
        assert_eq!(facts.tags, tags);
        assert_eq!(Vec::from_iter(facts.manifests.keys().cloned()), manifests);
        assert!(facts.uploads.is_empty(), "a refused upload must end");
    }
}
