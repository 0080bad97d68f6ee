//! Nothing that the owner of `shop` does reaches `bank`.

use roadstead_tests::fixture::random;
use roadstead_tests::visitor::text;
use serde_json::json;

use super::fixture::{
    admin, admin_json, apply, apply_as, login, names, project, robot_header, shop, start,
};
use crate::access::auth::fixture as auth;

#[test]
fn content_names_and_counts_of_another_project_stay_hidden() {
    let registry = start();
    let (olga, boris) = (
        auth::user(&registry, "olga"),
        auth::user(&registry, "boris"),
    );
    olga.repository("shop/app").push_image("v1", 1);
    let vault = boris.repository("bank/vault");
    let image = vault.push_image("topsecret", 2);
    let blob = vault.push_blob(&random(3, 100));
    auth::user(&registry, "root")
        .repository("shopping/app")
        .push_image("v1", 4);

    for query in [
        format!("mount={blob}&from=bank/vault"),
        format!("mount={blob}"),
    ] {
        olga.request("POST", &format!("/v2/shop/app/blobs/uploads/?{query}"))
            .send()
            .expect(202);
    }
    olga.repository("shop/app").head_blob(&blob).expect(404);
    olga.repository("shop/app")
        .put_manifest("copy", &image.manifest)
        .expect_error(404, "MANIFEST_BLOB_UNKNOWN");
    assert_eq!(
        olga.get("/v2/_catalog").json()["repositories"],
        json!(["shop/app"])
    );
    assert_eq!(
        olga.get("/api/v1/repositories").expect(200).json()["total"],
        1
    );
    let digest = image.manifest.digest();
    for query in ["vault", "topsecret", digest.as_str()] {
        let found = olga.get(&format!("/api/v1/search?q={query}")).expect(200);
        assert!(!text(&found).contains("bank"), "{found}");
    }

    vault.delete_manifest("topsecret").expect(202);
    let operator = login(&registry, "olga");
    assert_eq!(names(&operator.json("get projects")), ["shop"]);
    assert!(
        !operator
            .run("trash list")
            .expect_exit(0)
            .stdout
            .contains("bank")
    );
    operator
        .run("trash restore bank/vault:topsecret")
        .expect_exit(7);
    operator
        .run("tag restore bank/vault:topsecret")
        .expect_exit(7);
    // A hidden project looks like one that does not exist.
    for line in [
        "get project NAME",
        "usage NAME",
        "audit list --repository NAME",
        "project delete NAME",
    ] {
        for name in ["bank", "none"] {
            operator
                .run(&line.replace("NAME", name))
                .expect_failure(5, &[&format!("Project {name} not found")]);
        }
    }
}

#[test]
fn the_audit_log_has_only_the_project_since_its_creation() {
    let registry = start();
    let root = auth::user(&registry, "root");
    let blob = root.repository("bank/vault").push_blob(&random(1, 100));
    let mount = format!("/v2/shop/app/blobs/uploads/?mount={blob}&from=bank/vault");
    root.request("POST", &mount).send().expect(201);
    root.repository("shopping/app").push_image("v1", 2);
    apply(
        &registry,
        &project("shop/inner", "members: [{user: boris, role: owner}]"),
        "",
    )
    .expect_exit(0);
    let olga = login(&registry, "olga");
    let log = || olga.json("audit list --repository shop/**").to_string();
    let first = log();
    assert!(
        first.contains("blob.mount") && first.contains("admin.CreateProject"),
        "{first}"
    );
    for hidden in ["bank", "shopping", "boris", "SignIn"] {
        assert!(!first.contains(hidden), "{hidden}: {first}");
    }
    admin(&registry, "project delete shop").expect_exit(0);
    apply(&registry, &shop(""), "").expect_exit(0);
    assert!(!log().contains("blob.mount"));
}

#[test]
fn robots_stay_in_their_project_and_end_with_it() {
    let registry = start();
    admin(&registry, "robot create bank+ci --grant bank/**:pull").expect_exit(0);
    admin(&registry, "robot create global --grant **:pull").expect_exit(0);
    apply(&registry, &project("tools", "visibility: internal"), "").expect_exit(0);
    let olga = login(&registry, "olga");
    for pattern in ["**", "bank/**", "shop*/**", "*/app", "shopping/**"] {
        olga.run(&format!("robot create shop+ci --grant {pattern}:pull"))
            .expect_failure(2, &["outside the project"]);
    }
    for line in [
        "robot create bank+x --grant bank/**:pull",
        "robot rotate bank+ci",
        "robot delete bank+ci",
        "robot rotate global",
        "robot delete global",
    ] {
        assert!(matches!(olga.run(line).code, Some(5 | 7)), "{line}");
    }
    let ci = auth::client(
        &registry,
        &robot_header(&olga.json("robot create shop+ci --grant shop/**:push")),
    );
    ci.repository("shop/app").push_image("v1", 1);
    for name in ["bank/app", "tools/app"] {
        ci.repository(name).tags("").expect(403);
    }
    assert_eq!(names(&olga.json("robot list")["robots"]), ["shop+ci"]);
    assert_eq!(names(&olga.json("get robots")), ["shop+ci"]);
    let token = auth::client(&registry, &auth::bearer(&ci, "repository:shop/app:pull"));
    token.repository("shop/app").get_manifest("v1").expect(200);

    apply_as(&olga, &shop(""), "--prune-kind project --prune-kind user").expect_exit(0);
    assert_eq!(
        names(&admin_json(&registry, "get projects")),
        ["bank", "shop", "tools"]
    );
    admin(&registry, "project delete shop").expect_exit(0);
    apply(&registry, &shop(""), "").expect_exit(0);
    for client in [ci, token] {
        client.repository("shop/app").get_manifest("v1").expect(401);
    }
    assert_eq!(
        names(&admin_json(&registry, "get robots")),
        ["bank+ci", "global"]
    );
}

#[test]
fn the_next_owner_of_a_name_does_not_see_its_earlier_tag_history() {
    let registry = start();
    let (olga, boris) = (login(&registry, "olga"), login(&registry, "boris"));
    apply_as(&olga, &project("tmp", ""), "").expect_exit(0);
    auth::user(&registry, "olga")
        .repository("tmp/app")
        .push_image("v1", 1);
    olga.run("repository delete tmp/app --yes").expect_exit(0);
    let warnings = olga.run("project delete tmp").expect_exit(0).stderr;
    assert!(warnings.contains("the trash has images"), "{warnings}");
    admin(&registry, "trash purge tmp/app --yes").expect_exit(0);
    apply_as(&boris, &project("tmp", ""), "").expect_exit(0);
    auth::user(&registry, "boris")
        .repository("tmp/app")
        .push_image("v1", 2);
    let history = |name| {
        let found = auth::user(&registry, name).get("/api/v1/history?repository=tmp/app&tag=v1");
        text(&found.expect(200)).to_owned()
    };
    assert!(history("boris").contains("boris") && !history("boris").contains("olga"));
    assert!(history("root").contains("olga"));
}
