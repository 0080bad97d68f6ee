//! The overview, freeing space, explaining a denial, and the lists of accounts and events.

use roadstead_tests::fixture::{self, CONFIG, LAYER, descriptor, random};
use roadstead_tests::visitor::{Visitor, attribute, text};
use roadstead_tests::{Response, Setup};
use serde_json::json;

use super::fixture::{apply_policy, user, with_rules, with_users};
use super::teams::{put, sign_in, start};
use crate::access::projects::fixture::{admin, admin_json};
use crate::exchange::mirror::scenario::eventually;
use crate::policy::scanning::scenario::{Lab, push, settled};

const FREE: &str = "/ui/admin/storage/free";

fn page(visitor: &mut Visitor, path: &str) -> String {
    text(&visitor.get(path).expect(200)).to_owned()
}

fn destroy(visitor: &mut Visitor, preview: &Response, hours: &str, word: &str) -> Response {
    let previewed = attribute(preview, "name=\"previewed\" value");
    let fields = [
        ("hours", hours),
        ("previewed", &previewed),
        ("action", "destroy"),
        ("confirm", word),
    ];
    visitor.submit(FREE, &fields)
}

#[track_caller]
fn assert_shows(page: &str, words: &[&str]) {
    for text in words {
        assert!(page.contains(text), "{text}: {page}");
    }
}

#[test]
fn the_storage_bar_counts_each_blob_once_and_freeing_needs_a_confirmation() {
    let registry = start();
    let (client, mut visitor) = (user(&registry, "admin"), sign_in(&registry, "admin"));
    let base = random(1, 100 << 10);
    let push = |name: &str, tag: &str, kib: usize| {
        let (repository, config) = (client.repository(name), random(kib as u64, kib << 10));
        repository.push_blob(&base);
        repository.push_blob(&config);
        let manifest = fixture::image(&descriptor(CONFIG, &config), &[descriptor(LAYER, &base)]);
        repository.put_manifest(tag, &manifest).expect(201);
        manifest
    };
    let untagged = push("shop/app", "latest", 20);
    push("shop/app", "latest", 3);
    push("shop-eu", "moved", 7);
    push("shop-eu", "moved", 3);
    push("other/app", "kept", 7);
    push("other/app", "deleted", 40);
    admin(&registry, "image delete other/app:deleted --yes").expect_exit(0);
    for path in ["/ui/admin", "/ui/admin/storage"] {
        let shares = [
            "Live</dt><dd>110.00 KiB",
            "Untagged</dt><dd>20.00 KiB",
            "In the trash</dt><dd>40.00 KiB",
        ];
        assert_shows(&page(&mut visitor, path), &shares);
    }
    let storage = page(&mut visitor, "/ui/admin/storage");
    assert_shows(
        &storage,
        &[
            ">shop</a>",
            "123.00 KiB",
            ">shop-eu</a>",
            ">other</a>",
            "170.00 KiB",
        ],
    );
    eventually("there is a restore point", || {
        page(&mut visitor, "/ui/admin").contains("Any moment from")
    });

    let preview = visitor.submit(FREE, &[("hours", "0")]).expect(200);
    assert_shows(text(&preview), &["will be freed", "1 tag and 1 manifest"]);
    destroy(&mut visitor, &preview, "0", "yes").expect(400);
    destroy(
        &mut sign_in(&registry, "operator"),
        &preview,
        "0",
        "destroy",
    )
    .expect(403);
    destroy(&mut visitor, &preview, "168", "destroy").expect(412);
    admin(&registry, "image delete other/app:kept --yes").expect_exit(0);
    let preview = destroy(&mut visitor, &preview, "0", "destroy").expect(412);
    assert_shows(
        &page(&mut visitor, "/ui/trash"),
        &["app:deleted", "app:kept"],
    );
    let freed = destroy(&mut visitor, &preview, "0", "destroy").expect(200);
    assert_shows(text(&freed), &["Destroyed 2 tags"]);
    assert_shows(&page(&mut visitor, "/ui/admin"), &["Space was freed early"]);
    client
        .repository("shop/app")
        .get_manifest(untagged.digest())
        .expect(200);
}

#[test]
fn a_denial_is_explained_as_the_registry_decides_it() {
    let registry = start();
    let (client, owner) = (user(&registry, "admin"), user(&registry, "owner"));
    let members =
        json!([{ "user": "reader", "role": "guest" }, { "user": "cleaner", "role": "guest" }]);
    put(&owner, "projects/shop", &json!({ "members": members })).expect(201);
    let app = client.repository("shop/app");
    app.push_image("1", 1);
    client.repository("shop/new").push_image("latest", 2);
    client.repository("secret/app").push_image("1", 3);
    apply_policy(
        &registry,
        "minimumage: [{repositories: [shop/new], age: 72h, exempt: [cleaner]}]",
    );
    let (mut viewer, mut visitor) = (sign_in(&registry, "viewer"), sign_in(&registry, "owner"));
    for (account, name, tag, words) in [
        (
            "reader",
            "shop/app",
            "1",
            ["Allowed", "gives the guest role to user reader"],
        ),
        (
            "operator",
            "shop/app",
            "1",
            ["has no access", "has no such member"],
        ),
        ("reader", "shop/app", "2", ["does not exist", "shop/app:2"]),
        (
            "reader",
            "shop/new",
            "latest",
            ["Denied by the policy", "<code>minimumage</code>"],
        ),
        (
            "cleaner",
            "shop/new",
            "latest",
            ["Allowed", "No rule stops"],
        ),
    ] {
        let pulled = user(&registry, account).repository(name).get_manifest(tag);
        assert_eq!(pulled.status == 200, words[0] == "Allowed");
        let query = format!("account={account}&image=localhost:5000/{name}:{tag}");
        assert_shows(
            &page(&mut viewer, &format!("/ui/admin/access?{query}")),
            &words,
        );
        assert_shows(
            &page(&mut visitor, &format!("/ui/p/shop?tab=access&{query}")),
            &words,
        );
    }
    apply_policy(
        &registry,
        "immutability: [{repositories: [shop/app], tags: ['*']}]",
    );
    for (tag, verdict) in [
        ("1", "The tag is immutable"),
        ("2", "The account has access"),
    ] {
        let path = format!("/ui/admin/access?account=owner&action=push&image=shop/app:{tag}");
        assert_shows(&page(&mut viewer, &path), &[verdict]);
    }
    let typo = page(
        &mut viewer,
        "/ui/admin/access?account=raeder&image=shop/app",
    );
    assert_shows(&typo, &["No local user is named <code>raeder</code>"]);
    visitor
        .get("/ui/p/shop?tab=access&account=admin&image=secret/app:1")
        .expect(403);
    sign_in(&registry, "reader")
        .get("/ui/p/shop?tab=access")
        .expect(403);
}

