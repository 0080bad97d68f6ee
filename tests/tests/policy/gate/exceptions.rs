//! Exceptions to vulnerability rules, and the warnings before and after the gate refuses an image.

use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::Document;
use roadstead_tests::form::Form;
use roadstead_tests::receiver::Receiver;
use roadstead_tests::visitor::text;
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::fixture::{apply, denied, file, try_apply};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::{signed_in, user};
use crate::access::projects::fixture as projects;
use crate::access::projects::fixture::{ACCESS, admin, admin_json, apply_as, login, shop};
use crate::exchange::mirror::scenario::has;
use crate::operations::upkeep::scenario::{conditions, wait_for_condition, wait_until_cleared};
use crate::policy::scanning::scenario::{CVE, Lab, image, push, settled};
use crate::registry::web::fixture::page;

const LATER: &str = "2099-01-01";

fn policy(repositories: &str, allow: &Value) -> Value {
    json!({"vulnerabilities": [{"repositories": [repositories], "deny": "high", "allow": allow}]})
}

fn only_in(repository: &str, until: &str) -> Value {
    json!([{"id": CVE, "until": until, "repositories": [repository], "reason": "not reachable"}])
}

fn in_days(days: i64) -> String {
    let output = std::process::Command::new("date")
        .args(["--utc", "+%F", &format!("--date={days} days")])
        .output();
    String::from_utf8_lossy(&output.expect("date runs").stdout)
        .trim()
        .to_owned()
}

/// Pushes the same vulnerable image to each repository, and scans it.
fn scanned(lab: &Lab, registry: &Registry, names: &[&str]) -> Document {
    let _worker = lab.worker(registry, &[]);
    let pushed = names.iter().map(|name| {
        let manifest = push(&registry.repository(name), "vulnerable");
        settled(registry, &format!("{name}:vulnerable"));
        manifest
    });
    Vec::from_iter(pushed).remove(0)
}

/// Returns a registry with projects, in which `shop/web` and `shop/api` have a scanned image.
fn with_teams(lab: &Lab) -> (Registry, Document) {
    let registry = auth::start(lab.setup().with("access", ACCESS));
    projects::apply(&registry, &projects::documents(), "").expect_exit(0);
    let _worker = lab.worker(&registry, &[]);
    let [manifest, _] = ["shop/web", "shop/api"].map(|name| {
        let manifest = push(&user(&registry, "root").repository(name), "vulnerable");
        settled(&registry, &format!("{name}:vulnerable"));
        manifest
    });
    (registry, manifest)
}

fn status(registry: &Registry, name: &str) -> u16 {
    let repository = user(registry, "gus").repository(name);
    repository.get_manifest("vulnerable").status
}

fn subscribe(registry: &Registry, name: &str, action: &str) -> Receiver {
    let receiver = Receiver::start(200);
    let webhook =
        json!({"kind": "Webhook", "name": name, "url": receiver.url(), "actions": [action]});
    projects::apply(registry, &webhook.to_string(), "").expect_exit(0);
    receiver
}

fn report_pod(registry: &Registry, repository: &str, manifest: &Document) {
    let image = format!("registry.test/{repository}@{}", manifest.digest());
    let pod = json!({
        "metadata": {"namespace": "store", "name": "front"},
        "spec": {"containers": [{"image": image}]},
        "status": {"containerStatuses": [{"image": image, "imageID": image, "state": {"running": {}}}]},
    });
    let path = file(
        registry,
        json!({"kind": "PodList", "items": [pod]}).to_string(),
    );
    run_cli(
        registry,
        &["in-use", "report", "--source", "prod-eu", &path],
    )
    .expect_exit(0);
}

#[test]
fn an_exception_can_be_limited_to_one_repository_of_its_rule() {
    let lab = Lab::new();
    let registry = lab.registry();
    let manifest = scanned(&lab, &registry, &["prod/web", "prod/api", "dev/web"]);
    let document = policy("prod/**", &only_in("prod/web", LATER));
    apply(&registry, &document);
    has(&registry.repository("prod/web"), "vulnerable", &manifest);
    denied(&registry.repository("prod/api"), "vulnerable", CVE);
    let shown = admin_json(&registry, "policy show");
    let entries = &shown["policy"]["vulnerabilities"][0]["allow"];
    assert_eq!(entries, &document["vulnerabilities"][0]["allow"]);

    // A copy is judged by the exceptions of its target, whatever the source has just passed.
    let forecast = |images: &str| {
        admin_json(&registry, &format!("image copy {images} --dry-run"))["pull"]["result"].take()
    };
    assert_eq!(forecast("prod/web:vulnerable prod/new:1"), "refused");
    assert_eq!(forecast("dev/web:vulnerable prod/web:1"), "allowed");
    apply(&registry, &policy("prod/**", &only_in("prod/new", LATER)));
    assert_eq!(forecast("dev/web:vulnerable prod/new:1"), "allowed");
    assert_eq!(forecast("dev/web:vulnerable prod/other:1"), "refused");
}

