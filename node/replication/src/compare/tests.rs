use roadstead_config::resources::settings;
use roadstead_proto::Algorithm;
use roadstead_remote::sites::listing::{Deletion, Details, Listing};
use serde_json::{Value, json};

use super::*;

fn digest(name: &str) -> Digest {
    Algorithm::Sha256.digest(name.as_bytes())
}

/// `tag=image` is a tag, and anything else a manifest.
fn parse(name: &str) -> (Reference, Digest) {
    match name.split_once('=') {
        Some((tag, image)) => (tag.parse().unwrap(), digest(image)),
        None => (Reference::Digest(digest(name)), digest(name)),
    }
}

struct Site(Listing);

fn site(id: &str) -> Site {
    let mut listing = Listing {
        exists: true,
        ..Listing::default()
    };
    listing.registry.id = id.to_owned();
    Site(listing)
}

impl Site {
    fn with(mut self, name: &str, time: u64, change: impl Fn(&mut Entry)) -> Self {
        let (name, digest) = parse(name);
        let mut entry = Entry {
            digest: digest.clone(),
            time: Some(time),
            is_copy: Some(true),
            details: Details::default(),
        };
        self.0
            .entries
            .insert(Reference::Digest(digest), entry.clone());
        change(&mut entry);
        self.0.entries.insert(name, entry);
        self
    }

    fn has(self, name: &str, time: u64) -> Self {
        self.with(name, time, |_| ())
    }

    fn deleted(mut self, name: &str, time: u64, change: impl Fn(&mut Deletion)) -> Self {
        let (name, digest) = parse(name);
        let mut deletion = Deletion {
            digests: vec![digest],
            time,
            by: Deleter::Client,
            origin: String::new(),
            subject: None,
            was_copy: true,
            passed_to: BTreeSet::new(),
            sequence: 2,
        };
        change(&mut deletion);
        self.0.deletions.insert(name, deletion);
        self
    }
}

fn passed_to(peer: &'static str) -> impl Fn(&mut Deletion) {
    move |it| it.passed_to.extend([peer.to_owned()])
}

/// Returns the actions of a rule from east to west that has begun after the first event.
fn actions(direction: &str, mut keys: Value, east: Site, west: Site) -> Vec<String> {
    (keys["direction"], keys["url"]) = (json!(direction), json!("https://example.com"));
    keys["repositories"] = json!(["app"]);
    let terms = Terms {
        rule: &settings::rule("rule", &keys.to_string()).unwrap(),
        forwarding: Forwarding {
            after: 1,
            peer: "west".to_owned(),
            ..Forwarding::default()
        },
        earlier: [digest("earlier")].into(),
        has_copied_policy: false,
        is_requested: false,
        focus: &Focus::new(),
        round: 0,
        untagged_since: 0,
    };
    let short = |name: &Reference| {
        let mut names = ["a", "b", "sbom", "earlier"].into_iter();
        names
            .find(|it| parse(it).0 == *name)
            .map_or(name.to_string(), str::to_owned)
    };
    let describe = |action: &Action| match action {
        Action::Leave(..) => None,
        Action::Copy(work) => Some(format!("{:?} {}", work.step, short(&work.name))),
        Action::Withhold(name) => Some(format!("Withhold {}", short(name))),
        Action::Keep(name, _) => Some(format!("Keep {}", short(name))),
        Action::Delete(item) => Some(format!("Delete {}", short(&item.name))),
        Action::ReportPull(tag) => Some(format!("ReportPull {tag}")),
    };
    let listed = Listed::new(east.0, west.0, &terms.rule.platforms);
    let actions = compare(&listed, &terms);
    actions.iter().filter_map(describe).collect()
}

fn push(east: Site, west: Site) -> Vec<String> {
    actions("push", json!({ "delete": true }), east, west)
}

const NOTHING: [&str; 0] = [];

