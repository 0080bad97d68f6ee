//! Encodes LDAP requests and decodes responses (RFC 4511).
//!
//! The decoder of `ldap3` panics on a malformed response, and recurses as deep as the server nests.

use std::collections::HashMap;

use ldap3::asn1::{ASNTag, Integer, Tag, write};
use ldap3::{LdapError, LdapResult, Scope, SearchEntry, parse_filter};

const BOOLEAN: u8 = 0x01;
const INTEGER: u8 = 0x02;
const STRING: u8 = 0x04;
const ENUMERATED: u8 = 0x0a;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
/// The password of a bind, or the name of an extended operation.
const CONTEXT_0: u8 = 0x80;
/// Marks a byte that holds the size of the length instead of the length.
const LONG_FORM: u8 = 0x80;

const BIND_REQUEST: u8 = 0x60;
pub(super) const BIND_RESPONSE: u8 = 0x61;
pub(super) const UNBIND_REQUEST: [u8; 2] = [0x42, 0];
const SEARCH_REQUEST: u8 = 0x63;
const SEARCH_ENTRY: u8 = 0x64;
pub(super) const SEARCH_DONE: u8 = 0x65;
const SEARCH_REFERENCE: u8 = 0x73;
const EXTENDED_REQUEST: u8 = 0x77;
pub(super) const EXTENDED_RESPONSE: u8 = 0x78;

pub(crate) enum Response {
    Entry(SearchEntry),
    /// A pointer to another server, which is not followed.
    Reference,
    /// The end of the operation that has this tag.
    Done(u8, LdapResult),
}

fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let digits = &length[content.len().leading_zeros() as usize / 8..];
    match u8::try_from(content.len()) {
        Ok(short) if short < LONG_FORM => [&[tag, short], content].concat(),
        _ => [&[tag, LONG_FORM + digits.len() as u8], digits, content].concat(),
    }
}

pub(super) fn request(id: u8, operation: &[u8]) -> Vec<u8> {
    element(SEQUENCE, &[&[INTEGER, 1, id], operation].concat())
}

pub(super) fn start_tls() -> Vec<u8> {
    let name = element(CONTEXT_0, b"1.3.6.1.4.1.1466.20037");
    element(EXTENDED_REQUEST, &name)
}

pub(super) fn bind(dn: &str, password: &str) -> Vec<u8> {
    let version = element(INTEGER, &[3]);
    let dn = element(STRING, dn.as_bytes());
    let password = element(CONTEXT_0, password.as_bytes());
    element(BIND_REQUEST, &[version, dn, password].concat())
}

pub(super) fn search(
    base: &str,
    scope: Scope,
    entries_max: i32,
    filter: &str,
    attributes: &[&str],
) -> Result<Vec<u8>, LdapError> {
    let encode = |tag: Tag| {
        let mut bytes = bytes::BytesMut::new();
        write::encode_into(&mut bytes, tag.into_structure()).map(|()| bytes.to_vec())
    };
    let size_limit = Integer {
        inner: entries_max.into(),
        ..Integer::default()
    };
    let names = attributes.iter().map(|name| name.as_bytes());
    let names = Vec::from_iter(names.flat_map(|name| element(STRING, name)));
    let fields = [
        element(STRING, base.as_bytes()),
        element(ENUMERATED, &[scope as u8]),
        element(ENUMERATED, &[0]), // Aliases are not followed.
        encode(Tag::Integer(size_limit))?,
        element(INTEGER, &[0]), // There is no time limit.
        element(BOOLEAN, &[0]), // Values are returned.
        encode(parse_filter(filter).map_err(|()| LdapError::FilterParsing)?)?,
        element(SEQUENCE, &names),
    ];
    Ok(element(SEARCH_REQUEST, &fields.concat()))
}

/// Returns how many more bytes a length has after its first.
pub(super) fn length_digits(first: u8) -> usize {
    first.saturating_sub(LONG_FORM).into()
}

/// Removes a length from the front of `input`.
pub(super) fn length(input: &mut &[u8]) -> Option<usize> {
    match *input.split_off_first()? {
        short @ ..LONG_FORM => Some(short.into()),
        first => number(input.split_off(..length_digits(first))?),
    }
}

fn number(digits: &[u8]) -> Option<usize> {
    let (first, rest) = digits.split_first()?;
    rest.iter().try_fold(usize::from(*first), |sum, digit| {
        Some(sum.checked_mul(256)? + usize::from(*digit))
    })
}

/// Removes an element with this tag from the front of `input`, and returns its content.
fn take<'a>(input: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    *input = input.strip_prefix(&[tag])?;
    let length = length(input)?;
    input.split_off(..length)
}

/// Returns the ID and the content of a message, or `None` if it is malformed. Ignores its controls.
pub(crate) fn response(mut message: &[u8]) -> Option<(usize, Response)> {
    let mut fields = take(&mut message, SEQUENCE)?;
    let id = number(take(&mut fields, INTEGER)?)?;
    let tag = *fields.first()?;
    let content = take(&mut fields, tag)?;
    let response = match tag {
        SEARCH_ENTRY => Response::Entry(entry(content)?),
        SEARCH_REFERENCE => Response::Reference,
        _ => Response::Done(tag, result(content)?),
    };
    Some((id, response))
}

/// The texts only explain the code, so they may have another encoding.
fn result(mut fields: &[u8]) -> Option<LdapResult> {
    Some(LdapResult {
        rc: number(take(&mut fields, ENUMERATED)?)?.try_into().ok()?,
        matched: String::from_utf8_lossy(take(&mut fields, STRING)?).into_owned(),
        text: String::from_utf8_lossy(take(&mut fields, STRING)?).into_owned(),
        refs: Vec::new(),
        ctrls: Vec::new(),
    })
}

fn entry(mut fields: &[u8]) -> Option<SearchEntry> {
    let text = |bytes: &[u8]| str::from_utf8(bytes).ok().map(str::to_owned);
    let mut entry = SearchEntry {
        dn: text(take(&mut fields, STRING)?)?,
        attrs: HashMap::new(),
        bin_attrs: HashMap::new(),
    };
    let mut attributes = take(&mut fields, SEQUENCE)?;
    while !attributes.is_empty() {
        let mut attribute = take(&mut attributes, SEQUENCE)?;
        let name = text(take(&mut attribute, STRING)?)?;
        let mut set = take(&mut attribute, SET)?;
        let mut values = Vec::new();
        while !set.is_empty() {
            values.push(take(&mut set, STRING)?);
        }
        if let Some(texts) = values.iter().copied().map(text).collect() {
            entry.attrs.insert(name, texts);
        } else {
            let binary = values.into_iter().map(<[u8]>::to_vec);
            entry.bin_attrs.insert(name, binary.collect());
        }
    }
    Some(entry)
}
