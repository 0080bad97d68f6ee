//! Random histories with a trash: whatever was removed restores whole until it expires, images in use
//! stay, and nothing is left once the trash has expired.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::any;
use proptest::test_runner::TestRunner;
use roadstead_cluster::metadata::state::view::{Memory, ViewExt};
use roadstead_cluster::metadata::state::{invariant, keys};
use roadstead_cluster::trash::{self, Cursor, Selection};
use roadstead_cluster::{image, policy, read, retention};
use roadstead_proto::rpc::metadata::change_in_use::{self, Change};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{self as rpc, Command};
use roadstead_proto::rpc::policy::{Policy, RetentionRule};
use roadstead_proto::rpc::state::trash_record::Cause;

use crate::model::universe::pick;

const TRASH_MS: u64 = 400;
const REPOSITORIES: [&str; 4] = ["a", "a", "a", "b"];
/// Name, contents and subject: two images, nested indexes, and a chain of referrers.
const MANIFESTS: [(char, &str, &str); 6] = [
    ('0', "ab", ""),
    ('1', "bc", ""),
    ('2', "01", ""),
    ('3', "2", ""),
    ('4', "d", "0"),
    ('5', "a", "4"),
];

fn digest(name: char) -> String {
    format!("sha256:{name:0>64}")
}

/// A repository, a tag and a manifest.
type Name = (&'static str, &'static str, char);

#[derive(Clone, Default)]
struct History {
    state: Memory,
    now_ms: u64,
    period_ms: u64,
    commands: Vec<Command>,
    /// When each tag was removed, and the manifests that restoring it must bring back.
    restorable: BTreeMap<Name, (u64, BTreeSet<char>)>,
    in_use: Option<char>,
    reached: BTreeSet<&'static str>,
}

impl History {
    fn apply(&mut self, action: Action) -> Outcome {
        self.now_ms += 10;
        let command = Command {
            now_ms: self.now_ms,
            unix_ms: self.now_ms,
            action: Some(action),
            ..Command::default()
        };
        let response = crate::model::apply_one(&mut self.state, &command);
        self.commands.push(command);
        response.outcome.expect("an outcome")
    }

    fn set_period(&mut self, period_ms: u64) {
        self.period_ms = period_ms;
        self.apply(Action::ChangeSettings(rpc::ChangeSettings {
            trash_ms: Some(period_ms),
            ..Default::default()
        }));
    }

    fn is_trash_empty(&self) -> bool {
        let entries = trash::entries(&self.state, &[], u64::MAX).expect("a read");
        entries.items.is_empty()
    }

    fn has(&self, repository: &str, manifest: char) -> bool {
        read::manifest(&self.state, repository, &digest(manifest))
            .expect("a read")
            .is_some()
    }

    /// Returns a manifest and its children that exist, at any depth.
    fn image(&self, repository: &str, root: char) -> BTreeSet<char> {
        let mut image = BTreeSet::from([root]);
        for (name, contents, _) in MANIFESTS.iter().rev() {
            if image.contains(name) {
                image.extend(contents.chars().filter(|it| self.has(repository, *it)));
            }
        }
        image
    }

    fn tags(&self) -> BTreeMap<Name, BTreeSet<char>> {
        let mut tags = BTreeMap::new();
        for (repository, tag) in ["a", "b"]
            .into_iter()
            .flat_map(|it| ["x", "y", "z"].map(|tag| (it, tag)))
        {
            if let Some(row) = read::tag(&self.state, repository, tag).expect("a read") {
                let root = row.digest.chars().last().expect("a digest");
                tags.insert((repository, tag, root), self.image(repository, root));
            }
        }
        tags
    }

