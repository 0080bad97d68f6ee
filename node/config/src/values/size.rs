//! Sizes such as `512MiB`, `2GB` or `1048576`, and percentages such as `2%`.

use std::sync::LazyLock;

use bytesize::ByteSize;
use regex::Regex;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::reading::form;

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("format" = "size"))]
pub(crate) struct SizeText(pub(crate) String);

form!(
    Size: SizeText => u64,
    |text| bytes(&text.0).ok_or("expected a number with a unit from B to TiB or TB, for example 500GiB".into()),
    |bytes| show(*bytes).into(),
);

form!(SizeOrShare: SizeText => Reserve, |text| {
    Reserve::parse(&text.0).ok_or("expected a size or a percentage below 100".into())
});

/// Decimal and binary units and their sizes in bytes.
const UNITS: [(&str, u64); 9] = [
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
    ("KB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("B", 1),
];

/// The amount of a file system that is kept free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reserve {
    /// A number of bytes; 0 reserves nothing.
    Bytes(u64),
    /// A percentage of the file system, from 0 to 99.
    Percent(u8),
    /// The default: the smaller of 512 MiB and 2%. This keeps the databases working without
    /// reserving a whole disk's worth of a large array.
    #[default]
    Usual,
}

impl Reserve {
    /// Returns the bytes reserved on a file system of `total` bytes.
    pub fn of(self, total: u64) -> u64 {
        let percent = |part: u8| (u128::from(total) * u128::from(part) / 100) as u64;
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Percent(part) => percent(part),
            Self::Usual => percent(2).min(512 << 20),
        }
    }

    /// Parses a size or a percentage.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.strip_suffix('%') {
            Some(part) => {
                let part: u8 = part.trim_end().parse().ok()?;
                (part < 100).then_some(Self::Percent(part))
            }
            None => bytes(text).map(Self::Bytes),
        }
    }
}

/// Parses a number of bytes, or a number with a unit. A binary unit may lack its `B`, as in
/// Kubernetes.
pub fn bytes(text: &str) -> Option<u64> {
    // The library accepts more spellings, which other members and sites may not know.
    static KNOWN: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"^\d+(\s*B?|(\.\d+)?\s*[KMGT](B|iB?))$").expect("the expression is valid")
    });
    let text = KNOWN.find(text)?.as_str().replace(char::is_whitespace, "");
    let ByteSize(bytes) = text.parse().ok()?;
    // It saturates.
    (bytes < u64::MAX).then_some(bytes)
}

/// Returns a warning if a quota is so small that it is probably a mistake.
pub fn quota_warning(prefix: &str, bytes: u64) -> Option<String> {
    match bytes {
        0 => Some(format!(
            "the quota of {prefix} is 0, so every new layer is refused; for no limit, remove the quota"
        )),
        1..=10_000 => Some(format!(
            "the quota of {prefix} is only {bytes} bytes; write a unit, as in {bytes}GiB"
        )),
        _ => None,
    }
}

/// Formats a size exactly, in the largest unit that divides it.
pub fn show(bytes: u64) -> String {
    let exact = UNITS
        .into_iter()
        .filter(|(_, factor)| bytes > 0 && bytes.is_multiple_of(*factor));
    let (unit, factor) = exact.max_by_key(|(_, factor)| *factor).unwrap_or(("B", 1));
    format!("{}{unit}", bytes / factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_sizes_and_percentages() {
        for (text, expected) in [
            ("0", Some(Reserve::Bytes(0))),
            ("1048576", Some(Reserve::Bytes(1 << 20))),
            ("512MiB", Some(Reserve::Bytes(512 << 20))),
            ("2 GB", Some(Reserve::Bytes(2_000_000_000))),
            ("100Gi", Some(Reserve::Bytes(100 << 30))),
            ("1.5TiB", Some(Reserve::Bytes(3 << 39))),
            ("1.5", None),
            ("1.GiB", None),
            ("1.2.3GiB", None),
            ("7B", Some(Reserve::Bytes(7))),
            ("2%", Some(Reserve::Percent(2))),
            ("0 %", Some(Reserve::Percent(0))),
            ("100%", None),
            ("-1%", None),
            ("1.5%", None),
            ("", None),
            ("MiB", None),
            ("1 PiB", None),
            ("1mib", None),
            ("-5", None),
            ("99999999999TiB", None),
            ("99999999999999999999", None),
        ] {
            assert_eq!(Reserve::parse(text), expected, "{text:?}");
        }
    }

    #[test]
    fn default_reserve_is_the_smaller_of_size_and_percentage() {
        assert_eq!(Reserve::Usual.of(10 << 30), (10 << 30) / 50);
        assert_eq!(Reserve::Usual.of(1 << 40), 512 << 20);
        assert_eq!(Reserve::Percent(50).of(u64::MAX), u64::MAX / 2);
    }
}
