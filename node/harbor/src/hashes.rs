//! The hashes of robots and users, as `psql` exports them from Harbor's database.

use std::collections::HashMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use chrono::{DateTime, TimeDelta, Utc};
use data_encoding::HEXLOWER;
use roadstead_cluster::metadata::accounts::imported::HASH_PREFIX;
use roadstead_cluster::resources::PROJECT_SEPARATOR;
use roadstead_config::pbkdf2::Pbkdf2;
use roadstead_config::resources::validate_owned_name;
use roadstead_config::text::decode;
use sha2::{Digest, Sha256};

use crate::limits::HASHES_BYTES_MAX;

const COLUMNS: [&str; 5] = ["kind", "name", "version", "salt", "hash"];

/// Those of CSV, of spreadsheets, and of the tables that `psql` prints.
const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// Hexadecimal digits in each of Harbor's hashes.
const HASH_DIGITS: usize = 32;

/// The time of an export may be rounded down by this much.
const CLOCK_SKEW: TimeDelta = TimeDelta::seconds(2);

/// Each hash is in the form that resource files take.
#[derive(Default, PartialEq, Eq)]
pub struct Hashes {
    robots: HashMap<String, String>,
    users: HashMap<String, String>,
    /// The time that the export states.
    exported: Option<DateTime<Utc>>,
    /// When the file was written, which is later for a copy.
    modified: Option<DateTime<Utc>>,
}

impl Hashes {
    /// Blocks. Errors never quote the file.
    pub fn load(path: &Path) -> Result<Self, String> {
        let (name, mut bytes) = (path.display(), Vec::new());
        File::open(path)
            .and_then(|file| file.take(HASHES_BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| format!("{name}: {error}"))?;
        if bytes.len() as u64 > HASHES_BYTES_MAX {
            return Err(format!("{name} is larger than {HASHES_BYTES_MAX} bytes"));
        }
        let hashes = Self::parse(&bytes).map_err(|error| format!("{name}: {error}"))?;
        let modified = path.metadata().and_then(|it| it.modified());
        Ok(Self {
            modified: modified.ok().map(DateTime::from),
            ..hashes
        })
    }

    /// Returns whether Harbor has changed an account since the export, so that its hash may be that
    /// of a withdrawn secret.
    pub(crate) fn predate(&self, update_time: &str) -> bool {
        let updated = DateTime::parse_from_rfc3339(update_time).ok();
        let times = updated.zip(self.exported.or(self.modified));
        times.is_some_and(|(updated, exported)| updated > exported + CLOCK_SKEW)
    }

    /// Returns whether only the time of the file tells the age of the hashes.
    pub(crate) fn is_undated(&self) -> bool {
        self.exported.is_none() && self.modified.is_some()
    }

    /// Takes Harbor's name of a robot without the prefix, such as `shop+ci`.
    pub(crate) fn robot(&self, name: &str) -> Option<&str> {
        self.robots.get(name).map(String::as_str)
    }

    pub(crate) fn user(&self, name: &str) -> Option<&str> {
        self.users.get(name).map(String::as_str)
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = decode(bytes);
        let mut lines = text.lines().zip(1_usize..);
        // Prompts and the notices of kubectl can precede the header.
        let separator = lines.find_map(|(line, _)| header(line)).ok_or_else(|| {
            format!(
                "the header `{}` is missing; export the hashes again, and check that psql succeeds",
                COLUMNS.join(",")
            )
        })?;
        let mut hashes = Self::default();
        for (line, number) in lines.filter(|(line, _)| !is_decoration(line, separator)) {
            let added = hashes.add(line, separator);
            added.map_err(|reason| format!("line {number}: {reason}"))?;
        }
        Ok(hashes)
    }

    fn add(&mut self, line: &str, separator: char) -> Result<(), &'static str> {
        const DAMAGED: &str = "the row is incomplete or damaged; export the hashes again";
        let [kind, name, version, salt, hex] = fields(line, separator).ok_or(DAMAGED)?;
        let accounts = match kind.as_str() {
            "robot" => &mut self.robots,
            "user" => &mut self.users,
            "time" => {
                let seconds = name.parse::<u32>().map_err(|_| DAMAGED)?;
                let time = DateTime::from_timestamp(i64::from(seconds), 0).ok_or(DAMAGED)?;
                // A file with several exports is as old as the first.
                self.exported = Some(self.exported.map_or(time, |other| other.min(time)));
                return Ok(());
            }
            _ => return Err("the kind must be `robot`, `user` or `time`"),
        };
        // Robots from before Harbor 2.2 have a token, and no hash.
        if hex.is_empty() && salt.is_empty() {
            return Ok(());
        }
        let scheme = match version.as_str() {
            "sha1" => "sha1:4096",
            "sha256" => "sha256:4096",
            "pbkdf2_sha256" => "sha256:600000",
            _ => return Err("this password version is not supported; remove the row"),
        };
        let hash = format!("{HASH_PREFIX}{scheme}${salt}${hex}");
        if hex.len() != HASH_DIGITS || Pbkdf2::parse(&hash).is_none() {
            return Err(DAMAGED);
        }
        match accounts.insert(name, hash.clone()) {
            Some(other) if other != hash => Err("an earlier row has another hash for this account"),
            _ => Ok(()),
        }
    }
}

/// Splits a row. Only the name can contain the separator.
fn fields(line: &str, separator: char) -> Option<[String; 5]> {
    let (kind, rest) = line.split_once(separator)?;
    let (rest, hash) = rest.rsplit_once(separator)?;
    let (rest, salt) = rest.rsplit_once(separator)?;
    let (name, version) = rest.rsplit_once(separator)?;
    Some([kind, name, version, salt, hash].map(|field| {
        let field = field.trim();
        let quoted = field.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        quoted.map_or_else(|| field.to_owned(), |it| it.replace("\"\"", "\""))
    }))
}

/// Returns the separator, if the line is the header.
fn header(line: &str) -> Option<char> {
    let is_used = |separator: &char| fields(line, *separator).is_some_and(|it| it == COLUMNS);
    SEPARATORS.into_iter().find(is_used)
}

/// Whether a line is blank, a rule, a repeated header, or a message such as `(3 rows)`. A row that
/// was cut short is none of these.
fn is_decoration(line: &str, separator: char) -> bool {
    let start = line.trim_start_matches([' ', '"']);
    let is_cut = |kind: &&str| kind.starts_with(start) || start.starts_with(*kind);
    line.trim_matches([' ', '\t', separator]).is_empty()
        || header(line) == Some(separator)
        || !line.contains(separator) && !["robot", "user"].iter().any(is_cut)
}

/// Returns the name that a robot has here. Takes Harbor's name without the prefix.
pub(crate) fn robot_name(name: &str) -> String {
    let (project, own) = match name.split_once(PROJECT_SEPARATOR) {
        Some((project, own)) => (format!("{project}{PROJECT_SEPARATOR}"), own),
        None => (String::new(), name),
    };
    if !own.contains(PROJECT_SEPARATOR) && validate_owned_name("robot", own).is_ok() {
        return name.to_owned();
    }
    let lowercase = own.to_ascii_lowercase();
    let words = lowercase.split(|c: char| !c.is_ascii_alphanumeric());
    let mut stem = String::from_iter(words.filter(|it| !it.is_empty()).flat_map(|it| [it, "-"]));
    stem.truncate(48);
    // Keeps `CI` apart from `ci`, and long names from each other.
    let suffix = HEXLOWER.encode(&Sha256::digest(own)[..4]);
    format!("{project}{stem}{suffix}")
}

#[cfg(test)]
mod tests;