    fn push(
        &mut self,
        repository: &str,
        (name, contents, subject): (char, &str, &str),
        tag: Option<&str>,
    ) {
        for content in contents.chars() {
            if let Some(child) = MANIFESTS.iter().find(|it| it.0 == content) {
                self.push(repository, *child, None);
            } else if !self
                .state
                .has(&keys::link(repository, &digest(content)))
                .expect("a read")
            {
                let upload = self.commands.len().to_string();
                self.apply(Action::BeginUpload(rpc::BeginUpload {
                    upload: upload.clone(),
                    object_key: upload.clone(),
                    repository: repository.to_owned(),
                    ..Default::default()
                }));
                self.apply(Action::CommitUpload(rpc::CommitUpload {
                    upload,
                    epoch: 1,
                    digest: digest(content),
                    size: 1,
                    repository: repository.to_owned(),
                }));
            }
        }
        let content = |it: char| rpc::Content {
            digest: digest(it),
            is_manifest: it.is_ascii_digit(),
            is_required: true,
        };
        let outcome = self.apply(Action::PutManifest(rpc::PutManifest {
            repository: repository.to_owned(),
            digest: digest(name),
            subject: subject.chars().map(digest).collect(),
            contents: contents.chars().map(content).collect(),
            tags: Vec::from_iter(tag.map(str::to_owned)),
            ..Default::default()
        }));
        assert!(matches!(outcome, Outcome::Done(_)), "{outcome:?}");
    }

    fn restore(&mut self, selection: &Selection) {
        let mut next = Some(Cursor::default());
        while let Some(cursor) = next {
            let items;
            (items, next) = trash::next_items(&self.state, selection, &cursor).expect("a read");
            for (repository, item) in items {
                let items = vec![item];
                self.apply(Action::RestoreTrash(rpc::RestoreTrash {
                    repository,
                    items,
                }));
            }
        }
    }

    fn condemn_all(&mut self) {
        let link = |(repository, blob): (&str, char)| rpc::LinkName {
            repository: repository.to_owned(),
            digest: digest(blob),
        };
        let links = ["a", "b"]
            .into_iter()
            .flat_map(|it| "abcd".chars().map(move |blob| (it, blob)));
        self.apply(Action::ForceCondemn(rpc::ForceCondemn {
            links: links.map(link).collect(),
            before_ms: u64::MAX,
        }));
    }

    fn change_in_use(&mut self, change: Change) -> Outcome {
        self.apply(Action::ChangeInUse(rpc::ChangeInUse {
            source: "s".into(),
            change: Some(change),
        }))
    }

    fn report(&mut self, manifest: char) {
        let Outcome::ReportBegun(begun) =
            self.change_in_use(Change::Begin(change_in_use::Begin {}))
        else {
            unreachable!("the source exists");
        };
        let former = self.in_use.replace(manifest).filter(|it| *it != manifest);
        self.change_in_use(Change::Step(change_in_use::Step {
            report: begun.report,
            added: [(digest(manifest), Default::default())].into(),
            removed: Vec::from_iter(former.map(digest)),
            is_last: true,
            ..Default::default()
        }));
    }

    fn retention(&self, repository: &str) -> Action {
        let now = retention::Now {
            cluster_ms: self.now_ms,
            unix_ms: self.now_ms,
        };
        let document = policy::current(&self.state)
            .expect("a read")
            .policy
            .unwrap_or_default();
        let plan = retention::plan(&self.state, &document, repository, now).expect("a plan");
        Action::ApplyRetention(rpc::ApplyRetention {
            revision: 1,
            repository: repository.to_owned(),
            removals: plan.into_iter().flat_map(|it| it.removals).collect(),
            run: self.now_ms,
            requested: String::new(),
            project_versions: Vec::new(),
        })
    }

    /// Applies a removal that the registry initiates, which must spare what is in use.
    fn remove_automatically(&mut self, action: Action) {
        let running = |history: &Self| {
            let Some(used) = history.in_use.filter(|it| history.has("a", *it)) else {
                return Default::default();
            };
            let roots = MANIFESTS
                .iter()
                .map(|it| it.0)
                .filter(|it| history.has("a", *it) && history.image("a", *it).contains(&used));
            let tags = history
                .tags()
                .into_iter()
                .filter(|(name, image)| name.0 == "a" && image.contains(&used));
            (
                BTreeSet::from_iter(roots),
                BTreeSet::from_iter(tags.map(|it| it.0)),
            )
        };
        let before: (BTreeSet<char>, BTreeSet<Name>) = running(self);
        if matches!(self.apply(action), Outcome::Refusal(it) if it.reason() == rpc::refusal::Reason::Protected)
        {
            self.reached.insert("protected");
        }
        assert_eq!(running(self), before);
    }

