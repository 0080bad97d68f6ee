//! The compact encoding of the findings in a [`Summary`]. A CVE takes about three bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::iter::from_fn;

use prost::encoding::{decode_varint, encode_varint};
use roadstead_proto::rpc::scans::{Severity, Summary};

use crate::metadata::limits::{SCAN_DETAILS_BYTES_MAX, SCAN_FINDINGS_BYTES_MAX};

const FLAG_BITS: u32 = 4;
/// Separates the year of a CVE from its sequence number.
const YEAR_FACTOR: u64 = 100_000_000;

/// A vulnerability of an image. An ID repeats if its packages differ in severity or fixability.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// Such as `CVE-2021-44228`.
    pub id: String,
    /// The scanner's rating.
    pub severity: Severity,
    /// Whether a version with a fix exists.
    pub is_fixable: bool,
}

impl Finding {
    fn new(id: String, flags: u8) -> Self {
        Self {
            id,
            severity: severity(flags),
            is_fixable: flags & 1 == 1,
        }
    }
}

fn flags(severity: Severity, is_fixable: bool) -> u8 {
    (severity as u8) << 1 | u8::from(is_fixable)
}

/// A table, because an overview decodes millions of findings, and no branch on them is predictable.
#[inline]
fn severity(flags: u8) -> Severity {
    use Severity::{Critical, High, Low, Medium, Unknown};
    let all = [Unknown, Low, Medium, High, Critical];
    all.get(usize::from(flags >> 1)).copied().unwrap_or(Unknown)
}

/// Returns the higher severity. The result is fixable if either is.
fn merge(a: u8, b: u8) -> u8 {
    a.max(b) | (a | b) & 1
}

/// Appends a byte of flags, a byte of length and the text, which is cut to fit.
fn push_entry(list: &mut Vec<u8>, flags: u8, text: &str) {
    let text = &text[..text.floor_char_boundary(u8::MAX.into())];
    list.extend([flags, text.len() as u8]);
    list.extend(text.as_bytes());
}

/// Returns the texts and flags of a list that [`push_entry`] wrote.
fn entries(mut rest: &[u8]) -> impl Iterator<Item = (&[u8], u8)> {
    from_fn(move || {
        let (&[flags, length], tail) = rest.split_first_chunk()?;
        let (text, tail) = tail.split_at_checked(length.into())?;
        rest = tail;
        Some((text, flags))
    })
}

fn cve_id(number: u64) -> String {
    format!("CVE-{}-{:04}", number / YEAR_FACTOR, number % YEAR_FACTOR)
}

/// Returns the number of a CVE ID in its usual spelling.
fn cve_number(id: &str) -> Option<u64> {
    let (year, sequence) = id.get(4..)?.split_once('-')?;
    let number = u64::from(year.parse::<u16>().ok()?) * YEAR_FACTOR;
    let number = number + u64::from(sequence.parse::<u32>().ok()?);
    cve_id(number).eq_ignore_ascii_case(id).then_some(number)
}

/// Returns a summary that has only these findings, or `None` if they are too large to store.
pub fn encode<'a>(findings: impl IntoIterator<Item = &'a Finding>) -> Option<Summary> {
    let (mut numbers, mut others) = (BTreeSet::new(), Vec::new());
    for finding in findings {
        let flags = flags(finding.severity, finding.is_fixable);
        if let Some(number) = cve_number(&finding.id) {
            numbers.insert(number << FLAG_BITS | u64::from(flags));
        } else {
            u8::try_from(finding.id.len()).ok()?;
            push_entry(&mut others, flags, &finding.id);
        }
    }
    let cves = encode_cves(numbers);
    (cves.len() + others.len() <= SCAN_FINDINGS_BYTES_MAX).then(|| Summary {
        cves: cves.into(),
        others: others.into(),
        ..Summary::default()
    })
}

fn encode_cves(numbers: BTreeSet<u64>) -> Vec<u8> {
    let (mut cves, mut previous) = (Vec::new(), 0);
    for number in numbers {
        encode_varint(number - previous, &mut cves);
        previous = number;
    }
    cves
}

