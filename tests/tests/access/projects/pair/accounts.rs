//! What travels between the sites while the roles stay.

use std::time::Duration;

use roadstead_tests::proxy::Fault;
use roadstead_tests::wait::{LONG, poll, until};

use super::{cut, heal, paired, settle};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::{PASSWORD, basic};
use crate::access::projects::fixture::{apply, documents, project, user};

#[test]
fn a_change_arrives_by_itself_and_an_idle_pair_commits_nothing() {
    let (east, west) = paired();
    let robot = east.robot("create ci --grant **:pull");
    until("west admits the robot", LONG, || {
        west.admits(&robot).then_some(())
    });
    east.must("robot delete ci");
    until("west refuses it", LONG, || {
        (!west.admits(&robot)).then_some(())
    });

    settle(&west);
    let audited = || [&east, &west].map(|site| site.must("audit list --user system:site"));
    let before = audited();
    east.link.clear_requests();
    assert_eq!(
        poll(Duration::from_secs(5), || (audited() != before)
            .then_some(())),
        None
    );
    let requests = east.link.requests();
    assert!(
        requests.iter().all(|it| it.length < Some(1_000)),
        "{requests:?}"
    );
}

#[test]
fn the_follower_refuses_what_a_transfer_would_overwrite() {
    let (east, west) = paired();
    east.robot("create ci --grant **:pull");
    east.robot("create shop+ci --grant shop/**:pull");
    east.must("image block shop/app:1 --reason leak");
    let token = east.token("dev");
    settle(&west);
    let policy = west.node.directory().join("policy.yml");
    std::fs::write(&policy, "quotas: [{prefix: shop, size: 1GiB}]").expect("a writable file");
    for line in [
        "project create lab",
        "project add-member shop boris --role guest",
        "project delete bank --dry-run",
        "group add-member shop-devs gus",
        "user delete gus",
        "robot create new --grant **:pull",
        "robot rotate ci",
        "robot rotate shop+ci",
        "robot renew ci --expires 400d",
        "image unblock shop/app:1",
        &format!("policy apply {}", policy.display()),
        &format!("policy apply {} --dry-run", policy.display()),
    ] {
        west.run(line)
            .expect_failure(7, &["make this change at east"]);
    }
    apply(&west.node, &project("lab", ""), "--dry-run").expect_failure(7, &["at east"]);
    let reset = "{kind: User, name: dev, password: another-password}";
    apply(&west.node, reset, "").expect_failure(7, &["at east"]);
    assert!(west.admits(&token));
    west.describe("shop/app", "Checkout").expect(403);
    // A file that changes nothing, and what belongs to this site, are accepted.
    west.apply(&west.must("get projects -o yaml"));
    west.apply("{kind: Upstream, name: hub, remoteurl: 'http://127.0.0.1:1'}");
}

#[test]
fn trust_that_the_follower_withdraws_ends_at_both_sites() {
    let (east, west) = paired();
    let robots = ["ci", "shop+ci", "shop+off"]
        .map(|it| east.robot(&format!("create {it} --grant shop/**:pull")));
    let (token, mut session) = (east.token("dev"), auth::signed_in(&east.node, "reader"));
    let kept = east.token("mia");
    settle(&west);
    cut([&east, &west]);
    // These changes give east a reason to send its accounts.
    east.apply(&project("lab", ""));
    let late = east.token("dev");
    for line in [
        "robot delete ci",
        "robot delete shop+ci",
        "user revoke dev",
        "user revoke reader",
    ] {
        west.must(line);
    }
    west.apply("{kind: User, name: gus, disabled: true}");
    west.apply("{kind: Robot, name: shop+off, grants: [{repository: 'shop/**', actions: [pull]}], disabled: true}");
    west.must("image block shop/app:1 --reason leak");
    heal([&east, &west]);
    settle(&west);
    for site in [&east, &west] {
        for secret in robots
            .iter()
            .chain([&token, &late, &basic("gus", PASSWORD)])
        {
            assert!(!site.admits(secret), "{} admits {secret}", site.name);
        }
        assert!(site.admits(&kept));
        site.app().get_manifest("1").expect(403);
    }
    assert!(!session.is_signed_in());
    assert!(
        east.must("audit list --output json")
            .contains("site=west revoke=dev")
    );

    east.must("image unblock shop/app:1");
    east.apply("{kind: User, name: gus, disabled: false}");
    let new = east.token("dev");
    settle(&west);
    west.app().get_manifest("1").expect(200);
    assert!(west.admits(&basic("gus", PASSWORD)) && west.admits(&new));
}

#[test]
fn a_sign_in_and_a_token_at_the_follower_stay_until_either_site_revokes_them() {
    let (east, west) = paired();
    cut([&east, &west]);
    let mut session = auth::signed_in(&west.node, "dev");
    let [token, revoked, of_predecessor] = ["dev", "mia", "gus"].map(|it| west.token(it));
    east.must("user revoke mia");
    east.must("user delete gus");
    east.apply(&user("gus", PASSWORD));
    heal([&east, &west]);
    settle(&west);
    assert!(session.is_signed_in());
    for site in [&east, &west] {
        assert!(site.admits(&token) && !site.admits(&revoked) && !site.admits(&of_predecessor));
    }
    east.apply(&documents());
    east.must("user revoke dev");
    settle(&west);
    assert!(!west.admits(&token) && !session.is_signed_in());
}

#[test]
fn revoking_everyone_includes_those_who_signed_in_only_at_the_other_site() {
    let (east, west) = paired();
    for (signs_in, revokes) in [(&east, &west), (&west, &east)] {
        let user = if signs_in.name == "east" {
            "reader"
        } else {
            "writer"
        };
        let mut session = auth::signed_in(&signs_in.node, user);
        settle(&west);
        revokes.must("user revoke --all --yes");
        settle(&west);
        assert!(!session.is_signed_in());
    }
}

#[test]
fn a_description_follows_its_repository() {
    let (east, west) = paired();
    west.link
        .inject(|it| it.path.contains("/shop/new/").then_some(Fault::Error));
    auth::user(&east.node, "root")
        .repository("shop/new")
        .push_image("1", 2);
    east.describe("shop/new", "New").expect(200);
    east.describe("shop/app", "Checkout").expect(200);
    west.wait_for_description("shop/app", "Checkout");
    west.link.heal();
    east.must("replication run");
    west.wait_for_description("shop/new", "New");
    east.describe("shop/app", "").expect(200);
    west.wait_for_description("shop/app", "");
}
