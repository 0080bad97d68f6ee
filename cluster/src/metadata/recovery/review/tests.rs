//! The stored sentences of a review, and what each of them withholds.

use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Member, Project};

use super::*;

fn withheld(items: &[&str]) -> Withheld {
    let items = Vec::from_iter(items.iter().map(ToString::to_string));
    Withheld::of(&items).expect("something is withheld")
}

#[test]
fn credentials_are_recognized() {
    let login = |name: &str| Item::Login(name.to_owned());
    for (text, expected) in [
        ("User nina: can log in", login("nina")),
        ("Robot shop+ci: can log in", login("robot+shop+ci")),
        ("undone: the revocation of robot old", login("robot+old")),
        (
            "undone: the possible revocation of the secret of robot a",
            login("robot+a"),
        ),
        (
            "undone: the current secret and expiry of robot a",
            login("robot+a"),
        ),
        (
            "undone: the deletion of user dev, as `disabled: true`",
            login("dev"),
        ),
        (
            "undone: the revocation of the password of user dev",
            login("dev"),
        ),
        ("undone: the disabling of user sid", login("sid")),
        (
            "undone: the identity provider's refusal of oidc:al",
            login("oidc:al"),
        ),
        (
            "undone: the binding of oidc:a of b to its OpenID Connect subject",
            login("oidc:a of b"),
        ),
        (
            "carried forward again: the current password of user gus",
            login("gus"),
        ),
        (
            "undone: the current password of user gus",
            Item::Password("gus"),
        ),
        (
            "undone: the absence of session 12 of oidc:a: b",
            Item::Credential("12"),
        ),
        (
            "undone: the revocation of personal token 34 of mia",
            Item::Credential("34"),
        ),
        (
            "personal token 34 of oidc:a: b comes back",
            Item::Credential("34"),
        ),
    ] {
        assert_eq!(parse(text), expected, "{text}");
    }
}

#[test]
fn content_and_settings_are_recognized() {
    let image = || Item::Image {
        repository: "a/b",
        digest: "sha256:1",
    };
    let block = |project| Item::Block {
        project,
        digest: "sha256:1",
    };
    for (text, expected) in [
        (
            "a/b@sha256:1 may have been purged, and comes back as a/b:v1",
            image(),
        ),
        (
            "a deleted signature of a/b@sha256:1 comes back; to withdraw the image",
            image(),
        ),
        (
            "the deleted signature a/b:sha256-2.sig@sha256:1 comes back with its image",
            image(),
        ),
        ("Project a: no longer blocks sha256:1", block(Some("a"))),
        (
            "undone: the block of sha256:1 in the global policy",
            block(None),
        ),
        (
            "undone: the newer scan verdicts of 2 images",
            Item::Verdicts,
        ),
        (
            "undone: the current secrets of Upstream hub",
            Item::Exchange(Kind::Upstream, "hub"),
        ),
        (
            "in-use source prod: robot+prod can report",
            Item::Source("prod"),
        ),
        (
            "the repositories of project a/b: visibility public",
            Item::NestedProject("a/b"),
        ),
        ("sessions of mia come back", Item::Note),
        (
            "undone: the later user nina, as `disabled: true`",
            Item::Note,
        ),
        (
            "undone: robot prod, which reports images in use",
            Item::Note,
        ),
        (
            "undone: in-use source prod with its last report",
            Item::Note,
        ),
        (
            "and 3 more, which the restore has printed",
            Item::Everything,
        ),
        ("Project a: something new", Item::Everything),
    ] {
        assert_eq!(parse(text), expected, "{text}");
    }
}

#[test]
fn a_lost_rule_concerns_only_its_repositories() {
    let withheld = withheld(&[
        "Project a: the latest `vulnerabilities` rule for  no longer applies",
        "the global policy: signer ci for me for b/x, c/**",
        "the global policy: the latest `immutability` rule for d/** no longer applies",
    ]);
    let names = ["a/x", "ab/x", "b/x", "b/y", "c/x", "d/x"];
    assert_eq!(
        names.map(|name| withheld.has_pulls(name)),
        [true, false, true, false, true, false]
    );
    assert_eq!(
        names.map(|name| withheld.has_tags(name)),
        [false, false, false, false, false, true]
    );
    assert!(!withheld.has_access());
}

#[test]
fn members_and_visibility_get_their_latest_values() {
    let member = |user: &str, role: ProjectRole| Member {
        user: user.to_owned(),
        role: role.into(),
        ..Member::default()
    };
    let project = |visibility: Visibility, members| {
        Spec::Project(Project {
            visibility: visibility.into(),
            members,
            ..Project::default()
        })
    };
    let withheld = withheld(&[
        "Project a: visibility public instead of internal",
        "Project a: visibility internal",
        "Project a: member oidc:x as y as owner",
        "Project a: member mia as owner instead of guest",
        "Project a: member sid as owner",
        "Project a: group olga as owner",
    ]);
    let (guest, owner) = (ProjectRole::Guest, ProjectRole::Owner);
    let kept = [member("sid", guest), member("olga", owner)];
    let listed = [member("oidc:x as y", owner), member("mia", owner)];
    let mut spec = project(Visibility::Public, [&listed[..], &kept].concat());
    withheld.narrow("a", &mut spec);
    let expected = [&[member("mia", guest)][..], &kept].concat();
    assert_eq!(spec, project(Visibility::Private, expected));
}

#[test]
fn only_omitted_access_withholds_everything() {
    let items = [
        "a@sha256:1 loses a signature. Other",
        "z@sha256:1 may have been purged, and",
        "User z: can log in",
    ];
    let items = BTreeSet::from(items.map(str::to_owned));
    for (limit, is_everything) in [(3, false), (2, false), (1, true)] {
        let withheld = Withheld::of(&shorten(&items, limit)).unwrap();
        assert!(withheld.has_login("z"));
        assert_eq!(withheld.is_everything(), is_everything, "{limit}");
    }
}
