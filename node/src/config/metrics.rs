//! The `metrics` section: a listener that exposes nothing else, unlike `http.debug`.

use super::address::Address;
use super::reader::{Section, expected};
use super::schema::Key;
use super::tls::optional;

pub(super) const KEYS: &[Key] = &[Key::string(
    "addr",
    "Listen address that serves only `/metrics`, without TLS or authentication.",
)];

pub(super) fn address(root: &mut Section<'_>) -> Option<Address> {
    let wanted = expected("a listen address", ":5002");
    optional(&mut root.section("metrics"), "addr", wanted, Address::parse)
}
