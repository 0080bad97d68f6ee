//! The subset of the Basic Encoding Rules that LDAP uses (RFC 4511, section 5.1).

use std::io::Read;
use std::iter;

pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const ENUMERATED: u8 = 0x0a;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;
/// Marks a byte that holds the size of the length instead of the length.
const LONG_FORM: u8 = 0x80;

#[derive(Clone)]
pub(super) struct Element {
    pub(super) tag: u8,
    pub(super) content: Vec<u8>,
}

impl Element {
    pub(super) fn new(tag: u8, content: impl Into<Vec<u8>>) -> Self {
        let content = content.into();
        Self { tag, content }
    }

    pub(super) fn string(text: &str) -> Self {
        Self::new(OCTET_STRING, text)
    }

    pub(super) fn constructed(tag: u8, children: impl IntoIterator<Item = Self>) -> Self {
        let content = children.into_iter().flat_map(Self::encode).collect();
        Self { tag, content }
    }

    /// Returns `None` at the end of the input.
    pub(super) fn read(input: &mut impl Read) -> Option<Self> {
        let mut take = |count: usize| {
            let mut bytes = vec![0; count];
            input.read_exact(&mut bytes).ok().map(|()| bytes)
        };
        let header = take(2)?;
        let digits = match header[1].checked_sub(LONG_FORM) {
            Some(size) => take(size.into())?,
            None => vec![header[1]],
        };
        let length = digits
            .iter()
            .fold(0, |sum, digit| sum * 256 + usize::from(*digit));
        Some(Self::new(header[0], take(length)?))
    }

    pub(super) fn encode(self) -> Vec<u8> {
        let length = u32::try_from(self.content.len()).expect("a short message");
        let header = match length.to_be_bytes() {
            [0, 0, 0, low @ ..LONG_FORM] => vec![self.tag, low],
            digits => [&[self.tag, LONG_FORM + 4][..], &digits].concat(),
        };
        [header, self.content].concat()
    }

    pub(super) fn children(&self) -> Vec<Self> {
        let mut rest = self.content.as_slice();
        iter::from_fn(|| Self::read(&mut rest)).collect()
    }

    pub(super) fn text(&self) -> &str {
        str::from_utf8(&self.content).expect("UTF-8")
    }
}
