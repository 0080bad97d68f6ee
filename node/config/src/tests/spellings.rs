//! Values keep the spelling of the file, and what is stored or compared keeps its encoding.

use expect_test::expect;
use roadstead_cluster::Timing;

use super::{SMALLEST, config, show, show_file, with_file, without_file};
use crate::fuzzing::variable_names;
use crate::{keys, resources};

#[test]
fn unquoted_text_keeps_its_spelling() {
    for text in [
        "1.10", "010", "0x10", "1e3", "1_000", "+1", "no", "y", "nULL", ".inf",
    ] {
        // The accent makes the offsets of bytes and characters differ.
        let file =
            format!("# \u{e9}\n{SMALLEST}log: {{fields: {{a: &v {text}, b: *v, {text}: c}}}}");
        let fields = config(&file).log.fields;
        assert_eq!(
            [&fields["a"], &fields["b"], &fields[text]],
            [text, text, "c"]
        );
    }
}

#[test]
fn files_work_as_editors_save_them() {
    let text = format!("{SMALLEST}log:\n  fields:\n    site: K\u{f6}ln\n");
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
    for saved in [
        windows.into_bytes(),
        utf16,
        text.replace(": ", ":\t").into_bytes(),
    ] {
        assert_eq!(with_file(saved, &[]).1.unwrap().config, config(&text));
    }
}

#[test]
fn every_key_has_a_variable_and_a_valid_default() {
    let names = variable_names("REGISTRY", keys());
    assert!(names.len() > 400, "{}", names.len());
    for name in names {
        let found = show(&without_file(&[(&name, "1")]));
        assert!(!found.contains("not a known"), "{name}: {found}");
    }
    let member = format!("{SMALLEST}cluster: {{datadir: /m, listen: '127.0.0.1:1'}}");
    assert_eq!(
        config(&member).cluster.group.unwrap().timing,
        Timing::default()
    );
}

#[test]
fn an_empty_string_is_unset_only_where_templates_write_one() {
    let unset = "proxy: {remoteurl: '', username: false, ttl: ''}\nmetrics: {addr: ''}";
    assert_eq!(config(&format!("{SMALLEST}{unset}")), config(SMALLEST));
    for keys in [
        "cluster: {datadir: ''}",
        "policy: {file: ''}",
        "gc: {grace: ''}",
    ] {
        assert!(
            show_file(&format!("{SMALLEST}{keys}")).contains("; expected"),
            "{keys}"
        );
    }
}

#[test]
fn members_compare_settings_in_a_stable_encoding() {
    let text = "http: {draintimeout: 1m, relativeurls: 'true', headers: {X: [1.10]}, secret: s}\n\
        gc: {grace: 1.5d, rate: 500, untagged: keep}\nproxy: {maxsize: 1.5Gi, password: p}\n\
        log: {level: info}\nui: {enabled: true}\naccess: {rules: [], groups: {a: [b]}}";
    let keys = config(&format!("{SMALLEST}{text}")).keys;
    let line = |key| Some(format!("{key} {}\n", keys.reported(key)?));
    expect![[r#"
        access.groups #8a007d88bc67
        access.rules #4bf5122f3445
        gc.grace 36h
        gc.untagged #6ca7ea2feefc
        http.headers (set)
        http.relativeurls true
        proxy.maxsize 1536MiB
        proxy.password (set)
        ui.enabled true
    "#]]
    .assert_eq(&String::from_iter(keys.keys().filter_map(line)));
}

#[test]
fn settings_are_stored_in_a_stable_encoding() {
    let text = "{kind: Webhook, name: a, url: 'http://h', timeout: 1d, backoff: 5000000000, \
        threshold: '3', disabled: no, headers: {B: [010], A: }, ignore: {actions: []}}";
    let documents = resources::parse("input", text.as_bytes(), None)
        .unwrap()
        .documents;
    let spec = documents[0]
        .resource
        .as_ref()
        .unwrap()
        .spec
        .as_ref()
        .unwrap();
    expect![[r#"{"backoff":5000000000,"headers":{"B":["010"]},"threshold":3,"timeout":"24h","url":"http://h"}"#]].assert_eq(&resources::settings::of(spec).unwrap().json);
}

#[test]
fn resources_share_anchors_across_documents() {
    let text = "kind: Group\nname: a\nmembers: &team [u]\n---\n# The same people\n\
        kind: Group\nname: b\nmembers: *team\n";
    let documents = resources::parse("input", text.as_bytes(), None)
        .unwrap()
        .documents;
    let [first, second] = [0, 1].map(|it| documents[it].resource.clone().unwrap());
    assert_eq!(
        (first.spec, documents[1].origin.as_str()),
        (second.spec, "input:6")
    );
    let error = resources::parse("input", text.replace("*team", "*tema").as_bytes(), None);
    assert!(
        error
            .unwrap_err()
            .to_string()
            .starts_with("input:8: has an unknown anchor")
    );
}

#[test]
fn a_misspelled_name_gets_a_suggestion() {
    for kind in ["Project", "Webhook"] {
        let text = format!("kind: {kind}\nnmae: a");
        let error = resources::parse("input", text.as_bytes(), None)
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("input:2: nmae is not a known key; did you mean name?"),
            "{error}"
        );
    }
}
