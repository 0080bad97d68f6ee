//! The platform and the teams neither undo nor see what belongs to the other.

use roadstead_tests::Setup;
use roadstead_tests::visitor::text;
use serde_json::json;

use super::fixture::{
    ACCESS, admin, admin_json, apply, apply_as, apply_policy, documents, login, names, project,
    robot_header, shop, start,
};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::client;
use crate::policy::policies::scenario::file;
use crate::registry::web::fixture::page;

const IMMUTABLE: &str = "policy: {immutability: [{repositories: ['shop/**'], tags: ['v*']}]}";

#[test]
fn the_nearest_project_decides_the_visibility() {
    let registry = start();
    let nested = shop("visibility: public")
        + &project("shop/embargo", "")
        + &project("bank/open", "visibility: public");
    apply(&registry, &nested, "").expect_exit(0);
    for (name, status) in [
        ("shop/web", 200),
        ("shop/embargo/web", 401),
        ("bank/open/web", 200),
    ] {
        auth::user(&registry, "root")
            .repository(name)
            .push_image("v1", 1);
        registry.repository(name).get_manifest("v1").expect(status);
        auth::user(&registry, "gus")
            .repository(name)
            .get_manifest("v1")
            .expect(200);
    }
    let pruned = apply(&registry, &shop("visibility: public"), "--prune");
    assert!(
        pruned.code != Some(0) && pruned.stderr.contains("become public"),
        "{pruned:?}"
    );
    admin(&registry, "project delete shop/embargo").expect_failure(7, &["become public"]);
    let root = auth::user(&registry, "root");
    let refused = root.request("DELETE", "/api/v1/projects/shop%2Fembargo");
    assert!(text(&refused.send().expect(409)).contains("become public"));
    // The outer project can become public in the same request.
    let inner = project("shop/embargo", "");
    apply(&registry, &(shop("") + &inner), "").expect_exit(0);
    apply(&registry, &shop("visibility: public"), "--prune").expect_failure(7, &["become public"]);
    registry
        .repository("shop/embargo/web")
        .get_manifest("v1")
        .expect(401);

    // A project that hides no image can be deleted.
    let deeper = shop("visibility: public") + &project("shop/embargo/web", "");
    apply(&registry, &deeper, "").expect_exit(0);
    admin(&registry, "project delete shop/embargo").expect_exit(0);
    let published = project("shop/embargo/web", "visibility: public");
    apply(&registry, &published, "").expect_exit(0);
    admin(&registry, "project delete shop/embargo/web").expect_exit(0);
}

#[test]
fn pruning_spares_what_creators_made_unless_told_otherwise() {
    let registry = auth::start(Setup::default().with("access", ACCESS));
    apply(&registry, &(documents() + &project("old", "")), "").expect_exit(0);
    let olga = login(&registry, "olga");
    apply_as(
        &olga,
        &project("lab", &IMMUTABLE.replace("shop", "lab")),
        "",
    )
    .expect_exit(0);
    let ci = client(
        &registry,
        &robot_header(&olga.json("robot create lab+ci --grant lab/**:push")),
    );
    apply(&registry, &documents(), "--prune --prune-kind robot").expect_exit(0);
    assert_eq!(
        names(&admin_json(&registry, "get projects")),
        ["bank", "lab", "shop"]
    );
    for (query, expected) in [
        ("projects --part platform", "bank shop"),
        ("projects --part team", "lab"),
        ("robots --part platform", ""),
        ("robots --part team", "lab+ci"),
    ] {
        let exported = admin_json(&registry, &format!("get {query}"));
        assert_eq!(names(&exported).join(" "), expected);
    }
    assert!(admin_json(&registry, "get project lab --part team")["quota"].is_null());
    for tag in ["v1", "latest"] {
        ci.repository("lab/app").push_image(tag, 1);
    }
    let output = apply(&registry, &documents(), "--prune-teams").expect_exit(0);
    assert!(
        output.stderr.contains("2 tags, including 1 immutable tag"),
        "{output:?}"
    );
    ci.get("/v2/").expect(401);
}