#[test]
fn a_scope_that_is_empty_or_outside_the_rule_is_pointed_out() {
    let registry = Registry::start(Setup::default());
    for scope in [json!([]), Value::Null] {
        let allow = json!([{"id": CVE, "until": LATER, "repositories": scope}]);
        let output = try_apply(&registry, policy("prod/**", &allow).to_string()).expect_exit(3);
        assert!(output.stderr.contains("repositories"), "{output:?}");
    }
    let output = try_apply(
        &registry,
        policy("prod/**", &only_in("web", LATER)).to_string(),
    );
    let output = output.expect_exit(0);
    assert!(
        output.stdout.contains("names `web`, to which"),
        "{output:?}"
    );
}

#[test]
fn a_rule_that_just_misses_its_repositories_is_pointed_out() {
    let registry = Registry::start(Setup::default());
    registry.repository("prod/web").push_image("1", 1);
    for (pattern, advice) in [
        ("prod*", Some("write `prod*/**`")),
        ("registry.test/prod/**", Some("write `prod/**`")),
        ("prod/w*", None),
        ("docker.io/**", None),
        ("later/**", None),
    ] {
        let output = try_apply(&registry, policy(pattern, &json!([])).to_string()).expect_exit(0);
        let mut lines = output.stdout.lines();
        let warning = lines.find(|line| line.contains("matches no repository"));
        assert_eq!(warning.is_some(), advice.is_some(), "{output:?}");
        assert!(output.stdout.contains(advice.unwrap_or("")), "{output:?}");
    }
}

#[test]
fn the_audit_log_and_apply_name_the_exceptions_that_change() {
    let registry = auth::start(Setup::default().with("access", ACCESS));
    let old = json!({"id": "CVE-2099-0002", "until": LATER});
    let both = json!([old, only_in("shop/web", LATER)[0]]);
    for allow in [json!([old]), both] {
        let document = policy("shop/**", &allow);
        apply(&registry, &document);
        let project = json!({"kind": "Project", "name": "shop", "policy": document});
        projects::apply(&registry, &project.to_string(), "").expect_exit(0);
    }
    let table = admin(&registry, "audit list --action exception --limit 2").stdout;
    assert_eq!(table.matches(CVE).count(), 2, "{table}");
    assert!(!table.contains("CVE-2099-0002"), "{table}");
    let output = try_apply(&registry, policy("shop/**", &json!([old])).to_string());
    let warning = format!("this removes the exception for {CVE} in shop/web");
    assert!(output.stdout.contains(&warning), "{output:?}");
}

#[test]
fn a_team_reads_the_rule_that_refuses_its_image_but_cannot_loosen_it() {
    let lab = Lab::new();
    let (registry, _) = with_teams(&lab);
    let rule = json!({
        "repositories": ["bank/**", "shop/**"], "deny": "high", "exempt": ["boris"],
        "allow": only_in("bank/vault", LATER),
    });
    apply(&registry, &json!({"vulnerabilities": [rule]}));
    let own = |scope| {
        shop(&format!(
            "policy: {}",
            policy("shop/**", &only_in(scope, LATER))
        ))
    };
    let mia = login(&registry, "mia");
    let outside = apply_as(&mia, &own("bank/vault"), "").expect_exit(3);
    assert!(
        outside.stderr.contains("outside the project"),
        "{outside:?}"
    );
    apply_as(&mia, &own("shop/web"), "").expect_exit(0);
    assert_eq!(status(&registry, "shop/web"), 403);

    let expected = "the registry's policy says: in `shop/**`, refuse pulls of images that have a \
                    finding of high severity or above, or no scan";
    let inspected = mia.json("image show shop/web:vulnerable");
    assert_eq!(inspected["summary"]["pull"]["rules"], json!([expected]));
    let printed = mia.run("image show shop/web:vulnerable").stdout;
    assert!(printed.contains(expected), "{printed}");
    let shown = page(
        &user(&registry, "gus"),
        "/ui/r/shop/web:vulnerable?tab=vulnerabilities",
    );
    assert!(
        shown.contains("in <code>shop/**</code>, refuse pulls"),
        "{shown}"
    );
    for hidden in ["bank", "boris", "exception/", "Scan again"] {
        assert!(!shown.contains(hidden), "{hidden}: {shown}");
    }
}

