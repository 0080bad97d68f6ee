//! What tag selectors select. `apply` decides immutability with them, so members of two releases
//! would diverge if an update of `regex` or `semver` changed a line here.

use expect_test::expect;
use roadstead_proto::rpc::policy::{ImmutabilityRule, Per, RetentionRule};
use roadstead_proto::selector::{TagSelector, check_pattern, check_range};

use crate::golden::commands::text;
use crate::golden::encoded;

#[test]
fn selectors_keep_their_encoding() {
    let immutability = ImmutabilityRule {
        versions: text("1"),
        ..Default::default()
    };
    let retention = RetentionRule {
        except: vec![text("a")],
        versions: text("1"),
        orders_by_version: true,
        per: Per::Group.into(),
        keep_groups: 4,
        ..Default::default()
    };
    expect!["a2510131"].assert_eq(&encoded(&immutability));
    expect!["a2510161aa510131b05101b85103c05104"].assert_eq(&encoded(&retention));
}

fn selected(selector: TagSelector<'_>, tags: &str) -> String {
    Vec::from_iter(tags.split(' ').filter(|tag| selector.selects(tag))).join(" ")
}

#[test]
fn expressions_keep_their_matches() {
    let tags = "1.20.3 v1.20.3 1.20.3-rc1 1.20 latest LATEST a ab b main-3f9c2ab 1.21-alpine a_b";
    for (pattern, expected) in [
        (r"/^\d+\.\d+\.\d+$/", "1.20.3"),
        (r"/^v?\d+(\.\d+){1,2}$/", "1.20.3 v1.20.3 1.20"),
        ("/^a|b$/", "a b"),
        ("/^(?i)latest$/", "latest LATEST"),
        (r"/^\w+$/", "latest LATEST a ab b a_b"),
        ("/^[[:upper:]]+$/", "LATEST"),
        ("/^[a-z&&[^a]]$/", "b"),
        ("/^[^0-9]..$/", "a_b"),
        (r"/^.*\brc1$/", "1.20.3-rc1"),
        ("/^(?<group>.+)-[0-9a-f]{7,40}$/", "main-3f9c2ab"),
        ("/^$/", ""),
    ] {
        assert_eq!(check_pattern(pattern), Ok(()));
        let selector = TagSelector {
            tags: &[text(pattern)],
            ..TagSelector::default()
        };
        assert_eq!(selected(selector, tags), expected, "{pattern}");
    }
}

#[test]
fn ranges_keep_their_versions() {
    let tags = "0.2.3 0.3.0 1 1.9.9 1.20 v1.20.3 1.21.0 2.0.0 2025.04.02 1.20.3-rc1 1.2.3.4 latest";
    for (versions, expected) in [
        (">=1.20 <2", "1.20 v1.20.3 1.21.0"),
        (">= v1.20, < 2", "1.20 v1.20.3 1.21.0"),
        ("1.20", "1.20 v1.20.3"),
        ("1.20.x", "1.20 v1.20.3"),
        ("=1.20.0", "1.20"),
        (">1.20 <=2.x", "1.21.0 2.0.0"),
        ("~1.20.1", "v1.20.3"),
        ("~1", "1 1.9.9 1.20 v1.20.3 1.21.0"),
        ("^1.20", "1.20 v1.20.3 1.21.0"),
        ("^0.2", "0.2.3"),
        ("1.9 - 1.20", "1.9.9 1.20 v1.20.3"),
        ("1.* !=1.20", "1 1.9.9 1.21.0"),
        ("<1 || >=2025.04", "0.2.3 0.3.0 2025.04.02"),
        (
            "*",
            "0.2.3 0.3.0 1 1.9.9 1.20 v1.20.3 1.21.0 2.0.0 2025.04.02",
        ),
    ] {
        assert_eq!(check_range(versions), Ok(()));
        let selector = TagSelector {
            versions,
            ..TagSelector::default()
        };
        assert_eq!(selected(selector, tags), expected, "{versions}");
    }
}

#[test]
fn the_first_matching_pattern_gives_the_version() {
    let selector = TagSelector {
        tags: &[text("/^(?<version>.+)-alpine$/"), text("*")],
        except: &[text("1.22*")],
        versions: ">=1.20",
    };
    let tags = "1.19-alpine 1.20-alpine 1.22-alpine stable-alpine 1.21 1.21-slim";
    assert_eq!(selected(selector, tags), "1.20-alpine 1.21");
}