#[test]
fn the_later_push_gets_the_tag_and_the_other_digest_still_arrives() {
    let east = || site("east").has("v1=a", 5);
    assert_eq!(push(east(), site("west")), ["Tag v1"]);
    assert_eq!(push(east(), site("west").has("v1=a", 5)), NOTHING);
    assert_eq!(push(east(), site("west").has("v1=b", 4)), ["Tag v1"]);
    assert_eq!(
        push(east(), site("west").has("v1=b", 6)),
        ["LosingImage v1"]
    );
    assert_eq!(
        actions("pull", json!({}), east(), site("west").has("v1=b", 6)),
        ["Keep v1"]
    );
    assert_eq!(
        actions(
            "push",
            json!({ "force": true }),
            east(),
            site("west").has("v1=b", 6)
        ),
        ["Tag v1"]
    );
}

#[test]
fn every_kind_of_manifest_is_selected() {
    let attached = |it: &mut Entry| it.details.subject = Some(digest("a"));
    let west = || site("west").has("v1=a", 1);
    assert_eq!(
        push(
            site("east").has("v1=a", 1).with("sbom", 2, attached),
            west()
        ),
        ["Image v1"]
    );
    assert_eq!(
        push(site("east").with("sbom", 2, attached), site("west")),
        ["Image sbom"]
    );
    let east = || site("east").has("v1=a", 1).has("b", 1).has("earlier", 1);
    assert_eq!(push(east(), west()).len(), 2);
    assert_eq!(
        actions("push", json!({ "tags": ["v*"] }), east(), west()),
        ["Image earlier"]
    );
    assert_eq!(actions("pull", json!({}), east(), west()), NOTHING);
}

#[test]
fn a_deletion_that_travels_back_is_not_undone() {
    for (name, short, copy) in [("v1=a", "v1", "Tag v1"), ("a", "a", "Image a")] {
        let east = |time| site("east").has(name, time);
        let west = |peer| site("west").deleted(name, 5, passed_to(peer));
        for peer in ["east", ""] {
            assert_eq!(push(east(5), west(peer)), [format!("Withhold {short}")]);
            assert_eq!(push(east(6), west(peer)), [copy]);
        }
        // A backup is refilled.
        assert_eq!(push(east(5), west("north")), [copy]);
    }
    let west = site("west")
        .has("v1=b", 4)
        .deleted("a", 5, passed_to("east"));
    assert_eq!(push(site("east").has("v1=a", 1), west), ["Keep v1"]);
}

#[test]
fn only_a_recorded_deletion_of_the_same_push_removes_anything() {
    let east = |change: fn(&mut Deletion)| site("east").deleted("v1=a", 5, change);
    let west = || site("west").has("v1=a", 5);
    assert_eq!(push(east(|_| ()), west()), ["Delete v1"]);
    assert_eq!(push(site("east"), west()), NOTHING);
    assert_eq!(actions("push", json!({}), east(|_| ()), west()), NOTHING);
    assert_eq!(push(east(|it| it.sequence = 1), west()), NOTHING);
    assert_eq!(push(east(|it| it.time = 4), west()), ["Keep v1"]);
    assert_eq!(push(east(|_| ()), site("west").has("v1=b", 1)), ["Keep v1"]);
    let refilled = site("west").with("v1=a", 1, |it| it.details.undone = Some(5));
    assert_eq!(push(east(|_| ()), refilled), ["Keep v1"]);
}

#[test]
fn a_deletion_travels_on_but_never_back() {
    for (origin, expected) in [("north", &["Delete v1"][..]), ("west", &[]), ("", &[])] {
        let east = site("east").deleted("v1=a", 5, |it| {
            (it.by, it.origin) = (Deleter::Rule, origin.to_owned())
        });
        assert_eq!(push(east, site("west").has("v1=a", 1)), expected);
    }
}

#[test]
fn expiry_removes_only_copies_and_is_not_undone() {
    let expired = |id| site(id).deleted("a", 5, |it| it.by = Deleter::Expiry);
    assert_eq!(
        push(expired("east"), site("west").has("a", 1)),
        ["Delete a"]
    );
    assert_eq!(
        push(
            expired("east"),
            site("west").with("a", 1, |it| it.is_copy = Some(false))
        ),
        NOTHING
    );
    assert_eq!(
        push(site("east").has("a", 1), expired("west")),
        ["Withhold a"]
    );
}