#[test]
fn an_exception_is_added_and_extended_on_the_page_of_its_finding() {
    let lab = Lab::new();
    let (registry, _) = with_teams(&lab);
    let strict = policy("shop/**", &json!([]));
    apply(&registry, &strict);
    projects::apply(&registry, &shop(&format!("policy: {strict}")), "").expect_exit(0);
    let form = format!("/ui/exception/shop/web:vulnerable?id={CVE}");
    let tab = "/ui/r/shop/web:vulnerable?tab=vulnerabilities";
    let fields = [("reason", "not <b>reachable</b>"), ("until", LATER)];
    signed_in(&registry, "dev")
        .submit(&form, &fields)
        .expect(403);
    signed_in(&registry, "boris")
        .submit(&form, &fields)
        .expect(404);

    // A maintainer changes only the project's rule.
    let mut mia = signed_in(&registry, "mia");
    assert!(text(&mia.get(tab)).contains(&form));
    assert!(text(&mia.get(&form)).contains("Another rule also denies it"));
    for wrong in [
        [("reason", " "), ("until", LATER)],
        [("reason", "old"), ("until", "2020-01-01")],
        [("reason", "vague"), ("until", "soon")],
    ] {
        mia.submit(&form, &wrong).expect(400);
    }
    mia.submit(&form, &fields).expect(303);
    assert_eq!(status(&registry, "shop/web"), 403);
    assert!(text(&mia.get(tab)).contains(">Denied<"));

    let mut root = signed_in(&registry, "root");
    let search = root.get(&format!("/ui/vulnerabilities?q={}", CVE.to_lowercase()));
    assert_eq!(text(&search).matches(">Add an exception<").count(), 2);
    root.submit(&form, &fields).expect(303);
    let statuses = || ["shop/web", "shop/api"].map(|name| status(&registry, name));
    assert_eq!(statuses(), [200, 403]);
    let shown = page(&user(&registry, "gus"), tab);
    assert!(shown.contains("Excused through 2099-01-01"), "{shown}");
    assert!(
        shown.contains("reachable") && !shown.contains("<b>"),
        "{shown}"
    );

    root.submit(&form, &[("reason", "longer"), ("until", "2099-06-01")])
        .expect(303);
    let allow =
        || admin_json(&registry, "policy show")["policy"]["vulnerabilities"][0]["allow"].take();
    let extended =
        json!({"id": CVE, "repositories": ["shop/web"], "until": "2099-06-01", "reason": "longer"});
    assert_eq!(allow(), json!([extended]));
    let editor = root.get("/ui/admin/policy");
    assert!(text(&editor).contains("in <code>shop/web</code> through 2099-06-01: longer"));
    root.submit(
        &form,
        &[("reason", "all"), ("until", LATER), ("scope", "rule")],
    )
    .expect(303);
    assert_eq!(statuses(), [200, 200]);
}

#[test]
fn the_form_of_an_exception_starts_from_it_and_can_narrow_or_remove_it() {
    let lab = Lab::new();
    let (registry, _) = with_teams(&lab);
    let exact = "2099-01-01T12:00:00Z";
    apply(
        &registry,
        &policy(
            "shop/**",
            &json!([{"id": CVE, "until": exact, "reason": "old"}]),
        ),
    );
    let allow =
        || admin_json(&registry, "policy show")["policy"]["vulnerabilities"][0]["allow"].take();
    let statuses = || ["shop/web", "shop/api"].map(|name| status(&registry, name));
    let page = format!("/ui/exception/shop/web:vulnerable?id={CVE}");
    let mut root = signed_in(&registry, "root");
    let mut press_twice = |button: &str, values: &[(&str, &str)], result: &str| {
        let form = Form::open(&mut root, &page, button).with(values);
        for _ in 0..2 {
            assert!(text(&form.submit(&mut root)).contains(result), "{values:?}");
        }
    };
    press_twice("Save", &[("reason", "new")], "The exception was saved");
    assert_eq!(
        allow(),
        json!([{"id": CVE, "until": exact, "reason": "new"}])
    );
    press_twice("Save", &[("scope", "")], "The exception was saved");
    assert_eq!(statuses(), [200, 403]);
    press_twice("Remove", &[], "The exception was removed");
    assert_eq!((statuses(), allow()), ([403, 403], Value::Null));
}

#[test]
fn an_operator_requests_a_scan_on_the_page_of_an_image() {
    let lab = Lab::new();
    let (registry, _) = with_teams(&lab);
    let (tab, action) = (
        "/ui/r/shop/web:vulnerable?tab=vulnerabilities",
        "/ui/rescan/shop/web:vulnerable",
    );
    signed_in(&registry, "olga").submit(action, &[]).expect(403);
    let mut root = signed_in(&registry, "root");
    assert!(text(&root.get(tab)).contains(action));
    lab.write("vulnerable.json", "[]");
    let form = Form::open(&mut root, tab, "Scan again");
    for _ in 0..2 {
        assert!(text(&form.submit(&mut root)).contains("A new scan was requested"));
    }
    assert!(text(&root.get(tab)).contains("A new scan is queued"));
    let _worker = lab.worker(&registry, &[]);
    assert_eq!(
        settled(&registry, "shop/web:vulnerable")["counts"]["critical"],
        0
    );
    assert!(text(&root.get(tab)).contains("Scan again"));
}