    fn step(&mut self, [kind, repository, item, extra]: [u8; 4]) {
        let (repository, manifest) = (pick(&REPOSITORIES, repository), pick(&MANIFESTS, item));
        let (name, tag, target) = (
            repository.to_owned(),
            pick(&["x", "y", "z"], extra),
            digest(manifest.0),
        );
        let before = self.tags();
        let uses_trash = self.period_ms > 0 || !self.is_trash_empty();
        let delete = |cause: Cause| {
            Action::DeleteManifest(rpc::DeleteManifest {
                repository: name.clone(),
                digest: target.clone(),
                cause: cause.into(),
                forwarded: None,
            })
        };
        match kind % 25 {
            0..=1 => drop(self.apply(delete(Cause::Request))),
            2 => self.remove_automatically(delete(Cause::Replication)),
            3..=4 => {
                let (tag, cause) = (tag.to_owned(), 0);
                self.apply(Action::DeleteTag(rpc::DeleteTag {
                    repository: name,
                    tag,
                    cause,
                    forwarded: None,
                }));
            }
            5 => drop(self.apply(Action::DeleteRepository(rpc::DeleteRepository {
                repository: name,
                purge: false,
            }))),
            6 => {
                // The report arrives between the plan and its execution.
                let plan = self.retention(repository);
                self.report(manifest.0);
                self.remove_automatically(plan);
            }
            7 => self.remove_automatically(self.retention(repository)),
            8 => {
                self.remove_automatically(Action::ForceExpireManifests(rpc::ForceExpireManifests {
                    manifests: vec![rpc::ManifestName {
                        repository: name,
                        digest: target,
                    }],
                    before_ms: u64::MAX,
                }))
            }
            9 => self.condemn_all(),
            10 => drop(self.apply(Action::DeleteBlob(rpc::DeleteBlob {
                repository: name,
                digest: digest(pick(&['a', 'b', 'c', 'd'], item)),
            }))),
            11 => {
                self.apply(Action::ExpireTrash(rpc::ExpireTrash {
                    forced_ms: None,
                    ..Default::default()
                }));
                self.restorable
                    .retain(|_, (at_ms, _)| *at_ms + self.period_ms > self.now_ms);
            }
            12 => self.restore(&Selection::of_repository(&self.state, repository).expect("a read")),
            13 => self.restore(&Selection::Digest(name, target, 0)),
            14 => {
                let items = trash::plan_purge(&self.state, repository, vec![target])
                    .expect("a plan")
                    .items;
                for item in &items {
                    self.reached.insert("purged");
                    self.restorable.retain(|key, (_, image)| {
                        let is_part = item.tag.is_empty()
                            && image.iter().any(|it| digest(*it) == item.digest);
                        key.0 != repository
                            || !(is_part || item.tag == key.1 && item.digest == digest(key.2))
                    });
                }
                for _ in 0..3 {
                    self.apply(Action::PurgeTrash(rpc::PurgeTrash {
                        repository: name.clone(),
                        items: items.clone(),
                    }));
                }
                let left = trash::next_items(
                    &self.state,
                    &Selection::Digest(name, digest(manifest.0), 0),
                    &Cursor::default(),
                );
                assert_eq!(left.expect("a read").0, []);
            }
            15 if uses_trash && self.has(repository, manifest.0) => {
                self.delete_image(repository, target)
            }
            16 => self.set_period(pick(&[0, 0, TRASH_MS / 4, TRASH_MS], item)),
            _ => return self.push(repository, manifest, (extra < 220).then_some(tag)),
        }
        let after = self.tags();
        for (name, image) in before
            .into_iter()
            .filter(|(name, _)| uses_trash && !after.contains_key(name))
        {
            self.restorable.insert(name, (self.now_ms, image));
        }
    }

    /// Checks that the deletion of an image does what its plan says, and that its run undoes it.
    fn delete_image(&mut self, repository: &str, target: String) {
        let planned =
            image::plan_deletion(&self.state, repository, std::slice::from_ref(&target), true);
        let Ok([plan]) = planned
            .expect("a read")
            .map(|it| <[_; 1]>::try_from(it).expect("one image"))
        else {
            return;
        };
        let size = |history: &Self| {
            read::repository(&history.state, repository)
                .expect("a read")
                .unwrap_or_default()
                .size
        };
        let content = |history: &Self| {
            (
                history.tags(),
                MANIFESTS.map(|it| history.has(repository, it.0)),
            )
        };
        let (size_before, content_before, run) = (size(self), content(self), self.now_ms + 1);
        let outcome = self.apply(Action::ApplyRetention(rpc::ApplyRetention {
            revision: 0,
            repository: repository.to_owned(),
            removals: [plan.tags, plan.parts].concat(),
            run,
            requested: target,
            project_versions: Vec::new(),
        }));
        assert!(
            matches!(outcome, Outcome::Removed(it) if it.manifests == plan.manifests),
            "{outcome:?}"
        );
        assert_eq!(size_before - size(self), plan.size);
        let mut undone = self.clone();
        undone.restore(&Selection::Run(run));
        let (tags, manifests) = content(&undone);
        assert!(
            content_before
                .0
                .iter()
                .all(|(name, image)| tags[name].is_superset(image))
        );
        assert!(
            content_before
                .1
                .iter()
                .zip(manifests)
                .all(|(was, is)| is || !was)
        );
        self.reached.insert("image deleted");
    }