/// Adds the findings, aliases and packages of `other` to a summary.
pub(super) fn extend(summary: &mut Summary, other: &Summary) {
    let numbers = cves(summary).chain(cves(other));
    let numbers = numbers.map(|(number, flags)| number << FLAG_BITS | u64::from(flags));
    summary.cves = encode_cves(numbers.collect()).into();
    let mut others = Vec::new();
    for (id, flags) in BTreeSet::from_iter(entries(&summary.others).chain(entries(&other.others))) {
        push_entry(&mut others, flags, &String::from_utf8_lossy(id));
    }
    summary.others = others.into();
    summary.aliases = [&summary.aliases[..], &other.aliases].concat().into();
    summary.packages = [&summary.packages[..], &other.packages].concat().into();
}

/// The other names by which findings are searched for or allowed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Details {
    aliases: BTreeMap<String, BTreeSet<String>>,
    packages: BTreeMap<String, u8>,
}

impl Details {
    /// Records the package of a finding, and the advisories that cover it.
    pub fn add(&mut self, finding: &Finding, package: &str, aliases: &[String]) {
        let known = self.packages.entry(package.to_owned()).or_default();
        *known = merge(*known, flags(finding.severity, finding.is_fixable));
        for alias in aliases.iter().filter(|it| **it != finding.id) {
            let ids = self.aliases.entry(alias.clone()).or_default();
            ids.insert(finding.id.clone());
        }
    }

    /// Makes the findings of a package searchable by another name, such as that of its source.
    pub fn add_name(&mut self, package: &str, name: &str) {
        if let Some(flags) = self.packages.get(package).copied() {
            let known = self.packages.entry(name.to_owned()).or_default();
            *known = merge(*known, flags);
        }
    }

    /// Adds everything in `other`.
    pub fn extend(&mut self, other: Self) {
        for (package, flags) in other.packages {
            let known = self.packages.entry(package).or_default();
            *known = merge(*known, flags);
        }
        for (alias, ids) in other.aliases {
            self.aliases.entry(alias).or_default().extend(ids);
        }
    }

    /// Returns the summary with these details, or `None` if they are too large to store.
    pub fn encode(&self, summary: Summary) -> Option<Summary> {
        let (mut aliases, mut packages) = (Vec::new(), Vec::new());
        for (alias, ids) in &self.aliases {
            push_entry(&mut aliases, 0, alias);
            ids.iter().for_each(|id| push_entry(&mut aliases, 1, id));
        }
        for (package, flags) in &self.packages {
            push_entry(&mut packages, *flags, package);
        }
        (aliases.len() + packages.len() <= SCAN_DETAILS_BYTES_MAX).then(|| Summary {
            aliases: aliases.into(),
            packages: packages.into(),
            ..summary
        })
    }
}

/// Returns each alias with the ID of each finding that it covers.
pub fn aliases(summary: &Summary) -> impl Iterator<Item = (&str, &str)> {
    let mut alias = "";
    entries(&summary.aliases).filter_map(move |(text, flags)| {
        let text = str::from_utf8(text).unwrap_or_default();
        if flags == 0 {
            alias = text;
        }
        (flags != 0).then_some((alias, text))
    })
}

/// Returns the numbers and flags of the CVEs, in ascending order.
fn cves(summary: &Summary) -> impl Iterator<Item = (u64, u8)> {
    let (mut rest, mut value) = (&summary.cves[..], 0_u64);
    from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        value = value.checked_add(decode_varint(&mut rest).ok()?)?;
        Some((value >> FLAG_BITS, (value % (1 << FLAG_BITS)) as u8))
    })
}

/// Returns all findings of a summary.
pub fn findings(summary: &Summary) -> impl Iterator<Item = Finding> {
    let cves = cves(summary).map(|(number, flags)| (cve_id(number), flags));
    let others = entries(&summary.others);
    let others = others.map(|(id, flags)| (String::from_utf8_lossy(id).into(), flags));
    cves.chain(others)
        .map(|(id, flags)| Finding::new(id, flags))
}

/// The ID of a finding, in the form in which it is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Id<'a> {
    /// The year and the sequence number of a CVE.
    Cve(u64),
    /// Any other ID.
    Other(&'a str),
}

impl fmt::Display for Id<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cve(number) => formatter.write_str(&cve_id(*number)),
            Self::Other(id) => formatter.write_str(id),
        }
    }
}

