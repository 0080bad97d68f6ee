//! The same requests get the same responses from Distribution, except as documented in the
//! migration guide.

use roadstead_tests::{Registry, Setup};

use super::exchanges::{self, PREFIX};
use super::service::Service;

const GUIDE: &str = include_str!("../../../../docs/guides/from-distribution.md");

#[test]
fn the_guide_lists_exactly_the_differences() {
    let (_distribution, address) = Service::distribution(PREFIX, "");
    let registry = Registry::start(Setup::default().with("http", &format!("prefix: {PREFIX}")));
    let mut mismatches = Vec::new();
    for (theirs, ours) in exchanges::run(&address)
        .into_iter()
        .zip(exchanges::run(&registry.address()))
    {
        assert_eq!(ours.actual, ours.expected, "{}", ours.name);
        let is_listed = GUIDE.contains(&format!("\n| {} |", ours.name));
        if is_listed != (theirs.actual != ours.actual) {
            mismatches.push(theirs);
        }
    }
    assert!(
        mismatches.is_empty(),
        "the guide is wrong about Distribution's responses: {mismatches:#?}"
    );
}