    fn check(&mut self) {
        assert_eq!(invariant::check(&self.state).expect("a read"), [""; 0]);
        let tags = self.tags();
        self.restorable.retain(|name, _| !tags.contains_key(name));
        for (&(repository, tag, root), (_, image)) in &self.restorable.clone() {
            let mut copy = Self {
                state: self.state.clone(),
                now_ms: self.now_ms,
                ..Self::default()
            };
            copy.restore(&Selection::Tag(repository.into(), tag.into(), digest(root)));
            for (name, contents, _) in MANIFESTS.iter().filter(|it| image.contains(&it.0)) {
                assert!(
                    copy.has(repository, *name),
                    "{repository}:{tag} lacks {name}"
                );
                for blob in contents.chars().filter(char::is_ascii_alphabetic) {
                    assert!(
                        read::blob(&copy.state, repository, &digest(blob))
                            .expect("a read")
                            .is_some()
                    );
                }
            }
            let taken = tags.keys().find(|it| (it.0, it.1) == (repository, tag));
            assert!(
                copy.tags()
                    .contains_key(taken.unwrap_or(&(repository, tag, root)))
            );
            self.reached.insert(if taken.is_some() {
                "tag taken"
            } else {
                "tag restored"
            });
        }
    }
}

#[test]
fn the_trash_restores_whole_images_and_then_leaves_nothing() {
    let reached = std::cell::RefCell::new(BTreeSet::new());
    let histories = proptest::collection::vec(any::<[u8; 4]>(), 0..60);
    let result = TestRunner::new(crate::model::configuration(96)).run(&histories, |steps| {
        let mut history = History::default();
        history.apply(Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 5,
            feature_level: 3,
        }));
        history.set_period(TRASH_MS);
        let rule = RetentionRule {
            repositories: vec!["**".into()],
            keep_last: 1,
            untagged_ms: 20,
            ..RetentionRule::default()
        };
        history.apply(Action::SetPolicy(Policy {
            retention: vec![rule],
            ..Policy::default()
        }));
        history.change_in_use(Change::Bind(change_in_use::Bind {
            repositories: vec!["a".into()],
            ..Default::default()
        }));
        for step in steps {
            history.step(step);
            history.check();
        }
        assert_eq!(
            crate::model::apply_all(Memory::default(), &history.commands, &[7]),
            history.state
        );

        for repository in ["a", "b"].map(str::to_owned) {
            history.apply(Action::DeleteRepository(rpc::DeleteRepository {
                repository,
                purge: false,
            }));
        }
        history.now_ms += TRASH_MS;
        history.apply(Action::ExpireTrash(rpc::ExpireTrash {
            forced_ms: None,
            ..Default::default()
        }));
        assert_eq!(invariant::check(&history.state).unwrap(), [""; 0]);
        assert_eq!(
            trash::entries(&history.state, &[], u64::MAX).unwrap().items,
            []
        );
        assert!(!history.state.any(&keys::blobs()).unwrap());
        reached.borrow_mut().extend(history.reached);
        Ok(())
    });
    result.unwrap();
    let expected = [
        "image deleted",
        "protected",
        "purged",
        "tag restored",
        "tag taken",
    ];
    assert_eq!(reached.into_inner(), expected.into());
}

