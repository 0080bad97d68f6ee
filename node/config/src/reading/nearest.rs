//! Suggests the known name that a misspelled one probably means.

use crate::limits::COMPARED_CHARACTERS_MAX;

/// Returns the known name nearest to `name`, if one is close enough to suggest.
pub(crate) fn nearest<'n>(name: &str, known: impl IntoIterator<Item = &'n str>) -> Option<&'n str> {
    const SHORTENED_CHARACTERS_MIN: usize = 3;
    if name.chars().count() > COMPARED_CHARACTERS_MAX {
        // The cost of a comparison is the product of both lengths, and no key is this long.
        return None;
    }
    let name = name.to_lowercase();
    let known: Vec<&str> = known.into_iter().collect();
    // An abbreviation matches the only name that begins with it, whatever the edit distance.
    if name.len() >= SHORTENED_CHARACTERS_MIN {
        let mut longer = known.iter().filter(|known| known.starts_with(&name));
        if let (Some(candidate), None) = (longer.next(), longer.next()) {
            return Some(candidate);
        }
    }
    // Allow a third of the letters to differ. Beyond that, a suggestion is more likely to mislead.
    let distance_max = (name.chars().count() / 3).max(1);
    known
        .into_iter()
        .map(|known| (strsim::damerau_levenshtein(&name, known), known))
        .filter(|(distance, _)| *distance <= distance_max)
        .min()
        .map(|(_, known)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_only_similar_names() {
        let known = ["addr", "prefix", "host", "headers"];
        for (name, expected) in [
            ("adr", Some("addr")),
            ("ADDR", Some("addr")),
            ("hots", Some("host")),
            ("header", Some("headers")),
            ("pre", Some("prefix")),
            ("pr", None),
            ("service", None),
            ("port", None),
            ("", None),
        ] {
            assert_eq!(nearest(name, known), expected, "{name:?}");
        }
        assert_eq!(nearest(&"a".repeat(100_000), known), None);
    }
}
