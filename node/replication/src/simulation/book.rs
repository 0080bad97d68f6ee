//! The six rules, checked against what each command has changed. It reads no tag history.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_cluster::image;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_proto::digest_tag::{DigestTag, Suffix};
use roadstead_proto::rpc::replication::Change;

use super::clients::{IMAGES, index_of};
use super::world::{APP, Edge, Who, World};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Form {
    Listed,
    Referrer,
    Sbom,
}

/// A signer in a list, or the digest of another attachment.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item {
    pub(super) subject: String,
    pub(super) form: Form,
    pub(super) name: String,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Content {
    /// The ordinary tags, each with its digest and its time.
    pub(super) tags: BTreeMap<String, (String, u64)>,
    pub(super) images: BTreeSet<String>,
    pub(super) items: BTreeSet<Item>,
    /// The subjects and forms of cosign's tags.
    attached_tags: BTreeSet<(String, Form)>,
}

#[derive(Debug, Clone)]
struct Deletion {
    who: Who,
    at_ms: u64,
    holds: bool,
    /// Whether the whole attachment was deleted, and nothing has taken its name since.
    is_last: bool,
    is_omission: bool,
    /// Whether a client has then dropped the image.
    began_clean_up: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Book {
    pub(super) content: Content,
    dropped: BTreeMap<String, Who>,
    deletions: BTreeMap<Item, Deletion>,
    /// Who first brought each attachment, and when a client last attached it.
    arrivals: BTreeMap<Item, (Who, u64)>,
    /// When each tag or image was last removed, and by whom.
    removals: BTreeMap<String, (u64, Who)>,
    ever_tagged: BTreeSet<String>,
    /// The digest that each tag had last.
    last_values: BTreeMap<String, String>,
}

fn is_person(who: Who) -> bool {
    matches!(who, Who::Client | Who::Operator)
}

impl Book {
    pub(super) fn keeps(&self, image: &str) -> bool {
        let index = index_of(image).filter(|it| self.dropped.contains_key(*it));
        self.content.images.contains(image) && !self.dropped.contains_key(image) && index.is_none()
    }

    pub(super) fn is_unsigned(&self, image: &str) -> bool {
        let mut items = self.content.items.iter();
        self.content.images.contains(image)
            && !items.any(|it| it.subject == image && it.form != Form::Sbom)
    }

