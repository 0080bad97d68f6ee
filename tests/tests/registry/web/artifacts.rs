//! Artifact details, including malformed and oversized content.

use roadstead_tests::fixture::{CONFIG, index};
use roadstead_tests::{Client, Registry, Setup};
use serde_json::{Value, json};

use super::fixture::{TRIVY, TRIVY_REPORT, api, attach, column, content, page, push_config};

fn artifact(client: &Client, reference: &str) -> Value {
    api(
        client,
        &format!("artifact?repository=app&reference={reference}"),
    )
}

#[test]
fn indexes_show_platforms_history_attachments_and_reports() {
    let registry = Registry::start(Setup::default());
    let (client, repository) = (registry.client(), registry.repository("app"));
    let config = json!({ "os": "linux", "architecture": "arm", "variant": "v7", "history": [
        { "created_by": "/bin/sh -c #(nop)  USER app", "empty_layer": true },
        { "created_by": "RUN /bin/sh -c make # buildkit" },
    ] });
    let image = push_config(&repository, "arm", &config.to_string());
    let provenance = content(
        &repository,
        (CONFIG, b"{}"),
        ("application/vnd.in-toto+json", b"{}"),
    );
    repository
        .put_manifest(provenance.digest(), &provenance)
        .expect(201);
    let mut entries = [image.descriptor(), provenance.descriptor()];
    entries[0]["platform"] = json!({ "os": "linux", "architecture": "arm", "variant": "v7" });
    entries[1]["platform"] = json!({ "os": "unknown", "architecture": "unknown" });
    entries[1]["annotations"] = json!({ "vnd.docker.reference.digest": image.digest() });
    repository.put_manifest("all", &index(&entries)).expect(201);
    attach(&repository, &image, TRIVY, b"superseded");
    let report = attach(&repository, &image, TRIVY, TRIVY_REPORT);
    attach(
        &repository,
        &report,
        "application/vnd.cncf.notary.signature",
        b"{}",
    );
    let signature = content(
        &repository,
        (CONFIG, b"{}"),
        ("application/vnd.dev.cosign.simplesigning.v1+json", b"{}"),
    );
    repository
        .put_manifest(format!("sha256-{}.sig", image.digest().hex()), &signature)
        .expect(201);

    let arm = artifact(&client, "arm");
    assert_eq!(
        column(&arm["layers"], "created_by"),
        json!(["USER app", "RUN make"])
    );
    assert_eq!(column(&arm["layers"], "size"), json!([0, 5]));
    assert_eq!(
        column(&arm["attachments"], "kind"),
        json!(["signature", "report", "signature", "report", "attestation"])
    );
    assert_eq!(column(&arm["attachments"], "depth"), json!([0, 0, 1, 0, 0]));

    let tags = &api(&client, "tags?repository=app&attachments=false&sort=name")["items"];
    let size = config.to_string().len() + 5;
    assert_eq!(column(tags, "kind"), json!(["index", "image"]));
    assert_eq!(
        column(tags, "platforms"),
        json!([["linux/arm/v7"], ["linux/arm/v7"]])
    );
    assert_eq!(column(tags, "size"), json!([size + 2, size]));
    assert_eq!(column(tags, "signature"), json!(["unsigned", "signed"]));
    let scans = api(&client, "vulnerabilities?repository=app&reference=all");
    assert_eq!(column(&scans, "digest"), json!([report.digest()]));
    assert!(page(&client, "/ui/r/app:all?tab=vulnerabilities").contains("CVE-"));
}

#[test]
fn malformed_and_huge_content_gives_a_notice() {
    let registry = Registry::start(Setup::default());
    let (client, repository) = (registry.client(), registry.repository("app"));
    let labels = |labels: Value| json!({ "config": { "Labels": labels } }).to_string();
    let check = |tab: &str, notice: &str| {
        let html = page(&client, &format!("/ui/r/app:bad?tab={tab}"));
        assert!(
            html.contains(notice) && html.len() < 100_000,
            "{notice}: {html:.3000}"
        );
        page(&client, "/ui/r/app");
    };
    for (config, notice) in [
        ("not JSON".to_owned(), "malformed or larger"),
        ("[".repeat(100_000), "malformed or larger"),
        ("7".to_owned(), "malformed or larger"),
        (
            labels(json!({ "a": "x".repeat(2 << 20) })),
            "larger than 1 MiB",
        ),
        (labels(json!({ "a": "é".repeat(200_000) })), "are shortened"),
        (
            labels((0..5_000).map(|it| (it.to_string(), it)).collect()),
            "first 200 labels",
        ),
        (labels(json!(7)), "Parts of the config"),
        (
            r#"{"os":1,"history":[1,null]}"#.to_owned(),
            "does not match",
        ),
    ] {
        push_config(&repository, "bad", &config);
        check("overview", notice);
    }
    let huge = push_config(&repository, "bad", "{}")
        .with("annotations", json!({ "a": "x".repeat(1 << 20) }));
    repository.put_manifest("bad", &huge).expect(201);
    attach(&repository, &huge, TRIVY, &TRIVY_REPORT[..100]);
    check("overview", "are shortened");
    check("manifest", "too large to show");
    check("vulnerabilities", "class=\"notice\">Report");
}

#[test]
fn markup_in_content_and_queries_is_escaped() {
    const MARKUP: &str = "\"'><marquee>";
    let registry = Registry::start(Setup::default());
    let (client, repository) = (registry.client(), registry.repository("app"));
    let config = json!({
        "os": MARKUP,
        "config": { "Labels": { MARKUP: MARKUP }, "Env": [MARKUP], "Cmd": [MARKUP] },
        "history": [{ "created_by": MARKUP }],
    });
    let image = push_config(&repository, "v1", &config.to_string())
        .with("annotations", json!({ MARKUP: MARKUP }));
    repository.put_manifest("v1", &image).expect(201);
    let mut report: Value = serde_json::from_slice(TRIVY_REPORT).unwrap();
    let finding = &mut report["Results"][0]["Vulnerabilities"][0];
    finding["PkgName"] = json!(MARKUP);
    finding["PrimaryURL"] = json!("javascript:print()");
    attach(&repository, &image, TRIVY, report.to_string().as_bytes());
    for path in [
        "r/app",
        "r/app:v1",
        "r/app:v1?tab=manifest",
        "r/app:v1?tab=vulnerabilities",
        "search?q=%3Cmarquee%3E",
        "?q=%3Cmarquee%3E",
    ] {
        let html = page(&client, &format!("/ui/{path}"));
        assert!(html.contains("&#60;marquee"), "{path}");
        assert!(
            !html.contains("<marquee") && !html.contains("javascript:"),
            "{path}"
        );
    }
}
