//! Tests of rejected configurations and their error messages.

use expect_test::expect_file;

use super::{SMALLEST, show, show_file, show_with, without_file};

#[test]
fn unknown_keys_name_the_line_and_the_nearest_key() {
    let text = include_str!("samples/unknown.yml");
    expect_file!["snapshots/unknown_keys_name_the_line_and_the_nearest_key.txt"]
        .assert_eq(&show_file(text));
}

#[test]
fn values_of_the_wrong_type_or_range_are_refused() {
    let text = include_str!("samples/wrong.yml");
    expect_file!["snapshots/values_of_the_wrong_type_or_range_are_refused.txt"]
        .assert_eq(&show_file(text));
}

#[test]
fn numbers_and_times_are_bounded() {
    for (setting, beyond, last) in [
        ("catalog: {maxentries: ", "1000001", "1000000"),
        ("tags: {maxtags: ", "1000001", "1000000"),
        (
            "health: {storagedriver: {enabled: true, threshold: ",
            "1000001",
            "1000000",
        ),
        ("http: {draintimeout: ", "2562048h", "2562047h"),
    ] {
        let braces = "}".repeat(setting.matches('{').count());
        let of = |value| show_file(&format!("{SMALLEST}{setting}{value}{braces}\n"));
        assert!(of(beyond).contains("; expected"), "{}", of(beyond));
        assert!(!of(last).contains("expected"), "{}", of(last));
    }
    let purging = |age| {
        let text = format!("{{uploadpurging: {{age: {age}, interval: {age}}}}}");
        show_file(&format!("{SMALLEST}  maintenance: {text}\n"))
    };
    let refused = purging("999ms");
    assert_eq!(refused.matches("; expected").count(), 2, "{refused}");
    assert!(!purging("1s").contains("expected"), "{}", purging("1s"));
}

#[test]
fn two_drivers_are_refused_and_both_named() {
    let both = "version: 0.1\nstorage:\n  inmemory:\n  filesystem:\n    rootdirectory: /x\n";
    let outcomes = [
        show_file(both),
        show_with(SMALLEST, &[("REGISTRY_STORAGE_INMEMORY", "{}")]),
        show(&without_file(&[
            ("REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY", "/x"),
            ("REGISTRY_STORAGE_INMEMORY", "{}"),
        ])),
        show_with(SMALLEST, &[("REGISTRY_STORAGE_S3_BUCKET", "b")]),
    ];
    expect_file!["snapshots/two_drivers_are_refused_and_both_named.txt"]
        .assert_eq(&outcomes.join("\n"));
}

#[test]
fn unsupported_settings_are_refused_with_the_risk() {
    let text = include_str!("samples/unsupported.yml");
    expect_file!["snapshots/unsupported_settings_are_refused_with_the_risk.txt"]
        .assert_eq(&show_file(text));
}

#[test]
fn unsupported_driver_is_refused() {
    for storage in ["storage: oss", "storage: {oss: {bucket: b}}"] {
        let found = show_file(&format!("version: 0.1\n{storage}\n"));
        assert!(found.contains("storage.oss is not supported"), "{found}");
        assert_eq!(found.lines().count(), 1, "{found}");
    }
}

#[test]
fn no_break_space_is_named_with_its_line() {
    for (text, column) in [
        ("http:\u{a0}\n  addr: :1\n", 6),
        ("http:\u{a0}{addr: ':1'}\n", 6),
        ("http\u{a0}:\n", 5),
        ("\u{a0}\u{a0}delete: {}\n", 1),
    ] {
        let shown = show_file(&format!("{SMALLEST}{text}"));
        let expected = format!("config.yml:4: no-break space (U+00A0) in column {column}");
        assert!(shown.starts_with(&expected), "{shown}");
    }
    let valid = "log: {fields: {site: a\u{a0}b}} #\u{a0}\n";
    assert_eq!(show_file(&format!("{SMALLEST}{valid}")), "ok");
}