    fn hold(&self, item: &Item) -> Option<&Deletion> {
        self.deletions.get(item).filter(|it| it.holds)
    }
}

fn read(world: &World, site: usize) -> Content {
    let (rows, mut content) = (&world.sites[site].rows, Content::default());
    for (key, row) in rows.rows(&keys::manifests(APP), &[], usize::MAX).unwrap() {
        let name = keys::last_part(&key);
        if !row.subject.is_empty() {
            content.items.insert(Item {
                subject: row.subject,
                form: Form::Referrer,
                name,
            });
        } else if IMAGES.iter().any(|it| it.digest.as_str() == name) {
            content.images.insert(name);
        }
    }
    for (key, row) in rows.rows(&keys::tags(APP), &[], usize::MAX).unwrap() {
        let tag = keys::last_part(&key);
        let Some(DigestTag { subject, suffix }) = DigestTag::parse(&tag) else {
            content
                .tags
                .insert(tag, (row.digest, row.updated_at_unix_ms));
            continue;
        };
        let (form, names) = match suffix {
            Suffix::Sbom => (Form::Sbom, vec![row.digest]),
            _ => (Form::Listed, world.signers[&row.digest].clone()),
        };
        content.items.extend(names.into_iter().map(|name| Item {
            subject: subject.clone(),
            form,
            name,
        }));
        content.attached_tags.insert((subject, form));
    }
    content
}

fn short(digest: &str) -> String {
    match IMAGES.iter().position(|it| it.digest.as_str() == digest) {
        Some(number) => format!("image{number}"),
        None => digest
            .trim_start_matches("sha256:")
            .chars()
            .take(6)
            .collect(),
    }
}

fn describe(item: &Item) -> String {
    format!(
        "{:?} {} of {}",
        item.form,
        short(&item.name),
        short(&item.subject)
    )
}

/// Records what a command has changed, and checks that its caller was allowed to do that.
pub(super) fn observe(world: &mut World, site: usize, who: Who) {
    let (after, now_ms) = (read(world, site), world.now_ms);
    let mut book = std::mem::take(&mut world.sites[site].book);
    let before = std::mem::replace(&mut book.content, after.clone());
    let rule = match who {
        Who::Rule(rule) => Some((
            world.edges[rule].config.deletes,
            world.sites[world.edges[rule].source].book.clone(),
        )),
        _ => None,
    };
    let log = |world: &mut World, text: String| {
        world.log(format!("  {now_ms} site {site}, {who:?}: {text}"))
    };
    let mut removed = Vec::new();
    for (tag, (digest, time)) in &before.tags {
        if !after.tags.contains_key(tag) {
            removed.push((tag, *time));
            if after.tags.values().all(|it| it.0 != *digest) {
                book.dropped.insert(digest.clone(), who);
            }
        }
    }
    for image in before.images.difference(&after.images) {
        removed.push((image, 0));
        book.dropped.insert(image.clone(), who);
    }
    for (name, time) in removed {
        log(world, format!("removes {}", short(name)));
        book.removals.insert(name.clone(), (now_ms, who));
        if let Some((deletes, source)) = &rule
            && !(*deletes && source.removals.get(name).is_some_and(|it| it.0 >= time))
        {
            world.fail(
                "rule 4",
                format!("the source has not deleted {}", short(name)),
            );
        }
    }
    // What a person has deleted here, and what a rule would carry straight back to where it comes from.
    let is_passed_back = |world: &World, name: &String| {
        let Who::Rule(rule) = who else {
            return false;
        };
        let source = world.edges[rule].source;
        let passes = |it: &Edge| {
            it.is_push() && it.config.deletes && (it.source, it.target) == (site, source)
        };
        let removal = book.removals.get(name).filter(|it| is_person(it.1));
        world.edges.iter().any(passes)
            && world.rewound.is_empty()
            && removal.is_some_and(|it| world.pushed.get(name) < Some(&it.0))
    };
    let is_moved = |(tag, value): &(&String, &(String, u64))| before.tags.get(*tag) != Some(value);
    let tags = Vec::from_iter(after.tags.iter().filter(is_moved));
    let images = Vec::from_iter(after.images.difference(&before.images));
    for (tag, (digest, _)) in &tags {
        if !before.tags.contains_key(*tag)
            && book.last_values.get(*tag) == Some(digest)
            && is_passed_back(world, tag)
        {
            world.fail("no return", format!("the deleted {tag} is back"));
        }
    }
    for image in &images {
        // Any tag or index of the source brings its image.
        let is_needed = rule.iter().any(|(_, source)| {
            let index = index_of(image).filter(|it| source.content.images.contains(*it));
            index.is_some() || source.content.tags.values().any(|it| it.0 == **image)
        });
        if !is_needed && is_passed_back(world, image) {
            world.fail("no return", format!("the deleted {} is back", short(image)));
        }
    }
    if !matches!(who, Who::Rule(_)) {
        let names = tags
            .iter()
            .flat_map(|(tag, value)| [*tag, &value.0])
            .chain(images);
        world.pushed.extend(names.map(|it| (it.clone(), now_ms)));
    }
    for image in after.images.difference(&before.images) {
        log(world, format!("stores {}", short(image)));
        book.dropped.remove(image);
    }
    for (tag, (digest, _)) in &after.tags {
        if before.tags.get(tag).is_none_or(|it| it.0 != *digest) {
            log(world, format!("tags {} as {tag}", short(digest)));
        }
        book.dropped.remove(digest);
        book.last_values.insert(tag.clone(), digest.clone());
        book.ever_tagged.insert(digest.clone());
    }
    for image in IMAGES.iter().map(|it| it.digest.as_str()) {
        if !book.keeps(image) {
            let dropper = book
                .dropped
                .get(image)
                .or(index_of(image).and_then(|it| book.dropped.get(it)));
            world.ever_dropped.extend(dropper.map(|_| image.to_owned()));
            for (_, deletion) in book.deletions.iter_mut().filter(|it| it.0.subject == image) {
                deletion.began_clean_up = (deletion.began_clean_up
                    || deletion.holds && is_person(deletion.who))
                    && dropper.is_some_and(|it| is_person(*it));
                deletion.holds = false;
            }
        }
    }

    for item in before.items.difference(&after.items) {
        log(world, format!("removes {}", describe(item)));
        let is_last = !after
            .attached_tags
            .contains(&(item.subject.clone(), item.form));
        let was_copied = book.arrivals[item].0 != Who::Client;
        // Rule 2, and the replacement of an SBOM.
        if !is_last && (item.form == Form::Sbom || who == Who::Client && was_copied) {
            continue;
        }
        let holds = book.keeps(&item.subject) && who != Who::Retention;
        let deletion = Deletion {
            who,
            at_ms: now_ms,
            holds,
            is_last,
            is_omission: !is_last,
            began_clean_up: false,
        };
        book.deletions.insert(item.clone(), deletion);
        let follows_image = item.form == Form::Referrer && !after.images.contains(&item.subject);
        match &rule {
            Some((deletes, source))
                if !*deletes && !source.deletions.get(item).is_some_and(|it| it.is_omission)
                    || !follows_image && !source.deletions.contains_key(item) =>
            {
                world.fail(
                    "rule 4",
                    format!("the source has not deleted {}", describe(item)),
                );
            }
            Some((_, source)) if holds && source.hold(item).is_none() => {
                world.fail(
                    "rule 5",
                    format!("{} has left an image that stays", describe(item)),
                );
            }
            None if who == Who::Bundle => {
                world.fail("rule 2", format!("a bundle removes {}", describe(item)))
            }
            _ => {}
        }
    }
    for item in after.items.difference(&before.items) {
        log(world, format!("adds {}", describe(item)));
        let arrival = book.arrivals.entry(item.clone()).or_insert((who, 0));
        if is_person(who) {
            arrival.1 = now_ms;
        }
        match book.deletions.remove(item) {
            Some(_) if is_person(who) => drop(world.undone.insert(item.clone())),
            Some(deletion) if deletion.holds => {
                let may_be_undone = world.undone.contains(item)
                    || world.ever_dropped.contains(&item.subject)
                    || !world.rewound.is_empty();
                if is_person(deletion.who) || who == Who::Bundle || !may_be_undone {
                    world.fail("rule 3", format!("a copy has put back {}", describe(item)));
                }
            }
            _ => {}
        }
    }
    for (item, deletion) in &mut book.deletions {
        deletion.is_last &= !after
            .attached_tags
            .contains(&(item.subject.clone(), item.form));
    }
    world.sites[site].book = book;
}

pub(super) fn check_quiet(world: &mut World, reports: &[Vec<Change>]) {
    for (rule, report) in reports.iter().enumerate() {
        let edge = world.edges[rule].clone();
        let mut found = Vec::new();
        check_copies(world, &edge, report, &mut found);
        if edge.config.deletes {
            check_deletions(world, (rule, &edge), &mut found);
        }
        for change in report.iter().filter(|it| it.action == "fail") {
            found.push((
                "rule 6",
                format!("{} fails: {}", change.target, change.error),
            ));
        }
        for (violated, text) in found {
            world.fail(violated, format!("rule{rule}: {text}"));
        }
    }
}

type Found = Vec<(&'static str, String)>;

fn is_running(world: &World, site: usize, image: &str) -> bool {
    !image::users(&world.sites[site].rows, APP, image)
        .unwrap()
        .is_empty()
}

fn has_condition(world: &World, edge: &Edge, image: &str) -> bool {
    let key = format!("{} {APP}@{image}", edge.config.name);
    world.conditions.values().flatten().any(|it| *it == key)
}

fn check_copies(world: &World, edge: &Edge, report: &[Change], found: &mut Found) {
    let [source, target] = [edge.source, edge.target].map(|site| &world.sites[site].book);
    for (tag, (digest, _)) in &source.content.tags {
        let Some((copy, _)) = target.content.tags.get(tag) else {
            // In two-way replication, the deletion of the target's own tag wins against its copy.
            let remover = target.removals.get(tag).map(|it| it.1);
            let is_back = |it: &Edge| {
                it.is_push()
                    && it.config.deletes
                    && (it.source, it.target) == (edge.target, edge.source)
            };
            let has_third = world
                .edges
                .iter()
                .filter(|it| it.target == edge.source)
                .count()
                > 1;
            // So does a deletion that the source has refused, or that a third site has undone there.
            let is_deleted =
                !edge.is_push() && edge.config.deletes && remover.is_some_and(is_person)
                    || world.edges.iter().any(is_back)
                        && remover.is_some()
                        && (has_third || is_running(world, edge.source, digest));
            if !is_deleted && remover != Some(Who::Retention) {
                found.push(("rule 6", format!("the target lacks {tag}")));
            }
            continue;
        };
        let is_of_image =
            |it: &&Item| it.subject == *digest || index_of(&it.subject) == Some(digest);
        for item in source
            .content
            .items
            .iter()
            .filter(is_of_image)
            .filter(|_| copy == digest)
        {
            let has_other = item.form == Form::Sbom
                && target
                    .content
                    .attached_tags
                    .contains(&(item.subject.clone(), item.form));
            if has_other || target.content.items.contains(item) {
                continue;
            }
            let name = if item.form == Form::Referrer {
                &item.name
            } else {
                &item.subject
            };
            let is_reported = |it: &Change| it.action == "keep" && it.target.contains(&name[7..]);
            if target.hold(item).is_none() {
                found.push(("rule 1", format!("the target lacks {}", describe(item))));
            } else if !report.iter().any(is_reported) {
                found.push(("rule 3", format!("{} is left out silently", describe(item))));
            } else if target.is_unsigned(&item.subject)
                && !has_condition(world, edge, &item.subject)
            {
                found.push((
                    "rule 6",
                    format!("no condition names {}", short(&item.subject)),
                ));
            }
        }
    }
    let was_removed =
        |it: &String| source.removals.contains_key(it) || target.removals.contains_key(it);
    let selected = match edge.config.filters_tags() {
        true => &source.ever_tagged,
        false => &source.content.images,
    };
    // A tag filter finds an earlier digest only through a tag that still exists.
    let has_tags = !edge.config.filters_tags()
        || source
            .last_values
            .keys()
            .all(|it| source.content.tags.contains_key(it));
    for image in selected
        .iter()
        .filter(|it| !was_removed(it) && !index_of(it).is_some_and(was_removed))
    {
        if edge.is_push() && has_tags && !target.content.images.contains(image) {
            found.push(("every digest", format!("the target lacks {}", short(image))));
        }
    }
}

fn check_deletions(world: &World, (rule, edge): (usize, &Edge), found: &mut Found) {
    let [source, target] = [edge.source, edge.target].map(|site| &world.sites[site].book);
    for (item, deletion) in source.deletions.iter().filter(|it| is_person(it.1.who)) {
        let attached_ms = target.arrivals.get(item).map_or(0, |it| it.1);
        let row =
            roadstead_cluster::read::manifest(&world.sites[edge.target].rows, APP, &item.name);
        // A pull rule finds the target's own referrers only through the source's tags.
        let is_compared = edge.is_push()
            || item.form != Form::Referrer
            || row.unwrap().is_some_and(|it| it.is_replica)
            || source.content.tags.values().any(|it| it.0 == item.subject);
        if deletion.holds
            && is_compared
            && target.keeps(&item.subject)
            && target.content.items.contains(item)
            && attached_ms < deletion.at_ms
        {
            found.push(("rule 3", format!("the target still has {}", describe(item))));
        }
        let is_lost = target
            .hold(item)
            .is_some_and(|it| it.who == Who::Rule(rule) && it.is_last);
        if deletion.began_clean_up
            && deletion.is_last
            && !source.keeps(&item.subject)
            && is_lost
            && !target
                .content
                .attached_tags
                .contains(&(item.subject.clone(), item.form))
        {
            found.push((
                "rule 5",
                format!("the target keeps an image without {}", describe(item)),
            ));
        }
    }
    for (tag, (digest, _)) in target.content.tags.iter().filter(|_| edge.is_push()) {
        let removal = source.removals.get(tag).filter(|it| is_person(it.1));
        let is_kept = is_running(world, edge.target, digest);
        if removal.is_some_and(|it| world.pushed.get(tag) < Some(&it.0))
            && source.last_values.get(tag) == Some(digest)
            && !source.content.tags.contains_key(tag)
            && !is_kept
            && world
                .edges
                .iter()
                .filter(|it| it.target == edge.target)
                .count()
                == 1
        {
            found.push(("every deletion", format!("the target still has {tag}")));
        }
    }
    for (image, _) in source.dropped.iter().filter(|it| is_person(*it.1)) {
        let runs = |site: usize| is_running(world, site, image);
        // A rule finds the image by its deleted tag. A pull rule must have copied that.
        let is_found = |(tag, (digest, time)): (&String, &(String, u64))| {
            let row = roadstead_cluster::read::tag(&world.sites[edge.target].rows, APP, tag)
                .unwrap()
                .unwrap();
            digest == image
                && !source.content.tags.contains_key(tag)
                && source.removals.get(tag).is_some_and(|it| it.0 >= *time)
                && (edge.is_push() || row.is_replica && row.pull_rules.contains(&edge.config.name))
        };
        if runs(edge.target)
            && !runs(edge.source)
            && target.content.tags.iter().any(is_found)
            && !has_condition(world, edge, image)
        {
            found.push(("rule 5", format!("no condition names {}", short(image))));
        }
    }
}