#[test]
fn an_administrator_sees_an_error_on_every_page() {
    let registry = with_rules(Setup::default());
    let client = user(&registry, "admin");
    client.repository("team/app").push_image("1", 1);
    let mut visitor = sign_in(&registry, "admin");
    // The disk is that of the test machine, and may be nearly full.
    let has_full_disk = admin(&registry, "doctor").stdout.contains("error    disks");
    let (before, after) = match has_full_disk {
        true => ("See all", "2 errors"),
        false => ("needs attention", "1 error"),
    };
    assert!(!page(&mut visitor, "/ui/").contains(before));
    std::fs::remove_file(&registry.digests()[0].0).unwrap();
    admin(&registry, "verify");
    eventually("the error is shown", || {
        page(&mut visitor, "/ui/r/team/app").contains(before)
    });
    let overview = page(&mut visitor, "/ui/admin");
    assert_shows(&overview, &[after, "Integrity</cite> in the manual"]);
    assert!(!overview.contains('`'));
    assert!(!page(&mut sign_in(&registry, "owner"), "/ui/").contains("needs attention"));
}

#[test]
fn lists_show_roles_login_names_and_the_tag_that_is_immutable() {
    let registry = start();
    let (client, mut visitor) = (user(&registry, "admin"), sign_in(&registry, "admin"));
    put(&user(&registry, "owner"), "projects/shop", &json!({})).expect(201);
    let users = page(&mut visitor, "/ui/admin/users");
    assert_shows(&users, &["shop: owner"]);
    assert_eq!(users.matches("Administrator</span>").count(), 1);
    admin(&registry, "robot create shop+ci --grant shop/**:pull").expect_exit(0);
    assert_shows(
        &page(&mut visitor, "/ui/admin/robots"),
        &["<strong>robot+shop+ci</strong>"],
    );

    let app = client.repository("shop/app");
    let image = app.push_image("v1", 1);
    app.put_manifest("latest", &image.manifest).expect(201);
    apply_policy(
        &registry,
        "immutability: [{repositories: [shop/**], tags: [v*]}]",
    );
    for order in ["asc", "desc"] {
        let tags = page(
            &mut visitor,
            &format!("/ui/r/shop/app?sort=version&order={order}"),
        );
        let (before, _) = tags.split_once("Immutable").expect("a badge");
        assert!(before.rfind(">v1") > before.rfind(">latest"), "{tags}");
    }
}

#[test]
fn the_audit_page_hides_the_scanner_and_the_search_finds_a_cve() {
    let lab = Lab::new();
    let open = "rules:
- {repositories: ['**'], actions: [push], anonymous: true}
- {repositories: ['**'], actions: [admin], users: [admin]}";
    let registry = with_users(lab.setup().with("access", open));
    let _worker = lab.worker(&registry, &[]);
    push(&registry.repository("app"), "vulnerable");
    settled(&registry, "app:vulnerable");
    let mut visitor = sign_in(&registry, "admin");
    let mut rows = |query: &str| {
        let page = page(
            &mut visitor,
            &format!("/ui/admin/audit?repository=app&{query}"),
        );
        page.matches("data-label=\"Time\"").count()
    };
    assert_eq!(rows(""), 1);
    assert!(rows("scanner=true") > 1 && rows("layers=true") > 1);
    assert_eq!(
        [
            rows("since=1h&action=push"),
            rows("until=1h"),
            rows("action=delete")
        ],
        [1, 0, 0]
    );
    let table = |options: &[&str]| {
        let command = [&["audit", "list", "--repository", "app"], options].concat();
        roadstead_tests::cli::run_cli(&registry, &command).stdout
    };
    assert_eq!(table(&[]).lines().count(), 2);
    assert!(table(&["--action", "scan"]).contains("The scanner finished a scan of app@"));
    assert!(table(&["--output", "json"]).contains("scan.finished"));
    visitor.get("/ui/admin/audit?since=yesterday").expect(400);

    let overview = admin_json(&registry, "vulnerabilities overview");
    let id = overview["findings"][0]["id"].as_str().expect("a finding");
    let found = visitor.get(&format!("/ui/search?q={id}")).expect(303);
    assert_shows(
        &page(&mut visitor, found.header("location")),
        &["1 affected image"],
    );
    assert_shows(
        &page(&mut visitor, "/ui/admin"),
        &["findings in 1 image", "<span>1</span>"],
    );
}