/// Visits each ID once, with its highest severity and whether any package has a fix for it. Unlike
/// [`findings`], it does not allocate.
pub fn for_each_finding<'a>(summary: &'a Summary, mut visit: impl FnMut(Id<'a>, Severity, bool)) {
    let mut last: Option<(Id<'a>, u8)> = None;
    // The entries of one ID are adjacent.
    let mut step = |next: Option<(Id<'a>, u8)>| match (&mut last, next) {
        (Some((id, flags)), Some((same, more))) if *id == same => *flags = merge(*flags, more),
        _ => {
            if let Some((id, flags)) = std::mem::replace(&mut last, next) {
                visit(id, severity(flags), flags & 1 == 1);
            }
        }
    };
    cves(summary).for_each(|(number, flags)| step(Some((Id::Cve(number), flags))));
    for (id, flags) in entries(&summary.others) {
        let id = str::from_utf8(id).unwrap_or_default();
        step(Some((Id::Other(id), flags)));
    }
    step(None);
}

/// Sets the counts of a summary so that each vulnerability counts once, at its highest severity.
pub fn count_once(summary: &mut Summary) {
    let (mut counts, mut fixable) = (vec![0; Severity::Critical as usize + 1], 0);
    for_each_finding(summary, |_, severity, is_fixable| {
        counts[severity as usize] += 1;
        fixable += u32::from(is_fixable);
    });
    (summary.counts, summary.fixable) = (counts, fixable);
}

/// Returns whether two verdicts differ at most in what the gate and a notice ignore.
pub(super) fn are_same(a: &Summary, b: &Summary) -> bool {
    (&a.cves, &a.others, &a.unsupported_os) == (&b.cves, &b.others, &b.unsupported_os)
}

/// Python's tools treat the two separators alike, and scanners report either.
fn is_same_name(a: &[u8], b: &[u8]) -> bool {
    let fold = |byte: &u8| match byte {
        b'_' => b'-',
        _ => byte.to_ascii_lowercase(),
    };
    a.iter().map(fold).eq(b.iter().map(fold))
}

/// What a search has found in a summary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Match {
    /// The highest severity.
    pub severity: Severity,
    /// Whether any of the findings has a fix.
    pub is_fixable: bool,
    /// The packages whose names contain the text.
    pub packages: BTreeSet<String>,
}

/// A search for one text, in any letter case, that does not decode the other findings.
#[derive(Debug, Clone)]
pub struct Query {
    id: String,
    number: Option<u64>,
}

impl Query {
    /// Prepares a search for `id`.
    pub fn new(id: &str) -> Self {
        Self {
            id: id.to_owned(),
            number: cve_number(id),
        }
    }

    /// Returns whether the text is a CVE ID. Any other is also searched for in the [`Details`].
    pub fn is_cve(&self) -> bool {
        self.number.is_some()
    }

    /// Returns the finding with its highest severity. It is fixable if it is in any package.
    pub fn find(&self, summary: &Summary) -> Option<Finding> {
        let flags = self.flags(summary);
        flags.map(|flags| Finding::new(self.id.clone(), flags))
    }

    fn flags(&self, summary: &Summary) -> Option<u8> {
        match self.number {
            Some(wanted) => cves(summary)
                .take_while(|(number, _)| *number <= wanted)
                .filter_map(|(number, flags)| (number == wanted).then_some(flags))
                .reduce(merge),
            None => entries(&summary.others)
                .filter(|(id, _)| id.eq_ignore_ascii_case(self.id.as_bytes()))
                .map(|(_, flags)| flags)
                .reduce(merge),
        }
    }

    /// Searches the IDs, the aliases and the names of the packages.
    pub fn search(&self, summary: &Summary) -> Option<Match> {
        let (mut found, mut packages) = (Vec::from_iter(self.flags(summary)), BTreeSet::new());
        if !self.is_cve() && !self.id.is_empty() {
            let covered = aliases(summary).filter(|it| it.0.eq_ignore_ascii_case(&self.id));
            found.extend(covered.filter_map(|(_, id)| Self::new(id).flags(summary)));
            let text = self.id.as_bytes();
            for (name, flags) in entries(&summary.packages) {
                let mut parts = name.windows(text.len());
                if parts.any(|it| is_same_name(it, text)) {
                    packages.insert(String::from_utf8_lossy(name).into_owned());
                    found.push(flags);
                }
            }
        }
        found.into_iter().reduce(merge).map(|flags| Match {
            severity: severity(flags),
            is_fixable: flags & 1 == 1,
            packages,
        })
    }
}
