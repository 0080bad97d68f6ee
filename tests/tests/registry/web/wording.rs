//! Pages mark what is wrong, and show durations and errors in words.

use roadstead_tests::cli::run_cli;
use roadstead_tests::visitor::text;
use serde_json::json;

use super::fixture::{apply_policy, page, user};
use super::teams::{edit, put, sign_in, start};

#[test]
fn a_member_without_an_account_is_marked_until_it_has_one() {
    let registry = start();
    let admin = user(&registry, "admin");
    let members = json!({ "members": ["reader", "dana"] });
    put(&admin, "groups/crew", &members).expect(201);
    let members = json!([
        { "user": "owner", "role": "owner" },
        { "user": "dana", "role": "guest" },
        { "user": "oidc:erin", "role": "guest" },
        { "group": "crew", "role": "guest" },
        { "group": "reader", "role": "guest" },
        { "group": "oidc:developers", "role": "guest" },
    ]);
    put(&admin, "projects/shop", &json!({ "members": members })).expect(201);
    let marked = || {
        let html = page(&user(&registry, "owner"), "/ui/p/shop?tab=members");
        let rows = html.split("<div class=\"line\"><strong>").skip(1);
        let rows =
            rows.filter(|row| row.contains("No such account") || row.contains("No account yet"));
        let mut names = Vec::from_iter(rows.filter_map(|row| row.split('<').next()));
        names.sort_unstable();
        names.join(" ")
    };
    let marks_in_groups = || {
        page(&admin, "/ui/admin/groups")
            .matches("No such account")
            .count()
    };
    assert_eq!(
        (marked().as_str(), marks_in_groups()),
        ("dana oidc:erin reader", 1)
    );
    put(&admin, "users/dana", &json!({ "password": "her password" })).expect(201);
    assert_eq!(
        (marked().as_str(), marks_in_groups()),
        ("oidc:erin reader", 0)
    );

    let fields = [("action", "add"), ("name", "a*"), ("role", "guest")];
    let refusal = edit(
        &mut sign_in(&registry, "owner"),
        "/ui/p/shop?tab=members",
        &fields,
    );
    let refusal = text(&refusal);
    assert!(
        refusal.contains("cannot be a member") && !refusal.contains("members["),
        "{refusal}"
    );
}

#[test]
fn durations_are_words() {
    let registry = start();
    let admin = user(&registry, "admin");
    let digest = admin
        .repository("team/app")
        .push_image("1", 1)
        .manifest
        .digest();
    run_cli(&registry, &["robot", "create", "ci", "--grant", "a:pull"]).expect_exit(0);
    put(&admin, "projects/shop", &json!({})).expect(201);
    run_cli(
        &registry,
        &["robot", "create", "shop+ci", "--grant", "shop/**:pull"],
    )
    .expect_exit(0);
    let log = page(&admin, "/ui/admin/audit");
    assert!(log.contains("90 days") && !log.contains("7776000"), "{log}");
    let question = page(&admin, &format!("/ui/delete/team/app@{digest}"));
    assert!(question.contains("UTC (2 days 1 hour)"), "{question}");

    apply_policy(
        &registry,
        "retention: [{repositories: [a], keep: {pushedwithin: 30d, pulledwithin: 36h}}]",
    );
    let rules = page(&admin, "/ui/admin/policy");
    assert!(rules.contains("within 30 days") && rules.contains("within 1 day 12 hours"));
    let form = page(&admin, "/ui/admin/policy?rule=retention&index=0");
    assert!(form.contains("value=\"30d\"") && form.contains("value=\"36h\""));
}
