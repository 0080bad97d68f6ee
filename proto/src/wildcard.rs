//! Pattern matching for policies, access rules and replication rules.
//!
//! The state machine matches thousands of globs on a push, so they are not compiled.

/// Returns whether a pattern with `*` and `?` matches a whole tag or path component.
pub fn matches(pattern: &str, text: &str) -> bool {
    let accepts = |wanted, found| wanted == b'?' || wanted == found;
    matches_items(pattern.bytes(), text.bytes(), b'*', accepts)
}

/// Matches like [`RepositoryGlob`](crate::RepositoryGlob).
pub fn matches_repository(pattern: &str, repository: &str) -> bool {
    // A final `**` matches at least one component.
    let last = pattern.ends_with("**").then_some("*");
    let components = pattern.split('/').chain(last);
    matches_items(components, repository.split('/'), "**", matches)
}

/// Matches a sequence against a pattern. On a mismatch, the most recent `star` absorbs one more
/// item.
fn matches_items<T: Copy + PartialEq>(
    mut pattern: impl Iterator<Item = T> + Clone,
    mut text: impl Iterator<Item = T> + Clone,
    star: T,
    accepts: impl Fn(T, T) -> bool,
) -> bool {
    let mut retry = None;
    loop {
        let wanted = pattern.next();
        if wanted == Some(star) {
            retry = Some((pattern.clone(), text.clone()));
            continue;
        }
        let Some(found) = text.next() else {
            return wanted.is_none();
        };
        if !wanted.is_some_and(|wanted| accepts(wanted, found)) {
            let Some((after_star, rest)) = &mut retry else {
                return false;
            };
            rest.next();
            (pattern, text) = (after_star.clone(), rest.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns every path of one to three of these components.
    fn paths(components: &[&str]) -> Vec<String> {
        let mut paths = Vec::new();
        for a in components {
            paths.push((*a).to_owned());
            for b in components {
                paths.push(format!("{a}/{b}"));
                paths.extend(components.iter().map(|c| format!("{a}/{b}/{c}")));
            }
        }
        paths
    }

    /// The definition of a pattern, without regard for speed.
    fn naive(pattern: &[&str], name: &[&str]) -> bool {
        match (pattern, name) {
            (["**"], _) => !name.is_empty(),
            (["**", rest @ ..], _) => (0..=name.len()).any(|skip| naive(rest, &name[skip..])),
            ([first, rest @ ..], [component, others @ ..]) => {
                naive_component(first, component) && naive(rest, others)
            }
            _ => pattern.is_empty() && name.is_empty(),
        }
    }

    fn naive_component(pattern: &str, text: &str) -> bool {
        match (pattern.split_at_checked(1), text.split_at_checked(1)) {
            (Some(("*", rest)), _) => {
                (0..=text.len()).any(|skip| naive_component(rest, &text[skip..]))
            }
            (Some((wanted, rest)), Some((found, others))) => {
                (wanted == "?" || wanted == found) && naive_component(rest, others)
            }
            _ => pattern.is_empty() && text.is_empty(),
        }
    }

    #[test]
    fn repository_patterns_match_their_definition() {
        let names = paths(&["a", "ab", "aab", "b.a"]);
        for pattern in paths(&["a", "*", "**", "a?", "*ab", "a*b*"]) {
            let components = Vec::from_iter(pattern.split('/'));
            for name in &names {
                let expected = naive(&components, &Vec::from_iter(name.split('/')));
                let found = matches_repository(&pattern, name);
                assert_eq!(found, expected, "{pattern} {name}");
            }
        }
    }
}
