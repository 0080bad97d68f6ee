//! What people and their tools do at the sites.

use std::collections::VecDeque;
use std::sync::LazyLock;

use roadstead_cluster::retention::{self, Now};
use roadstead_cluster::trash::{self, Cursor, Selection};
use roadstead_cluster::{image, policy};
use roadstead_proto::digest_tag::cosign_tags;
use roadstead_proto::media_type::{OCI_IMAGE_INDEX, OCI_IMAGE_MANIFEST};
use roadstead_proto::rpc::metadata::change_in_use::{Begin, Bind, Change, Step};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{ApplyRetention, ChangeInUse, RestoreTrash, TrashItem};
use roadstead_proto::rpc::policy::{ImmutabilityRule, Policy, RetentionRule};
use roadstead_proto::rpc::state::InUseImage;
use roadstead_proto::{Algorithm, Reference};
use roadstead_registry::manifests::attachments;
use roadstead_registry::replicas;
use roadstead_remote::image::Update;
use roadstead_remote::image::attachments::{Plan, Powers, Side};
use roadstead_remote::sites::TagTimes;
use roadstead_remote::sites::history::{Attachment, History};
use roadstead_remote::{Document, Head};
use serde_json::{Value, json};

use super::Random;
use super::book::{Form, Item};
use super::world::{APP, SITES, Site, Who, World};

/// Two images, an index, and its platform.
pub(super) static IMAGES: LazyLock<[Document; 4]> = LazyLock::new(|| {
    let [first, second, platform] =
        ["first", "second", "platform"].map(|it| manifest(it, &[], None));
    let fields = json!({ "schemaVersion": 2, "mediaType": OCI_IMAGE_INDEX, "manifests": [descriptor(&platform)] });
    [first, second, parse(&fields), platform]
});

pub(super) fn index_of(digest: &str) -> Option<&'static String> {
    static INDEX: LazyLock<String> = LazyLock::new(|| IMAGES[2].digest.to_string());
    (IMAGES[3].digest.as_str() == digest).then(|| &*INDEX)
}

fn parse(fields: &Value) -> Document {
    Document::parse(fields.to_string().into(), Algorithm::Sha256, None).unwrap()
}

fn descriptor(document: &Document) -> Value {
    let media_type = document.manifest.media_type.as_str();
    json!({ "mediaType": media_type, "digest": document.digest.as_str(), "size": document.body.len() })
}

fn manifest(name: &str, signers: &[String], subject: Option<&Document>) -> Document {
    let digest = Algorithm::Sha256.digest(name.as_bytes());
    let blob = json!({ "mediaType": "application/json", "digest": digest.as_str(), "size": 2 });
    let layers = Vec::from_iter(signers.iter().map(|signer| {
        let mut layer = blob.clone();
        layer["annotations"] = json!({ "signer": signer });
        layer
    }));
    let mut fields = json!({ "schemaVersion": 2, "mediaType": OCI_IMAGE_MANIFEST, "config": blob, "layers": layers });
    if let Some(subject) = subject {
        fields["subject"] = descriptor(subject);
    }
    parse(&fields)
}

fn named(name: &str) -> Reference {
    name.parse().unwrap()
}

fn reference_of(item: &Item) -> Reference {
    match item.form {
        Form::Referrer => named(&item.name),
        Form::Listed => Reference::Tag(cosign_tags(&item.subject).swap_remove(0)),
        Form::Sbom => Reference::Tag(cosign_tags(&item.subject).swap_remove(2)),
    }
}

fn is_part(item: &Item, image: &str) -> bool {
    item.subject == image || index_of(&item.subject).is_some_and(|it| it == image)
}

/// One tag of a site, as it was when the bundle was made.
struct Bundle {
    tag: String,
    site: Site,
}

pub(super) struct Clients {
    /// The remaining requests of a clean-up script.
    script: VecDeque<(usize, Reference)>,
    backups: [Site; SITES],
    bundles: Vec<Bundle>,
    /// Each attachment that was ever pushed, so that a client can push it again.
    attached: Vec<(Reference, Document)>,
}

impl Clients {
    /// The first backup is empty, like a site that is rebuilt.
    pub(super) fn new(world: &World) -> Self {
        Self {
            script: VecDeque::new(),
            backups: world.sites.clone(),
            bundles: Vec::new(),
            attached: Vec::new(),
        }
    }

