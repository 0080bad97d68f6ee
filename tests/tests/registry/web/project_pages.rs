//! The forms of the project, user and group pages.

use roadstead_tests::receiver::Receiver;
use serde_json::json;

use super::fixture::{api, attribute, basic, column, text, user};
use super::teams::{call, edit, put, sign_in, start, version};

const MEMBERS: &str = "/ui/p/shop?tab=members";
const POLICY: &str = "/ui/p/shop?tab=policy";
const SETTINGS: &str = "/ui/p/shop?tab=settings";

#[test]
fn each_role_gets_its_tabs_and_no_others() {
    let registry = start();
    let (admin, mut member) = (user(&registry, "admin"), sign_in(&registry, "reader"));
    let tabs = [
        "members", "policy", "robots", "webhooks", "audit", "settings",
    ];
    for (role, count) in [
        ("guest", 2),
        ("developer", 2),
        ("maintainer", 2),
        ("owner", 6),
    ] {
        let members = json!({ "members": [{ "user": "reader", "role": role }] });
        assert!(put(&admin, "projects/shop", &members).status < 300);
        let overview = text(&member.get("/ui/p/shop").expect(200));
        for (index, tab) in tabs.iter().enumerate() {
            assert_eq!(
                overview.contains(&format!("?tab={tab}")),
                index < count,
                "{role} {tab}"
            );
            let status = if index < count { 200 } else { 403 };
            member.get(&format!("/ui/p/shop?tab={tab}")).expect(status);
        }
        let policy = "immutability: [{repositories: [shop/**], tags: [v*]}]";
        let is_maintainer = matches!(role, "maintainer" | "owner");
        edit(&mut member, POLICY, &[("policy", policy)]).expect(if is_maintainer {
            303
        } else {
            403
        });
        let version = api(&admin, "projects/shop")["version"].to_string();
        let fields = [
            ("action", "add"),
            ("name", "owner"),
            ("role", "owner"),
            ("version", &version),
        ];
        member
            .submit(MEMBERS, &fields)
            .expect(if role == "owner" { 303 } else { 403 });
    }
}

#[test]
fn an_outdated_form_changes_nothing() {
    let registry = start();
    let (owner, mut visitor) = (user(&registry, "owner"), sign_in(&registry, "owner"));
    let fields = [("name", "shop"), ("visibility", "private")];
    visitor.submit("/ui/projects", &fields).expect(303);
    visitor.submit("/ui/projects", &fields).expect(412);
    let old = version(&visitor.get(MEMBERS));
    let typo = [("action", "add"), ("name", "<i>raeder"), ("role", "guest")];
    let warned = text(&edit(&mut visitor, MEMBERS, &typo).expect(200));
    assert!(warned.contains("no local user") && !warned.contains("<i>"));

    let before = api(&owner, "projects/shop");
    for (path, fields) in [
        (MEMBERS, [("action", "remove"), ("index", "1")]),
        (SETTINGS, [("visibility", "public"), ("description", "")]),
        (
            POLICY,
            [
                ("policy", "quotas: [{prefix: shop/a, size: 1MiB}]"),
                ("action", ""),
            ],
        ),
    ] {
        visitor
            .submit(path, &[&fields[..], &[("version", &old)]].concat())
            .expect(412);
    }
    edit(
        &mut visitor,
        MEMBERS,
        &[("action", "remove"), ("index", "0")],
    )
    .expect(409);
    let invalid = edit(&mut visitor, POLICY, &[("policy", "\r\nretention: 7")]).expect(400);
    assert!(text(&invalid).contains("olicy:2:") && text(&invalid).contains("retention: 7"));
    edit(
        &mut visitor,
        SETTINGS,
        &[("visibility", "private"), ("quota", "9TiB")],
    )
    .expect(403);
    assert_eq!(api(&owner, "projects/shop"), before);

    edit(&mut visitor, SETTINGS, &[("visibility", "public")]).expect(303);
    let after = api(&owner, "projects/shop");
    assert_eq!(
        (&after["quota"], &after["members"]),
        (&before["quota"], &before["members"])
    );
    registry.client().get("/ui/p/shop").expect(200);
    registry.client().get(MEMBERS).expect(303);
}