#[test]
fn each_side_of_a_delegated_project_applies_its_own_file() {
    let registry = start();
    let platform = |quota: &str| {
        project(
            "shop",
            &format!("delegated: true\nquota: {quota}\nmembers: [{{user: olga, role: owner}}]"),
        )
    };
    let team = project(
        "shop",
        &format!("visibility: internal\nmembers: [{{user: gus, role: owner}}]\n{IMMUTABLE}"),
    );
    let olga = login(&registry, "olga");
    apply_as(&olga, &shop("delegated: true"), "").expect_failure(7, &["admin role"]);
    let converted = apply(&registry, &platform("100Gi"), "").expect_exit(0);
    assert!(
        converted.stderr.contains("its team's part has guest gus"),
        "{converted:?}"
    );
    apply_as(&olga, &team, "").expect_exit(0);
    olga.run("robot create shop+ci --grant shop/**:pull")
        .expect_exit(0);
    apply(&registry, &platform("1.5TiB"), "--prune-kind robot").expect_exit(0);
    for output in [
        apply_as(&olga, &team, ""),
        apply(&registry, &platform("1.5TiB"), ""),
    ] {
        assert!(
            output.stdout.contains("1 unchanged") && output.stderr.is_empty(),
            "{output:?}"
        );
    }
    olga.run("project delete shop").expect_exit(7);
    for (document, warning) in [
        (
            platform("1Gi") + "visibility: private",
            "not applied: visibility private",
        ),
        (team + "delegated: false", "ends the delegation"),
    ] {
        let output = apply(&registry, &document, "--dry-run").expect_exit(0);
        assert!(output.stderr.contains(warning), "{output:?}");
    }
    let stored = admin_json(&registry, "get project shop");
    assert_eq!(
        [
            &stored["quota"],
            &stored["visibility"],
            &stored["members"][1]["user"]
        ],
        ["1536GiB", "internal", "olga"]
    );
    assert_eq!(names(&admin_json(&registry, "get robots")), ["shop+ci"]);

    let version = auth::user(&registry, "root")
        .get("/api/v1/projects/shop")
        .json()["version"]
        .take();
    apply(
        &registry,
        &format!("{}version: {version}\n{IMMUTABLE}", platform("1Gi")),
        "",
    )
    .expect_exit(0);
    assert_eq!(
        admin_json(&registry, "get project shop")["members"],
        json!([{ "user": "olga", "role": "owner", "part": "platform" }])
    );
}

#[test]
fn replacing_what_a_member_set_is_pointed_out() {
    let registry = start();
    apply_as(&login(&registry, "olga"), &shop(IMMUTABLE), "").expect_exit(0);
    let warnings = apply(&registry, &shop("quota: 100"), "")
        .expect_exit(0)
        .stderr;
    assert!(
        warnings.contains("its team had set: the policy") && warnings.contains("only 100 bytes"),
        "{warnings}"
    );
}

#[test]
fn a_project_sees_only_the_workloads_of_its_own_repositories() {
    let registry = start();
    let root = auth::user(&registry, "root");
    let [digest, ..] = ["shop/web", "bank/web", "bank/shop/web"]
        .map(|it| root.repository(it).push_image("v1", 1).manifest.digest());
    let pod = |name: &str, image: String| json!({ "kind": "Pod", "metadata": { "name": name }, "spec": { "containers": [{ "image": image }] } });
    let pods = format!(
        "{}{}",
        pod("cart", "r.example/shop/web:v1".into()),
        pod("vault", format!("r.example/bank/web@{digest}"))
    );
    admin(
        &registry,
        &format!("in-use report --source prod {}", file(&registry, pods)),
    )
    .expect_exit(0);
    for (user, name, seen) in [
        ("olga", "shop/web", [true, false]),
        ("boris", "bank/web", [false, true]),
        ("boris", "bank/shop/web", [false; 2]),
        ("root", "shop/web", [true; 2]),
    ] {
        let pages = ["r", "delete"]
            .map(|it| page(&auth::user(&registry, user), &format!("/ui/{it}/{name}:v1")));
        let inspected = login(&registry, user)
            .json(&format!("image show {name}:v1"))
            .to_string();
        for text in pages.iter().chain([&inspected]) {
            assert_eq!(
                ["pod/cart", "pod/vault"].map(|it| text.replace("&#47;", "/").contains(it)),
                seen,
                "{user} {name}"
            );
        }
    }
}