#[test]
fn rejects_invalid_gc_settings() {
    for (keys, expected) in [
        ("gc: {grace: 0s}", "gc.grace"),
        ("gc: {grace: 999ms}", "gc.grace"),
        ("gc: {grace: -1h}", "gc.grace"),
        ("gc: {grace: [1h]}", "gc.grace"),
        ("gc: {rate: 0}", "gc.rate"),
        ("gc: {rate: 100001}", "gc.rate"),
        ("gc: {dutycycle: 0}", "gc.dutycycle"),
        ("gc: {dutycycle: 101}", "gc.dutycycle"),
        ("gc: {rate: fast}", "gc.rate"),
        ("gc: {readingdelay: soon}", "gc.readingdelay"),
        ("gc: {backupretention: 7 days}", "gc.backupretention"),
        ("gc: {sweep: 0s}", "gc.sweep"),
        ("gc: {untagged: expire}", "gc.untagged"),
        ("gc: {untagged: {policy: delete}}", "gc.untagged.policy"),
        ("gc: {untagged: {age: 0s}}", "gc.untagged.age"),
        (
            "gc: {untagged: {repositories: ci/}}",
            "gc.untagged.repositories",
        ),
        ("gc: {grase: 1h}", "gc.grace"),
    ] {
        let shown = show_file(&format!("{SMALLEST}{keys}\n"));
        assert!(
            shown.contains(expected) && !shown.starts_with("ok"),
            "{keys}: {shown}"
        );
    }
}

#[test]
fn admin_address_must_be_loopback() {
    for address in [
        ":5055",
        "0.0.0.0:5055",
        "'[::]:5055'",
        "10.0.0.1:5055",
        "registry.example.com:5055",
        "localhost.example.com:5055",
        "127.0.0.1",
        "127.0.0.1:99999",
    ] {
        let keys = format!("{SMALLEST}cluster: {{admin: {{addr: {address}}}}}\n");
        let shown = show_file(&keys);
        for expected in ["cluster.admin.addr", "unauthenticated"] {
            assert!(shown.contains(expected), "{address}: {shown}");
        }
    }
    for address in [
        "127.0.0.1:0",
        "'[::1]:5055'",
        "localhost:1",
        "127.9.9.9:5055",
    ] {
        let keys = format!("{SMALLEST}cluster: {{admin: {{addr: {address}}}}}\n");
        assert_eq!(show_file(&keys), "ok", "{address}");
    }
    let outcome = without_file(&[("REGISTRY_CLUSTER_ADMIN_ADDR", ":5055")]);
    assert!(show(&outcome).contains("REGISTRY_CLUSTER_ADMIN_ADDR"));
}

#[test]
fn accepts_only_version_0_1() {
    for (version, is_accepted) in [
        ("version: 0.1\n", true),
        ("version: '0.1'\n", true),
        ("", false),
        ("version:\n", false),
        ("version: 0.2\n", false),
        ("version: 0.10\n", false),
        ("version: 1\n", false),
        ("version: [0.1]\n", false),
    ] {
        let found = show_file(&format!("{version}storage: filesystem\n"));
        assert_eq!(found == "ok", is_accepted, "{version:?}: {found}");
    }
}

#[test]
fn errors_name_the_missing_keys() {
    let texts = [
        "",
        "version: 0.1\nstorage: inmemory\n",
        "version: 0.1\nstorage: {delete: }\n",
    ];
    expect_file!["snapshots/errors_name_the_missing_keys.txt"]
        .assert_eq(&texts.map(show_file).join("\n"));
}

#[test]
fn reports_file_and_environment_errors_together() {
    let text = format!("{SMALLEST}http:\n  adr: x\n");
    let environment = [("REGISTRY_HTTP_ADDR", "x"), ("REGISTRY_HTTP_ADR", "x")];
    expect_file!["snapshots/reports_file_and_environment_errors_together.txt"]
        .assert_eq(&show_with(&text, &environment));
}