#[test]
fn a_repair_links_nothing_and_does_not_undo_a_purge() {
    for purge in [false, true] {
        let mut history = History::default();
        history.apply(Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 500,
            feature_level: 3,
        }));
        history.push("a", MANIFESTS[4], Some("x"));
        let blob = |history: &History| history.state.row(&keys::blob(&digest('d'))).unwrap();
        let object_key = blob(&history).unwrap().object_key;
        history.apply(Action::MarkDamaged(rpc::MarkDamaged {
            digest: digest('d'),
            object_key,
            sound: false,
        }));
        history.apply(Action::BeginUpload(rpc::BeginUpload {
            upload: "copy".into(),
            object_key: "copy".into(),
            repository: "a".into(),
            ..Default::default()
        }));
        history.apply(Action::DeleteRepository(rpc::DeleteRepository {
            repository: "a".into(),
            purge,
        }));
        let caller = roadstead_proto::rpc::state::Caller {
            credential: roadstead_cluster::metadata::REPAIR_CREDENTIAL.into(),
            ..Default::default()
        };
        let commit = Command {
            caller: Some(Box::new(caller)),
            action: Some(Action::CommitUpload(rpc::CommitUpload {
                upload: "copy".into(),
                epoch: 1,
                digest: digest('d'),
                size: 1,
                repository: "a".into(),
            })),
            ..Command::default()
        };
        crate::model::apply_one(&mut history.state, &commit);
        assert_eq!(read::repository(&history.state, "a").unwrap(), None);
        assert_eq!(
            blob(&history).map(|it| it.damaged),
            (!purge).then_some(false)
        );
        assert_eq!(invariant::check(&history.state).unwrap(), [""; 0]);
    }
}

fn with_period(period_ms: u64) -> History {
    let mut history = History::default();
    history.apply(Action::FoundCluster(rpc::FoundCluster {
        cluster_id: "c".into(),
        grace_ms: 500,
        feature_level: 3,
    }));
    history.set_period(period_ms);
    history
}

fn delete_tag(tag: &str) -> Action {
    Action::DeleteTag(rpc::DeleteTag {
        repository: "a".into(),
        tag: tag.into(),
        cause: 0,
        forwarded: None,
    })
}

fn delete_manifest(manifest: char) -> Action {
    Action::DeleteManifest(rpc::DeleteManifest {
        repository: "a".into(),
        digest: digest(manifest),
        cause: 0,
        forwarded: None,
    })
}

#[test]
fn a_disabled_trash_keeps_its_images_whole_until_they_expire() {
    let repository = Action::DeleteRepository(rpc::DeleteRepository {
        repository: "a".into(),
        purge: false,
    });
    for deletion in [delete_manifest('0'), delete_manifest('2'), repository] {
        let mut history = with_period(TRASH_MS);
        history.push("a", MANIFESTS[2], Some("x"));
        let pushed = history.tags();
        history.apply(delete_tag("x"));
        history.set_period(0);
        history.apply(deletion);

        let mut restored = history.clone();
        restored.restore(&Selection::Digest("a".into(), digest('2'), 0));
        assert_eq!(restored.tags(), pushed);
        assert_eq!(invariant::check(&restored.state).unwrap(), [""; 0]);

        history.apply(Action::ExpireTrash(rpc::ExpireTrash {
            forced_ms: None,
            ..Default::default()
        }));
        history.push("a", MANIFESTS[4], Some("y"));
        history.apply(delete_manifest('4'));
        assert!(history.is_trash_empty());
    }
}

#[test]
fn a_tag_of_a_manifest_that_is_being_deleted_shares_that_deletion() {
    for period_ms in [0, TRASH_MS] {
        let mut history = with_period(period_ms);
        history.apply(Action::PutManifest(rpc::PutManifest {
            repository: "a".into(),
            digest: digest('0'),
            tags: (0..300).map(|it| format!("t{it:03}")).collect(),
            ..Default::default()
        }));
        history.apply(delete_manifest('0'));
        let deleted_ms = history.now_ms;
        history.set_period(TRASH_MS);
        history.apply(delete_tag("t299"));
        history.apply(Action::ContinueDeletion(rpc::ContinueDeletion {
            repository: "a".into(),
            digest: digest('0'),
        }));
        assert_eq!(invariant::check(&history.state).unwrap(), [""; 0]);
        assert_eq!(history.is_trash_empty(), period_ms == 0);

        history.apply(Action::ExpireTrash(rpc::ExpireTrash {
            forced_ms: Some(deleted_ms),
            ..Default::default()
        }));
        assert!(history.is_trash_empty());
    }
}