#[test]
fn a_prefix_that_a_setting_names_is_in_use() {
    let registry = auth::start(
        Setup::default()
            .with("access", ACCESS)
            .with("scanning", "databases: ['mirror/trivy-db:2']"),
    );
    apply(&registry, &(documents() + "---\nkind: Webhook\nname: cd\nurl: http://127.0.0.1:1/\nrepositories: ['deployed/**']"), "").expect_exit(0);
    apply_policy(
        &registry,
        "immutability: [{repositories: ['release/**', 'team-*/**'], tags: ['*']}]",
    );
    admin(&registry, "in-use bind prod --repository running/**").expect_exit(0);
    let olga = login(&registry, "olga");
    for name in ["mirror", "deployed", "release", "running"] {
        apply_as(&olga, &project(name, ""), "").expect_failure(7, &["already in use"]);
    }
    apply_as(&olga, &project("team-a", ""), "").expect_exit(0);
}

#[test]
fn an_exclusion_must_be_able_to_match() {
    let registry = start();
    for (pattern, code) in [
        ("base", 3),
        ("bank/**", 3),
        ("shop/base", 0),
        ("**/base", 0),
        ("*/base", 0),
    ] {
        let policy = format!(
            "policy: {{retention: [{{repositories: ['shop/**'], exclude: ['{pattern}'], keep: {{last: 1}}}}]}}"
        );
        apply(&registry, &shop(&policy), "").expect_exit(code);
    }
}

#[test]
fn a_directory_carries_the_policy_and_only_known_files_are_skipped() {
    let (registry, directory) = (start(), tempfile::tempdir().unwrap());
    let write = |name: &str, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
    let run = || {
        admin(
            &registry,
            &format!("apply -f {}", directory.path().display()),
        )
    };
    write(
        "policy.yaml",
        "kind: Policy\nquotas: [{prefix: a, size: 1Gi}]",
    );
    write("kustomization.yaml", "resources: [policy.yaml]");
    write(
        "trusted_root.json",
        r#"{"mediaType": "application/vnd.dev.sigstore.trustedroot+json;version=0.1"}"#,
    );
    for bad in [
        "kind: ConfigMap",
        "kind: Policy\nretention: []",
        "kind: User\nname: new\npassword: (stored)",
    ] {
        write("other.yaml", bad);
        run().expect_exit(3);
    }
    write("other.yaml", &shop(""));
    let output = run().expect_exit(0);
    assert!(
        output.stdout.contains("Policy global updated") && output.stderr.contains("skipped"),
        "{output:?}"
    );
    assert!(run().stdout.contains("2 unchanged"));
    assert!(admin(&registry, "policy show").stdout.contains("1GiB"));

    std::os::unix::fs::symlink("missing", directory.path().join("robots")).unwrap();
    run().expect_failure(3, &["robots: cannot be read"]);
}

#[test]
fn only_an_administrator_publishes_a_cache() {
    let registry = start();
    let upstream = "{kind: Upstream, name: shop/hub, remoteurl: 'http://127.0.0.1:1'}";
    apply(&registry, upstream, "").expect_exit(0);
    let owner = login(&registry, "olga");
    for visibility in ["internal", "public"] {
        let refused = owner.run(&format!("project update shop --visibility {visibility}"));
        assert!(refused.stderr.contains("upstream shop/hub"), "{refused:?}");
        assert_eq!(
            registry.client().get("/v2/shop/hub/a/tags/list").status,
            401
        );
    }
    let published = admin(&registry, "project update shop --visibility public").expect_exit(0);
    assert!(
        published.stderr.contains("can pull becomes public"),
        "{published:?}"
    );
    for change in ["--description Shop", "--visibility private"] {
        owner
            .run(&format!("project update shop {change}"))
            .expect_exit(0);
    }
}

#[test]
fn a_new_project_reports_the_repositories_that_it_takes_over() {
    let registry = start();
    auth::user(&registry, "root")
        .repository("legacy/app")
        .push_image("v1", 1);
    for (name, is_reported) in [("legacy", true), ("lab", false)] {
        let created = admin(&registry, &format!("project create {name}")).expect_exit(0);
        assert_eq!(
            created.stderr.contains("existing repositories"),
            is_reported,
            "{created:?}"
        );
    }
}
