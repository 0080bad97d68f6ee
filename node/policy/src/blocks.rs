//! The entries of the block list that `roadstead image block` owns. The end of their reason names the
//! blocked image, so that they need no field that an earlier release lacks.

use roadstead_base::format::count;
use roadstead_proto::rpc::policy::{BlockRule, Policy};

const MARK: &str = " (image block ";
const DIGITS: usize = 12;

fn digits(digest: &str) -> &str {
    let hex = digest.split_once(':').map_or(digest, |(_, hex)| hex);
    hex.get(..DIGITS).unwrap_or(hex)
}

/// Returns the first digits of the image for which the command has added an entry.
fn owner(entry: &BlockRule) -> Option<&str> {
    let (_, digits) = entry.reason.strip_suffix(')')?.rsplit_once(MARK)?;
    (digits.len() == DIGITS).then_some(digits)
}

/// Returns the end of the reason in the entries for an image.
pub fn mark(image: &str) -> String {
    format!("{MARK}{})", digits(image))
}

/// Returns the entries for an image. `digests` are the image, and then its platforms.
pub fn entries(digests: &[String], reason: &str) -> Vec<BlockRule> {
    let image = digests.first().map_or("", String::as_str);
    Vec::from_iter(digests.iter().map(|digest| BlockRule {
        digest: digest.clone(),
        reason: format!("{reason}{}", mark(image)),
        ..BlockRule::default()
    }))
}

/// Returns the images that the command has blocked.
pub fn images(policy: &Policy) -> impl Iterator<Item = &String> {
    let own = policy
        .blocklist
        .iter()
        .filter(|it| owner(it) == Some(digits(&it.digest)));
    own.map(|it| &it.digest)
}

/// Removes and returns the entries that the command has added for an image.
pub fn take(policy: &mut Policy, image: &str) -> Vec<BlockRule> {
    let own = policy
        .blocklist
        .extract_if(.., |it| owner(it) == Some(digits(image)));
    own.collect()
}

/// Returns a document without the command's entries.
pub fn without(policy: &Policy) -> Policy {
    let mut rest = policy.clone();
    rest.blocklist.retain(|entry| owner(entry).is_none());
    rest
}

/// Adds the command's entries in `current` to a document that lacks them, and describes that.
pub fn keep(current: &Policy, document: &mut Policy) -> Option<String> {
    let lacks = |entry: &&BlockRule| owner(entry).is_some() && !document.blocklist.contains(entry);
    let kept = Vec::from_iter(current.blocklist.iter().filter(lacks).cloned());
    let (entries, first) = (
        count(kept.len() as u64, "digest"),
        kept.first()?.digest.clone(),
    );
    document.blocklist.extend(kept);
    Some(format!(
        "the block list keeps {entries} from `roadstead image block`, such as {first}; only \
         `roadstead image unblock` removes them"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(digit: char) -> String {
        format!("sha256:{}", String::from(digit).repeat(64))
    }

    #[test]
    fn a_document_keeps_only_the_entries_of_the_command() {
        let by_hand = BlockRule {
            digest: digest('c'),
            reason: "see the ticket (image block policy)".to_owned(),
            ..BlockRule::default()
        };
        let blocked = entries(&[digest('a'), digest('b')], "leak");
        let current = Policy {
            blocklist: [vec![by_hand], blocked.clone()].concat(),
            ..Policy::default()
        };
        let mut document = Policy::default();
        assert!(keep(&current, &mut document).unwrap().contains("2 digests"));
        assert_eq!(document.blocklist, blocked);
        assert_eq!(keep(&current, &mut document), None);
    }

    #[test]
    fn a_shared_platform_stays_blocked_for_the_other_index() {
        let [first, second] = ['a', 'b'].map(|it| entries(&[digest(it), digest('c')], "leak"));
        let mut policy = Policy {
            blocklist: [first.clone(), second.clone()].concat(),
            ..Policy::default()
        };
        assert_eq!(
            Vec::from_iter(images(&policy).cloned()),
            ['a', 'b'].map(digest)
        );
        assert_eq!(take(&mut policy, &digest('c')), []);
        assert_eq!(take(&mut policy, &digest('a')), first);
        assert_eq!(policy.blocklist, second);
    }
}