    pub(super) fn act(&mut self, world: &mut World, random: &mut Random) {
        if let Some((site, reference)) = self.script.pop_front() {
            return drop(world.delete((site, Who::Client), &reference));
        }
        let site = [0, 0, 0, 1, 1, 2][random.below(6)];
        let content = world.sites[site].book.content.clone();
        let tag = random
            .pick(&content.tags)
            .map(|(tag, (digest, _))| (tag, digest));
        let subject = random.pick(
            IMAGES
                .iter()
                .filter(|it| content.images.contains(it.digest.as_str())),
        );
        let (Some(subject), choice @ 4..) = (subject, random.below(36)) else {
            let (image, tag) = (random.below(3), format!("v{}", random.below(3)));
            if image == 2 {
                let platform = Reference::Digest(IMAGES[3].digest.clone());
                world
                    .put((site, Who::Client), &platform, &IMAGES[3], None)
                    .unwrap();
            }
            let name = match random.below(6) {
                0 => Reference::Digest(IMAGES[image].digest.clone()),
                _ => named(&tag),
            };
            // An immutable tag refuses it.
            return drop(world.put((site, Who::Client), &name, &IMAGES[image], None));
        };
        match (choice, tag) {
            (4..=21, _) if world.frozen.contains(&site) => {}
            (4..=12, _) => self.attach(world, random, site, subject),
            (13..=15, _) => {
                if let Some(item) = random.pick(&content.items) {
                    world
                        .delete((site, Who::Client), &reference_of(item))
                        .unwrap();
                }
            }
            (16..=19, Some((_, image))) => {
                let tags = content
                    .tags
                    .iter()
                    .filter(|it| it.1.0 == *image)
                    .map(|it| named(it.0));
                let mut names = if random.below(2) == 0 {
                    Vec::from_iter(tags)
                } else {
                    vec![named(image)]
                };
                names.extend(
                    content
                        .items
                        .iter()
                        .filter(|it| is_part(it, image))
                        .map(reference_of),
                );
                names.dedup();
                world.log(format!("site {site} starts a clean-up"));
                while !names.is_empty() {
                    self.script
                        .push_back((site, names.swap_remove(random.below(names.len()))));
                }
            }
            (20, Some((_, image))) => delete_image(world, site, image),
            (21, _) => expire(world, site),
            (22..=23, _) => restore_from_trash(world, random, site),
            (24..=26, _) => run(world, 1 + random.below(2), subject),
            (27, Some((tag, _))) => self.bundles.push(Bundle {
                tag: tag.clone(),
                site: world.sites[site].clone(),
            }),
            (28..=29, _) => {
                if let Some(bundle) = random.pick(&self.bundles) {
                    let site = random.below(SITES);
                    freeze(world, site, false);
                    import(world, site, bundle);
                }
            }
            (30, _) => self.backups[site] = world.sites[site].clone(),
            (31, _) if random.below(2) == 0 => {
                world.log(format!("site {site} is restored"));
                world.sites[site] = self.backups[site].clone();
                world.rewound.insert(site);
                freeze(world, site, false);
            }
            (32..=34, _) if index_of(subject.digest.as_str()).is_none() => {
                world.log(format!("site {site} deletes a digest"));
                drop(world.delete(
                    (site, Who::Client),
                    &Reference::Digest(subject.digest.clone()),
                ));
            }
            (35, _) => freeze(world, site, !world.frozen.contains(&site)),
            _ => {}
        }
    }