#[test]
fn an_exception_that_an_image_needs_is_announced_before_and_after_it_expires() {
    let lab = Lab::new();
    let (registry, _) = with_teams(&lab);
    let receiver = subscribe(&registry, "all", "exception.expiring");
    let allow = json!([
        {"id": CVE, "until": in_days(10), "repositories": ["shop/web"]},
        {"id": CVE, "until": in_days(20), "repositories": ["shop/api"]},
        {"id": "CVE-2099-0002", "until": in_days(10)},
    ]);
    apply(&registry, &policy("shop/**", &allow));
    let condition = wait_for_condition(&registry, "exception_expiring", CVE);
    let cause = condition["cause"].as_str().unwrap();
    assert!(
        cause.ends_with("will then refuse 1 image in shop/web"),
        "{cause}"
    );
    assert_eq!(conditions(&registry, "exception_expiring").len(), 1);
    let doctor = admin(&registry, "doctor --strict").expect_exit(8);
    assert!(
        doctor.stdout.contains(&format!("warning  access: {cause}")),
        "{doctor:?}"
    );
    let details = receiver.wait_for(1)[0]["details"].clone();
    assert_eq!(
        (&details["id"], &details["images"]),
        (&json!(CVE), &json!(1))
    );

    apply(
        &registry,
        &policy("shop/**", &only_in("shop/web", &in_days(-2))),
    );
    wait_for_condition(&registry, "exception_expiring", "now refuses 1 image");
    apply(&registry, &policy("shop/**", &only_in("shop/web", LATER)));
    wait_until_cleared(&registry, "exception_expiring");

    // A project's exception is its own concern.
    let own = policy("shop/**", &only_in("shop/web", &in_days(3)));
    projects::apply(&registry, &shop(&format!("policy: {own}")), "").expect_exit(0);
    let condition = wait_for_condition(&registry, "exception_expiring", "project shop");
    assert_eq!(condition["project"], "shop");
    assert!(page(&user(&registry, "gus"), "/ui/p/shop").contains("will then refuse"));
}

#[test]
fn a_running_image_that_the_gate_refuses_is_named_with_its_workloads_and_the_rule() {
    let lab = Lab::new();
    let (registry, manifest) = with_teams(&lab);
    let receiver = subscribe(&registry, "all", "image.refused");
    let root = user(&registry, "root").repository("shop/web");
    root.put_manifest("idle", &image(&root, "other"))
        .expect(201);
    report_pod(&registry, "shop/web", &manifest);
    let mut document = policy("shop/**", &json!([]));
    apply(&registry, &document);

    // The same digest is in `shop/api`, from which nothing runs.
    let condition = wait_for_condition(&registry, "in_use_refused", "shop/web:vulnerable@");
    assert_eq!(conditions(&registry, "in_use_refused").len(), 1);
    let cause = condition["cause"].as_str().unwrap();
    for part in [
        "prod-eu (store/",
        "the registry's policy says: in `shop/**`, refuse",
    ] {
        assert!(cause.contains(part), "{cause}");
    }
    let doctor = admin(&registry, "doctor --strict").expect_exit(8);
    assert!(
        doctor.stdout.contains(&format!("warning  blobs: {cause}")),
        "{doctor:?}"
    );
    assert!(doctor.stdout.contains(CVE), "{doctor:?}");
    let metrics = registry.debug_client().get("/metrics");
    assert!(text(&metrics).contains("roadstead_in_use_refused{project=\"\"} 1"));
    for name in ["shop", "front", CVE] {
        assert!(!text(&metrics).contains(name), "{name}");
    }
    let event = receiver.wait_for(1).remove(0);
    assert_eq!(event["target"]["digest"], manifest.digest().to_string());
    for (key, part) in [("used_by", "front"), ("rule", "`shop/**`"), ("reason", CVE)] {
        assert!(
            event["details"][key].as_str().unwrap().contains(part),
            "{event}"
        );
    }
    let shown = page(&user(&registry, "gus"), "/ui/p/shop");
    assert!(
        shown.contains("the pull gate refuses it") && !shown.contains("front"),
        "{shown}"
    );

    document["vulnerabilities"][0]["inuse"] = json!("allow");
    apply(&registry, &document);
    wait_until_cleared(&registry, "in_use_refused");
    admin(&registry, "image block shop/web:vulnerable --reason leaked").expect_exit(0);
    wait_for_condition(&registry, "in_use_refused", "a blocked digest");
    assert_eq!(receiver.wait_for(2)[1]["details"]["check"], "blocklist");
}
