//! Mistakes in security settings must stop the node.

use crate::{Auth, LoadedConfig, NodeConfig};

const HTPASSWD: &str = "auth: {htpasswd: {realm: r, path: p}}";

fn load(section: &str, variable: Option<(&str, &str)>) -> Result<LoadedConfig, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &file,
        format!("version: 0.1\nstorage: filesystem\n{section}"),
    )
    .unwrap();
    let variable = variable.map(|(name, value)| (format!("REGISTRY_{name}"), value.to_owned()));
    NodeConfig::load(Some(file.path()), variable.into_iter()).map_err(|error| error.to_string())
}

#[test]
fn misspelled_or_incomplete_sections_are_refused() {
    let token = |keys| format!("auth: {{token: {{realm: r, service: s, issuer: i, {keys}}}}}");
    let rule = |keys| format!("access: {{rules: [{{repositories: [a], {keys}}}]}}");
    for (section, expected) in [
        ("auht: {htpasswd: {}}", "did you mean auth?"),
        ("auth: {htpaswd: }", "did you mean auth.htpasswd?"),
        ("auth:\nhtpasswd: {path: p}", "not a known key"),
        ("auth: htpasswd", "auth.htpasswd.path is missing"),
        ("auth: true", "not a known key"),
        ("auth: [htpasswd]", "must be a map"),
        (
            "auth: {none: , silly: {realm: r, service: s}}",
            "several backends",
        ),
        (&token(""), "rootcertbundle is missing"),
        (&token("signingalgorithms: [none]"), "not supported"),
        (&token("signingalgorithms: [ES512]"), "not supported"),
        ("auth: {silly: {realm: \"a\\nb\", service: s}}", "one line"),
        (
            "auth: {silly: {realm: r, service: s}}\naccess: {rules: []}",
            "cannot be combined",
        ),
        ("access:", "access.rules is missing"),
        ("access: {rules: [], clientcertificates: true}", "clientcas"),
        ("access: {groups: {a: b}}", "must be a list"),
        (
            "access: {rules: [], groups: {a: ['*']}}",
            "without robots or wildcards",
        ),
        (&rule("actions: [pull]"), "users is missing"),
        (&rule("actions: []"), "actions is missing"),
        (&rule("actions: [write]"), "expected pull, push"),
        (
            "access: {rules: [{repositories: [A], actions: [pull]}]}",
            "lowercase",
        ),
        (&rule("actions: [pull], users: [robot+a]"), "own grants"),
        (
            &rule("anonymous: true, actions: [admin]"),
            "cannot be granted",
        ),
        ("http: {trustedproxies: [proxy]}", "CIDR"),
        ("http: {ratelimit: {burst: 1}}", "rate is missing"),
    ] {
        let error = load(section, None).unwrap_err();
        assert!(error.contains(expected), "{section}: {error}");
    }
}

#[test]
fn misspelled_variables_are_errors_unless_other_software_sets_them() {
    for name in [
        "AUTH_HTPASWD_PATH",
        "AUHT",
        "AUTH_HTPASSWD_FILE",
        "_AUTH",
        "HTPASSWD_PATH",
        "ACCESS_RULE",
        "HTTP_TLS_CLIENTCA",
        "HTTP_TLS_CLIENT_CAS_0",
        "HTTP_TLS_CA",
    ] {
        let error = load("", Some((name, "x"))).unwrap_err();
        assert!(error.contains("unprotected"), "{name}: {error}");
    }
    for name in [
        "AUTH_FILE",
        "AUTH_PORT_80_TCP",
        "AUTH_SERVICE_HOST",
        "ACCESS_TOKEN",
        "AUTHOR",
    ] {
        assert_eq!(
            load("", Some((name, "x"))).unwrap().warnings.len(),
            1,
            "{name}"
        );
    }
}

#[test]
fn only_an_explicit_none_overrides_a_backend() {
    let auth = |value| load(HTPASSWD, Some(("AUTH", value))).unwrap().config.auth;
    assert!(matches!(auth(""), Auth::Htpasswd { .. }));
    assert_eq!(auth("none"), Auth::None);
    assert_eq!(auth("NONE"), Auth::None);
    assert!(load("auth:", None).unwrap().warnings[0].contains("anyone can pull and push"));
}

#[test]
fn only_an_explicit_empty_list_overrides_client_cas() {
    let section = "http: {tls: {certificate: c, key: k, clientcas: [ca]}}";
    for (value, count) in [("", 1), ("[]", 0)] {
        let loaded = load(section, Some(("HTTP_TLS_CLIENTCAS", value))).unwrap();
        assert_eq!(loaded.config.http.tls.unwrap().client_cas.len(), count);
    }
    assert!(load(section, Some(("HTTP_TLS_CLIENTCAS_0", ""))).is_err());
}

#[test]
fn unsafe_or_incomplete_identity_sources_are_refused() {
    let ldap = |keys| format!("ldap: {{url: 'ldap://h', userbasedn: d, {keys}}}");
    let workload = |name| format!("{{name: '{name}', issuer: 'https://i', audience: a}}");
    for (auth, expected) in [
        (ldap("").as_str(), "requires access.rules"),
        (
            "ldap: {url: 'ldap://a:hunter2@h', userbasedn: d}",
            "must be ldaps://",
        ),
        (&ldap("binddn: a, bindpassword: ''"), "must be set together"),
        (
            &ldap("bindpassword: hunter2, bindpasswordfile: f"),
            "not both",
        ),
        (&ldap("groupfilter: '(cn=*)'"), "with {dn} or {username}"),
        (&ldap("userfilter: '(a=b'"), "an LDAP filter"),
        (
            "oidc: {issuer: 'http://example.com', clientid: a}",
            "https URL",
        ),
        ("oidc: {requiredclaims: {hd: }}", "hd is missing"),
        (&format!("workloads: [{}]", workload("a:b")), "only letters"),
        (&format!("workloads: [{0}, {0}]", workload("a")), "unique"),
        ("workloads: [{name: a}]", "audience is missing"),
    ] {
        let error = load(&format!("auth: {{{auth}}}"), None).unwrap_err();
        assert!(
            error.contains(expected) && !error.contains("hunter2"),
            "{auth}: {error}"
        );
    }
}

#[test]
fn a_public_provider_admits_everyone_only_if_that_is_written_out() {
    let load = |rest: &str| {
        let oidc = format!("oidc: {{issuer: 'https://accounts.google.com', clientid: a{rest}}}");
        let text = format!("auth: {{{oidc}}}\naccess: {{rules: []}}");
        load(&text, Some(("HTTP_HOST", "https://example.com"))).map(drop)
    };
    for rest in ["", ", requiredclaims: "] {
        assert!(
            load(rest)
                .unwrap_err()
                .contains("anyone can create an account")
        );
    }
    for rest in [
        ", requiredclaims: {}",
        ", requiredclaims: {hd: example.com}",
    ] {
        assert_eq!(load(rest), Ok(()));
    }
}

#[test]
fn name_without_its_source_is_a_warning() {
    let loaded = load("access: {rules: [], groups: {a: [oidc:al]}}", None).unwrap();
    assert!(loaded.warnings[0].contains("no configured source provides \"oidc:al\""));
}