    fn attach(&mut self, world: &mut World, random: &mut Random, site: usize, image: &Document) {
        let (name, subject) = (
            format!("n{}", self.attached.len()),
            image.digest.to_string(),
        );
        let item = |form| Item {
            subject: subject.clone(),
            form,
            name: String::new(),
        };
        let (reference, document) = match random.below(10) {
            0 if !self.attached.is_empty() => {
                let (reference, document) = &self.attached[random.below(self.attached.len())];
                return world
                    .put((site, Who::Client), reference, document, None)
                    .unwrap();
            }
            0..=3 => {
                let document = manifest(&name, &[], Some(image));
                (Reference::Digest(document.digest.clone()), document)
            }
            4 => (reference_of(&item(Form::Sbom)), manifest(&name, &[], None)),
            choice => {
                let items = world.sites[site].book.content.items.iter();
                let listed = items.filter(|it| it.subject == subject && it.form == Form::Listed);
                let mut signers = Vec::from_iter(listed.map(|it| it.name.clone()));
                // As `cosign attest --replace` does, or two runs of cosign at the same time.
                if choice == 5 && !signers.is_empty() {
                    signers.remove(random.below(signers.len()));
                }
                signers.push(name);
                (
                    reference_of(&item(Form::Listed)),
                    manifest("list", &signers, None),
                )
            }
        };
        world
            .put((site, Who::Client), &reference, &document, None)
            .unwrap();
        self.attached.push((reference, document));
    }
}

/// Makes the ordinary tags of a site immutable, or ends that.
pub(super) fn freeze(world: &mut World, site: usize, is_frozen: bool) {
    let mut document = policy::current(&world.sites[site].rows)
        .unwrap()
        .policy
        .unwrap_or_default();
    let rule = ImmutabilityRule {
        repositories: vec![APP.to_owned()],
        tags: vec!["v*".to_owned()],
        ..ImmutabilityRule::default()
    };
    world.frozen.retain(|it| *it != site);
    world.frozen.extend(is_frozen.then_some(site));
    if document.immutability.is_empty() == is_frozen {
        world.log(format!("site {site} is immutable: {is_frozen}"));
        document.immutability = Vec::from_iter(is_frozen.then_some(rule));
        world
            .apply(site, Who::Operator, Action::SetPolicy(document))
            .unwrap();
    }
}

fn delete_image(world: &mut World, site: usize, digest: &str) {
    let plans = image::plan_deletion(&world.sites[site].rows, APP, &[digest.to_owned()], true);
    for plan in plans.unwrap().unwrap() {
        let removal = ApplyRetention {
            repository: APP.to_owned(),
            removals: [plan.tags, plan.parts].concat(),
            run: world.now_ms,
            requested: plan.digest,
            ..ApplyRetention::default()
        };
        world
            .apply(site, Who::Operator, Action::ApplyRetention(removal))
            .unwrap();
    }
}

fn expire(world: &mut World, site: usize) {
    let rule = RetentionRule {
        repositories: vec![APP.to_owned()],
        keep_last: 1,
        ..RetentionRule::default()
    };
    let document = Policy {
        retention: vec![rule],
        ..Policy::default()
    };
    world
        .apply(site, Who::Operator, Action::SetPolicy(document.clone()))
        .unwrap();
    let (rows, now) = (
        &world.sites[site].rows,
        Now {
            cluster_ms: world.now_ms,
            unix_ms: world.now_ms,
        },
    );
    let expired = retention::plan(rows, &document, APP, now).unwrap();
    let removal = ApplyRetention {
        revision: policy::revision(rows).unwrap(),
        repository: APP.to_owned(),
        removals: expired.into_iter().flat_map(|it| it.removals).collect(),
        run: world.now_ms,
        ..ApplyRetention::default()
    };
    world
        .apply(site, Who::Retention, Action::ApplyRetention(removal))
        .unwrap();
}

/// Restores an attachment, or an image whose tag is free.
fn restore_from_trash(world: &mut World, random: &mut Random, site: usize) {
    let Site { rows, book } = &world.sites[site];
    let (all, _) =
        trash::next_items(rows, &Selection::Images(APP.to_owned()), &Cursor::default()).unwrap();
    let is_free =
        |it: &TrashItem| it.tag.starts_with('v') && !book.content.tags.contains_key(&it.tag);
    let images = all.into_iter().map(|it| it.1).filter(is_free);
    let attached = trash::attachments(rows, APP)
        .unwrap()
        .into_iter()
        .filter(|it| book.content.images.contains(&it.2));
    let attached = attached.map(|(name, digest, _)| TrashItem {
        tag: if name == digest { String::new() } else { name },
        digest,
        at_ms: 0,
    });
    let items = Vec::from_iter(random.pick(images.chain(attached)));
    let restore = RestoreTrash {
        repository: APP.to_owned(),
        items,
    };
    world
        .apply(site, Who::Operator, Action::RestoreTrash(restore))
        .unwrap();
}

