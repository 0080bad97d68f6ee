//! Fuzz checks of the configuration and the policy document.

use std::sync::LazyLock;

use roadstead_fuzzing::{Parser, accepted, file_with, samples};
use roadstead_proto::rpc::policy::Policy;

use crate::reading::schema::{Key, Shape};
use crate::reading::tree::Origin;
use crate::reading::{Report, yaml};
use crate::values::{duration, size};
use crate::{NodeConfig, keys, policy_document, resources, text};

roadstead_fuzzing::parsers! {
    fuzz_configuration: FILES,
    fuzz_environment: VARIABLES,
    fuzz_policies: POLICIES,
    fuzz_resources: RESOURCES,
    fuzz_quantities: QUANTITIES,
}

const FILES: Parser = Parser {
    seeds: || {
        samples(&[
            include_str!("tests/samples/everything.yml"),
            "version: 0.1\nstorage: {filesystem: }\nhttp:\n  net: unix\n  addr: &a s\n  tls:\n    \
             clientcas: [*a]\n    ciphersuites: [TLS_AES_128_GCM_SHA256]\n    \
             letsencrypt: {cachefile: d, hosts: [a.test]}\n",
        ])
    },
    check: |input| {
        let file = file_with(input);
        accepted(NodeConfig::load(Some(file.path()), std::iter::empty())).is_some()
    },
};

/// Lines of `NAME=VALUE`. A number in place of the name selects one of the declared keys, so that
/// mutations reach every section.
const VARIABLES: Parser = Parser {
    seeds: || {
        samples(&[
            "REGISTRY_HTTP_ADDR=:5000\nREGISTRY_GC_GRACE=12h\nREGISTRY_HTTP_HEADERS_A=[b]",
            "REGISTRY_STORAGE_S3={region: a, bucket: b}",
            "REGISTRY_NOTIFICATIONS_ENDPOINTS_0={name: a, url: 'https://a.test/b'}",
            "REGISTRY_PROXY_REMOTEURL=https://a.test",
            "REGISTRY_ACCESS_RULES=[]\n0=true",
        ])
    },
    check: |input| {
        static NAMES: LazyLock<Vec<String>> = LazyLock::new(|| variable_names("REGISTRY", keys()));
        let text = String::from_utf8_lossy(input);
        let pairs = text.lines().filter_map(|line| line.split_once('='));
        let variables = pairs.map(|(name, value)| {
            let number = name.parse::<usize>();
            let name = number.map_or(name, |number| &NAMES[number % NAMES.len()]);
            (name.to_owned(), value.to_owned())
        });
        accepted(NodeConfig::load(None, variables)).is_some()
    },
};

pub(crate) fn variable_names(name: &str, key: &Key) -> Vec<String> {
    let below = |segment: &str, key| variable_names(&format!("{name}_{segment}"), key);
    match &key.shape {
        Shape::Value(_) | Shape::Any => vec![name.to_uppercase()],
        Shape::Section(keys) => keys
            .iter()
            .flat_map(|(name, key)| below(name, key))
            .collect(),
        Shape::List(item) => below("0", item),
        Shape::Names(item) => below("a", item),
    }
}

/// The server accepts every document that the reader accepts, and `policy show` preserves it.
const POLICIES: Parser = Parser {
    seeds: || {
        samples(&[
            "immutability:\n  - repositories: ['a/**']\n    tags: [v*]\n    except: [v?]\n",
            "retention:\n  - repositories: [a]\n    keep: {last: 3, undated: created, \
             pushedwithin: 48h, pulledwithin: 1h30m, tags: [b]}\n",
            "retention: [{repositories: [a], keep: {nothing: true}}]\n\
             quotas: [{prefix: a/b/, size: 5GiB}]\n",
            "vulnerabilities: [{repositories: [a], deny: high, fixable: true, unscanned: allow, \
             allow: [{id: CVE-1, until: 2027-03-01, reason: a b}, \
             {id: b, until: '2027-03-01T10:00:00+02:00'}]}]\n",
            "minimumage: [{repositories: [a], age: 3d, mode: audit, inuse: allow, exempt: [b]}]\n\
             blocklist: [{reason: c, digest: \
             'sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855'}]\n",
        ])
    },
    check: |input| {
        let Some(policy) = load_policy(input) else {
            return false;
        };
        assert_eq!(policy_document::validate(&policy), Ok(()));
        let shown = policy_document::to_yaml(&policy);
        assert_eq!(load_policy(shown.as_bytes()), Some(policy), "{shown}");
        true
    },
};

/// Skips documents with signature rules, which would open whatever files the input names.
fn load_policy(input: &[u8]) -> Option<Policy> {
    let tree = yaml::parse(&text::decode(input), &Origin::Line, &Report::new(None))?;
    if tree.get("signatures").is_some() {
        return None;
    }
    accepted(policy_document::load(file_with(input).path()))
}

/// The node accepts every resource that the reader accepts, and `roadstead get` preserves it in both
/// formats.
const RESOURCES: Parser = Parser {
    seeds: || {
        samples(&[
            "kind: Project\nname: a/b\ndescription: 'x: y'\nvisibility: public\nquota: 5GiB\nmembers:\n\
             - {user: u, role: owner}\n- {group: 'ldap:G', role: guest, repositories: [a/b/*]}\n\
             policy: {retention: [{repositories: [a/b/**], keep: {last: 2}}]}\n",
            "kind: User\nname: u\npassword: 12345678\ndisabled: true\nversion: 3\n---\n\
             kind: Group\nname: g\nmembers: [u, 'oidc:v']\n",
            "{kind: Project, name: a, delegated: true, members: [{user: u, role: owner, part: team}]}",
            "[{kind: Robot, name: a+ci, part: platform, grants: [{repository: a/**, actions: [push]}]}]",
            "kind: Robot\nname: ci\nlogin: robot$ci\ndisabled: true\nexpires: 2027-03-01T12:00:00Z\n\
             secrethash: pbkdf2:sha256:4096$salt$4b007901b765489abead49d926f721d0\n\
             grants: [{repository: a, actions: [pull]}]\n",
        ])
    },
    check: |input| {
        let Some(documents) =
            accepted(resources::parse("input", input, None).map(|it| it.documents))
        else {
            return false;
        };
        for resource in documents.iter().flat_map(|it| &it.resource) {
            assert_eq!(resources::validate(resource), Ok(()));
            let yaml = resources::yaml_document(resource, &resources::fields(resource));
            let json = resources::to_json(resource);
            let from_yaml = resources::parse("output", yaml.as_bytes(), None)
                .expect(&yaml)
                .documents;
            for document in [&from_yaml[0], &resources::from_json(&json).expect(&yaml)] {
                assert_eq!(
                    document.resource.as_ref().map(resources::to_json),
                    Some(json.clone())
                );
            }
        }
        true
    },
};

const QUANTITIES: Parser = Parser {
    seeds: || samples(&["1h30m", "+.5s1us", "10 MiB"]),
    check: |input| {
        let text = String::from_utf8_lossy(input);
        let time = duration::parse(&text)
            .inspect(|time| assert_eq!(duration::parse(&duration::show(*time)), Some(*time)));
        let bytes = size::bytes(&text)
            .inspect(|bytes| assert_eq!(size::bytes(&size::show(*bytes)), Some(*bytes)));
        time.is_some() || bytes.is_some()
    },
};
