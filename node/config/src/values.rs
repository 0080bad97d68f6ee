//! The kinds of value that several sections have.

pub(crate) mod address;
pub(crate) mod ca;
pub(crate) mod duration;
pub(crate) mod headers;
pub(crate) mod size;

use std::net::IpAddr;
use std::path::PathBuf;

use ipnet::IpNet;
use roadstead_proto::RepositoryGlob;
use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

pub(crate) use self::address::{Address, HostAndPort};
pub(crate) use self::headers::{Header, Headers};
pub(crate) use self::size::{Size, SizeText};
use crate::reading::{form, text_form};

/// A number that is parsed from its digits, so that `010` is ten.
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("type" = "integer", "verbatim" = true))]
pub(crate) struct Digits(pub(crate) String);

form!(Glob: String => RepositoryGlob, |text| {
    text.parse().map_err(|error| format!("is invalid: {error}"))
});

text_form!(Network => IpNet, "an IP address or a CIDR range, such as 10.0.0.0/8", network);

text_form!(Line => String, "one line of text", |text| {
    (!text.contains(char::is_control)).then(|| text.to_owned())
});

text_form!(
    /// Errors quote paths, so a key that is pasted in place of its path must not get that far.
    PemFile => PathBuf, "a path", |text| (!text.contains("-----BEGIN")).then(|| text.into())
);

/// Parses a CIDR range or a single address.
pub(crate) fn network(text: &str) -> Option<IpNet> {
    let address = || text.parse::<IpAddr>().ok().map(IpNet::from);
    text.parse().ok().or_else(address)
}

pub(crate) fn http_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok();
    url.filter(|url| matches!(url.scheme(), "http" | "https"))
}

/// Returns whether a URL has no credentials, query or fragment.
pub(crate) fn is_plain(url: &Url) -> bool {
    !url.authority().contains('@') && url.query().is_none() && url.fragment().is_none()
}