fn run(world: &mut World, site: usize, image: &Document) {
    world.log(format!(
        "site {site} runs image{}",
        IMAGES
            .iter()
            .position(|it| it.digest == image.digest)
            .unwrap()
    ));
    let mut change = |change| {
        let change = ChangeInUse {
            source: "pods".to_owned(),
            change: Some(change),
        };
        world
            .apply(site, Who::Operator, Action::ChangeInUse(change))
            .unwrap()
    };
    change(Change::Bind(Bind {
        repositories: vec![APP.to_owned()],
        silent_after_ms: u64::MAX,
        ..Bind::default()
    }));
    let Outcome::ReportBegun(begun) = change(Change::Begin(Begin {})) else {
        panic!("no report has begun");
    };
    change(Change::Step(Step {
        report: begun.report,
        added: [(image.digest.to_string(), InUseImage::default())].into(),
        is_last: true,
        ..Step::default()
    }));
}

/// Like `roadstead bundle import`, and like a promotion, it plans the whole image before it writes.
fn import(world: &mut World, site: usize, Bundle { tag, site: sender }: &Bundle) {
    let (digest, time) = &sender.book.content.tags[tag];
    let original = World {
        sites: [sender.clone(), Site::default(), Site::default()],
        ..World::default()
    };
    let mut writes = Vec::new();
    for image in IMAGES
        .iter()
        .rev()
        .filter(|it| it.digest.as_str() == digest || index_of(it.digest.as_str()) == Some(digest))
    {
        let reference = Reference::Digest(image.digest.clone());
        writes.push((
            reference,
            parse(&serde_json::from_slice(&image.body).unwrap()),
            Some(TagTimes::FORCED),
        ));
    }
    let mut items = Vec::from_iter(
        sender
            .book
            .content
            .items
            .iter()
            .filter(|it| is_part(it, digest)),
    );
    let expected = Vec::from_iter(
        items
            .iter()
            .filter(|it| it.form != Form::Sbom && !world.sites[site].book.keeps(&it.subject))
            .copied(),
    );
    items.dedup_by_key(|it| reference_of(it).to_string());
    for item in items {
        let attachment = Attachment {
            reference: reference_of(item),
            subject: item.subject.parse().unwrap(),
        };
        let (rows, reference) = (&world.sites[site].rows, &attachment.reference);
        let (offered, existing) = (
            original.document(0, reference).unwrap(),
            world.document(site, reference),
        );
        let head = replicas::head(rows, APP, reference).unwrap();
        let list = existing.as_ref().filter(|_| attachment.is_list());
        let target = Side::new(
            head.as_ref(),
            list,
            attachments::history(rows, APP, &attachment).unwrap(),
        );
        let old = Head::new(offered.digest.clone(), "", Some(0));
        let source = Side::new(
            Some(&old),
            attachment.is_list().then_some(&offered),
            History::default(),
        );
        let plan = Plan::of(&source, &target, Powers::default());
        let times = replicas::head(&sender.rows, APP, reference)
            .unwrap()
            .and_then(|it| it.tag_time);
        let times = Some(times.map_or(TagTimes::FORCED, |tag| TagTimes { tag, push: None }));
        match plan.update(list, &offered).unwrap() {
            _ if !attachment.is_list()
                && plan.has(roadstead_remote::image::attachments::Action::LeaveOut) => {}
            Update::Either | Update::Keep => {}
            Update::Replace => writes.push((
                attachment.reference,
                offered,
                times.filter(|_| list.is_none()),
            )),
            Update::Merge(merged) => writes.push((attachment.reference, merged.document, None)),
        }
    }
    let root = original.document(0, &named(tag)).unwrap();
    writes.push((
        named(tag),
        root,
        Some(TagTimes {
            tag: *time,
            push: Some(*time),
        }),
    ));
    world.log(format!("site {site} imports a bundle"));
    for (reference, document, times) in writes {
        world
            .put((site, Who::Bundle), &reference, &document, times)
            .unwrap();
    }
    for item in expected {
        if !world.sites[site].book.content.items.contains(item) {
            world.fail(
                "rule 1 in a bundle",
                format!("the image arrives without {item:?}"),
            );
        }
    }
}
