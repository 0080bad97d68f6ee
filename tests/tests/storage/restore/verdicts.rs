//! A restore does not admit an image that a later scan has denied.

use serde_json::json;

use super::scenario::{accept, back_up, restore};
use crate::policy::scanning::scenario::{Lab, cli, push, scan_when, settled};

#[test]
fn a_denied_image_stays_denied_unless_everything_is_rewound() {
    let lab = Lab::new();
    let mut registry = lab.registry();
    let worker = lab.worker(&registry, &[]);
    push(&registry.repository("app"), "zlib");
    settled(&registry, "app:zlib");
    let policy = json!({ "vulnerabilities": [{ "repositories": ["**"], "deny": "high" }] });
    let file = lab.write("policy.yml", &policy.to_string());
    cli(&registry, &format!("policy apply {file}")).expect_exit(0);
    back_up(&registry);
    lab.publish(2, "zlib");
    scan_when(&registry, "app:zlib", |it| it["counts"]["critical"] == 1);
    drop(worker);

    let report = restore(&mut registry, "backup", 0);
    assert_eq!(
        report["carried"],
        json!(["the newer scan verdict of 1 image"])
    );
    registry.repository("app").get_manifest("zlib").expect(403);

    let report = restore(&mut registry, "backup --rewind-all", 0);
    let widened = report["widened"].to_string();
    assert!(
        widened.contains("undone: the newer scan verdict"),
        "{widened}"
    );
    registry.repository("app").get_manifest("zlib").expect(403);
    accept(&registry);
    registry.repository("app").get_manifest("zlib").expect(200);
}
