//! The `signatures` section of the policy document, and its key files.

use std::fs;

use roadstead_tests::cli::run_cli;

use super::fixture::*;

fn document(third_line: &str) -> String {
    format!("signatures:\n  - repositories: [prod/**]\n    {third_line}\n")
}

#[test]
fn key_files_are_stored_in_the_policy_however_they_were_saved() {
    let (registry, app, _) = protected();
    let trusted = key();
    sign_by_tag(&app, &app.push_image("v1", 1).manifest, &trusted);
    let (path, pem) = (
        registry.directory().join("cosign.pub"),
        trusted.public_key_pem(),
    );
    let windows = format!("\u{feff}{}", pem.replace('\n', "\r\n"));
    for content in [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.into_bytes(),
        pem.trim().replace('\n', " \n  ").into_bytes(),
        format!("# Old: \"a\"\n{}\n# New\n{pem}", key().public_key_pem()).into_bytes(),
    ] {
        fs::write(&path, content).unwrap();
        apply_text(&registry, &document("cosign: {keys: [cosign.pub]}")).expect_exit(0);
        app.get_manifest("v1").expect(200);
    }
    fs::remove_file(path).unwrap();
    let shown = run_cli(&registry, &["policy", "show"])
        .expect_exit(0)
        .stdout;
    apply(&registry, &[rule(&key())]);
    apply_text(&registry, &shown).expect_exit(0);
    app.get_manifest("v1").expect(200);
    app.push_image("v2", 2);
    denied(&app, "v2", UNSIGNED);
}

#[test]
fn invalid_rules_are_rejected_with_their_line() {
    let (registry, app, trusted) = protected();
    let certificate = rcgen::CertificateParams::default()
        .self_signed(&trusted)
        .unwrap();
    for (name, content) in [
        (
            "private",
            trusted.public_key_pem() + &trusted.serialize_pem(),
        ),
        ("truncated", trusted.public_key_pem()[..100].to_owned()),
        ("huge", "a".repeat(100_000)),
        ("ca", certificate.pem()),
        (
            "ed25519",
            rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519)
                .unwrap()
                .public_key_pem(),
        ),
    ] {
        fs::write(registry.directory().join(name), content).unwrap();
    }
    for (text, line, message) in [
        ("cosign: {keys: [absent]}", 3, "No such file"),
        ("cosign: {keys: [private]}", 3, "private key"),
        ("cosign: {keys: [truncated]}", 3, "BEGIN PUBLIC KEY"),
        ("cosign: {keys: [ca]}", 3, "BEGIN PUBLIC KEY"),
        ("cosign: {keys: [huge]}", 3, "exceeds"),
        ("cosign: {key: [ca]}", 3, "did you mean"),
        ("cosign: {keys: []}", 2, "needs cosign.keys"),
        ("cosign: {keys: [ed25519]}", 3, "unsupported public key"),
        ("mode: warn", 3, "enforce or audit"),
        ("exempt: ['*']", 3, "wildcards"),
        ("notation: {truststore: [ca]}", 2, "identities"),
        (
            "notation: {truststore: [ca], identities: [release]}",
            3,
            "not a subject",
        ),
        (
            "notation: {truststore: [ca], identities: [CN=a,O=b]}",
            3,
            "in quotes",
        ),
    ] {
        apply_text(&registry, &document(text))
            .expect_failure(3, &[&format!("policy.yml:{line}"), message]);
    }
    app.push_image("v1", 1);
    denied(&app, "v1", UNSIGNED);
}
