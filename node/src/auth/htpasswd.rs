//! The htpasswd file format.

use std::collections::HashMap;
use std::sync::Arc;

use bcrypt::HashParts;

use super::User;
use super::credentials::is_user_name;
use super::limits::BCRYPT_COSTS;
use crate::config::ROBOT_PREFIX;
use crate::config::text::decode;

pub(super) struct Htpasswd {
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
    /// Parses a file. As in Distribution, the last entry for a user wins.
    ///
    /// Errors start with the line number. They never quote the line, which may hold a password.
    pub(super) fn parse(contents: &[u8]) -> Result<Self, String> {
        let mut entries = HashMap::new();
        for (line, number) in decode(contents).lines().map(str::trim).zip(1..) {
            if !line.is_empty() && !line.starts_with('#') {
                let entry = entry(line).map_err(|reason| format!("{number}: {reason}"))?;
                entries.insert(entry.user.name.clone(), entry);
            }
        }
        let mut by_cost: Vec<_> = entries.values().collect();
        by_cost.sort_unstable_by_key(|entry| entry.cost);
        let decoy = by_cost
            .get(by_cost.len() / 2)
            .map(|entry| entry.hash.clone());
        Ok(Self { entries, decoy })
    }

    pub(super) fn user(&self, name: &str) -> Option<Arc<User>> {
        self.entries.get(name).map(|entry| Arc::clone(&entry.user))
    }

    pub(super) fn hash(&self, name: &str) -> Option<&str> {
        Some(&self.entries.get(name)?.hash)
    }

    /// Blocks for the duration of one bcrypt hash.
    pub(super) fn verify(&self, name: &str, password: &[u8]) -> Option<Arc<User>> {
        let hash = self
            .entries
            .get(name)
            .map(|entry| &entry.hash)
            .or(self.decoy.as_ref())?;
        let is_correct = std::hint::black_box(bcrypt::verify(password, hash)).unwrap_or(false);
        self.user(name).filter(|_| is_correct)
    }
}

fn entry(line: &str) -> Result<Entry, &'static str> {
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
    let parts: HashParts = hash
        .parse()
        .map_err(|_| "the password is not a bcrypt hash; create entries with `htpasswd -B`")?;
    let cost = parts.get_cost();
    if !BCRYPT_COSTS.contains(&cost) {
        return Err("the bcrypt cost must be from 4 to 17");
    }
    Ok(Entry {
        user: User::named(name),
        hash: hash.to_owned(),
        cost,
    })
}
