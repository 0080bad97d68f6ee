//! What uses the space, and when is it freed?

use std::fs;
use std::path::Path;

use roadstead_tests::fixture::{self, CONFIG, LAYER, descriptor, random};
use roadstead_tests::visitor::{Visitor, text};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Repository, Setup};

use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::PASSWORD;
use crate::access::projects::fixture::{admin, admin_json, apply, project};
use crate::exchange::mirror::scenario::{attach, eventually, metric, put};

const KIB: usize = 1 << 10;

/// Starts a registry in which anyone can push, and signs its administrator in.
fn start() -> (Registry, Visitor) {
    let open = "rules:\n- {repositories: ['**'], actions: [push, delete], anonymous: true}\n- {repositories: ['**'], actions: [admin], users: [root]}";
    let registry = auth::start(Setup::default().with_debug().with("access", open));
    let mut visitor = Visitor::of(&registry);
    visitor.sign_in("root", PASSWORD);
    (registry, visitor)
}

/// Uploads an image's blobs, which have this size together.
fn upload(repository: &Repository, seed: u64, size: usize) -> fixture::Document {
    let config = random(seed, KIB);
    let layer = random(seed + 100, size - KIB);
    repository.push_blob(&config);
    repository.push_blob(&layer);
    fixture::image(&descriptor(CONFIG, &config), &[descriptor(LAYER, &layer)])
}

#[test]
fn a_quota_has_one_figure_and_a_full_allowance_is_a_condition() {
    let (registry, mut visitor) = start();
    apply(&registry, &project("shop", "quota: 1MiB"), "").expect_exit(0);
    let app = registry.repository("shop/app");
    put(&app, "v1", upload(&app, 1, 200 * KIB));
    upload(&app, 2, 700 * KIB);
    let mut get = |path: &str| visitor.get(path).expect(200);
    assert!(!text(&get("/ui/p/shop")).contains("allowance"));
    upload(&app, 3, 700 * KIB);

    let reported = &admin_json(&registry, "usage shop")["prefixes"][0];
    assert_eq!(reported["used_bytes"], 200 * KIB);
    assert_eq!(reported["pending_bytes"], 1_400 * KIB);
    let project = get("/api/v1/project-summary?project=shop").json();
    for other in [&project, &get("/api/v1/admin/quotas").json()[1]] {
        assert_eq!(other["used"], reported["used_bytes"]);
        assert_eq!(other["pending"], reported["pending_bytes"]);
    }
    assert_eq!(
        reported["used_bytes"],
        metric(
            &registry,
            "roadstead_quota_used_bytes{prefix=\"(private)\"}"
        )
    );
    let pages = ["projects", "p/shop", "admin/storage"];
    let pages = pages.map(|path| text(&get(&format!("/ui/{path}"))).to_owned());
    for shown in pages.iter().chain([&admin(&registry, "usage").stdout]) {
        assert!(
            shown.contains("200.00 KiB") && shown.contains("1.37 MiB"),
            "{shown}"
        );
    }

    assert!(pages[1].contains("allowance of 2.00 MiB"), "{}", pages[1]);
    let is_raised = || {
        admin(&registry, "doctor --output json")
            .stdout
            .contains("allowance_full")
    };
    eventually("the condition is raised", is_raised);
    admin(&registry, "gc run --older-than 0s --yes").expect_exit(0);
    eventually("the condition has ended", || !is_raised());
}

fn stored_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flatten()
            .map(|entry| stored_bytes(&entry.path()))
            .sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}

/// Returns the size in a row of the storage page.
fn size_in<'a>(page: &'a str, title: &str) -> &'a str {
    let (_, row) = page
        .split_once(&format!("<strong>{title}</strong>"))
        .expect(title);
    let (_, cell) = row.split_once("\"Size\">").expect("a size");
    cell.trim_start_matches("<strong>")
        .split('<')
        .next()
        .expect("a text")
}

#[test]
fn the_categories_add_up_to_the_store_and_agree_on_when_space_returns() {
    let (registry, mut visitor) = start();
    let app = registry.repository("app");
    let kept = put(&app, "kept", upload(&app, 1, 100 * KIB));
    attach(&app, &kept, 7);
    put(&app, "deleted", upload(&app, 2, 200 * KIB));
    upload(&app, 3, 50 * KIB);
    let unlinked = random(4, 30 * KIB);
    app.push_blob(&unlinked);
    app.delete_blob(&fixture::digest(&unlinked)).expect(202);
    let plan = admin(&registry, "image delete app:deleted --dry-run").stdout;
    assert!(
        plan.contains("the space returns at") && !plan.contains("free"),
        "{plan}"
    );
    admin(&registry, "gc pause").expect_exit(0);
    assert!(admin_json(&registry, "image delete app:deleted --dry-run")["freed_in_ms"].is_null());
    admin(&registry, "gc resume").expect_exit(0);
    let deleted = admin_json(&registry, "image delete app:deleted --yes");

    let events = roadstead_tests::cli::run_cli_events(&registry, &["gc", "run", "--dry-run"]);
    let waiting = &events.last().unwrap()["waiting"];
    let promised_ms = deleted["freed_in_ms"].as_u64().unwrap();
    let elapsed_ms = promised_ms - waiting["trash"]["due_in_ms"].as_u64().unwrap();
    assert!(elapsed_ms < 600_000, "{deleted} {waiting}");
    let page = until("the total is that of the files", LONG, || {
        let page = text(&visitor.get("/ui/admin/storage").expect(200)).to_owned();
        let total: f64 = size_in(&page, "Total")
            .trim_end_matches(" KiB")
            .parse()
            .unwrap();
        let stored = stored_bytes(&registry.directory().join("data/roadstead/v1"));
        // The marker belongs to no category.
        ((total - stored as f64 / 1024.0).abs() < 1.0).then_some(page)
    });
    for (title, key, size) in [
        ("Trash", "trash", 200),
        ("Unreferenced blobs", "held", 50),
        ("Awaiting deletion", "delayed", 30),
    ] {
        assert_eq!(waiting[key]["bytes"], size * KIB, "{waiting}");
        assert_eq!(size_in(&page, title), format!("{size}.00 KiB"));
    }

    assert_eq!(waiting["untagged_manifests"], 0);
    assert!(page.contains("Untagged manifests</dt><dd>0<"));
    assert_eq!(
        visitor.get("/api/v1/admin/gc").json()["untagged_manifests"],
        0
    );
    assert_eq!(
        admin_json(&registry, "gc status")["backlog"]["manifests"],
        0
    );
}

#[test]
fn an_upload_that_was_cut_off_counts_with_what_it_has_stored() {
    let (registry, _) = start();
    let upload = registry.repository("app").start_upload();
    let mut stream = std::net::TcpStream::connect(registry.address()).unwrap();
    let head = format!(
        "PATCH {} HTTP/1.1\r\nHost: a\r\nContent-Length: {}\r\n\r\n",
        upload.path(),
        8 << 20
    );
    let request = [head.as_bytes(), &random(1, 4 << 20)].concat();
    std::io::Write::write_all(&mut stream, &request).unwrap();
    drop(stream);
    eventually("its bytes are counted", || {
        let report = admin(&registry, "gc run --dry-run").stdout;
        let mut lines = report.lines();
        lines.any(|line| line.contains("unfinished upload") && line.contains("MiB"))
    });
}
