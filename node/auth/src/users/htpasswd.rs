//! The htpasswd file format.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bcrypt::HashParts;
use roadstead_cluster::reload::Partial;
use roadstead_config::ROBOT_PREFIX;
use roadstead_config::limits::BCRYPT_COSTS;
use roadstead_config::pbkdf2::Pbkdf2;
use roadstead_config::text::decode;

use crate::User;
use crate::authenticator::credentials::is_user_name;

/// Unusable entries that one warning lists.
const LISTED_ENTRIES_MAX: usize = 20;

pub(crate) struct Htpasswd {
    entries: HashMap<String, Entry>,
    /// A hash of the median cost. Unknown users are checked against it, so they take as long.
    decoy: Option<String>,
}

struct Entry {
    user: Arc<User>,
    hash: String,
    cost: u32,
}

impl Htpasswd {
    /// Parses a file. As in Distribution, the last entry for a user wins, and a user whose
    /// hash is not bcrypt cannot log in.
    ///
    /// The problem starts with the number of the first bad line. It never quotes the line, which may
    /// hold a password.
    pub(crate) fn parse(contents: &[u8]) -> Partial<Self> {
        let mut problem = None;
        let mut entries = HashMap::new();
        let mut unusable = BTreeMap::new();
        let text = decode(contents);
        for (line, number) in text.lines().map(str::trim).zip(1_usize..) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            match entry(line) {
                Ok((name, Some(entry))) => {
                    unusable.remove(name);
                    entries.insert(name.to_owned(), entry);
                }
                Ok((name, None)) => {
                    entries.remove(name);
                    unusable.insert(name, number);
                }
                Err(reason) => {
                    // The line may be meant to replace an earlier password.
                    entries.remove(line.split(':').next().unwrap_or_default().trim());
                    problem.get_or_insert_with(|| format!("{number}: {reason}"));
                }
            }
        }
        warn_about(&unusable);
        let value = Self::new(entries);
        Partial { value, problem }
    }

    /// Collects users and their hashes, without those whose hash is neither bcrypt nor PBKDF2.
    pub(crate) fn of<'a>(users: impl Iterator<Item = (&'a str, &'a str)>) -> Self {
        let entries = users.filter_map(|(name, hash)| {
            let entry = Entry {
                user: User::named(name),
                hash: hash.to_owned(),
                cost: match Pbkdf2::parse(hash) {
                    Some(imported) => imported.cost(),
                    None => hash.parse::<HashParts>().ok()?.get_cost(),
                },
            };
            Some((name.to_owned(), entry))
        });
        Self::new(entries.collect())
    }

    fn new(entries: HashMap<String, Entry>) -> Self {
        let mut by_cost: Vec<_> = entries.values().collect();
        by_cost.sort_unstable_by_key(|entry| entry.cost);
        let decoy = by_cost
            .get(by_cost.len() / 2)
            .map(|entry| entry.hash.clone());
        Self { entries, decoy }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.entries.keys()
    }

    pub(crate) fn user(&self, name: &str) -> Option<Arc<User>> {
        self.entries.get(name).map(|entry| Arc::clone(&entry.user))
    }

    pub(crate) fn hash(&self, name: &str) -> Option<&str> {
        Some(&self.entries.get(name)?.hash)
    }

    /// Blocks for the duration of one hash.
    pub(crate) fn verify(&self, name: &str, password: &[u8]) -> Option<Arc<User>> {
        let hash = self
            .entries
            .get(name)
            .map(|entry| &entry.hash)
            .or(self.decoy.as_ref())?;
        let is_correct = std::hint::black_box(is_match(password, hash));
        self.user(name).filter(|_| is_correct)
    }
}

/// Blocks for the duration of the hash.
pub(crate) fn is_match(password: &[u8], hash: &str) -> bool {
    match Pbkdf2::parse(hash) {
        Some(imported) => imported.verify(password),
        None => bcrypt::verify(password, hash).unwrap_or(false),
    }
}

fn warn_about(lines_by_user: &BTreeMap<&str, usize>) {
    if lines_by_user.is_empty() {
        return;
    }
    let listed = lines_by_user.iter().take(LISTED_ENTRIES_MAX);
    let users: Vec<_> = listed
        .map(|(name, line)| format!("{name} (line {line})"))
        .collect();
    tracing::warn!(
        count = lines_by_user.len(),
        users = users.join(", "),
        "htpasswd users without a bcrypt hash cannot log in; set their passwords with `htpasswd -B`"
    );
}

/// Whether `htpasswd` or `openssl passwd` could have written this without bcrypt. Anything else is
/// a plain-text password or a damaged hash, which the operator should hear of as an error.
fn is_other_hash(hash: &str) -> bool {
    let prefixes = [
        "$apr1$", "$1$", "$5$", "$6$", "$y$", "$argon2", "{SHA}", "{SSHA}",
    ];
    let is_crypt = hash.len() == 13
        && hash
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"./".contains(&byte));
    is_crypt || matches!(hash, "*" | "!") || prefixes.iter().any(|prefix| hash.starts_with(prefix))
}

/// The user name of a line, and its entry unless it uses another hash, such as MD5.
fn entry(line: &str) -> Result<(&str, Option<Entry>), &'static str> {
    // A third field is a comment.
    let mut fields = line.split(':').map(str::trim);
    let (Some(name), Some(hash)) = (fields.next(), fields.next()) else {
        return Err("expected USER:HASH; create entries with `htpasswd -B`");
    };
    if !is_user_name(name) || name.contains(char::REPLACEMENT_CHARACTER) {
        return Err("the user name must be 1 to 255 bytes of printable UTF-8");
    }
    if name.starts_with(ROBOT_PREFIX) {
        return Err("user names that start with `robot+` are reserved for robot accounts");
    }
    if is_other_hash(hash) {
        return Ok((name, None));
    }
    let parts: HashParts = hash
        .parse()
        .map_err(|_| "the password is not a bcrypt hash; create entries with `htpasswd -B`")?;
    let cost = parts.get_cost();
    if !BCRYPT_COSTS.contains(&cost) {
        return Err("the bcrypt cost must be from 4 to 17");
    }
    let entry = Entry {
        user: User::named(name),
        hash: hash.to_owned(),
        cost,
    };
    Ok((name, Some(entry)))
}