#[test]
fn robots_and_webhooks_end_with_their_project() {
    let (registry, receiver) = (start(), Receiver::start(200));
    let (owner, mut visitor) = (user(&registry, "owner"), sign_in(&registry, "owner"));
    put(&owner, "projects/shop/eu", &json!({})).expect(201);
    let (robots, webhooks) = ("/ui/p/shop/eu?tab=robots", "/ui/p/shop/eu?tab=webhooks");
    let robot = |patterns| {
        [
            ("name", "ci"),
            ("actions", "pull"),
            ("days", "1"),
            ("repositories", patterns),
        ]
    };
    visitor.submit(robots, &robot("shop/**")).expect(400);
    visitor.submit(robots, &robot("shop/eu/**")).expect(200);
    let rotate = format!("{robots}&rotate=ci");
    let rotated = visitor
        .submit(&rotate, &[("confirm", "shop/eu+ci")])
        .expect(200);
    let html = text(&rotated);
    let secret = attribute(html.split_once("Secret</dt>").unwrap().1, "data-copy=\"");
    let ci = basic(&registry, "robot+shop/eu+ci", secret);
    ci.get("/v2/").expect(200);
    assert!(!text(&visitor.get(robots)).contains(secret));
    let admin_page = "/ui/admin/robots/shop/eu+ci/rotate";
    sign_in(&registry, "admin").get(admin_page).expect(200);

    let url = receiver.url();
    let fields = [
        ("action", "create"),
        ("name", "deploy"),
        ("url", &url),
        ("actions", "push, delete"),
    ];
    visitor.submit(webhooks, &fields).expect(303);
    visitor
        .submit(webhooks, &[("action", "test"), ("webhook", "deploy")])
        .expect(303);
    assert_eq!(receiver.deliveries().len(), 1);
    edit(
        &mut visitor,
        webhooks,
        &[("action", "disable"), ("webhook", "deploy")],
    )
    .expect(303);
    assert_eq!(api(&owner, "webhooks/shop/eu+deploy")["disabled"], true);
    assert!(text(&visitor.get(webhooks).expect(200)).contains("Disabled"));

    let delete = "/ui/p/shop/eu?tab=settings&delete=true";
    assert!(text(&visitor.get(delete).expect(200)).contains("Robot shop/eu+ci is deleted"));
    visitor.submit(delete, &[("confirm", "shop")]).expect(400);
    ci.get("/v2/").expect(200);
    visitor
        .submit(delete, &[("confirm", "shop/eu")])
        .expect(303);
    ci.get("/v2/").expect(401);
}

#[test]
fn an_administrator_manages_users_and_groups() {
    let registry = start();
    let (admin, mut visitor) = (user(&registry, "admin"), sign_in(&registry, "admin"));
    let (users, dana) = ("/ui/admin/users", "/ui/admin/users?edit=dana");
    let status = |password| basic(&registry, "dana", password).get("/v2/").status;
    let short = edit(
        &mut visitor,
        users,
        &[("name", "dana"), ("password", "2short")],
    )
    .expect(400);
    assert!(!text(&short).contains("2short"));
    edit(
        &mut visitor,
        users,
        &[("name", "dana"), ("password", " first password")],
    )
    .expect(303);
    edit(
        &mut visitor,
        users,
        &[("name", "dana"), ("password", "taken over")],
    )
    .expect(412);
    edit(
        &mut visitor,
        dana,
        &[("description", "Dana"), ("password", "")],
    )
    .expect(303);
    assert_eq!(status(" first password"), 200);
    edit(&mut visitor, dana, &[("password", "second password")]).expect(303);
    assert_eq!(
        [status("second password"), status(" first password")],
        [200, 401]
    );
    edit(&mut visitor, dana, &[("state", "disabled")]).expect(303);
    assert_eq!(status("second password"), 401);

    let fields = [("name", "devs"), ("members", "reader\r\n\r\ndana\r\n")];
    edit(&mut visitor, "/ui/admin/groups", &fields).expect(303);
    let delete = "/ui/admin/users?delete=dana";
    assert!(text(&visitor.get(delete).expect(200)).contains("Group devs is updated"));
    visitor.submit(delete, &[("confirm", "dana")]).expect(303);
    assert_eq!(
        column(&api(&admin, "groups")["items"], "members"),
        json!([["reader"]])
    );
}

#[test]
fn an_owner_sees_who_purged_or_described_a_repository() {
    let registry = start();
    let owner = user(&registry, "owner");
    put(&owner, "projects/shop", &json!({})).expect(201);
    owner.repository("shop/app").push_image("1", 1);
    put(
        &owner,
        "description?repository=shop/app",
        &json!({ "text": "text" }),
    )
    .expect(200);
    call(&owner, "DELETE", "image?repository=shop/app&reference=1").expect(200);
    let (purge, fields) = ("/ui/trash/purge/shop/app:1", [("confirm", "shop/app:1")]);
    sign_in(&registry, "admin")
        .submit(purge, &fields)
        .expect(200);

    let audit = api(&owner, "project-audit?project=shop");
    let entries = audit["items"].as_array().unwrap();
    for (action, user) in [
        ("admin.PurgeContent", "admin"),
        ("admin.ChangeDescription", "owner"),
    ] {
        let entry = entries
            .iter()
            .find(|it| it["action"] == action)
            .expect(action);
        assert_eq!(entry["user"], user);
        assert_eq!(entry["repository"], "shop/app");
    }
}