#[test]
fn a_pull_rule_deletes_only_its_own_copies() {
    let pull = |east, change: fn(&mut Entry)| {
        actions(
            "pull",
            json!({ "delete": true }),
            east,
            site("west").with("v1=a", 1, change),
        )
    };
    let east = || site("east").deleted("v1=a", 5, |_| ());
    assert_eq!(pull(east(), |_| ()), ["Delete v1"]);
    assert_eq!(pull(site("east"), |_| ()), ["Keep v1"]);
    assert_eq!(pull(east(), |it| it.is_copy = Some(false)), NOTHING);
    assert_eq!(
        pull(east(), |it| it.details.pull_rules =
            Some(vec!["other".to_owned()])),
        NOTHING
    );
}

#[test]
fn a_deleted_digest_goes_in_the_pass_that_moves_its_tag() {
    for direction in ["push", "pull"] {
        let east = site("east").has("v1=b", 6).deleted("a", 5, |_| ());
        let found = actions(
            direction,
            json!({ "delete": true }),
            east,
            site("west").has("v1=a", 1),
        );
        assert_eq!(found, ["Tag v1", "Delete a"]);
    }
}

#[test]
fn retention_of_a_copy_spares_the_original() {
    for (was_copy, expected) in [(true, &[][..]), (false, &["Delete v1"])] {
        let east = site("east").deleted("v1=a", 5, |it| {
            (it.by, it.was_copy) = (Deleter::Retention, was_copy)
        });
        assert_eq!(
            push(
                east,
                site("west").with("v1=a", 1, |it| it.is_copy = Some(false))
            ),
            expected
        );
    }
}

/// A site with the index `a`, whose only child is `b`.
fn with_index(site: Site, omitted_as: Option<&str>) -> Site {
    site.has("v1=a", 1).with("a", 1, |it| {
        it.details.children = vec![digest("b")];
        let omitted = omitted_as.map(|name| (digest("b").to_string(), [name.to_owned()].into()));
        it.details.omitted.extend(omitted);
    })
}

#[test]
fn an_omitted_platform_is_a_difference_only_if_the_rule_selects_it() {
    let alias = format!("sha256-{}=b", digest("b").hex());
    let signature = format!("sha256-{}.sig=sbom", digest("b").hex());
    let full = || {
        with_index(site("east"), None)
            .has("b", 1)
            .has(&signature, 1)
    };
    let sparse = || with_index(site("west"), Some("linux/arm64"));
    let only = |platform: &str| json!({ "platforms": [platform], "delete": true });
    for direction in ["push", "pull"] {
        let run = |keys, east, west| actions(direction, keys, east, west);
        assert_eq!(
            run(only("linux/amd64"), full().has(&alias, 1), sparse()),
            [""; 0]
        );
        assert_eq!(run(only("linux/arm64"), full(), sparse()), ["Image v1"]);
        assert_eq!(run(json!({}), full(), sparse()), ["Image v1"]);
        // The target has lost the manifest.
        let lost = with_index(site("west"), None);
        assert_eq!(run(only("linux/amd64"), full(), lost), ["Image v1"]);
    }
}

#[test]
fn a_source_that_omits_a_platform_deletes_nothing() {
    for direction in ["push", "pull"] {
        let sparse = with_index(site("east"), Some("linux/arm64"));
        let full = with_index(site("west"), None).has("b", 1);
        let keys = json!({ "delete": true, "force": true });
        assert_eq!(actions(direction, keys, sparse, full), [""; 0]);
    }
}

#[test]
fn a_wider_filter_visits_every_image_of_a_source_without_listings() {
    let (mut east, mut west) = (site(""), with_index(site("west"), Some("linux/arm64")));
    // These take the share of the tags that is visited anyway.
    for tag in ["1=sbom", "2=sbom", "3=sbom", "v1=a"] {
        east = east.with(tag, 1, |it| it.is_copy = None);
        west.0
            .entries
            .insert(parse(tag).0, east.0.entries[&parse(tag).0].clone());
    }
    let tags = |keys| {
        let copy = |it: &Site| Site(serde_json::from_value(json!(it.0)).unwrap());
        let mut east = copy(&east);
        east.0
            .entries
            .retain(|name, _| matches!(name, Reference::Tag(_)));
        actions("pull", keys, east, copy(&west))
    };
    assert_eq!(tags(json!({ "platforms": ["linux/amd64"] })), ["Image 1"]);
    assert_eq!(tags(json!({})), ["Image 1", "Image v1"]);
}
